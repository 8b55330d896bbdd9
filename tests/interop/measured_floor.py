"""What `measure --only floor` measures: klamm beside the least that a broker can do, and `klamm verify` beside the checksum alone
(`floor/`).

Both sides take turns with one load generator. Ratios are medians of the turns' own: what else the machine does changes from turn
to turn, and hardly within one."""

import json
import os
import resource
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any

from harness import HERE, ROOT, KlammBroker, World, klamm, klamm_out, read_line, wait_until

# Turns are short and many: a virtual machine changes its speed within seconds, and gives warmed memory back to its host.
TURNS_PER_RUN = 5
SMALL = ["produce", "--batch", 128, "-s", 100, "-n", 1_500_000]
LARGE = ["produce", "--batch", 900, "-s", 1000, "-n", 200_000]
FETCH = ["consume", "--repeat", "-t", "500ms"]
# Title, what `klamm bench` does, its topic, and whether its speed is that of requests or of bytes.
LOADS: list[tuple[str, list[Any], str, bool]] = [
    ("produce, batches of 128 × 100 B", SMALL, "written", False),
    ("produce, batches of 900 × 1 KB", LARGE, "written", False),
    ("produce, one record a request", ["produce", "--batch", 1, "-s", 100, "-n", 80_000], "written", True),
    ("fetch of cached batches of 128 × 100 B, 1 MiB a request", FETCH, "small", False),
    ("fetch of cached batches of 900 × 1 KB, 1 MiB a request", FETCH, "large", False),
]


class Floor:
    """The program in `floor/`, as a broker."""

    name = "floor"

    def __init__(self, folder: Path, program: Path) -> None:
        folder.mkdir()
        self.log_dir = folder
        self.process = subprocess.Popen([program, "serve", folder], stdout=subprocess.PIPE, text=True)
        self.bootstrap = read_line(self.process, 20).strip()

    def pid(self) -> int:
        return self.process.pid

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def built() -> Path:
    """The program, built anew where it has changed."""
    target = ROOT / "target/floor"
    command = ["cargo", "build", "-q", "--release", "--locked", "--example", "floor", "--target-dir", str(target)]
    subprocess.run(command, check=True, cwd=HERE / "floor")
    return target / "release/examples/floor"


def create(broker: Any, topic: str) -> None:
    if broker.name != "floor":
        klamm_out("topics", "create", topic, "-p", 1, "-b", broker.bootstrap)


def delete(broker: Any, topic: str) -> None:
    """Gives the memory of its records back, before the next run begins."""
    if broker.name != "floor":
        klamm_out("topics", "delete", topic, "--execute", "-b", broker.bootstrap)
        wait_until(f"{topic} is gone", lambda: not any(broker.log_dir.glob(f"{topic}-*")))
    else:
        os.truncate(broker.log_dir / topic, 0)


def run(broker: Any, load: list[Any], topic: str) -> dict[str, Any]:
    args = ["--warm-memory", "400MiB" if load in (SMALL, LARGE) else "30MiB", "--pid", broker.pid(), "--json", "-b", broker.bootstrap]
    return json.loads(klamm_out("bench", load[0], topic, *load[1:], *args, seconds=300))


def measure(broker: Any, title: str, load: list[Any], topic: str, is_counted: bool) -> tuple[float, float]:
    """Speed, and processor time of the broker: each for a request or for a gigabyte."""
    if load[0] == "consume":
        report = run(broker, load, topic)
    else:
        create(broker, topic)
        report = run(broker, load, topic)
        delete(broker, topic)
    used = report["processes"][0]["cpu_seconds"]
    if is_counted:
        speed, cost, units = report["requests_per_second"], used / report["requests"] * 1e6, ("requests/s", "CPU µs each")
    else:
        speed, cost, units = report["mb_per_second"], used / report["bytes"] * 1e9, ("MB/s", "CPU s/GB")
    print(f"    {title}, {broker.name}: {speed:,.0f} {units[0]}, {cost:,.2f} {units[1]}", file=sys.stderr, flush=True)
    return speed, cost


