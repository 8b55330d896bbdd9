"""What `measure --only share` and `measure --only delay` measure: records through a share group beside Apache Kafka, and a million
delayed records in one partition of klamm.

Both brokers have their default settings but for shorter heartbeats, so that members join soon. Ratios are medians of the turns' own.
Environment: MEASURE_DELAYED (1000000)."""

import contextlib
import os
import re
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any

from harness import HERE, PEERS_HOME, SET_NO_SYNC, Driver, Mismatch, World, free_ports, klamm_out
from measured_cluster import cpu_seconds, note
from measured_transactions import bench, create
from queues import DELAY

JOIN_SOON = [word for setting in ("min.heartbeat.interval.ms=200", "heartbeat.interval.ms=200", "assignment.interval.ms=0")
             for word in ("--set", f"group.share.{setting}")]
PARTITIONS = 4
FILL = ["produce", "--batch", 128, "-s", 100, "-n", 4_000_000, "-c", PARTITIONS, "--warm-memory", "600MiB"]
SINGLY = ["--max-records", 1, "--record-limit"]
# Title, topic, and what `klamm bench share` does.
LOADS: list[tuple[str, str, list[Any]]] = [
    ("1 member, 500 records a fetch", "filled", ["-c", 1]),
    ("16 members, 500 records a fetch", "filled", ["-c", 16]),
    ("1 member, one record a fetch", "filled", ["-c", 1, *SINGLY]),
    ("16 members, one record a fetch", "filled", ["-c", 16, *SINGLY]),
    ("from produce to delivery, 1,000 records a second", "live", ["-c", 1, "--rate", 1000]),
]
SECONDS, WARM_UP_SECONDS = 1, 10
DELAYED = int(os.environ.get("MEASURE_DELAYED", "1000000"))
# The first record is due after the first of these, the last after the second; the third is how long it may be late.
LEAD_SECONDS, SPAN_SECONDS, GRACE_SECONDS = 20, 25, 20


def measure(broker: Any, title: str, topic: str, load: list[Any], seconds: int) -> tuple[float, float]:
    """Records a second or the p99 in µs, and µs of the broker's processor time for a record."""
    report = bench(broker, ["share", *load], topic, "-t", f"{seconds}s")
    value = report["end_to_end_us"]["p99"] if "--rate" in load else report["records_per_second"]
    cost = report["processes"][0]["cpu_seconds"] / report["records"] * 1e6
    note(f"{title}, {broker.name}: {value:,.0f}, {cost:.3f} CPU µs each, in {report['seconds']:.2f} s")
    return value, cost


def rows(world: World, runs: int) -> Iterator[str]:
    """The table, as lines."""
    brokers = [world.broker(kind, args=[*SET_NO_SYNC, *JOIN_SOON]) for kind in ("klamm", "kafka")]
    for broker in brokers:
        create(broker, "filled", PARTITIONS)
        create(broker, "live", 1)
        bench(broker, FILL, "filled")
    for title, topic, load in LOADS:
        measure(brokers[1], f"warming up: {title}", topic, load, WARM_UP_SECONDS)
    values = defaultdict(list)
    for turn in range(runs):
        for title, topic, load in LOADS:
            for broker in brokers if turn % 2 == 0 else reversed(brokers):
                values[title, broker.name].append(measure(broker, title, topic, load, SECONDS))
    yield "| records of 100 B | klamm | Apache Kafka | ratio | klamm's CPU | Kafka's CPU | ratio |\n|---|---|---|---|---|---|---|"
    for title, _, load in LOADS:
        ours, theirs = (values[title, broker.name] for broker in brokers)
        ratio, cpu_ratio = (median(mine[at] / other[at] for mine, other in zip(ours, theirs)) for at in (0, 1))
        (value, cpu), (their_value, their_cpu) = (map(median, zip(*several)) for several in (ours, theirs))
        unit, ratio = (" µs p99", 1 / ratio) if "--rate" in load else ("/s", ratio)
        yield f"| {title} | {value:,.0f}{unit} | {their_value:,.0f}{unit} | {ratio:.1f}× | {cpu:,.2f} µs | {their_cpu:,.2f} µs | {cpu_ratio:.2f} |"


def memory(broker: Any, field: str = "VmRSS") -> str:
    kib = re.findall(rf"\n{field}:\s+(\d+)", Path(f"/proc/{broker.pid()}/status").read_text())[0]
    return f"{int(kib) / 1024:.0f} MiB"


def delayed(world: World, shuffled: bool) -> Iterator[tuple[str, str]]:
    """A column of the table."""
    name, port = f"delayed-{shuffled}", free_ports()
    broker = world.broker("klamm", name, [*SET_NO_SYNC, *JOIN_SOON], port)
    klamm_out("configs", "set", "group:delayed", "share.auto.offset.reset=earliest", "-b", broker.bootstrap)
    klamm_out("topics", "create", "delayed", "-p", 1, "--config", f"{DELAY}=true", "-b", broker.bootstrap)
    with contextlib.closing(Driver([PEERS_HOME / "python/bin/python", HERE / "drivers/delayed_load.py", broker.bootstrap, "delayed"])) as load:
        first = time.time() + LEAD_SECONDS
        load.fill(count=DELAYED, first=first, seconds=SPAN_SECONDS, shuffled=shuffled)
        yield "resident memory before the group reads", memory(broker)
        yield "a new group gets the record behind them after", f"{load.overtake()['seconds']:.2f} s"
        yield "resident memory while they wait", memory(broker)
        broker.kill()
        began = time.monotonic()
        broker = world.broker("klamm", name, [*SET_NO_SYNC, *JOIN_SOON], port)
        yield "start after `kill -9`", f"{time.monotonic() - began:.2f} s"
        yield "then a new member gets a record behind them after", f"{load.overtake()['seconds']:.2f} s"
        if time.time() > first - 1:
            raise Mismatch(f"all this took more than the {LEAD_SECONDS} s until the first record is due: measure on a quiet machine")
        before = cpu_seconds(broker.pid())
        found = load.drain(count=DELAYED, until=first + SPAN_SECONDS + GRACE_SECONDS)
    yield "came; too early; twice", f"{found['came']:,}; {found['early']:,}; {found['twice']:,}"
    yield "late by: median, p99, most", f"{found['p50']:,.1f} ms, {found['p99']:,.1f} ms, {found['max']:,.0f} ms"
    yield "the broker's processor time for one", f"{(cpu_seconds(broker.pid()) - before) / found['came'] * 1e6:.1f} µs"
    yield "most resident memory", memory(broker, "VmHWM")
    broker.kill()


def delays(world: World) -> Iterator[str]:
    """The table, as lines."""
    ordered, shuffled = (dict(delayed(world, is_shuffled)) for is_shuffled in (False, True))
    yield f"| {DELAYED:,} records of 100 B, due within {SPAN_SECONDS} s | in the order of the log | in any order |\n|---|---|---|"
    for title, value in ordered.items():
        yield f"| {title} | {value} | {shuffled[title]} |"
