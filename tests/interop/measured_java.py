"""`measure --only java`: Kafka's own ProducerPerformance, with the producer's default settings, against both brokers."""

import re
import statistics
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

from harness import KAFKA, World, klamm_out
from measured_cluster import cpu_seconds

RECORDS, RECORD_BYTES = 3_000_000, 100
# Kafka's CPU time falls while its JVM compiles.
WARM_UP_TURNS = 3


def run(broker: Any, topic: str) -> tuple[float, float]:
    """Records per second, and microseconds of the broker's CPU time per record."""
    classpath = subprocess.run([KAFKA, "classpath"], capture_output=True, text=True, check=True).stdout.strip()
    klamm_out("topics", "create", topic, "-p", 1, "-b", broker.bootstrap)
    before = cpu_seconds(broker.pid())
    # Not `peers/kafka tool`, which turns the optimizing compiler off so that tools start sooner.
    command = ["java", "-Xmx512m", "-cp", classpath, "org.apache.kafka.tools.ProducerPerformance", "--topic", topic,
               "--num-records", str(RECORDS), "--record-size", str(RECORD_BYTES), "--throughput", "-1",
               "--bootstrap-server", broker.bootstrap]
    printed = subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout
    used = cpu_seconds(broker.pid()) - before
    klamm_out("topics", "delete", topic, "--execute", "-b", broker.bootstrap)
    return float(re.findall(rf"{RECORDS} records sent, ([\d.]+) records/sec", printed)[-1]), used / RECORDS * 1e6


def rows(world: World, runs: int, args: list[str]) -> Iterator[str]:
    brokers = [world.broker(kind, args=args) for kind in ("klamm", "kafka")]
    for turn in range(WARM_UP_TURNS):
        run(brokers[1], f"warm-up-{turn}")
    results: list[list[tuple[float, float]]] = [[], []]
    for turn in range(runs):
        for broker, result in zip(brokers, results):
            result.append(run(broker, f"measured-{turn}"))
            print(f"    {broker.name}: {result[-1]}", file=sys.stderr, flush=True)
    (ours, our_cpu), (theirs, their_cpu) = ([statistics.median(column) for column in zip(*result)] for result in results)
    yield "| load | klamm | Apache Kafka | ratio | klamm's CPU | Kafka's CPU | ratio |\n|---|---|---|---|---|---|---|"
    yield (f"| `ProducerPerformance`, {RECORD_BYTES} B records, default settings | {ours:,.0f} records/s | {theirs:,.0f} records/s "
           f"| {ours / theirs:.1f}× | {our_cpu:.2f} µs a record | {their_cpu:.2f} µs a record | {our_cpu / their_cpu:.2f} |")
