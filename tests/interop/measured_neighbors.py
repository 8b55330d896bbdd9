"""What `measure --only neighbors` measures: a light client's longest wait while another topic of its leader waits for the disk or
takes the cores. The metadata log is never delayed.

Each row prepares a new topic, and returns a delay and a disturbance. That runs at least until a deadline or until it is complete,
and says what it has done. It fails if it had no effect."""

import contextlib
import functools
import json
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from comparison import Figures, Plan, Subject, light_client, topic_of
from exact_requests import Partition, batch, ms_ago, produce_frame
from harness import NO_SYNC, Driver, expect, wait_until
from measured_cluster import note
from slow_disk import COLD_READ, SYNC, WRITE, Delay, SlowDisk, evict

DEFAULTS = {"seconds": 3, "warm_up": 4, "partitions": 100}
# librdkafka looks for a coordinator even if it joins no group, which creates the topic of offsets.
SETTINGS = (NO_SYNC, "log.cleaner.backoff.ms=500", "log.initial.task.delay.ms=0", "offsets.topic.num.partitions=1")
# A segment's age is the difference between its records' timestamps, so a row need not wait for it.
HOURLY = "segment.ms=3600000"
CLIENTS, BATCHES_IN_FLIGHT, BACKLOG_BATCHES = 3, 5, 320
# How long the client is watched for work that a disturbance has left to the background.
AFTERMATH_SECONDS_MAX = 15

Prepared = tuple[Delay, Callable[[float], str]]


def undisturbed(_: Subject) -> Prepared:
    return Delay(), lambda _: "nothing"


def roll(subject: Subject, partitions: list[Partition]) -> int:
    """How many requests it took until every replica had a second segment: a broker may postpone a roll by time."""
    requests = 0

    def append() -> bool:
        nonlocal requests
        connection.produce(partitions, batch())
        requests += 1
        time.sleep(0.2)
        rolled = {path.parent for path in subject.files(f"{topic_of(partitions)}-*/*.log") if int(path.stem) > 0}
        return len(rolled) == len(partitions) * len(subject.addresses)

    with subject.connect() as connection:
        wait_until("every replica has rolled", append, 120)
    return requests


def rolling(subject: Subject) -> Prepared:
    partitions = subject.create(subject.plan.partitions, HOURLY)
    subject.fill(partitions, batch(age_hours=2))
    logs = len(partitions) * len(subject.addresses)
    expect("segments before the roll", len(subject.files(f"{topic_of(partitions)}-*/*.log")), logs)
    return Delay(SYNC, 0.03), lambda _: f"{logs} logs rolled, requests: {roll(subject, partitions)}"


def searched(subject: Subject) -> Prepared:
    partitions = subject.create(subject.plan.partitions)
    for age_hours in range(8, 0, -1):
        subject.fill(partitions, batch([bytes(5_000)], age_hours))
    os.sync()
    evict(subject.files(f"{topic_of(partitions)}-*/0*"))

    def search(_: float) -> str:
        with subject.connect() as connection:
            expect("the offsets found", connection.offsets_at(partitions, ms_ago(4.5)), [4] * len(partitions))
        return f"{len(partitions)} offsets found"

    return Delay(COLD_READ, 0.02, f"/{topic_of(partitions)}-"), search


def stalled(subject: Subject) -> Prepared:
    partitions = subject.create(1)
    subject.fill(partitions, batch())

    def append(_: float) -> str:
        began = time.monotonic()
        subject.fill(partitions, batch())
        return f"an append took {time.monotonic() - began:.2f} s"

    return Delay(WRITE, 2, f"/{topic_of(partitions)}-0/{0:020}.log", calls_max=1), append


@contextlib.contextmanager
def polled(subject: Subject, partition: Partition, offset: int) -> Iterator[None]:
    is_over = threading.Event()

    def poll() -> None:
        with subject.connect() as connection:
            while not is_over.is_set():
                connection.fetch(partition, offset, wait_ms=100)

    with ThreadPoolExecutor() as pool:
        consumers = [pool.submit(poll) for _ in range(CLIENTS)]
        try:
            yield
        finally:
            is_over.set()
    for consumer in consumers:
        consumer.result()


def compacted(subject: Subject) -> Prepared:
    """The policy changes after the roll, so that only the cleaner's syncs are slow."""
    partitions, values = subject.create(1, HOURLY), [bytes(100)] * 1_000
    subject.fill(partitions, batch(values, age_hours=2))
    end_offset = len(values) + roll(subject, partitions)
    segment = min(subject.files(f"{topic_of(partitions)}-0/*.log"))
    before, delay = segment.stat().st_size, Delay(SYNC, 1)

    def has_shrunk() -> bool:
        with contextlib.suppress(FileNotFoundError):
            return segment.stat().st_size < before
        return False

    def compact(_: float) -> str:
        with polled(subject, partitions[0], end_offset), subject.connect() as connection:
            connection.configure(topic_of(partitions), "cleanup.policy", "compact")
            wait_until("the segment is compacted", has_shrunk, 90)
            # The directory is synced after the rename.
            time.sleep(2 * delay.seconds)
        return f"a segment shrank from {before:,} to {segment.stat().st_size:,} bytes"

    return delay, compact


