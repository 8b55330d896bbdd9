"""What `measure --only sessions` measures: what idle partitions, of one record each, add to the CPU time of a record elsewhere, and
how long they are unwritable when their leader ends.

The net cost of a record leaves out what the nodes use in the same time without records. It is a lower bound, because a fetch that
brings a record replaces an idle one. The gross cost is an upper bound."""

import contextlib
import itertools
import json
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from comparison import Figures, Plan, Subject, java_client, light_client
from exact_requests import Partition, batch
from harness import NO_SYNC, SMALL_JVM, Driver, Mismatch, expect, wait_until
from measured_cluster import PATIENCE, await_whole, has_ended, note
from slow_disk import SYNC, Delay, SlowDisk

DEFAULTS = {"seconds": 5, "warm_up": 3, "partitions": 5_000}
SETTINGS = (NO_SYNC, "offsets.topic.num.partitions=1", "log.initial.task.delay.ms=0")
FEW, PARTITIONS_PER_TOPIC, RECORD_INTERVAL_SECONDS = 10, 1_000, 0.02
# A complete fetch request has over 30 bytes for each partition.
INCREMENTAL_BYTES_MAX = 250
# Writing to all partitions all the time would be a heavy load.
PROBED_PARTITIONS, PROBE_INTERVAL_SECONDS = 30, 0.05
REPLICATED = {
    "replicated-few": "replicated on three nodes, beside 10 idle partitions",
    "replicated-many": "replicated on three nodes, beside {partitions} idle partitions",
}
CONSUMED = {
    "consumed-few": "produced and consumed on one node, in a session with 10 idle partitions",
    "consumed-many": "produced and consumed on one node, in a session with {partitions} idle partitions",
}
# Title, signal, and whether the node is the active controller.
ENDINGS = {
    "sigterm": ("SIGTERM", signal.SIGTERM, False),
    "sigterm-controller": ("SIGTERM, as the active controller", signal.SIGTERM, True),
    "sigkill": ("SIGKILL", signal.SIGKILL, False),
}
ENDED = {row: title for row, (title, _, _) in ENDINGS.items()}
TITLES = REPLICATED | ENDED | CONSUMED


def grow(subject: Subject, idle: list[Partition], row: str) -> None:
    """Adds the idle partitions that the row needs."""
    count = FEW if row.endswith("-few") else subject.plan.partitions
    while len(idle) < count:
        added = subject.create(min(count - len(idle), PARTITIONS_PER_TOPIC), leaders=list(subject.addresses))
        subject.fill(added, batch())
        idle.extend(added)
    os.sync()


def send(subject: Subject, busy: list[Partition], consumer: Driver | None, seconds: float, interval_seconds: float) -> int:
    """How many records it has sent. Each has arrived before the next is sent, so that no two share a fetch."""
    deadline, records, count = time.monotonic() + seconds, batch(), 0
    with subject.connect() as connection:
        while (began := time.monotonic()) < deadline:
            connection.produce(busy, records)
            if consumer:
                expect("records consumed", consumer.poll(ms=60_000)["records"], 1)
            count += 1
            time.sleep(max(0, began + interval_seconds - time.monotonic()))
    return count


def idle_share(subject: Subject, consumer: Driver | None) -> float:
    began, before = subject.announce("idling"), subject.cpu_seconds()
    if consumer:
        expect("records consumed", consumer.poll(ms=subject.plan.seconds * 1000)["records"], 0)
    else:
        time.sleep(subject.plan.seconds)
    return (subject.cpu_seconds() - before) / (time.monotonic() - began)


@contextlib.contextmanager
def fetching_incrementally(consumer: Driver) -> Iterator[None]:
    before = consumer.traffic()
    yield
    after = consumer.traffic()
    size = (after["bytes"] - before["bytes"]) / (after["requests"] - before["requests"])
    if size > INCREMENTAL_BYTES_MAX:
        raise Mismatch(f"the consumer's requests have {size:,.0f} bytes on average, so they are not incremental fetches")


def cost(subject: Subject, busy: list[Partition], consumer: Driver | None) -> Figures:
    # New partitions join the session in these fetches.
    for _ in range(3):
        send(subject, busy, consumer, 0.3, RECORD_INTERVAL_SECONDS)
    with fetching_incrementally(consumer) if consumer else contextlib.nullcontext():
        began, before = subject.announce(), subject.cpu_seconds()
        records = send(subject, busy, consumer, subject.plan.seconds, RECORD_INTERVAL_SECONDS)
        used, passed = subject.cpu_seconds() - before, time.monotonic() - began
    idle = idle_share(subject, consumer)
    return {"gross CPU (ms)": used / records * 1000, "net CPU (ms)": (used - idle * passed) / records * 1000,
            "idle CPU (% of a core)": idle * 100, "records/s": records / passed}


def costs(subject: Subject, chosen: list[str], idle: list[Partition], consumer: Driver | None = None) -> None:
    busy = subject.create(1)
    subject.fill(busy, batch())
    for row in chosen:
        grow(subject, idle, row)
        if consumer:
            consumer.assign(partitions=busy + idle)
        if row == chosen[0]:
            send(subject, busy, consumer, subject.plan.warm_up, 0)
        subject.measure(row, cost, subject, busy, consumer)


