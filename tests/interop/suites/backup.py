"""`klamm backup` from Apache Kafka 4.4, from Kafka 2.8 with and without topic IDs, and from klamm.

Each source has a compacted, a transactional, a trimmed and a recreated topic. On a served copy of the backup, Java's consumer
and librdkafka's continue at their committed offsets and new producers lose nothing; then Apache Kafka does the same on that
directory. A sampled run takes one source.
"""

import json
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import (
    HERE,
    PEERS_HOME,
    Book,
    KafkaBroker,
    KlammBroker,
    Mismatch,
    World,
    expect,
    expect_in,
    klamm_out,
    shorten,
    wait_until,
)
from old_kafka import OldKafka

SOURCES = ["kafka", "kafka-2.8", "kafka-2.8-without-ids", "klamm"]
SETTINGS = ["log.cleaner.backoff.ms=200", "log.cleaner.dedupe.buffer.size=2000000", "offsets.topic.num.partitions=2",
            "transaction.state.log.num.partitions=2", "group.initial.rebalance.delay.ms=0"]
FLAGS = [word for setting in SETTINGS for word in ("--set", setting)]
TOPICS = ["plain", "compacted", "transactions", "trimmed", "again"]
PLAIN = [f"plain-{number}" for number in range(200)]


def start(world: World, source: str) -> Any:
    if not source.startswith("kafka-2.8"):
        return world.broker(source, f"source-{source}", FLAGS)
    old = OldKafka(world.folder / f"source-{source}", *(["inter.broker.protocol.version=2.4"] if "without-ids" in source else []))
    world.running.append(old)
    wait_until("Kafka 2.8 answers", old.answers, 180)
    return old


def librdkafka(*args: Any) -> Any:
    done = subprocess.run([PEERS_HOME / "python/bin/python", HERE / "drivers/backed_up.py", *map(str, args)],
                          capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        raise Mismatch(f"librdkafka, {args[0]}: {shorten(done.stderr[-1200:])}")
    return json.loads(done.stdout)


def java(world: World, bootstrap: str, count: int) -> list[str]:
    return world.tools().out("console-consumer", "--bootstrap-server", bootstrap, "--topic", "plain", "--group", "java", "--from-beginning",
                             "--max-messages", count, "--timeout-ms", 90_000, seconds=120).split()


def dump(topic: str, *where: Any) -> list[bytes]:
    everything = ["-X", "isolation.level=read_uncommitted", "-f", "%p %o %T %k %s\n"]
    return sorted(klamm_out("consume", topic, "-e", *everything, *where).splitlines())


def numbered(*words: str) -> list[str]:
    return [f"{word}-{number}" for word in words for number in range(3)]


@dataclass
class Copy:
    """A backup, and what each group has read so far."""

    folder: Path
    by_librdkafka: list[str]
    by_java: list[str]


def back_up(world: World, source: str) -> Copy:
    broker, backup = start(world, source), world.folder / f"backup-{source}"
    at = ("-b", broker.bootstrap)
    librdkafka("fill", broker.bootstrap)
    wait_until("the source has compacted", lambda: len(dump("compacted", *at)) <= 25, 120)
    klamm_out("backup", *at, backup)
    old = dump("again", *at)
    librdkafka("recreate", broker.bootstrap)
    copy = Copy(world.folder / f"copy-{source}", librdkafka("read", broker.bootstrap, "plain", "librdkafka", 70),
                java(world, broker.bootstrap, 50))
    klamm_out("backup", *at, backup)
    for topic in TOPICS:
        expect(f"{topic} in the backup", dump(topic, "-d", backup), dump(topic, *at))
    expect("the recreated topic's old records", dump("old.1.again", "-d", backup), old)
    expect("what is stable", klamm_out("consume", "transactions", "-e", "-d", backup).decode().split(), numbered("committed"))
    expect_in("a setting", b"86400000", klamm_out("configs", "get", "topic:plain", "retention.ms", "-d", backup))
    klamm_out("verify", backup)
    broker.kill()
    shutil.copytree(backup, copy.folder / "1")
    return copy


def served(world: World, copy: Copy) -> Copy:
    broker = KlammBroker(copy.folder / "1", *FLAGS)
    world.running.append(broker)
    copy.by_librdkafka += librdkafka("read", broker.bootstrap, "plain", "librdkafka", 30)
    copy.by_java += java(world, broker.bootstrap, 50)
    # The source's first producers wrote to this partition, with the same sequence numbers.
    librdkafka("write", broker.bootstrap, "transactions", "idempotent")
    librdkafka("write", broker.bootstrap, "transactions", "transactional", "till")
    expect("committed records", librdkafka("read", broker.bootstrap, "transactions", "checker"),
           numbered("committed", "later", "idempotent", "transactional"))
    expect("the trimmed topic", librdkafka("read", broker.bootstrap, "trimmed", "checker"), [f"trimmed-{n}" for n in range(7, 20)])
    broker.stop()
    klamm_out("verify", copy.folder / "1")
    return copy


def opened_by_kafka(world: World, copy: Copy) -> None:
    kafka = KafkaBroker(copy.folder, "--standalone", "--adopt", *FLAGS)
    world.running.append(kafka)
    expect("librdkafka's group", sorted(copy.by_librdkafka + librdkafka("read", kafka.bootstrap, "plain", "librdkafka")), sorted(PLAIN))
    expect("Java's group", sorted(copy.by_java + java(world, kafka.bootstrap, 100)), sorted(PLAIN))
    librdkafka("write", kafka.bootstrap, "transactions", "kafka")
    expect("committed records", librdkafka("read", kafka.bootstrap, "transactions", "another"),
           numbered("committed", "later", "idempotent", "transactional", "kafka"))
    expect("the last value of a key", librdkafka("read", kafka.bootstrap, "compacted", "another")[-1], "turn3-19")
    kafka.kill()


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    for source in world.some(SOURCES, 1):
        copy = book.case(f"from {source}: the backup has the source's records", back_up, world, source)
        if copy and book.case(f"from {source}: clients continue on a served copy", served, world, copy):
            book.case(f"from {source}: clients continue when Apache Kafka opens that copy", opened_by_kafka, world, copy)
