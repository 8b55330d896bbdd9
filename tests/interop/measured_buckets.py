"""What `measure --only buckets` measures on SeaweedFS, behind a proxy that delays each request: reading and backing up beside
rclone, the requests of a look at a topic's end, and memory; and a broker with a tier."""

import contextlib
import json
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from harness import HERE, SET_NO_SYNC, KlammBroker, World, klamm, klamm_out, wait_until
from measured_copies import fill, shell
from nodes import command
from stores import BUCKET, Proxy, SeaweedFs, installed

DELAY_SECONDS = 0.03
LINES = 1_500_000
MANY_PARTITIONS = 1000
KEYS = 1000
SEGMENTS = ["--config", f"segment.bytes={16 << 20}"]
TIERED = [*SEGMENTS, "--config", "remote.storage.enable=true"]
SMALL_DISK_MIB = 200


class Bench:
    """A source, a store, and a shell whose klamm and rclone reach the store through the proxy."""

    def __init__(self, world: World, runs: int) -> None:
        self.world, self.runs = world, runs
        self.store = SeaweedFs(world.folder / "buckets")
        world.running.append(self.store)
        self.proxy = Proxy(self.store, DELAY_SECONDS)
        self.machine, self.direct = self.store.machine(self.proxy.port), self.store.machine()
        self.folder = self.machine.folder
        (self.folder / "klamm").symlink_to(Path(klamm()).resolve())
        (self.folder / "rclone").symlink_to(installed("stores") / "rclone")
        with open(self.folder / "lines", "wb") as lines:
            subprocess.run([sys.executable, HERE / "peers/lines", "flat", str(LINES)], stdout=lines, check=True)
        self.megabytes = (self.folder / "lines").stat().st_size / 1e6
        self.source = world.broker("klamm", args=SET_NO_SYNC)
        self.store.await_bucket()

    def shell(self, command: str) -> tuple[float, float]:
        return shell(command, self.folder, self.machine.env)

    def create(self, topic: str, partitions: int) -> None:
        klamm_out("topics", "create", topic, "-p", partitions, "-b", self.source.bootstrap, seconds=300)

    def fill(self, topic: str, times: int, *arguments: str) -> None:
        for _ in range(times):
            fill(self.folder, self.source.bootstrap, topic, list(arguments))

    def backup(self, topic: str) -> str:
        """The command. Each topic has a prefix of its name."""
        return f"klamm backup -b {self.source.bootstrap} {self.store.url(topic)} {topic} --timeout 60s"

    def purge(self, prefix: str) -> None:
        self.direct.rclone("delete", f"store:{BUCKET}/{prefix}")


def cat(topic: str) -> str:
    return f"rclone cat store:{BUCKET}/{topic}/copied --include '/{topic}-*/*.log' > /dev/null"


def turn(bench: Bench, topic: str, is_rclone_first: bool) -> dict[str, float]:
    """The seconds of each command, and the largest share of a command's time for which the proxy used a processor."""
    bench.purge(topic)
    bench.purge("copy")
    writing = {"backup": bench.backup(topic),
               "copy": f"rclone copy {bench.source.log_dir} store:{BUCKET}/copy --include '/{topic}-*/*.log' --s3-no-check-bucket"}
    reading = {"consume": f"klamm consume {topic} -e -d {bench.store.url(topic)} > /dev/null", "cat": cat(topic)}
    found = {"proxy": 0.0}
    for pair in (writing, reading):
        for name in reversed(pair) if is_rclone_first else pair:
            before = time.process_time()
            found[name] = bench.shell(pair[name])[0]
            found["proxy"] = max(found["proxy"], (time.process_time() - before) / found[name])
    return found


def proxy_cost(bench: Bench, topic: str) -> str:
    with contextlib.closing(Proxy(bench.store)) as proxy:
        machines = (bench.direct, bench.store.machine(proxy.port))
        turns = [[shell(cat(topic), bench.folder, machine.env)[0] for machine in machines] for _ in range(bench.runs)]
    direct, proxied = map(statistics.median, zip(*turns))
    return f"\nWithout a delay, `rclone cat` takes {direct:.2f} s directly and {proxied:.2f} s through the proxy."