@functools.cache
def gzip_batch() -> bytes:
    """About 930 KB of JSON records in 93 KB."""
    rng = random.Random(0)
    events = ({"id": number, "user": f"user-{rng.randrange(100_000)}", "action": rng.choice(["view", "click", "order"]),
               "path": f"/shop/items/{rng.randrange(10_000)}", "status": 200, "agent": "Mozilla/5.0 (X11; Linux x86_64)"}
              for number in range(6_200))
    return batch([json.dumps(event).encode() for event in events], is_gzip=True)


def in_parallel(client: Callable[[Partition, float], int], partitions: list[Partition], deadline: float) -> int:
    with ThreadPoolExecutor(len(partitions)) as pool:
        return sum(pool.map(lambda partition: client(partition, deadline), partitions))


def compressed(subject: Subject) -> Prepared:
    partitions, records = subject.create(CLIENTS), gzip_batch()
    subject.fill(partitions, records)

    def produce(partition: Partition, deadline: float) -> int:
        request, sent, answered = produce_frame([partition], records), BATCHES_IN_FLIGHT, 0
        with subject.connect() as connection:
            connection.send(request * sent)
            while answered < sent:
                expect("errors of Produce", connection.refusals(), {})
                answered += 1
                if time.monotonic() < deadline:
                    connection.send(request)
                    sent += 1
        return answered

    return Delay(), lambda deadline: f"{in_parallel(produce, partitions, deadline):,} batches of {len(records):,} bytes taken"


def read_cold(subject: Subject) -> Prepared:
    """Each consumer has its own partition, so that none warms another's pages."""
    partitions, records = subject.create(CLIENTS), batch([bytes(100_000)])
    for _ in range(BACKLOG_BATCHES):
        subject.fill(partitions, records)

    def consume(partition: Partition, deadline: float) -> int:
        batches = 0
        with subject.connect() as connection:
            while time.monotonic() < deadline:
                if batches % BACKLOG_BATCHES == 0:
                    evict(subject.files(f"{partition[0]}-{partition[1]}/0*"))
                batches += connection.fetch(partition, batches % BACKLOG_BATCHES, wait_ms=500) // len(records)
        return batches * len(records)

    delay = Delay(COLD_READ, 0.4, f"/{topic_of(partitions)}-")
    return delay, lambda deadline: f"{in_parallel(consume, partitions, deadline) / 1e6:.0f} MB read"


def trimmed(subject: Subject) -> Prepared:
    partitions = subject.create(1)
    for _ in range(2):
        subject.fill(partitions, batch())

    def delete(_: float) -> str:
        began = time.monotonic()
        with subject.connect() as connection:
            connection.delete_records(partitions[0], 1)
        return f"the low watermark advanced in {time.monotonic() - began:.2f} s"

    return Delay(SYNC, 1), delete


# By the number of nodes.
ROWS: dict[int, dict[str, tuple[str, Callable[[Subject], Prepared]]]] = {
    1: {
        "quiet": ("does nothing", undisturbed),
        "roll": ("rolls {partitions} partitions, at 30 ms a sync", rolling),
        "search": ("is searched by time in {partitions} cold partitions, at 20 ms a read", searched),
        "stall": ("has one write that stalls for 2 s", stalled),
        "compact": ("is compacted while it is polled, at 1 s a sync", compacted),
        "gzip": ("takes gzip batches from three producers", compressed),
        "cold": ("is read from a cold disk by three consumers, at 0.4 s a read", read_cold),
    },
    3: {
        "replicated-quiet": ("does nothing, on three nodes", undisturbed),
        "replicated-roll": ("rolls {partitions} partitions on three nodes, at 30 ms a sync", rolling),
        "replicated-delete": ("has records deleted on three nodes, at 1 s a sync", trimmed),
    },
}
TITLES = {row: title for table in ROWS.values() for row, (title, _) in table.items()}


def run(subject: Subject, disk: SlowDisk, client: Driver, prepare: Callable[[Subject], Prepared]) -> Figures:
    delay, disturb = prepare(subject)
    os.sync()
    client.begin()
    # Halfway between two records. A broker's thread that is still awake for the client could hide that another one blocks.
    time.sleep(0.125)
    with disk.delaying(delay):
        deadline = subject.announce() + subject.plan.seconds
        note(f"disturbance: {disturb(deadline)}")
        time.sleep(max(0, deadline - time.monotonic()))
        disk.await_quiet(AFTERMATH_SECONDS_MAX)
    return {"longest wait (ms)": max(client.end().values()) * 1000, "delayed calls": disk.calls()}


def warm_up(subject: Subject) -> None:
    partitions, records, offset = subject.create(1), batch(), 0
    subject.fill(partitions, records)
    deadline = time.monotonic() + subject.plan.warm_up
    with subject.connect() as connection:
        while time.monotonic() < deadline:
            connection.produce(partitions, records)
            connection.fetch(partitions[0], offset, wait_ms=500)
            offset += 1


def rows(plan: Plan) -> Iterator[str]:
    """The table, as lines. Kafka runs only as one broker."""
    disk = SlowDisk(plan.folder)
    for count, table in ROWS.items():
        for name in plan.brokers:
            if not plan.chosen(table) or (name == "kafka" and count > 1):
                continue
            with Subject(plan, name, count, SETTINGS, disk.env) as subject, contextlib.closing(light_client(subject)) as client:
                client.begin()
                warm_up(subject)
                client.end()
                for row in plan.chosen(table):
                    subject.measure(row, run, subject, disk, client, table[row][1])
    yield from plan.table("a light client, while another topic…", TITLES)
