"""A backup of Apache Kafka, restored into klamm and into Kafka itself. Kafka's own client writes the source and continues.

The source has committed, aborted and open transactions, a trimmed topic, a group, and a compacted topic that Kafka stamps."""

import base64
import json
import subprocess
from typing import Any

from harness import Book, World, expect, expect_in, klamm, klamm_out, run_klamm, wait_until
from suites.compaction import EAGER, SETTINGS, TOPIC, is_clean, java, last_values

QUICK = ["--set", "group.initial.rebalance.delay.ms=0"]
TOPICS = ["orders", "results", "bulk", TOPIC]
BULK = "".join(f"{number:0100}\n" for number in range(30_000))


def records(values: list[str]) -> list[dict[str, Any]]:
    return [{"partition": 0, "timestamp": None, "key": None, "value": base64.b64encode(value.encode()).decode(), "headers": []}
            for value in values]


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix} {number}" for number in range(count)]


def contents(broker: Any) -> dict[str, Any]:
    """What a reader of committed records gets, without offsets, and the topics' own settings."""
    def of_topic(topic: str) -> Any:
        rows = map(json.loads, klamm_out("consume", topic, "-e", "--json", "-b", broker.bootstrap).splitlines())
        settings = json.loads(klamm_out("topics", "describe", topic, "--json", "-b", broker.bootstrap))["configs"]
        # klamm does not have Kafka's settings for tests.
        settings = {key: value for key, value in settings.items() if not key.startswith("internal.")}
        return [[row.get(field) for field in ("partition", "timestamp", "key", "value", "headers")] for row in rows], settings
    return {topic: of_topic(topic) for topic in TOPICS}


class Drill:
    def __init__(self, world: World) -> None:
        self.world = world
        self.kafka = world.broker("kafka", "restore-kafka", [*QUICK, *EAGER])
        self.backup = world.folder / "restore-backup"
        to = ("-b", self.kafka.bootstrap)
        klamm_out("topics", "create", TOPIC, *to, *(word for setting in SETTINGS for word in ("--config", setting)))
        klamm_out("topics", "create", "orders", "results", *to)
        klamm_out("topics", "create", "bulk", "--config", "message.timestamp.type=LogAppendTime", *to)
        klamm_out("produce", "bulk", "-X", "compression.type=none", "-X", "batch.size=8192", *to, given=BULK)
        client = world.client("java", self.kafka.bootstrap)
        client.produce(topic="orders", records=records(numbered("order", 20)), idempotent=True)
        klamm_out("offsets", "trim", "orders:0=3", "--execute", *to)
        client.open(name="aborted", id="aborted", timeout=300_000)
        client.write(name="aborted", topics=["orders"], values=["aborted"])
        client.end(name="aborted", commit=False)
        client.produce(topic="orders", records=records(["last read"]), idempotent=True)
        client.copy(id="billing", group="billing", topic="orders", topics=["results"], count=18, commit=True)
        client.produce(topic="orders", records=records(numbered("unread", 5)), idempotent=True)
        java("write", self.kafka.bootstrap, TOPIC, 7, 100)
        wait_until("Kafka has compacted the topic", lambda: is_clean(self.kafka.log_dir), 60)
        self.last_values = last_values(java("read", self.kafka.bootstrap, TOPIC))
        self.contents = contents(self.kafka)
        client.open(name="open", id="open", timeout=300_000)
        client.write(name="open", topics=["results"], values=["never committed"])
        klamm_out("backup", self.backup, *to)
        client.end(name="open", commit=False)

    def restore(self, target: Any) -> dict[str, Any]:
        """Kills the first run when it has written a part."""
        words = ["restore", str(self.backup), "-b", target.bootstrap, "--execute", "--json"]
        with subprocess.Popen([klamm(), *words, "--throttle", "200KiB"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as first:
            try:
                wait_until("the restore has begun", lambda: run_klamm("consume", "bulk", "-e", "-c", 1, "-b", target.bootstrap)[1])
            finally:
                first.kill()
        report = json.loads(klamm_out(*words))
        topics = {topic["topic"]: topic for topic in report["topics"]}
        expect("what the second run does with bulk", topics["bulk"]["action"], "resume")
        expect("open transactions in results", len(topics["results"]["open_transactions"]), 1)
        return report

    def clients_continue(self, target: Any) -> None:
        restored = contents(target)
        for topic in ("orders", "results", "bulk"):
            expect(f"the records and settings of {topic}", restored[topic], self.contents[topic])
        expect("the settings of the compacted topic", restored[TOPIC][1], self.contents[TOPIC][1])
        expect("the last value of each key", last_values(java("read", target.bootstrap, TOPIC)), self.last_values)
        client = self.world.client("java", target.bootstrap)
        client.produce(topic="orders", records=records(numbered("new", 20)), idempotent=True)
        copied = client.copy(id="billing-2", group="billing", topic="orders", topics=["results"], count=25, commit=True)
        expect("what the group reads next", copied["values"], numbered("unread", 5) + numbered("new", 20))
        again = json.loads(klamm_out("restore", self.backup, "-b", target.bootstrap, "--execute", "--json"))
        expect("what a repeated run does", {topic["action"] for topic in again["topics"]}, {"none"})


def into_klamm(world: World) -> None:
    drill = world.once("restore drill", lambda: Drill(world))
    # With another default, the topics would get Kafka's as their own setting.
    target = world.broker("klamm", "restore-klamm", [*QUICK, "--set", "log.retention.hours=168"])
    expect("whether offsets are kept", drill.restore(target)["offsets_kept"], True)
    offsets = [klamm_out("consume", "orders", "-e", "-f", "%o\n", "-b", broker.bootstrap) for broker in (drill.kafka, target)]
    expect("the offsets", offsets[1], offsets[0])
    drill.clients_continue(target)


def into_kafka(world: World) -> None:
    drill = world.once("restore drill", lambda: Drill(world))
    to = ("-b", drill.kafka.bootstrap)
    code, _, said = run_klamm("restore", drill.backup, "--execute", *to)
    expect("the exit code while the topics exist", code, 1)
    expect_in("the refusal", b"it is the topic that the backup was made of", said)
    klamm_out("topics", "delete", *TOPICS, "--execute", *to)
    klamm_out("groups", "delete", "billing", "--execute", *to)
    expect("whether offsets are kept", drill.restore(drill.kafka)["offsets_kept"], False)
    drill.clients_continue(drill.kafka)


def cases(world: World, book: Book) -> None:
    book.case("a killed restore into klamm resumes, and Kafka's client continues", into_klamm, world)
    book.case("a killed restore into Kafka resumes, and Kafka's client continues", into_kafka, world)