def speed(bench: Bench) -> Iterator[str]:
    yield (f"\n| {bench.megabytes:.0f} MB, partitions | `consume` | `rclone cat` | Ratio | `backup` | `rclone copy` | Ratio | Proxy busy, at most |"
           "\n|---|---|---|---|---|---|---|---|")
    for partitions in (1, 6):
        topic = f"lines{partitions}"
        bench.create(topic, partitions)
        bench.fill(topic, 1)
        # The first turn fills the caches.
        turns = [turn(bench, topic, number % 2 == 1) for number in range(bench.runs + 1)][1:]
        bench.direct.out("verify", "-b", bench.source.bootstrap, "--against", bench.store.url(topic), topic)
        median = {name: statistics.median(found[name] for found in turns) for name in turns[0]}
        cells = (f"{median[ours]:.2f} s | {median[theirs]:.2f} s | {median[theirs] / median[ours]:.2f}"
                 for ours, theirs in (("consume", "cat"), ("backup", "copy")))
        yield f"| {partitions} | {' | '.join(cells)} | {median['proxy']:.0%} |"
    yield proxy_cost(bench, topic)


def requests(bench: Bench) -> Iterator[str]:
    yield "\n| Topic | `tail -n 10` | `get` of a recent key |\n|---|---|---|"
    for times in (0, 1, 5):
        topic = f"keyed{times}"
        bench.create(topic, 1)
        bench.fill(topic, times)
        klamm_out("produce", topic, "-K", ":", "-b", bench.source.bootstrap, given="".join(f"{key}:value\n" for key in range(KEYS)))
        bench.shell(bench.backup(topic))
        cells = []
        for words in (f"tail {topic} -n 10 -e", f"get {topic} {KEYS // 2}"):
            before = bench.proxy.requests
            seconds, _ = bench.shell(f"klamm {words} -d {bench.store.url(topic)}")
            cells.append(f"{bench.proxy.requests - before} requests, {seconds:.2f} s")
        yield f"| {LINES * times + KEYS:,} records, {bench.megabytes * times:,.0f} MB | {' | '.join(cells)} |"
        bench.purge(topic)


def memory_turn(bench: Bench) -> list[tuple[float, float]]:
    """The seconds and mebibytes of each command."""
    url, target = bench.store.url("many"), bench.world.broker("klamm", args=SET_NO_SYNC)
    commands = [bench.backup("many"), f"klamm consume many -e -d {url} > /dev/null", f"klamm verify {url}",
                f"klamm restore {url} -d restored --execute", f"klamm restore {url} -b {target.bootstrap} --execute --timeout 60s"]
    found = [bench.shell(line) for line in commands]
    target.kill()
    for directory in (target.directory, bench.folder / "restored"):
        shutil.rmtree(directory)
    bench.purge("many")
    return found


def memory(bench: Bench) -> Iterator[str]:
    yield f"\n| {MANY_PARTITIONS:,} partitions | `backup` | `consume` | `verify` | `restore -d` | `restore -b` |\n|---|---|---|---|---|---|"
    bench.create("many", MANY_PARTITIONS)
    filled = 0
    for times in (1, 10):
        bench.fill("many", times - filled, "-X", "sticky.partitioning.linger.ms=0", "-X", "linger.ms=100")
        filled = times
        turns = [memory_turn(bench) for _ in range(bench.runs)]
        medians = (map(statistics.median, zip(*of_command)) for of_command in zip(*turns))
        cells = " | ".join(f"{mebibytes:.0f} MiB, {seconds:.1f} s" for seconds, mebibytes in medians)
        yield f"| {bench.megabytes * times:,.0f} MB | {cells} |"


def with_tier(bench: Bench, directory: Path) -> KlammBroker:
    broker = KlammBroker(directory, "--tier", bench.store.url(directory.name), "--set", "remote.log.manager.task.interval.ms=1000",
                         *SET_NO_SYNC, env=bench.machine.env)
    bench.world.running.append(broker)
    return broker