class Probe:
    """Offers records for a sample of partitions to every node, so that no client's metadata or backoff is measured."""

    def __init__(self, subject: Subject, partitions: list[Partition]) -> None:
        self.subject, self.is_over = subject, threading.Event()
        sample = {partitions[at * (len(partitions) - 1) // (PROBED_PARTITIONS - 1)] for at in range(PROBED_PARTITIONS)}
        # When each partition acknowledged a record, and on which node.
        self.taken: dict[Partition, list[tuple[float, int]]] = {partition: [] for partition in sample}
        for node in subject.addresses:
            threading.Thread(target=self.offer, args=(node,), daemon=True).start()

    def offer(self, node: int) -> None:
        records = batch()
        with contextlib.suppress(ConnectionError), self.subject.connect(node) as connection:
            while not self.is_over.wait(PROBE_INTERVAL_SECONDS):
                for partition in connection.offer(set(self.taken), records):
                    self.taken[partition].append((time.monotonic(), node))

    def await_records(self, nodes: list[int], after: float) -> None:
        wait_until(f"the probed partitions take records on nodes {nodes}",
                   lambda: all(taken and taken[-1][0] > after and taken[-1][1] in nodes for taken in self.taken.values()), PATIENCE)

    def longest_gap(self, after: float) -> float:
        return max(end - start for taken in self.taken.values() for (start, _), (end, _) in itertools.pairwise(taken) if end > after)

    def close(self) -> None:
        self.is_over.set()


def restore(subject: Subject, idle: list[Partition], stopped: list[int]) -> dict[Partition, int]:
    """Starts the stopped nodes and gives them their partitions back. Returns the leaders."""
    topics, leaders = sorted({topic for topic, _ in idle}), {}

    def are_preferred() -> bool:
        subject.command("cluster", "elect-leaders", *topics)
        described = map(json.loads, subject.command("topics", "describe", *topics, "--json").splitlines())
        found = {(topic["topic"], part["partition"]): part for topic in described for part in topic["partitions"]}
        leaders.update({partition: part["leader"] for partition, part in found.items()})
        return all(part["leader"] == part["replicas"][0] for part in found.values())

    if stopped:
        subject.nodes.start(stopped.pop())
    await_whole(subject.nodes, topics)
    wait_until("the preferred replicas lead", are_preferred, PATIENCE)
    subject.fill(idle, batch())
    os.sync()
    return leaders


def choose_node(subject: Subject, is_controller: bool) -> int:
    voters = map(json.loads, subject.command("cluster", "quorum", "--json").splitlines())
    controller = next(voter["node"] for voter in voters if voter.get("role") == "leader")
    return next(node for node in subject.addresses if (node == controller) == is_controller)


def time_of(what: str, holds: Callable[[], bool]) -> float:
    wait_until(what, holds, PATIENCE)
    return time.monotonic()


def end_node(subject: Subject, victim: int, led: list[Partition], ending: signal.Signals) -> Figures:
    """A gap is the time between two acknowledgements of a probed partition. The other figures count from the signal."""
    pid, survivors = subject.nodes.pid(victim), [node for node in subject.addresses if node != victim]
    with contextlib.closing(Probe(subject, led)) as probe, ThreadPoolExecutor() as pool:
        probe.await_records([victim], time.monotonic())
        began = subject.announce()
        os.kill(pid, ending)
        exited = pool.submit(time_of, "the node has ended", lambda: has_ended(pid))
        probe.await_records(survivors, began)
        subject.fill(led, batch(), survivors)
        moved = time.monotonic()
        probe.await_records(survivors, max(moved, exited.result()))
    return {"longest gap (s)": probe.longest_gap(began), "all written on new leaders (s)": moved - began,
            "exit (s)": exited.result() - began}


def failover(subject: Subject, disk: SlowDisk, idle: list[Partition], stopped: list[int]) -> Figures:
    _, ending, is_controller = ENDINGS[subject.row]
    leaders, victim = restore(subject, idle, stopped), choose_node(subject, is_controller)
    led = [partition for partition in idle if leaders[partition] == victim]
    note(f"node {victim} leads {len(led):,} partitions")
    with contextlib.closing(light_client(subject, victim)) as client:
        client.begin()
        with disk.delaying(Delay(SYNC, 0.005, outside="")):
            figures = end_node(subject, victim, led, ending)
            figures["librdkafka's longest wait (s)"] = client.end()["acknowledged"]
    subject.nodes.kill(victim)
    stopped.append(victim)
    return figures | {"delayed syncs": disk.calls()}


def on_three_nodes(plan: Plan, name: str, disk: SlowDisk) -> None:
    idle: list[Partition] = []
    stopped: list[int] = []
    with Subject(plan, name, 3, SETTINGS, disk.env) as subject:
        costs(subject, plan.chosen(REPLICATED), idle)
        for row in plan.chosen(ENDED):
            grow(subject, idle, row)
            subject.measure(row, failover, subject, disk, idle, stopped)


def on_one_node(plan: Plan, name: str) -> None:
    with Subject(plan, name, 1, SETTINGS) as subject, contextlib.closing(java_client(subject, "SessionConsumer", SMALL_JVM)) as consumer:
        costs(subject, plan.chosen(CONSUMED), [], consumer)


def rows(plan: Plan) -> Iterator[str]:
    """The tables, as lines."""
    disk = SlowDisk(plan.folder)
    for name in plan.brokers:
        if plan.chosen(REPLICATED | ENDED):
            on_three_nodes(plan, name, disk)
        if plan.chosen(CONSUMED):
            on_one_node(plan, name)
    yield from plan.table("one record, acks=all", REPLICATED | CONSUMED)
    yield from plan.table(f"one of three nodes with {plan.partitions:,} partitions ends, at 5 ms a sync", ENDED)
