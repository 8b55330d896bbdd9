"""Releases of clients, old and new, that people have in their programs: each manages a topic, produces with every codec
that it has, reads by itself and in a group, commits, and sees what the cluster and the group have come to.

A client is as good as the versions of requests that it speaks, and those that only an old one speaks no other suite sends."""

import contextlib
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import CODECS, HERE, Book, Driver, World, expect
from suites.clients import fingerprint, record

PARTITIONS = 3
# What an admin client sees at the end. Java's sees the cluster's features, too, and from 3.3 on its quorum.
GROUP = frozenset({"nodes", "listed", "state", "committed", "left"})
FEATURES = GROUP | {"features"}
QUORUM = FEATURES | {"quorum"}
WITHOUT_ZSTD = ("none", "gzip", "snappy", "lz4")


@dataclass(frozen=True)
class Release:
    client: str
    """The driver's name for it."""
    package: str
    """What `peers/clients release` calls it; nothing where the driver brings it."""
    version: str
    sees: frozenset[str] = GROUP
    codecs: tuple[str, ...] = CODECS
    idempotent: bool = True
    protocols: tuple[str, ...] = ("classic",)

    def __str__(self) -> str:
        return f"{self.client} {self.version}"

    def start(self, world: World, bootstrap: str) -> Driver:
        folder = None
        if self.package:
            command = [str(HERE / "peers/clients"), "release", self.package, self.version]
            folder = Path(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip())
        return world.make_client(self.client, bootstrap, folder)


BOTH = ("classic", "consumer")
RELEASES = [
    Release("java", "java", "2.8.2", sees=FEATURES),
    Release("java", "java", "3.3.2", sees=QUORUM),
    Release("java", "java", "3.7.2", sees=QUORUM),
    Release("java", "java", "3.9.2", sees=QUORUM, protocols=BOTH),
    Release("java", "java", "4.0.2", sees=QUORUM, protocols=BOTH),
    Release("java", "java", "4.4.0", sees=QUORUM, protocols=BOTH),
    Release("confluent", "confluent-kafka", "1.9.2", sees=GROUP - {"left"}),
    Release("confluent", "confluent-kafka", "2.0.2"),
    Release("confluent", "confluent-kafka", "2.16.2", protocols=BOTH),
    Release("kafka-python", "kafka-python", "2.0.2", idempotent=False),
    Release("kafka-python", "kafka-python", "3.0.13"),
    # Before it sarama commits with a version that Kafka 4 has no more.
    Release("sarama-old", "sarama", "1.41.3"),
    Release("sarama", "sarama", "1.62.0"),
    Release("kafka-go", "", "0.4.51", idempotent=False),
    Release("kafkajs", "kafkajs", "1.16.0", codecs=WITHOUT_ZSTD),
    Release("kafkajs", "kafkajs", "2.2.4", codecs=WITHOUT_ZSTD),
]


def records() -> list[dict[str, Any]]:
    made = [record(number, b"k%d" % (number % 5), b"value %d " % number * 20, [("h", b"1")]) for number in range(60)]
    for one in made:
        del one["needs"]
        one["partition"] = one["timestamp"] % PARTITIONS
    return made


def create(world: World, bootstrap: str, topic: str, codec: str = "producer") -> None:
    world.tools().out("topics", "--bootstrap-server", bootstrap, "--create", "--topic", topic, "--partitions", PARTITIONS,
                      "--config", f"compression.type={codec}")


def manages(driver: Driver, name: str) -> None:
    expect("what it saw", driver.admin(topic=f"managed-{name}"), {"partitions": 3, "retention.ms": "12345", "left": False})


def exchanges(world: World, bootstrap: str, release: Release, driver: Driver, codec: str) -> None:
    """Today's client reads what it wrote, and it reads what today's client wrote."""
    today = world.client("java", bootstrap)
    sent = [{**one, "partition": 0} for one in records()]
    topic = f"{release}-{codec}".replace(" ", "-")
    create(world, bootstrap, topic)
    for number, idempotent in enumerate((False, True) if release.idempotent else (False,)):
        driver.produce(topic=topic, records=sent, codec=codec, idempotent=idempotent)
        got = today.consume(topic=topic, partition=0, count=len(sent), offset=number * len(sent))["records"]
        expect("what today's client reads", [fingerprint(one) for one in got], [fingerprint(one) for one in sent])
    if release.client != "kafkajs":  # which reads in groups alone
        # Brokers of Kafka 2 and 3 kept topics of type zstd from old clients.
        create(world, bootstrap, f"today-{topic}", "uncompressed" if codec == "none" else codec)
        today.produce(topic=f"today-{topic}", records=sent, codec=codec, idempotent=True)
        got = driver.consume(topic=f"today-{topic}", partition=0, count=len(sent))["records"]
        expect("what it reads", [fingerprint(one) for one in got], [fingerprint(one) for one in sent])


def reads_in_a_group(world: World, bootstrap: str, release: Release, driver: Driver, protocol: str) -> None:
    topic = group = f"{release}-{protocol}".replace(" ", "-")
    create(world, bootstrap, topic)
    sent = records()
    world.client("java", bootstrap).produce(topic=topic, records=sent, codec="lz4", idempotent=True)
    chosen = {} if protocol == "classic" else {"protocol": protocol}
    places = driver.join(topic=topic, group=group, count=len(sent), **chosen)["places"]
    each = len(sent) // PARTITIONS
    expect("places", sorted(places), [[partition, offset] for partition in range(PARTITIONS) for offset in range(each)])
    everything = {"nodes": 1, "listed": True, "state": "Empty", "committed": len(sent), "left": False, "features": True, "quorum": 1}
    expect("what it sees then", driver.inspect(topic=topic, group=group), {name: everything[name] for name in release.sees})


def cases(world: World, book: Book) -> None:
    bootstrap = world.shared().bootstrap
    for release in world.some(RELEASES, 8):
        if not world.has(release.client):
            continue
        started = book.case(f"{release} is there", release.start, world, bootstrap)
        if not started:
            continue
        with contextlib.closing(started) as driver:
            book.case(f"{release} manages a topic", manages, driver, str(release).replace(" ", "-"))
            for codec in release.codecs:
                book.case(f"{release} exchanges {codec}", exchanges, world, bootstrap, release, driver, codec)
            for protocol in release.protocols:
                book.case(f"{release} reads in a {protocol} group", reads_in_a_group, world, bootstrap, release, driver, protocol)
