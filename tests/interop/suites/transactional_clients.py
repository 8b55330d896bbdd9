"""Transactions of clients that are not ours. Each copies a topic together with its group's offsets, and aborts such a copy; is
fenced by a second producer with its transactional id; and leaves transactions open until the broker ends them.

What readers of committed records and the group see then is the same with every client. How a client says that its transaction
is lost is its own: the table has it, as it is with Apache Kafka."""

import base64
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from harness import Book, Driver, DriverError, Mismatch, World, expect, expect_in, wait_until
from suites.releases import Release

VALUES = [f"value {number}" for number in range(50)]
MINUTE_MS = 60_000
SHORT_MS = 2_000


@dataclass(frozen=True)
class Client:
    release: Release
    fenced: str
    """What it says when another producer has taken its transactional id."""
    is_v2: bool = False
    """It speaks transactions v2 (KIP-890), with an epoch for each: it can abort what the broker has ended, and go on. For the
    others that is the same as being fenced."""


LIBRDKAFKA = "KafkaError{FATAL,code=_FENCED"
CLIENTS = [
    Client(Release("java", "", "4.4.0"), "ProducerFencedException", is_v2=True),
    Client(Release("java", "java", "2.8.2"), "ProducerFencedException"),
    Client(Release("confluent", "", "2.16.2"), LIBRDKAFKA),
    Client(Release("confluent", "confluent-kafka", "1.9.2"), LIBRDKAFKA),
    Client(Release("kafka-python", "", "3.0.13"), "ProducerFencedError"),
    Client(Release("aiokafka", "", "0.15.0"), "ProducerFenced"),
    Client(Release("franz", "", "1.22.2"), "PRODUCER_FENCED", is_v2=True),
    Client(Release("sarama", "", "1.62.0"), "There is a newer producer with the same transactionalId"),
    Client(Release("kafkajs", "", "2.2.4"), "Producer attempted an operation with an old epoch"),
]


class Place:
    """A cluster, looked at by today's Java client and Kafka's own tools."""

    def __init__(self, world: World, bootstrap: str) -> None:
        self.java = world.client("java", bootstrap)
        self.tools = world.tools()
        self.is_kafka = world.target == "kafka"
        self.to = ("--bootstrap-server", bootstrap)

    def create(self, *topics: str) -> None:
        for topic in topics:
            self.tools.out("topics", *self.to, "--create", "--topic", topic, "--partitions", 1)

    def append(self, topic: str, value: str) -> None:
        """A record in no transaction."""
        record: dict[str, Any] = {"partition": 0, "timestamp": None, "key": None, "value": base64.b64encode(value.encode()).decode(), "headers": []}
        self.java.produce(topic=topic, records=[record])

    def expect_committed(self, topic: str, values: list[str]) -> None:
        """These and no others, and nothing holds readers back."""
        self.append(topic, "end")
        found = self.java.consume(topic=topic, partition=0, count=len(values) + 1, committed=True)["records"]
        expect(f"committed records of {topic}", [base64.b64decode(one["value"]).decode() for one in found], [*values, "end"])

    def committed_offset(self, group: str, topic: str) -> int | None:
        return self.java.committed(group=group, topic=topic)["offset"]

    def await_state(self, id: str, state: str) -> None:
        describe = ("transactions", *self.to, "describe", "--transactional-id", id)
        wait_until(f"{id} is in state {state}", lambda: state in self.tools.out(*describe))


def refused(call: Callable[..., Any], **request: Any) -> str:
    """What the client says."""
    try:
        call(**request)
    except DriverError as error:
        return str(error)
    raise Mismatch(f"it was not refused: {json.dumps(request)}")


