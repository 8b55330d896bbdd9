"""The last release of klamm is upgraded and put back by the steps of CHANGELOG.md and docs/servers/upgrading.md, under load.

kcat and `produce` of both releases write numbered records throughout, one of them in transactions. A shipper, a group, a cursor, a
backup and a mirror are restarted with each binary that is installed. In the end, every topic and copy has each record once and in
order. Retention and replicas change only as the changelog says.

`replacing` upgrades nodes that have a file, beside Java's clients, and says where the old binary comes from. `power_failures` goes back
from a journal."""

import contextlib
import functools
import json
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from feeder import Feeder
from harness import (
    Book,
    KafkaBroker,
    KlammBroker,
    Mismatch,
    Skipped,
    World,
    expect,
    expect_in,
    free_ports,
    klamm,
    shorten,
    tail,
    wait_until,
)
from nodes import PATIENCE, Cluster
from suites.replacing import released_binary

TOPICS = ("kcat", "old", "new", "transactions", "shipped")
LINES_PER_SECOND = 20
FORMAT = ("-f", "%t %p %s\\n")
WEEK_MS = 604_800_000
NO_SYNC = 2**63 - 1


def output(binary: str, *words: Any, given: str = "") -> str:
    done = subprocess.run([binary, *map(str, words)], input=given, capture_output=True, text=True, timeout=PATIENCE)
    if done.returncode != 0:
        raise Mismatch(f"{binary} {' '.join(map(str, words))}: exit {done.returncode}\n    {shorten(done.stdout + done.stderr)}")
    return done.stdout


@dataclass(frozen=True)
class Defaults:
    """What a topic gets that sets nothing."""

    flush_messages: int
    retention_ms: int
    replicas: int = 1
    min_in_sync: int = 1


class Standalone:
    def __init__(self, directory: Path, *flags: Any) -> None:
        self.directory, self.flags, self.port = directory, flags, free_ports(2)
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.login = directory if "--user" in flags else None
        self.broker = KlammBroker(directory, *flags, port=self.port, binary=released_binary())

    def install(self, binary: str) -> Iterator[None]:
        self.broker.stop()
        output(binary, "verify", self.directory)
        self.broker = KlammBroker(self.directory, *self.flags, port=self.port, binary=binary)
        yield

    def close(self) -> None:
        self.broker.kill()


