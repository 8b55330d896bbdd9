"""What the suites of share groups have in common: a topic with a share group of the same name, and members of stock clients."""

import base64
import contextlib
import enum
import itertools
import struct
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, Self

from harness import DriverError, Mismatch, World, expect, shorten
from suites.bad_input import Connection, crc32c, produce
from suites.transaction_answers import number

# Members learn soon what is theirs, and no lock ends unless a group asks for short ones.
SETTINGS = (
    "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100", "group.share.assignment.interval.ms=0",
    "group.share.min.record.lock.duration.ms=1000", "group.share.max.record.lock.duration.ms=600000",
    "group.share.record.lock.duration.ms=600000", "share.coordinator.state.topic.num.partitions=3", "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=1", "log.cleaner.backoff.ms=200",
)
# The drivers that have a share consumer, by their libraries' names.
CLIENTS = {"Java": "java-share", "librdkafka": "confluent", "franz-go": "franz"}
PATIENCE = 60
NOT_BEFORE, DELAY = "klamm-not-before", "klamm.delivery.delay.enable"
LETTERS_TO, COPY, TAKES_LETTERS = (f"errors.deadletterqueue.{key}" for key in ("topic.name", "copy.record.enable", "group.enable"))
numbers = itertools.count()


class Verdict(enum.IntEnum):
    """Kafka's acknowledge types."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


GAP, ACCEPT, RELEASE, REJECT, RENEW = Verdict


class Delivery(NamedTuple):
    partition: int
    offset: int
    delivery_count: int
    value: str


def arguments(*settings: str) -> list[str]:
    """What either broker is started with."""
    return [word for setting in (*SETTINGS, *settings) for word in ("--set", setting)]


def expect_soon(what: str, look: Callable[[], Any], expected: Any) -> None:
    deadline = time.monotonic() + PATIENCE
    while (found := look()) != expected and time.monotonic() < deadline:
        time.sleep(0.05)
    expect(what, found, expected)


def counts(deliveries: Iterable[Delivery]) -> list[tuple[int, int]]:
    """Offset and delivery count of each."""
    return sorted((one.offset, one.delivery_count) for one in deliveries)


def record(value: Any, key: str | None = None, headers: dict[str, Any] | None = None, partition: int = 0,
           timestamp: int | None = None) -> dict[str, Any]:
    """One as drivers take it."""
    def coded(text: Any) -> str | None:
        return None if text is None else base64.b64encode(str(text).encode()).decode()
    return dict(partition=partition, timestamp=timestamp, key=coded(key), value=coded(value),
                headers=[[name, coded(text)] for name, text in (headers or {}).items()])


class Member:
    """A share consumer in a driver. It asks for `count` records at a time: `strict` makes that a limit within batches, too."""

    def __init__(self, driver: Any, group: str, topic: str, explicit: bool = True, count: int = 500, strict: bool = False) -> None:
        self.driver, self.name, self.explicit = driver, f"member-{next(numbers)}", explicit
        self.held: list[Delivery] = []
        self.has_left = False
        driver.subscribe(name=self.name, group=group, topic=topic, explicit=explicit, count=count, strict=strict)

    def poll(self, ms: int = 200) -> list[Delivery]:
        self.held = [Delivery(*one) for one in self.driver.poll(name=self.name, timeout=ms)["records"]]
        return self.held

    def take(self) -> list[Delivery]:
        """The next records that come."""
        deadline = time.monotonic() + PATIENCE
        while not self.poll():
            if time.monotonic() > deadline:
                raise Mismatch(f"no record within {PATIENCE} s")
        return self.held

    def acknowledge(self, verdicts: list[Verdict]) -> None:
        """One for each record in hand. An implicit member has no say."""
        if self.explicit:
            self.driver.acknowledge(name=self.name, verdicts=verdicts)

    def commit(self, waits: bool = True) -> dict[int, str]:
        """By partition the broker's error, or an empty text."""
        return {int(partition): said for partition, said in self.driver.commit(name=self.name, waits=waits)["outcomes"].items()}

    def settle(self, judge: Callable[[Delivery], Verdict] = lambda _: ACCEPT) -> None:
        """Acknowledges what is in hand, and the broker must agree."""
        self.acknowledge([judge(one) for one in self.held])
        expect("what the broker says to the acknowledgements", self.commit(), {one.partition: "" for one in self.held})

    def work(self, count: int, judge: Callable[[Delivery], Verdict] = lambda _: ACCEPT) -> list[Delivery]:
        """Takes and settles until so many have come."""
        seen: list[Delivery] = []
        try:
            while len(seen) < count:
                seen += self.take()
                self.settle(judge)
        except Mismatch as error:
            raise Mismatch(f"{error}\n    after {len(seen)} of {count}; offsets and counts: {shorten(counts(seen))}") from None
        return seen

    def leave(self) -> None:
        if not self.has_left and not self.driver.has_ended():
            self.has_left = True
            self.driver.quit(name=self.name)