def timed(command: list[Any]) -> tuple[float, float]:
    """Seconds that pass, and seconds of processor time."""
    before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    wall, after = time.perf_counter() - began, resource.getrusage(resource.RUSAGE_CHILDREN)
    return wall, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def verified(world: World, program: Path, runs: int) -> Iterator[str]:
    """`klamm verify` beside CRC-32C of the same bytes, mapped and read: rows of the table."""
    broker = world.broker("klamm")
    create(broker, "filled")
    run(broker, ["produce", "--batch", 128, "-s", 100, "-n", 9_000_000], "filled")
    broker.stop()
    logs = sorted(Path(broker.log_dir).glob("filled-0/*.log"))
    total = sum(path.stat().st_size for path in logs) / 1e9
    for act, way in ("checksum", "mapped"), ("read", "read"):
        commands = [klamm(), "verify", broker.log_dir], [program, act, *logs]
        turns = [[timed(command) for command in commands] for _ in range(runs + 1)][1:]
        ratio, cpu_ratio = (median(ours[at] / theirs[at] for ours, theirs in turns) for at in (0, 1))
        (speed, cpu), (their_speed, their_cpu) = (
            (total / median(wall for wall, _ in column), median(used for _, used in column) / total) for column in zip(*turns))
        title = f"verify of 128 × 100 B batches, {os.cpu_count()} cores, beside CRC-32C of the same bytes, {way}"
        yield (f"| {title} | {speed:.2f} GB/s | {their_speed:.2f} GB/s | {1 / ratio:.2f} "
               f"| {cpu:.2f} s/GB | {their_cpu:.2f} s/GB | {cpu_ratio:.2f} |")


def table(values: dict[tuple[str, str], list[tuple[float, float]]], peer: str) -> Iterator[str]:
    yield f"| load | klamm | {peer} | ratio | klamm's CPU | {peer}'s CPU | ratio |\n|---|---|---|---|---|---|---|"
    for title, _, _, is_counted in LOADS:
        ours, theirs = values[title, "klamm"], values[title, peer]
        ratio, cpu_ratio = (median(mine / other for mine, other in zip(*column)) for column in zip(zip(*ours), zip(*theirs)))
        (speed, cpu), (their_speed, their_cpu) = (map(median, zip(*several)) for several in (ours, theirs))
        unit, cpu_unit = ("/s", "µs") if is_counted else (" MB/s", "s/GB")
        yield (f"| {title} | {speed:,.0f}{unit} | {their_speed:,.0f}{unit} | {ratio:.2f} "
               f"| {cpu:,.2f} {cpu_unit} | {their_cpu:,.2f} {cpu_unit} | {cpu_ratio:.2f} |")


def rows(world: World, runs: int, args: list[str], earlier: str) -> Iterator[str]:
    """The table, as lines. `earlier` is another binary of klamm, if any, which takes turns too and gets a table of its own."""
    program, runs = built(), runs * TURNS_PER_RUN
    floor = Floor(world.folder / "floor", program)
    world.running.append(floor)
    brokers = [world.broker("klamm", args=args), floor]
    if earlier:
        release = KlammBroker(world.folder / "earlier", *args, binary=earlier)
        release.name = "earlier"
        world.running.append(release)
        brokers.append(release)
    for broker in brokers:
        for topic, fill in ("small", SMALL), ("large", LARGE):
            create(broker, topic)
            run(broker, fill, topic)
    os.sync()
    values = defaultdict(list)
    for turn in range(runs):
        for load in LOADS:
            for broker in brokers if turn % 2 == 0 else reversed(brokers):
                values[load[0], broker.name].append(measure(broker, *load))
    if earlier:
        yield from table(values, "earlier")
        yield ""
    yield from table(values, "floor")
    yield from verified(world, program, runs)
