"""What `measure --only transactions` measures: transactions of one record and of many, and what it costs to read committed
records where a third of the data is aborted.

Ratios are medians of the turns' own: what else the machine does changes from turn to turn, and hardly within one."""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from statistics import median
from typing import Any

from harness import SET_NO_SYNC, World, klamm_out, run_klamm, wait_until

SECONDS = "2s"
PARTITIONS = 16
# Title, what `klamm bench` does, and whether its speed is that of transactions or of bytes.
WRITES: list[tuple[str, list[Any], bool]] = [
    ("transactions of one record, one connection", ["transactions"], True),
    ("transactions of one record, 16 connections", ["transactions", "-c", PARTITIONS], True),
    ("transactions of 1,000 records of 100 B, one connection", ["transactions", "--batch", 1000], False),
]
# Transactions of 100 records in one partition, written over eight connections.
FILL = ["transactions", "--batch", 100, "--abort-every", 3, "-c", 8, "-n", 1500]
# Kafka's processor time for a transaction falls for as many as these.
WARM_UP = ["transactions", "-c", PARTITIONS, "-n", 1250]
READS: list[tuple[str, list[Any]]] = [
    ("fetch where a third is aborted, `read_uncommitted`", ["consume", "--repeat"]),
    ("the same, `read_committed`", ["consume", "--repeat", "--committed"]),
]


def create(broker: Any, topic: str, partitions: int) -> None:
    to = ("-b", broker.bootstrap)
    klamm_out("topics", "create", topic, "-p", partitions, *to)
    wait_until(f"{topic} is known", lambda: run_klamm("topics", "describe", topic, *to)[0] == 0)


def bench(broker: Any, load: list[Any], topic: str, *args: Any) -> dict[str, Any]:
    out = klamm_out("bench", load[0], topic, *load[1:], *args, "--pid", broker.pid(), "--json", "-b", broker.bootstrap, seconds=300)
    return json.loads(out)


def measure(broker: Any, title: str, load: list[Any], topic: str, is_counted: bool) -> tuple[float, float]:
    """Speed, and processor time of the broker: each for a transaction or for a gigabyte."""
    report = bench(broker, load, topic, "-t", SECONDS, "--warm-memory", "100MiB")
    used = report["processes"][0]["cpu_seconds"]
    if is_counted:
        speed, cost, units = report["requests_per_second"], used / report["requests"] * 1e6, ("transactions/s", "CPU µs each")
    else:
        speed, cost, units = report["mb_per_second"], used / report["bytes"] * 1e9, ("MB/s", "CPU s/GB")
    print(f"    {title}, {broker.name}: {speed:,.0f} {units[0]}, {cost:,.2f} {units[1]}; "
          f"the generator {report['generator']['cpu_seconds'] / report['seconds']:.0%} of a core", file=sys.stderr, flush=True)
    return speed, cost


def rows(world: World, runs: int) -> Iterator[str]:
    """The table, as lines."""
    brokers = [world.broker("klamm", args=SET_NO_SYNC), world.broker("kafka")]
    for broker in brokers:
        create(broker, "written", PARTITIONS)
        create(broker, "filled", 1)
        bench(broker, FILL, "filled")
        bench(broker, WARM_UP, "written")
    loads = [(title, load, "written", is_counted) for title, load, is_counted in WRITES]
    loads += [(title, load, "filled", False) for title, load in READS]
    values = defaultdict(list)
    for turn in range(runs):
        for title, load, topic, is_counted in loads:
            for broker in brokers if turn % 2 == 0 else reversed(brokers):
                values[title, broker.name].append(measure(broker, title, load, topic, is_counted))
    yield "| load | klamm | Apache Kafka | ratio | klamm's CPU | Kafka's CPU | ratio |\n|---|---|---|---|---|---|---|"
    for title, _, _, is_counted in loads:
        ours, theirs = (values[title, broker.name] for broker in brokers)
        ratio, cpu_ratio = (median(mine / other for mine, other in zip(*column)) for column in zip(zip(*ours), zip(*theirs)))
        (speed, cpu), (their_speed, their_cpu) = (map(median, zip(*several)) for several in (ours, theirs))
        unit, cpu_unit = ("/s", "µs") if is_counted else (" MB/s", "s/GB")
        yield (f"| {title} | {speed:,.0f}{unit} | {their_speed:,.0f}{unit} | {ratio:.1f}× "
               f"| {cpu:,.2f} {cpu_unit} | {their_cpu:,.2f} {cpu_unit} | {cpu_ratio:.2f} |")