def copies(place: Place, name: str, driver: Driver) -> None:
    source, targets, group = f"{name}-source", [f"{name}-left", f"{name}-right"], f"{name}-group"
    place.create(source, *targets)
    place.java.open(name=source, id=source, timeout=MINUTE_MS)
    for values, commit in (["never"] * 3, False), (VALUES[:-1], True):
        place.java.write(name=source, topics=[source], values=values)
        place.java.end(name=source, commit=commit)
    place.java.drop(name=source)
    place.append(source, VALUES[-1])
    copy = {"id": f"{name}-copier", "group": group, "topic": source, "topics": targets, "count": len(VALUES)}
    expect("read for the aborted copy", driver.copy(commit=False, **copy)["values"], VALUES)
    expect("the group's offset after it", place.committed_offset(group, source), None)
    expect("read for the committed copy", driver.copy(commit=True, **copy)["values"], VALUES)
    # Each transaction has left a marker behind its records.
    expect("the group's offset after it", place.committed_offset(group, source), 3 + 1 + len(VALUES[:-1]) + 1 + 1)
    for target in targets:
        place.expect_committed(target, VALUES)


def is_fenced(place: Place, name: str, driver: Driver, says: str) -> None:
    topic = id = f"{name}-fenced"
    place.create(topic)
    driver.open(name="first", id=id, timeout=MINUTE_MS)
    driver.write(name="first", topics=[topic], values=["lost"])
    driver.open(name="second", id=id, timeout=MINUTE_MS)
    driver.write(name="second", topics=[topic], values=["kept"])
    expect_in("what the first says", says, refused(driver.end, name="first", commit=True))
    refused(driver.write, name="first", topics=[topic], values=["lost, too"])
    driver.end(name="second", commit=True)
    place.await_state(id, "CompleteCommit")
    driver.write(name="second", topics=[topic], values=["kept, too"])
    driver.end(name="second", commit=True)
    place.expect_committed(topic, ["kept", "kept, too"])


def outlasts(place: Place, name: str, driver: Driver, client: Client) -> None:
    committer, aborter = ids = [f"{name}-late-commit", f"{name}-late-abort"]
    place.create(*ids)
    for id in ids:
        driver.open(name=id, id=id, timeout=SHORT_MS)
        driver.write(name=id, topics=[id], values=["late"])
    for id in ids:
        place.await_state(id, "CompleteAbort")
    # Kafka 4.4 has KAFKA-20785.
    outlasted = "invalid state" if client.is_v2 and place.is_kafka else client.fenced
    expect_in("what it says to a commit", outlasted, refused(driver.end, name=committer, commit=True))
    if client.is_v2:
        driver.end(name=aborter, commit=False)
    else:
        expect_in("what it says to an abort", client.fenced, refused(driver.end, name=aborter, commit=False))
    # The others have to be made anew.
    for id in [committer] if client.is_v2 else ids:
        refused(driver.write, name=id, topics=[id], values=["late, too"])
        driver.drop(name=id)
        driver.open(name=id, id=id, timeout=SHORT_MS)
    for id in ids:
        driver.write(name=id, topics=[id], values=["in time"])
        driver.end(name=id, commit=True)
        place.expect_committed(id, ["in time"])


def cases(world: World, book: Book) -> None:
    settings = ("transaction.abort.timed.out.transaction.cleanup.interval.ms=100", "group.initial.rebalance.delay.ms=0")
    bootstrap = world.broker(args=[word for setting in settings for word in ("--set", setting)]).bootstrap
    place = Place(world, bootstrap)
    for client in world.some(CLIENTS, 4):
        if not world.has(client.release.client):
            continue
        started = book.case(f"{client.release} is there", client.release.start, world, bootstrap)
        if not started:
            continue
        name = str(client.release).replace(" ", "-")
        with contextlib.closing(started) as driver:
            book.case(f"{client.release} copies with its group's offsets", copies, place, name, driver)
            book.case(f"{client.release} is fenced", is_fenced, place, name, driver, client.fenced)
            book.case(f"{client.release} outlasts its transaction", outlasts, place, name, driver, client)
