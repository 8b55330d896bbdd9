"""What `measure --only load` measures: three nodes with three replicas under the Java clients of drivers/PacedLoad.java.

One JVM is the client of all brokers. Kafka runs first and alone. klamm and an earlier release take turns, because an idle
cluster of theirs costs little. Latencies are comparable only in rows where both keep the rate and the machine has idle time."""

import contextlib
import functools
import os
import time
from collections.abc import Iterator
from pathlib import Path

from comparison import Figures, Plan, Subject, topic_of
from exact_requests import Partition, batch
from harness import NO_SYNC, Driver, build_java, wait_until
from measured_cluster import PATIENCE, are_whole, cpu_seconds, note

DEFAULTS = {"seconds": 8, "warm_up": 180, "partitions": 1_000}
SETTINGS = (NO_SYNC, "log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=0")
JVM = ("-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch")
FEW, FULL_SPEED = 12, 0
LEAD_IN_SECONDS = 2
WARM_UP_STEP_SECONDS = 4
# Above this idle share of the cores, no JVM is compiling.
IDLE_MIN = 0.7
# For each second at full speed.
WARM_MEMORY_MIB = 250
# Title, records a second, and what the topic of many partitions does. Once it is there, it stays.
ROWS = {
    "full": ("12 partitions at full speed", FULL_SPEED, "absent"),
    "low": ("12 partitions, 100 records a second", 100, "absent"),
    "steady": ("12 partitions, 1,000 records a second", 1_000, "absent"),
    "beside": ("12 partitions beside {partitions} idle ones, 1,000 records a second", 1_000, "idle"),
    "wide": ("{partitions} partitions, 1,000 records a second", 1_000, "loaded"),
    "wide-full": ("{partitions} partitions at full speed", FULL_SPEED, "loaded"),
}
TITLES = {row: title for row, (title, _, _) in ROWS.items()}


def counters(subject: Subject, client: Driver) -> list[float]:
    """In seconds: the time, the CPU time of the brokers and of the client, and the mean idle time of the cores."""
    idle, waiting = map(int, Path("/proc/stat").read_text().split()[4:6])
    idle_seconds = (idle + waiting) / os.sysconf("SC_CLK_TCK") / os.sysconf("SC_NPROCESSORS_ONLN")
    return [time.monotonic(), subject.cpu_seconds(), cpu_seconds(client.process.process.pid), idle_seconds]


def create(subject: Subject, count: int) -> list[Partition]:
    partitions = subject.create(count, leaders=list(subject.addresses))
    subject.fill(partitions, batch())
    return partitions


@contextlib.contextmanager
def narrow_topic(subject: Subject) -> Iterator[list[Partition]]:
    partitions = create(subject, FEW)
    yield partitions
    subject.command("topics", "delete", topic_of(partitions), "--execute")
    wait_until("the topic's files are gone", lambda: not subject.files(f"{topic_of(partitions)}-*"), PATIENCE)


def run(subject: Subject, client: Driver, rate: int, partitions: list[Partition]) -> Figures:
    topic, seconds = topic_of(partitions), subject.plan.seconds
    os.sync()
    if rate == FULL_SPEED:
        subject.command("bench", "consume", topic, "-t", "100ms", "--warm-memory", f"{WARM_MEMORY_MIB * min(seconds, 20):.0f}MiB")
    client.start(bootstrap=subject.bootstrap, topic=topic, partitions=len(partitions), rate=rate)
    time.sleep(min(LEAD_IN_SECONDS, seconds))
    client.begin()
    subject.announce()
    before = counters(subject, client)
    time.sleep(seconds)
    passed, brokers, clients, idle = (now - then for now, then in zip(counters(subject, client), before))
    client.end()
    found = {key: float(value) for key, value in client.finish().items()}
    if not are_whole(subject.nodes, [topic]):
        note("warning: a replica has left the ISR, so records were acknowledged with fewer than three copies")
    return {"records/s": found["rate"], "p50 (ms)": found["p50"], "p99 (ms)": found["p99"], "brokers' CPU (s/s)": brokers / passed,
            "client's CPU (s/s)": clients / passed, "machine idle (%)": idle / passed * 100}


def run_narrow(subject: Subject, client: Driver, rate: int) -> Figures:
    with narrow_topic(subject) as partitions:
        return run(subject, client, rate, partitions)


def await_compilers(subject: Subject, client: Driver, deadline: float) -> float:
    """Returns the seconds until the machine was idle."""
    began = time.monotonic()
    while time.monotonic() < deadline:
        before = counters(subject, client)
        time.sleep(0.5)
        passed, _, _, idle = (now - then for now, then in zip(counters(subject, client), before))
        if idle / passed > IDLE_MIN:
            break
    return time.monotonic() - began


def warm_up(subject: Subject, client: Driver) -> None:
    """A JVM compiles what it has run often, but hardly gets to that on saturated cores. So loads alternate with pauses, until
    they leave next to nothing to compile. Full speed has many records, and a steady rate has many requests."""
    deadline = time.monotonic() + subject.plan.warm_up
    with narrow_topic(subject) as partitions:
        while time.monotonic() < deadline:
            for rate, steps in (FULL_SPEED, 1), (500, 4):
                client.start(bootstrap=subject.bootstrap, topic=topic_of(partitions), partitions=FEW, rate=rate)
                client.begin()
                time.sleep(steps * WARM_UP_STEP_SECONDS)
                client.end()
                client.finish()
            seconds = await_compilers(subject, client, deadline)
            note(f"warming up {subject.name} and the client: compiled for {seconds:.0f} s after the load")
            # Kafka's brokers can pause, and then compile for minutes again.
            if seconds < 1 and subject.name != "kafka":
                break


def measure(plan: Plan, subjects: list[Subject], client: Driver) -> None:
    wide_topic = functools.cache(lambda subject: create(subject, plan.partitions))
    warm_up(subjects[0], client)
    for row in plan.chosen(ROWS):
        _, rate, wide = ROWS[row]
        for subject in subjects * plan.runs:
            partitions = [] if wide == "absent" else wide_topic(subject)
            if wide == "loaded":
                subject.measure_once(row, run, subject, client, rate, partitions)
            else:
                subject.measure_once(row, run_narrow, subject, client, rate)


def rows(plan: Plan) -> Iterator[str]:
    """The table, as lines."""
    with contextlib.closing(Driver(["java", *JVM, "-cp", build_java("PacedLoad"), "PacedLoad"])) as client:
        for names in ["kafka"], ["klamm", "earlier"]:
            with contextlib.ExitStack() as running:
                subjects = [running.enter_context(Subject(plan, name, 3, SETTINGS)) for name in names if name in plan.brokers]
                if subjects:
                    measure(plan, subjects, client)
    yield from plan.table("three nodes, acks=all", TITLES)
