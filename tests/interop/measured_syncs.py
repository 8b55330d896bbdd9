"""What `measure --only syncs` measures: what it costs that klamm syncs before it answers, for clients with their default settings.

S is the time of one append and fdatasync on the first node's disk. One JVM is the client of all sides. Kafka runs first, and its two
sides are the same processes, whose setting is changed between turns. klamm without syncs and an earlier release take turns too."""

import contextlib
import dataclasses
import functools
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median

from comparison import Figures, Plan, Subject, shown, topic_of
from exact_requests import batch
from harness import HERE, NO_SYNC, PEERS_HOME, Driver, build_java, wait_until
from measured_cluster import PATIENCE, note

DEFAULTS = {"seconds": 2, "warm_up": 20, "partitions": 1_000}
SETTINGS = ("log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=0", "group.initial.rebalance.delay.ms=0")
JVM = ("-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch")
SIDES = {
    "klamm": "klamm, syncs",
    "no-sync": "klamm `--no-sync`",
    "earlier": "earlier klamm, no syncs",
    "kafka": "Kafka, no syncs",
    "kafka-flush": "Kafka `flush.messages=1`, syncs",
}
# The sides that run together, each with the name of its `Subject`.
STAGES = [{"kafka": "kafka", "kafka-flush": "kafka"}, {"no-sync": "no-sync", "earlier": "earlier"}, {"klamm": "klamm"}]
RATIOS = [("klamm", "kafka"), ("klamm", "kafka-flush"), ("klamm", "no-sync"), ("no-sync", "earlier")]
PACE = 5_000
# Of the measured interval.
LEAD_IN_SHARE = 0.5
# For each second of the measured interval.
KCAT_RECORDS, WARM_MEMORY_MIB = 150_000, 150
# Stands for `--partitions`.
MANY = 0


@dataclasses.dataclass(frozen=True)
class Load:
    title: str
    op: str
    partitions: int
    client: str = "java"

    def is_at_full_speed(self) -> bool:
        return self.op in ("flood", "pipe")


# A topic stays once it is there, so the wider ones come later.
LOADS = {
    "send": Load("`send().get()`", "send", 1),
    "commit": Load("`commitSync()`", "commit", 1),
    "transaction": Load("A transaction of 10 records in 12 partitions", "transact", 12),
    "test": Load("A test that creates a topic, sends and consumes", "test", 1),
    "paced-12": Load("5,000 keyed records a second, Java, 12 partitions", "pace", 12),
    "rate-1": Load("Java without keys, 1 partition", "flood", 1),
    "rate-12": Load("Java with keys, 12 partitions", "flood", 12),
    "kcat": Load("kcat without keys, 1 partition", "pipe", 1, "kcat"),
    "paced-100": Load("5,000 keyed records a second, librdkafka, 100 partitions", "pace", 100, "librdkafka"),
    "rate-100": Load("Java with keys, 100 partitions", "flood", 100),
    "paced-many": Load("5,000 keyed records a second, Java, {partitions} partitions", "pace", MANY),
    "rate-many": Load("Java with keys, {partitions} partitions", "flood", MANY),
}
TITLES = {row: load.title for row, load in LOADS.items()}


def sync_ms(folder: Path) -> float:
    times = []
    with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        for _ in range(100):
            began = time.perf_counter()
            file.write(bytes(300))
            os.fdatasync(file)
            times.append(time.perf_counter() - began)
    return median(times) * 1000


def new_topic(subject: Subject, count: int) -> str:
    partitions = subject.create(count, leaders=list(subject.addresses))
    subject.fill(partitions, batch())
    return topic_of(partitions)


def set_kafkas_syncs(subject: Subject, topic: str, side: str) -> None:
    setting = "log.flush.interval.messages=1" if side == "kafka-flush" else NO_SYNC
    subject.command("configs", "set", "broker", setting)
    value = setting.partition("=")[2].encode()
    wait_until(f"Kafka applies {setting}", lambda: value in subject.command("configs", "get", f"topic:{topic}", "flush.messages").split())


