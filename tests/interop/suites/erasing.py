"""A log that Apache Kafka wrote and `klamm erase` rewrote: both brokers serve it, and other clients read the other records.

It has every codec, idempotent producers, tombstones, and transactions that commit and abort."""

import base64
import subprocess
from pathlib import Path

from harness import Book, KafkaBroker, KlammBroker, Mismatch, World, expect, klamm_out
from suites.compaction import java, start

TOPIC = "erased"
READERS = ["confluent", "kcat", "kafka-python", "aiokafka", "franz", "sarama"]


def offset_of(line: str) -> int:
    return int(line.split(" ")[0])


def write_and_erase(world: World, folder: Path) -> tuple[list[str], dict[int, str]]:
    """Returns what Java's consumer must print, and the committed and aborted records that remain, by offset."""
    source = KafkaBroker(folder, "--standalone")
    world.running.append(source)
    world.tools().out("topics", "--bootstrap-server", source.bootstrap, "--create", "--topic", TOPIC, "--partitions", 1,
                      "--config", "internal.segment.bytes=20000")
    java("write", source.bootstrap, TOPIC, 59, 200)
    java("write", source.bootstrap, TOPIC, 60, 3, "no-transactions")
    before = java("read", source.bootstrap, TOPIC)
    source.stop()
    place = [TOPIC, "-d", folder / "1"]
    stored = klamm_out("consume", *place, "-e", "--uncommitted", "-f", "%o %s{hex}\n").decode().splitlines()
    # Single records, whole batches and transactions, and the end of the log.
    offsets = list(map(offset_of, stored))
    erased = {offset for offset in offsets if offset % 3 == 1 or 100 <= offset < 300} | set(offsets[-8:])
    klamm_out("erase", *place, "--record", "0@" + ",".join(map(str, erased)), "--execute")
    klamm_out("verify", folder / "1")
    remaining = {offset_of(line): line.split(" ")[1] for line in stored if offset_of(line) not in erased}
    return [line for line in before if offset_of(line) in remaining], remaining


def check_readers(world: World, broker: KafkaBroker | KlammBroker, committed: list[str], remaining: dict[int, str]) -> None:
    expect("Java", java("read", broker.bootstrap, TOPIC), committed)
    kcat = ["kcat", "-C", "-b", broker.bootstrap, "-t", TOPIC, "-e", "-q", "-f", "%o\n", "-X", "check.crcs=true"]
    for isolation, offsets in (("read_committed", list(map(offset_of, committed))), ("read_uncommitted", list(remaining))):
        done = subprocess.run([*kcat, "-X", f"isolation.level={isolation}"], capture_output=True, text=True, timeout=60, check=True)
        expect(f"kcat, {isolation}", list(map(int, done.stdout.split())), offsets)
    for name in filter(world.has, READERS):
        records = world.client(name, broker.bootstrap).consume(topic=TOPIC, partition=0, count=len(committed))["records"]
        if len(records) < len(committed):
            raise Mismatch(f"{name} has read {len(records)} records")
        got = {record["offset"]: base64.b64decode(record["value"] or "").hex() for record in records}
        expect(name, got, {offset: remaining.get(offset) for offset in got})


def served(world: World) -> None:
    folder = world.folder / "erasing"
    folder.mkdir()
    committed, remaining = write_and_erase(world, folder)
    for segment in sorted((folder / "1" / f"{TOPIC}-0").glob("*.log")):
        said = world.tools().out("dump-log", "--deep-iteration", "--files", segment)
        if "isvalid: false" in said or "xception" in said:
            raise Mismatch(f"kafka-dump-log of {segment.name}: {said[-800:]}")
    for name in ("kafka", "klamm"):
        broker = start(name, folder, world)
        check_readers(world, broker, committed, remaining)
        broker.stop()
    # Kafka recovers the whole log, and appends after the erased end.
    for name in (".kafka_cleanshutdown", "recovery-point-offset-checkpoint"):
        (folder / "1" / name).unlink()
    broker = start("kafka", folder, world)
    java("write", broker.bootstrap, TOPIC, 61, 5, "no-transactions")
    after = java("read", broker.bootstrap, TOPIC)
    broker.stop()
    expect("after Kafka's recovery", after[:len(committed)], committed)
    expect("new records follow", len(after) > len(committed), True)
    klamm_out("verify", folder / "1")


def cases(world: World, book: Book) -> None:
    book.case("both brokers serve an erased log", served, world)