class Queue:
    """A topic and a share group of one name, on one broker. At the end of a `with` its members leave."""

    def __init__(self, world: World, bootstrap: str, client: str = "java-share", name: str = "") -> None:
        self.world, self.bootstrap, self.client = world, bootstrap, client
        self.name = name or f"queue-{next(numbers)}"
        self.admin = world.client("java-share", bootstrap)
        self.members: list[Member] = []
        self.topic_id = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            with contextlib.suppress(DriverError):
                member.leave()

    def create(self, group: dict[str, Any] | None = None, topic: dict[str, Any] | None = None, partitions: int = 1) -> None:
        # In this order: a broker that leads the topic has heard of the group's configuration.
        self.admin.configure(name=self.name, configs={"share.auto.offset.reset": "earliest", **(group or {})})
        self.topic_id = self.admin.create(name=self.name, partitions=partitions, configs=topic or {})["id"]

    def fill(self, count: int, partition: int = 0) -> None:
        """Appends exactly one batch, which no stock producer promises."""
        now = int(time.time() * 1000)
        bodies = (b"\0\0" + number(2 * at) + b"\x01\x02x\0" for at in range(count))
        rest = struct.pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count) + b"".join(number(2 * len(it)) + it for it in bodies)
        batch = struct.pack(">qiibI", 0, 9 + len(rest), -1, 2, crc32c(rest)) + rest
        with Connection(self.bootstrap) as connection:
            connection.socket.settimeout(PATIENCE)
            connection.send(produce(batch, acks=-1, topic=self.name.encode(), partition=partition))
            expect("the error of a Produce", struct.unpack_from(">h", connection.answer(), 18 + len(self.name)), (0,))

    def plain(self) -> Any:
        """A producer and a consumer outside the group."""
        return self.world.client("confluent", self.bootstrap)

    def produce(self, records: Iterable[dict[str, Any]], **options: Any) -> None:
        self.plain().produce(topic=self.name, records=list(records), **options)

    def join(self, driver: Any = None, **options: Any) -> Member:
        self.members.append(Member(driver or self.world.client(self.client, self.bootstrap), self.name, self.name, **options))
        return self.members[-1]

    def offsets(self) -> list[tuple[int, int]]:
        """Start offset and lag of each partition in which the group has begun."""
        return [(start, lag) for _, start, lag in sorted(self.admin.offsets(name=self.name)["offsets"])]

    def expect_lag(self, lag: int) -> None:
        """The lag is exact, while the start offset that Kafka's share coordinator has may be one write behind."""
        expect_soon("the group's lag", lambda: sum(found for _, found in self.offsets() or [(0, -1)]), lag)

    def expect_drained(self, member: Member) -> None:
        """Nothing stands before a record that is written now."""
        self.produce([record("last")])
        expect("what is left", [(one.value, one.delivery_count) for one in member.work(1)], [("last", 1)])

    def tool(self, name: str, *args: Any) -> str:
        return self.world.tools().out(name, "--bootstrap-server", self.bootstrap, *args)
