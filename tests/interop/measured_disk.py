"""What `measure --only flush` and `measure --only backlog` measure: klamm where it waits for the disk."""

import json
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any

import slow_disk
from harness import SET_NO_SYNC, World, klamm_out
from measured_floor import Floor, built

CONNECTIONS = 64
# Logs, and requests under way on each connection.
SYNCED_LOADS = [(1, 1), (16, 1), (64, 1), (1, 8), (1, 64)]
BACKLOG_RECORDS = 500_000


def bench(broker: Any, *words: Any) -> dict[str, Any]:
    return json.loads(klamm_out("bench", *words, "--json", "-b", broker.bootstrap, seconds=300))


def topics(kind: str, count: int) -> list[str]:
    return [f"{kind}-{number}" for number in range(count)]


def flushed(world: World, runs: int) -> Iterator[str]:
    """`flush.messages=1` beside no syncs, and beside the floor, which does little but wait for the disk."""
    floor, ours = Floor(world.folder / "floor", built()), world.broker("klamm", args=SET_NO_SYNC)
    world.running.append(floor)
    klamm_out("topics", "create", *topics("cached", CONNECTIONS), "-b", ours.bootstrap)
    klamm_out("topics", "create", *topics("synced", CONNECTIONS), "--config", "flush.messages=1", "-b", ours.bootstrap)
    yield (f"| {CONNECTIONS} connections, one record a request | `flush.messages=1` | without syncs | ratio "
           "| floor with syncs | without | ratio |\n|---|---|---|---|---|---|---|")
    for logs, depth in SYNCED_LOADS:
        load = ["--batch", 1, "-c", CONNECTIONS, "--depth", depth, "--warm-up", "200ms", "-t", "700ms"]
        sides = (ours, "synced"), (ours, "cached"), (floor, "synced"), (floor, "cached")
        turns = [[bench(broker, "produce", *topics(kind, logs), *load)["requests_per_second"] for broker, kind in sides]
                 for _ in range(runs)]
        synced, cached, least, least_cached = map(median, zip(*turns))
        yield (f"| logs: {logs}, requests under way on each connection: {depth} | {synced:,.0f}/s | {cached:,.0f}/s "
               f"| {synced / cached:.2f} | {least:,.0f}/s | {least_cached:,.0f}/s | {least / least_cached:.2f} |")


def evict(folder: Path) -> None:
    """Takes the sealed segments of one log out of the page cache."""
    active = max(folder.glob("*.log")).stem
    slow_disk.evict(path for path in folder.glob("0*") if path.stem < active)


def consumed(broker: Any) -> float:
    """MB/s of a consumer of the backlog."""
    return bench(broker, "consume", "backlog")["mb_per_second"]


def copied(broker: Any) -> float:
    """MB/s of `cat` on the backlog's files."""
    logs, began = sorted((broker.log_dir / "backlog-0").glob("*.log")), time.monotonic()
    subprocess.run(["cat", *logs], check=True, stdout=subprocess.DEVNULL)
    return sum(log.stat().st_size for log in logs) / (time.monotonic() - began) / 1e6


def beside(broker: Any, source: Any, reader_of: Callable[[Any], float]) -> tuple[float, float, float]:
    """A producer's median and p99 in µs at `broker`, and the MB/s of one who reads the backlog of `source` meanwhile, if any."""
    is_over = threading.Event()

    def read() -> float:
        speeds = []
        while source and not is_over.is_set():
            evict(source.log_dir / "backlog-0")
            speeds.append(reader_of(source))
        return median(speeds or [0])

    with ThreadPoolExecutor() as pool:
        reader = pool.submit(read)
        try:
            latency = bench(broker, "latency", "backlog", "--rate", 1_000, "--warm-up", "200ms", "-t", "2s")["latency_us"]
        finally:
            is_over.set()
    return latency["p50"], latency["p99"], reader.result()


def backlog(world: World, runs: int) -> Iterator[str]:
    """A reader at another broker takes as much of the disk and the cores: what that costs the producer is not its broker's."""
    ours, other = world.broker("klamm", args=SET_NO_SYNC), world.broker("klamm", args=SET_NO_SYNC)
    for broker in ours, other:
        klamm_out("topics", "create", "backlog", "--config", f"segment.bytes={64 << 20}", "-b", broker.bootstrap)
        bench(broker, "produce", "backlog", "--batch", 16, "-s", 1000, "-n", BACKLOG_RECORDS)
        evict(broker.log_dir / "backlog-0")
    sources = {
        "alone": (None, consumed),
        "beside a reader of its partition from the disk": (ours, consumed),
        "beside such a reader of another broker": (other, consumed),
        "beside `cat` of that broker's files": (other, copied),
    }
    turns = [[beside(ours, *source) for source in sources.values()] for _ in range(runs)]
    yield "| a producer of 1,000 records a second | median | p99 | the reader |\n|---|---|---|---|"
    for title, column in zip(sources, zip(*turns)):
        middle, p99, speed = map(median, zip(*column))
        yield f"| {title} | {middle:,.0f} µs | {p99:,.0f} µs | {speed:,.0f} MB/s |"