class ThreeNodes:
    login = None

    def __init__(self, folder: Path) -> None:
        settings = ["offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]
        self.cluster = Cluster(folder, settings=settings, is_apart=False)
        self.cluster.binary = released_binary()
        self.bootstrap = self.cluster.bootstrap

    def install(self, binary: str) -> Iterator[None]:
        """Yields after each node."""
        self.cluster.binary = binary
        for node in self.cluster.nodes.values():
            expect(f"the exit code of node {node.number}", node.stop(PATIENCE), 0)
            output(binary, "verify", node.directory)
            node.start()
            self.cluster.await_ready([node.number])
            # The topics that have the old defaults have one replica.
            output(binary, "cluster", "wait", "--allow-downtime", "-b", self.bootstrap)
            yield

    def close(self) -> None:
        self.cluster.close()


Site = Standalone | ThreeNodes


class Traffic:
    def __init__(self, folder: Path, site: Site, standby: Standalone) -> None:
        self.folder, self.site, self.standby = folder, site, standby
        self.client: list[Any] = ["-b", site.bootstrap, *(["-F", site.login / "client.properties"] if site.login else [])]
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.feeders: dict[str, Feeder] = {}

    def start(self, name: str, *words: Any) -> None:
        with open(self.folder / f"{name}.lines", "ab") as out, open(self.folder / f"{name}.err", "ab") as err:
            self.running[name] = subprocess.Popen(list(map(str, words)), stdin=subprocess.PIPE, stdout=out, stderr=err)

    def start_writers(self) -> None:
        old = released_binary()
        login = ["-F", self.site.login / "librdkafka.properties"] if self.site.login else []
        writers = {
            "kcat": ["kcat", "-P", "-E", "-t", "kcat", "-K:", "-X", "enable.idempotence=true", "-b", self.site.bootstrap, *login],
            "old": [old, "produce", "old", "-K:", *self.client],
            "new": [klamm(), "produce", "new", "-K:", *self.client],
            "transactions": [old, "produce", "transactions", "-K:", "--transactional-id", "t", "--commit-every", "1s", *self.client],
            "shipped": ["cat"],
        }
        for topic, words in writers.items():
            self.start(topic, *words)
            self.feeders[topic] = Feeder(self.running[topic], lambda number: b"%d:%d" % (number, number), LINES_PER_SECOND)

    def services(self) -> dict[str, list[Any]]:
        login = ["--from-config", self.site.login / "client.properties"] if self.site.login else []
        return {
            "shipper": ["produce", "shipped", "-K:", "--follow", self.folder / "shipped.lines", *self.client],
            "group": ["consume", *TOPICS, "-g", "readers", *FORMAT, *self.client],
            "cursor": ["consume", *TOPICS, "--cursor", self.folder / "cursor", *FORMAT, *self.client],
            "backup": ["backup", self.folder / "backup", "--follow", "--interval", "2s", *self.client],
            "mirror": ["mirror", "run", "--from", self.site.bootstrap, *login, "-b", self.standby.bootstrap],
        }

    def start_services(self, binary: str) -> None:
        for name, words in self.services().items():
            self.start(name, binary, *words)

    def stop_services(self) -> None:
        for name in self.services():
            self.running[name].send_signal(signal.SIGTERM)
        for name in self.services():
            self.await_end(name, (0, 130))

    def await_end(self, name: str, codes: tuple[int, ...]) -> None:
        code = self.running[name].wait(PATIENCE)
        del self.running[name]
        if code not in codes:
            raise Mismatch(f"{name} has ended with {code}: {tail(self.folder / f'{name}.err')}")

    def places(self) -> dict[str, Callable[[], str]]:
        """How to get the lines of the topics, of each reader and of each copy."""
        consume = functools.partial(output, klamm(), "consume", *TOPICS, "-e", *FORMAT)
        return {
            "the topics": functools.partial(consume, *self.client),
            "the group": (self.folder / "group.lines").read_text,
            "the cursor": (self.folder / "cursor.lines").read_text,
            "the backup": functools.partial(consume, "-d", self.folder / "backup"),
            "the mirror": functools.partial(consume, "-b", self.standby.bootstrap),
        }

    def await_arrival(self) -> None:
        """Of the last line that each writer has been given, in every place."""
        wanted = {(topic, feeder.count - 1) for topic, feeder in self.feeders.items()}
        for place, read in self.places().items():
            wait_until(f"{place} has {sorted(wanted)}", functools.partial(self.has_all, read, wanted), PATIENCE)

    def has_all(self, read: Callable[[], str], wanted: set[tuple[str, int]]) -> bool:
        for name, process in self.running.items():
            if process.poll() is not None:
                raise Mismatch(f"{name} has ended with {process.returncode}: {tail(self.folder / f'{name}.err')}")
        # Each look runs a command, which takes time from the nodes.
        time.sleep(0.5)
        # A copy may lack a topic so far.
        with contextlib.suppress(Mismatch):
            return wanted <= {(topic, number) for topic, _, number in parsed(read())}
        return False

    def finish(self) -> None:
        for topic, feeder in self.feeders.items():
            feeder.end()
            self.await_end(topic, (0,))
        self.await_arrival()
        self.stop_services()
        due = sorted((topic, number) for topic, feeder in self.feeders.items() for number in range(feeder.count))
        for place, read in self.places().items():
            rows = parsed(read())
            if place == "the group":
                # A member whose coordinator has restarted may read again what it could not commit.
                rows = list(dict.fromkeys(rows))
            expect(f"the records of {place}", sorted((topic, number) for topic, _, number in rows), due)
            expect(f"the order in {place}", sorted(rows, key=lambda row: row[:2]), sorted(rows))
        print(f"        {len(due):,} records", flush=True)

    def close(self) -> None:
        for process in self.running.values():
            process.kill()
            process.wait()


def parsed(text: str) -> list[tuple[str, int, int]]:
    """Topic, partition and number of each whole line."""
    return [(topic, int(partition), int(number)) for topic, partition, number in map(str.split, text.split("\n")[:-1])]


def described(topic: str, *client: Any) -> Defaults:
    rows = map(json.loads, output(klamm(), "configs", "get", f"topic:{topic}", "--all", "--json", *client).splitlines())
    values = {row["key"]: row["value"] for row in rows}
    partitions = json.loads(output(klamm(), "topics", "describe", topic, "--json", *client))["partitions"]
    return Defaults(int(values["flush.messages"]), int(values["retention.ms"]), len(partitions[0]["replicas"]),
                    int(values["min.insync.replicas"]))


def expect_new_topic(name: str, due: Defaults, *client: Any) -> None:
    output(klamm(), "topics", "create", name, *client)
    expect(f"the topic {name}", described(name, *client), due)


def there_and_back(folder: Path, site: Site, replicas: int, upgraded: Defaults, put_back: Defaults) -> None:
    with (contextlib.closing(Standalone(folder / "standby")) as standby, contextlib.closing(Traffic(folder, site, standby)) as traffic):
        output(released_binary(), "topics", "create", *TOPICS, "-p", 3, "-r", replicas, *traffic.client)
        expect_new_topic("before", Defaults(NO_SYNC, WEEK_MS), *traffic.client)
        traffic.start_writers()
        traffic.start_services(released_binary())
        wait_until("every writer has a line", lambda: all(feeder.count for feeder in traffic.feeders.values()))
        traffic.await_arrival()
        for name, binary, defaults in ("upgraded", klamm(), upgraded), ("put-back", released_binary(), put_back):
            for nodes in standby, site:
                for _ in nodes.install(binary):
                    traffic.await_arrival()
            traffic.stop_services()
            traffic.start_services(binary)
            traffic.await_arrival()
            output(binary, "check", *traffic.client)
            output(binary, "verify", *traffic.client)
            expect_new_topic(name, defaults, *traffic.client)
            expect("an older topic", described("before", *traffic.client), Defaults(defaults.flush_messages, defaults.retention_ms))
        traffic.finish()


def standalone(folder: Path, retention_ms: int, *flags: Any) -> None:
    with contextlib.closing(Standalone(folder / "data", *flags)) as site:
        there_and_back(folder, site, 1, Defaults(1, retention_ms), Defaults(NO_SYNC, retention_ms))


def with_a_file(folder: Path) -> None:
    (folder / "server.properties").write_text("num.partitions=2\n")
    standalone(folder, WEEK_MS, "--config", folder / "server.properties")


def three_nodes(folder: Path) -> None:
    with contextlib.closing(ThreeNodes(folder / "nodes")) as site:
        site.cluster.start()
        there_and_back(folder, site, 3, Defaults(1, -1, 3, 2), Defaults(NO_SYNC, -1))
        expect("faults", site.cluster.faults(), [])


def kafka_reads_explicit_one(folder: Path) -> None:
    """In an older cluster, a `min.insync.replicas` of 1 that a user sets is stored as "01"."""
    with contextlib.closing(Standalone(folder / "1")) as site:
        next(site.install(klamm()))
        output(klamm(), "configs", "set", "broker", "min.insync.replicas=1", "-b", site.bootstrap)
        output(klamm(), "produce", "orders", "-b", site.bootstrap, given="a\n")
        site.broker.stop()
    expect_in("the metadata log", b"min.insync.replicas\x0301", next(folder.glob("1/__cluster_metadata-0/*.log")).read_bytes())
    kafka = KafkaBroker(folder, "--standalone", "--adopt", port=site.port)
    try:
        output(klamm(), "produce", "orders", "-b", kafka.bootstrap, given="b\n")
        expect("the records", output(klamm(), "consume", "orders", "-e", "-b", kafka.bootstrap), "a\nb\n")
        expect("Kafka's value", described("orders", "-b", kafka.bootstrap).min_in_sync, 1)
    finally:
        kafka.kill()


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        book.skip("all", Skipped("it tests klamm"))
        return
    table: list[tuple[Any, ...]] = [
        ("a standalone node", standalone, -1),
        ("a standalone node with --user", standalone, -1, "--user", "anna"),
        ("a standalone node with a file", with_a_file),
        ("three nodes without files", three_nodes),
        ("Apache Kafka reads a min.insync.replicas of 1 that was set after the upgrade", kafka_reads_explicit_one),
    ]
    for title, case, *args in table:
        book.case(title, case, Path(tempfile.mkdtemp(dir=world.folder)), *args)