class Bench:
    def __init__(self, plan: Plan, places: Sequence[Path], clients: dict[str, Driver]) -> None:
        self.plan, self.places, self.clients = plan, places, clients
        self.is_client_warm = False

    def pipe(self, subject: Subject, topic: str) -> Figures:
        count, lines = round(KCAT_RECORDS * self.plan.seconds), self.plan.folder / "lines"
        if not lines.exists():
            lines.write_bytes((b"x" * 200 + b"\n") * count)
        began = time.perf_counter()
        subprocess.run(["kcat", "-P", "-b", subject.bootstrap, "-t", topic, "-l", lines], check=True, timeout=PATIENCE)
        return {"rate": count / (time.perf_counter() - began)}

    def drive(self, subject: Subject, load: Load, topic: str, seconds: float) -> Figures:
        if load.client == "kcat":
            return self.pipe(subject, topic)
        options: dict[str, dict[str, int]] = {"flood": {"keyed": load.partitions != 1}, "pace": {"rate": PACE}}
        call = getattr(self.clients[load.client], load.op)
        return call(bootstrap=subject.bootstrap, topic=topic, lead_in=seconds * LEAD_IN_SHARE, seconds=seconds, **options.get(load.op, {}))

    def run(self, subject: Subject, load: Load, topic: str) -> Figures:
        # No load pays for what the one before has left unwritten.
        subprocess.run(["sync", "--file-system", *self.places], check=True)
        if load.is_at_full_speed():
            memory = WARM_MEMORY_MIB * min(self.plan.seconds, 20) * len(self.places)
            subject.command("bench", "consume", topic, "-t", "1ms", "--warm-memory", f"{memory:.0f}MiB")
        before, began = subject.cpu_seconds(), subject.announce()
        figures = self.drive(subject, load, topic, self.plan.seconds)
        return figures | {"brokers' CPU (s/s)": (subject.cpu_seconds() - before) / (time.monotonic() - began)}

    def warm_up(self, subject: Subject) -> None:
        """For the compilers of Kafka and of the client. The loads that leave cores idle come last, so that they catch up."""
        if not self.plan.warm_up or (self.is_client_warm and subject.name != "kafka"):
            return
        rows = ["rate-12", "paced-100", "paced-100", "commit", "transaction", "paced-12"]
        topic = new_topic(subject, 12)
        for row in rows:
            self.drive(subject, LOADS[row], topic, self.plan.warm_up / len(rows) / (1 + LEAD_IN_SHARE))
        subject.command("topics", "delete", topic, "--execute")
        self.is_client_warm = True

    @contextlib.contextmanager
    def started(self, name: str) -> Iterator[Subject]:
        directories = [Path(tempfile.mkdtemp(prefix=f"{name}-", dir=place)) for place in self.places]
        settings = (*SETTINGS, NO_SYNC) if name in ("no-sync", "earlier") else SETTINGS
        try:
            with Subject(self.plan, name, len(directories), settings, directories=directories) as subject:
                self.warm_up(subject)
                yield subject
        finally:
            for directory in directories:
                shutil.rmtree(directory)

    def measure(self, sides: dict[str, Subject]) -> None:
        topic_with = functools.cache(new_topic)
        for row in self.plan.chosen(LOADS):
            load = LOADS[row]
            for side, subject in [*sides.items()] * self.plan.runs:
                if side == "kafka-flush" and not load.is_at_full_speed():
                    continue
                topic = topic_with(subject, load.partitions or self.plan.partitions)
                if "kafka-flush" in sides:
                    set_kafkas_syncs(subject, topic, side)
                # Results are kept by this name, and Kafka's two sides share a subject.
                subject.name = side
                subject.measure_once(row, self.run, subject, load, topic)


def figure(plan: Plan, row: str, side: str, name: str) -> float | None:
    runs = plan.found.get((row, side))
    return median(figures[name] for figures in runs) if runs else None


def table(plan: Plan, heading: str, columns: list[str], cells: dict[str, list[str]]) -> Iterator[str]:
    if cells:
        yield f"\n| {heading} | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}"
    for row, line in cells.items():
        yield f"| {TITLES[row].format(partitions=f'{plan.partitions:,}')} | {' | '.join(line)} |"


def rates(plan: Plan) -> Iterator[str]:
    pairs = [pair for pair in RATIOS if set(pair) <= set(plan.brokers)]
    cells = {}
    for row in plan.chosen(row for row, load in LOADS.items() if load.is_at_full_speed()):
        found = {side: figure(plan, row, side, "rate") or 0 for side in plan.brokers}
        ratios = [f"{found[ours] / found[theirs]:.2f}" if found[theirs] else "" for ours, theirs in pairs]
        cells[row] = [*map(shown, found.values()), *ratios]
    yield from table(plan, "Records a second", [*map(SIDES.__getitem__, plan.brokers), *map(" / ".join, pairs)], cells)


def latencies(plan: Plan, s_ms: float) -> Iterator[str]:
    sides = [side for side in plan.brokers if side != "kafka-flush"]
    unsynced = [side for side in ("no-sync", "kafka") if side in sides and "klamm" in sides]
    cells = {}
    for row in plan.chosen(row for row, load in LOADS.items() if not load.is_at_full_speed() and sides):
        p50, p99 = ({side: figure(plan, row, side, name) or 0 for side in sides} for name in ("p50", "p99"))
        cells[row] = [*(f"{shown(p50[side])}; {shown(p99[side])}" for side in sides),
                      *(f"{(p50['klamm'] - p50[side]) / s_ms:.1f}" for side in unsynced)]
    columns = [*map(SIDES.__getitem__, sides), *(f"S added to the median of {side}" for side in unsynced)]
    yield from table(plan, "Median; p99, in ms", columns, cells)


def rows(plan: Plan, places: Sequence[Path]) -> Iterator[str]:
    """The tables, as lines. `places` has a folder for each node's data."""
    s_ms = sync_ms(places[0])
    note(f"S is {s_ms:.2f} ms")
    commands: dict[str, list[str | Path]] = {"java": ["java", *JVM, "-cp", build_java("DefaultLoads"), "DefaultLoads"],
                                             "librdkafka": [PEERS_HOME / "python/bin/python", HERE / "drivers/paced_load.py"]}
    with contextlib.ExitStack() as clients:
        bench = Bench(plan, places, {name: clients.enter_context(contextlib.closing(Driver(words))) for name, words in commands.items()})
        for stage in STAGES:
            names = {side: name for side, name in stage.items() if side in plan.brokers}
            with contextlib.ExitStack() as running:
                subjects = {name: running.enter_context(bench.started(name)) for name in dict.fromkeys(names.values())}
                bench.measure({side: subjects[name] for side, name in names.items()})
    yield f"Nodes: {len(places)}. S, one append and fdatasync, takes {s_ms:.2f} ms. Records have 200 bytes, and clients their defaults."
    yield from rates(plan)
    yield from latencies(plan, s_ms)
