"""A failover from Apache Kafka to klamm. Kafka's own clients write the source, and continue in the promoted mirror.

The source has a compacted topic with every codec and aborted transactions, a trimmed topic, a group, and an open transaction."""

import base64
import json
from typing import Any

from harness import Book, DriverError, Mismatch, World, expect, expect_in, klamm_out, run_klamm, wait_until
from suites.compaction import EAGER, SETTINGS, TOPIC, is_clean, java, last_values

QUICK = ["--set", "group.initial.rebalance.delay.ms=0", "--set", "offsets.topic.num.partitions=2",
         "--set", "transaction.state.log.num.partitions=2"]
MINUTE_MS = 60_000


def records(values: list[str]) -> list[dict[str, Any]]:
    return [{"partition": 0, "timestamp": None, "key": None, "value": base64.b64encode(value.encode()).decode(), "headers": []}
            for value in values]


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix} {number}" for number in range(count)]


class Failover:
    def __init__(self, world: World) -> None:
        self.world = world
        self.source = world.broker("kafka", "mirror-source", [*QUICK, *EAGER, "--set", "log.retention.hours=1000"])
        self.target = world.broker("klamm", "mirror-target", QUICK)
        self.clusters = ("--from", self.source.bootstrap, "-b", self.target.bootstrap)

    def fill(self) -> None:
        to = ("-b", self.source.bootstrap)
        klamm_out("topics", "create", TOPIC, *to, *(word for setting in SETTINGS for word in ("--config", setting)))
        klamm_out("topics", "create", "orders", "results", "open", *to)
        client = self.world.client("java", self.source.bootstrap)
        # The cluster's first producer, as the first producer of the target would be.
        client.produce(topic="orders", records=records(numbered("order", 20)), idempotent=True)
        java("write", self.source.bootstrap, TOPIC, 7, 100)
        wait_until("Kafka has compacted the topic", lambda: is_clean(self.source.log_dir), 60)
        klamm_out("offsets", "trim", "orders:0=3", "--execute", *to)
        copied = client.copy(id="billing", group="billing", topic="orders", topics=["results"], count=17, commit=True)
        expect("read in the source", copied["values"], numbered("order", 20)[3:])
        client.produce(topic="orders", records=records(numbered("unread", 5)), idempotent=True)
        client.open(name="open", id="open", timeout=5 * MINUTE_MS)
        client.write(name="open", topics=["open"], values=["never committed"])

    def copies(self) -> None:
        self.fill()
        report = json.loads(klamm_out("mirror", "run", "--once", "--json", *self.clusters))
        expect("completeness and gaps", (report["complete"], report["gaps"]), (True, []))
        for topic in ("orders", "results", "open"):
            source, copy = (klamm_out("consume", topic, "-e", "--uncommitted", "--json", "-b", broker.bootstrap)
                            for broker in (self.source, self.target))
            expect(f"the records of {topic}", copy, source)
        original, mirrored = (java("read", broker.bootstrap, TOPIC) for broker in (self.source, self.target))
        expect("the last value of each key", last_values(mirrored), last_values(original))
        expect_in("the retention that the topic takes from Kafka's broker", b"3600000000",
                  klamm_out("configs", "get", "topic:orders", "-b", self.target.bootstrap))

    def refuses_producers(self) -> None:
        for name in ("java", "confluent"):
            try:
                self.world.client(name, self.target.bootstrap).produce(topic="orders", records=records(["refused"]))
            except DriverError as error:
                expect_in(f"what {name} says", "policy", str(error).lower())
            else:
                raise Mismatch(f"{name} has written to a mirror")

    def promotes(self) -> None:
        code, _, said = run_klamm("mirror", "promote", "--wait", "0s", "--execute", *self.clusters)
        expect("the exit code of a planned promotion", code, 4)
        expect_in("its message", b"open transaction in open-0", said)
        self.source.kill()
        rows = map(json.loads, klamm_out("mirror", "promote", "--force", "--execute", "--json", "-b", self.target.bootstrap).splitlines())
        expect("aborted transactions", {row["topic"]: len(row["transactions"]) for row in rows},
               {TOPIC: 0, "open": 1, "orders": 0, "results": 0})

    def clients_continue(self) -> None:
        client, written = self.world.client("java", self.target.bootstrap), []
        for name in ("java", "confluent"):
            written += numbered(name, 20)
            self.world.client(name, self.target.bootstrap).produce(topic="orders", records=records(numbered(name, 20)), idempotent=True)
        unread = numbered("unread", 5) + written
        copied = client.copy(id="billing", group="billing", topic="orders", topics=["results", "open"], count=len(unread), commit=True)
        expect("read in the target", copied["values"], unread)
        for topic, values in ("results", numbered("order", 20)[3:] + unread), ("open", unread):
            found = client.consume(topic=topic, partition=0, count=len(values), committed=True)["records"]
            expect(f"committed records of {topic}", [base64.b64decode(one["value"]).decode() for one in found], values)


def fails_over(world: World) -> None:
    failover = Failover(world)
    failover.copies()
    failover.refuses_producers()
    failover.promotes()
    failover.clients_continue()


def cases(world: World, book: Book) -> None:
    book.case("Kafka's clients continue in a promoted mirror of Kafka", fails_over, world)
