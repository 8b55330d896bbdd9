"""What `measure --only copies` measures: backup and mirror beside the pipes that they replace, and their memory."""

import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from harness import SET_NO_SYNC, World, klamm, klamm_out

LINES = 1_500_000
PARTITIONS, MANY_PARTITIONS = 6, 1000
# Topics, and the arguments with which kcat fills them. Its batches are of up to 1 MB; Java's default is 16 KiB.
FILLS = {"large": [], "small": ["-X", "batch.size=16384"], "lz4": ["-z", "lz4"]}


def shell(command: str, folder: Path, env: dict[str, str] | None = None) -> tuple[float, float]:
    """The seconds that `command` takes, and the peak resident memory of its largest process in MiB."""
    os.sync()
    began = time.perf_counter()
    with open(folder / "said", "wb") as said:
        process = subprocess.Popen(["bash", "-o", "pipefail", "-c", command], cwd=folder, stdout=said, stderr=said,
                                   env=(env or dict(os.environ)) | {"PATH": f"{folder}:{os.environ['PATH']}"})
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"{command}: {(folder / 'said').read_text()}")
    return time.perf_counter() - began, usage.ru_maxrss / 1024


def fill(folder: Path, bootstrap: str, topic: str, arguments: list[str]) -> None:
    subprocess.run(["kcat", "-P", "-b", bootstrap, "-t", topic, *arguments, "-l", folder / "lines"], check=True)


def copies(world: World, folder: Path, source: str, topic: str, has_peers: bool) -> dict[str, tuple[float, float]]:
    """One turn of each way to copy `topic`, into a new directory or broker."""
    shutil.rmtree(folder / "backup", ignore_errors=True)
    (folder / "file").unlink(missing_ok=True)
    target = world.broker("klamm", args=SET_NO_SYNC)
    commands = {
        "backup": f"klamm backup -b {source} backup {topic}",
        "mirror": f"klamm mirror run --from {source} -b {target.bootstrap} {topic} --once",
    }
    if has_peers:
        klamm_out("topics", "create", "piped", "-p", PARTITIONS, "-b", target.bootstrap)
        commands["consume"] = f"klamm consume {topic} -b {source} -e > file && sync file"
        commands["kcat"] = f"kcat -C -q -e -b {source} -t {topic} | kcat -P -b {target.bootstrap} -t piped"
    found = {name: shell(command, folder) for name, command in commands.items()}
    for other in (folder / "backup", target.bootstrap):
        klamm_out("verify", "-b", source, "--against", other, topic, seconds=300)
    target.kill()
    shutil.rmtree(target.directory)
    return found


def rows(world: World, runs: int) -> Iterator[str]:
    """The tables, as lines."""
    folder = world.folder / "copies"
    folder.mkdir()
    (folder / "klamm").symlink_to(Path(klamm()).resolve())
    with open(folder / "lines", "wb") as lines:
        subprocess.run([sys.executable, Path(__file__).parent / "peers/lines", "flat", str(LINES)], stdout=lines, check=True)
    megabytes = (folder / "lines").stat().st_size / 1e6
    source = world.broker("klamm", args=SET_NO_SYNC).bootstrap
    yield f"| {megabytes:.0f} MB, batches | `backup` | `consume` | Ratio | `mirror run` | kcat | Ratio |\n|---|---|---|---|---|---|---|"
    for topic, arguments in FILLS.items():
        klamm_out("topics", "create", topic, "-p", PARTITIONS, "-b", source)
        fill(folder, source, topic, arguments)
        # The first turn fills the caches.
        turns = [copies(world, folder, source, topic, has_peers=True) for _ in range(runs + 1)][1:]
        backup, mirror, consume, kcat = (statistics.median(turn[name][0] for turn in turns) for name in turns[0])
        yield f"| {topic} | {backup:.2f} s | {consume:.2f} s | {consume / backup:.2f} | {mirror:.2f} s | {kcat:.2f} s | {kcat / mirror:.1f} |"
    yield f"\n| {MANY_PARTITIONS:,} partitions | `backup` | Its memory | `mirror run` | Its memory |\n|---|---|---|---|---|"
    klamm_out("topics", "create", "many", "-p", MANY_PARTITIONS, "-b", source, seconds=300)
    filled = 0
    for times in (1, 8):
        for _ in range(times - filled):
            fill(folder, source, "many", ["-X", "sticky.partitioning.linger.ms=0", "-X", "linger.ms=100"])
        filled = times
        turns = [copies(world, folder, source, "many", has_peers=False) for _ in range(runs)]
        medians = (map(statistics.median, zip(*(turn[name] for turn in turns))) for name in turns[0])
        cells = " | ".join(f"{seconds:.1f} s | {mebibytes:.0f} MiB" for seconds, mebibytes in medians)
        yield f"| {megabytes * times:,.0f} MB | {cells} |"