def await_uploads(bootstrap: str, topic: str, local_bytes_max: float) -> None:
    def is_done() -> bool:
        (partition,) = json.loads(klamm_out("topics", "describe", topic, "--json", "-b", bootstrap))["partitions"]
        return bool(partition["tier"]["upload_lag_bytes"] == 0 and partition["size_bytes"] <= local_bytes_max)

    wait_until(f"{topic} is uploaded", is_done, 600)


def tier_turn(bench: Bench, broker: KlammBroker, number: int) -> dict[str, float]:
    at, found = f"-b {broker.bootstrap}", {}
    kinds = [("plain", SEGMENTS), ("tiered", TIERED)]
    for kind, flags in kinds[::-1] if number % 2 else kinds:
        klamm_out("topics", "create", f"{kind}{number}", *flags, "-b", broker.bootstrap)
        found[f"produce {kind}"] = bench.shell(f"kcat -P {at} -t {kind}{number} -l lines")[0]
        if kind == "tiered":
            await_uploads(broker.bootstrap, f"tiered{number}", float("inf"))
        found[f"fetch {kind}"] = bench.shell(f"klamm consume {kind}{number} -e {at} > /dev/null")[0]
    klamm_out("configs", "set", f"topic:tiered{number}", "local.retention.ms=1", "-b", broker.bootstrap)
    await_uploads(broker.bootstrap, f"tiered{number}", 0)
    found["remote tiered"] = bench.shell(f"klamm consume tiered{number} -e {at} > /dev/null")[0]
    found["remote plain"] = bench.shell(f"rclone cat store:{BUCKET}/tier/tiered --include '/tiered{number}-*/*.log' > /dev/null")[0]
    klamm_out("topics", "delete", f"plain{number}", "--execute", "-b", broker.bootstrap)
    return found


def tier(bench: Bench) -> Iterator[str]:
    broker = with_tier(bench, bench.folder / "tier")
    turns = [tier_turn(bench, broker, number) for number in range(bench.runs + 1)][1:]
    yield f"\n| {bench.megabytes:.0f} MB | With a tier | Without one; `rclone cat` | Ratio |\n|---|---|---|---|"
    for name in ("produce", "fetch", "remote"):
        ours, theirs = (statistics.median(found[f"{name} {kind}"] for found in turns) for kind in ("tiered", "plain"))
        yield f"| {name} | {ours:.2f} s | {theirs:.2f} s | {theirs / ours:.2f} |"


def disk(bench: Bench) -> Iterator[str]:
    """Needs the right to mount."""
    place = bench.folder / "disk"
    place.mkdir()
    command("mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK_MIB}m", "klamm-tier", place)
    try:
        broker = with_tier(bench, place / "small")
        klamm_out("topics", "create", "large", *TIERED, "--config", "local.retention.bytes=1", "-b", broker.bootstrap)
        yield f"\n| On a disk of {SMALL_DISK_MIB} MiB | Producing | Reading all | The broker's peak |\n|---|---|---|---|"
        for before, times in ((0, 1), (1, 9)):
            writing = bench.shell(f"for _ in $(seq {times - before}); do cat lines; done | kcat -P -b {broker.bootstrap} -t large -X enable.idempotence=true")[0]
            reading = bench.shell(f"test $(klamm consume large -e -b {broker.bootstrap} | wc -l) = {LINES * times}")[0]
            peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.pid()}/status").read_text())[0]
            yield f"| {bench.megabytes * times:,.0f} MB | {writing:.1f} s | {reading:.1f} s | {int(peak) / 1024:.0f} MiB |"
    finally:
        command("umount", "-l", place)


def rows(world: World, runs: int, only: list[str]) -> Iterator[str]:
    """The tables that `only` names, or all, as lines."""
    bench = Bench(world, runs)
    yield f"Each request is delayed by {DELAY_SECONDS * 1000:.0f} ms. A ratio is rclone's time divided by klamm's."
    with contextlib.closing(bench.proxy):
        for table in (speed, requests, memory, tier, disk):
            if not only or table.__name__ in only:
                yield from table(bench)
