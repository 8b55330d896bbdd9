"""Tiered storage on SeaweedFS. One script gets the same answers from klamm and from Apache Kafka with its LocalTieredStorage, and a
lost cluster is rebuilt as the manual says. The script does not ask for the greatest timestamp, which Kafka seeks only on its disk.

`chaos` also runs with a tier, whose server is killed too. Its variables apply, but CHAOS_FAULTS is 100. A sample leaves that out.
"""

import functools
import json
import os
import struct
import subprocess
import time
from pathlib import Path
from typing import Any

from convergence import TOPIC, Convergence
from harness import KAFKA, PEERS_HOME, Book, KafkaBroker, KlammBroker, World, expect, klamm_out, wait_until
from nodes import PATIENCE, Cluster, Node
from stores import BUCKET, Machine, SeaweedFs, Store
from storms import Kind, Storm
from suites import chaos
from suites.backup import FLAGS, librdkafka
from suites.buckets import by_partition, offsets_of_group
from suites.transaction_answers import Side, listed, text

FAULTS = int(os.environ.get("CHAOS_FAULTS", "100"))
PERIODS = ["remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0"]
KAFKA_TIER = ["remote.log.storage.system.enable=true", "remote.log.metadata.manager.listener.name=PLAINTEXT",
              "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
              "rlmm.config.remote.log.metadata.topic.replication.factor=1", "rlmm.config.remote.log.metadata.topic.min.isr=1",
              "rlmm.config.remote.log.metadata.topic.num.partitions=1"]
TIERED = ["remote.storage.enable=true", "local.retention.ms=1"]
LIST_OFFSETS, INCREMENTAL_ALTER_CONFIGS = 2, 44
LATEST, EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = -1, -2, -4, -5, -6
FIRST_MS, RECORDS = 1_700_000_000_000, 4000
# About four segments of 1 MiB.
TIMED = "".join(f'{{"at":{FIRST_MS + 10 * number},"text":"{number:01000}"}}\n' for number in range(RECORDS))
SETTINGS = [["cleanup.policy=compact"], ["cleanup.policy=compact,delete"], ["retention.ms=1000", "local.retention.ms=2000"],
            ["retention.ms=1000", "local.retention.ms=-1"], ["retention.ms=1000", "local.retention.ms=-2"],
            ["retention.bytes=1000", "local.retention.bytes=2000"], ["local.retention.bytes=2000"], ["local.retention.ms=-3"],
            ["remote.copy.lag.ms=2"], ["remote.copy.lag.ms=-1"], ["remote.log.copy.disable=true"],
            ["remote.log.copy.disable=true", "local.retention.ms=-2"], ["remote.storage.enable=false"],
            ["remote.storage.enable=false", "remote.log.delete.on.disable=true"]]


def flags(flag: str, values: list[str]) -> list[str]:
    return [word for value in values for word in (flag, value)]


def kafka_with_tier(world: World) -> KafkaBroker:
    plugins = PEERS_HOME / "kafka-4.4.0-tier"
    jar = plugins / "kafka-storage-4.4.0-test-fixtures.jar"
    if not jar.exists():
        subprocess.run([KAFKA, "jars", plugins, "org.apache.kafka:kafka-storage:4.4.0:test-fixtures"], check=True)
    settings = [*PERIODS, *KAFKA_TIER, f"rsm.config.dir={world.folder / 'kafka-tier'}"]
    broker = KafkaBroker(world.folder / "tiered-kafka", *FLAGS, *flags("--set", settings), plugins=str(jar))
    world.running.append(broker)
    return broker


def klamm_with_tier(world: World, machine: Machine, url: str) -> KlammBroker:
    broker = KlammBroker(machine.folder / url.rsplit("/", 1)[1], "--tier", url, *FLAGS, *flags("--set", PERIODS), env=machine.env)
    world.running.append(broker)
    return broker


class Client(Side):
    def __init__(self, bootstrap: str) -> None:
        super().__init__(bootstrap)
        self.bootstrap = bootstrap

    def run(self, *words: Any, given: str = "") -> bytes:
        return klamm_out(*words, "-b", self.bootstrap, "--timeout", "60s", given=given, seconds=PATIENCE)

    def lookup(self, topic: str, timestamp: int, version: int = 11, partition: int = 0) -> tuple[int, int, int]:
        """The error, the timestamp and the offset."""
        topics = listed(text(topic) + listed(struct.pack(">iiq", partition, -1, timestamp) + b"\0") + b"\0")
        timeout = struct.pack(">i", 30_000) if version >= 10 else b""
        answer = self.ask(LIST_OFFSETS, version, struct.pack(">ib", -1, 0) + topics + timeout + b"\0")
        answer.take("i"), answer.number(), answer.text(), answer.number(), answer.take("i")
        return answer.take("h"), answer.take("q"), answer.take("q")

    def sentinels(self, topic: str) -> list[tuple[int, int, int]]:
        return [self.lookup(topic, timestamp) for timestamp in (LATEST, EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)]

    def validate(self, topic: str, settings: list[str]) -> int:
        """The error that a change would get."""
        changes = listed(*(text(name) + b"\0" + text(value) + b"\0" for name, value in (it.split("=") for it in settings)))
        answer = self.ask(INCREMENTAL_ALTER_CONFIGS, 1, listed(b"\2" + text(topic) + changes + b"\0") + b"\1\0")
        answer.take("i"), answer.number()
        return int(answer.take("h"))

    def read(self, topic: str, *more: str) -> list[str]:
        words = ["kcat", "-C", "-q", "-e", "-b", self.bootstrap, "-t", topic, "-f", "%p %o %k %s\n", *more]
        return by_partition(subprocess.run(words, capture_output=True, text=True, check=True, timeout=PATIENCE).stdout)

    def move_to_tier(self, topic: str) -> None:
        self.run("configs", "set", f"topic:{topic}", *TIERED)
        self.await_all_remote(topic)

    def await_all_remote(self, topic: str) -> None:
        def is_remote(partition: int) -> bool:
            error, _, end = self.lookup(topic, LATEST, partition=partition)
            return not error and self.lookup(topic, EARLIEST_LOCAL, partition=partition)[2] == end

        partitions = json.loads(self.run("topics", "describe", topic, "--json"))["partitions"]
        wait_until(f"{topic} is only in the tier", lambda: all(map(is_remote, range(len(partitions)))), PATIENCE)


def answers_about_offsets(client: Client) -> dict[str, Any]:
    found: dict[str, Any] = {}
    client.run("topics", "create", "timed", *flags("--config", ["segment.bytes=1048576", "retention.ms=-1"]))
    client.run("produce", "timed", "--timestamp-field", ".at", "-X", "batch.size=50000", given=TIMED)
    found["sentinels without a tier"] = client.sentinels("timed")
    client.move_to_tier("timed")
    found["sentinels of remote records"] = client.sentinels("timed")
    found["sentinels in older versions"] = [client.lookup("timed", timestamp, version)[0] for version in (7, 8, 9, 10)
                                            for timestamp in (EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)]
    times = [0, FIRST_MS, FIRST_MS + 1, FIRST_MS + 12_345, FIRST_MS + 39_990, FIRST_MS + 39_991]
    found["lookups by time"] = [client.lookup("timed", timestamp) for timestamp in times]
    found["all records"] = client.read("timed")
    found["records from inside a batch"] = client.read("timed", "-o", "2501", "-c", "3")
    found["settings"] = [(settings, client.validate("timed", settings)) for settings in SETTINGS]
    client.run("offsets", "trim", "timed:0=1234", "--execute")
    found["sentinels after DeleteRecords"] = client.sentinels("timed")
    found["lookups by time after DeleteRecords"] = [client.lookup("timed", timestamp) for timestamp in times]
    found["records after DeleteRecords"] = client.read("timed")
    client.run("configs", "set", "--execute", "topic:timed", "retention.ms=1000")
    wait_until("the tier has expired", lambda: client.lookup("timed", EARLIEST)[2] == RECORDS, PATIENCE)
    found["records after retention"] = client.read("timed")
    return found


def answers_about_transactions(client: Client) -> dict[str, Any]:
    librdkafka("fill", client.bootstrap)
    # This also aborts the open transaction.
    librdkafka("write", client.bootstrap, "transactions", "last", "till")
    wait_until("the commit's marker is written", lambda: client.read("transactions")[-1].endswith("last-2"), PATIENCE)
    local = client.read("transactions")
    client.move_to_tier("transactions")
    expect("the committed records in the tier", client.read("transactions"), local)
    return {level: client.read("transactions", "-X", f"isolation.level={level}") for level in ("read_committed", "read_uncommitted")}


def answers_are_kafkas(world: World, store: Store) -> None:
    clients = [Client(broker.bootstrap) for broker in (klamm_with_tier(world, store.machine(), store.url("answers")), kafka_with_tier(world))]
    for script in (answers_about_offsets, answers_about_transactions):
        ours, theirs = map(script, clients)
        different = [name for name in theirs if ours[name] != theirs[name]]
        expect("the answers", {name: ours[name] for name in different}, {name: theirs[name] for name in different})


def lost_cluster_is_rebuilt(world: World, store: Store) -> None:
    machine, url = store.machine(), store.url("prod")
    old = klamm_with_tier(world, machine, url)
    client = Client(old.bootstrap)
    client.run("topics", "create", "events", "-p", 2, *flags("--config", [*TIERED, "retention.ms=-1", "segment.bytes=1048576"]))
    client.run("produce", "events", given=TIMED)
    client.run("produce", "orders", given="one\ntwo\n")
    client.await_all_remote("events")
    librdkafka("read", old.bootstrap, "events", "billing", 70)
    expected, offsets = {topic: client.read(topic) for topic in ("events", "orders")}, offsets_of_group(old.bootstrap)
    machine.out("backup", url, "-b", old.bootstrap, "--timeout", "60s")
    old.kill()
    for place in (url, old.directory):
        read = machine.out("consume", "events", "-e", "-f", "%p %o %k %s\n", "-d", place)
        expect(f"the records in {place}", by_partition(read), expected["events"])
    machine.out("verify", url)
    machine.out("verify", old.directory)
    client = Client(klamm_with_tier(world, machine, store.url("prod2")).bootstrap)
    to_new = ["--execute", "-b", client.bootstrap, "--timeout", "60s"]
    machine.out("restore", url, "events", *flags("--config", TIERED), *to_new)
    machine.out("restore", url, "--acls", *to_new)
    client.await_all_remote("events")
    expect("the restored records", {topic: client.read(topic) for topic in expected}, expected)
    expect("the group's offsets", offsets_of_group(client.bootstrap), offsets)


class TieredNode(Node):
    def log_bytes(self, partition: str) -> Any:
        """Replicas keep different parts of a tiered partition, so this reads both tiers."""
        return klamm_out("consume", self.directory / partition, "-e", "--uncommitted", "-f", "%o %T %s\n", env=self.cluster.env, seconds=PATIENCE)


class TieredCluster(Cluster):
    topic_flags = tuple(flags("--config", ["remote.storage.enable=true", "local.retention.ms=3000", "segment.bytes=1048576"]))

    def __init__(self, store: Store, folder: Path, count: int, settings: list[str], **options: Any) -> None:
        settings = [*settings, "remote.log.manager.task.interval.ms=1000", f"klamm.tier.url={store.url('chaos')}"]
        super().__init__(folder, count, settings=settings, is_apart=False, **options)
        self.store, self.machine = store, store.machine()
        self.env = self.machine.env
        self.why_no_networks = "the store is on the loopback"

    def make_node(self, number: int) -> Node:
        return TieredNode(self, number)

    def unnamed_objects(self) -> list[str]:
        prefix = f"store:{BUCKET}/chaos/tiered"
        keys = self.machine.rclone("lsf", "-R", "--files-only", prefix).decode().split()
        manifests = [json.loads(self.machine.rclone("cat", f"{prefix}/{key}")) for key in keys if key.endswith("/manifest.json")]
        named = {segment["id"] for manifest in manifests for segment in manifest["segments"]}
        return [key for key in keys if "/0" in key and key.split(".")[-2] not in named]

    def findings_in_bucket(self) -> list[str]:
        """New leaders collect what the last shutdown has interrupted."""
        self.start()
        self.await_whole()
        wait_until("the bucket has no object that no manifest names", lambda: not self.unnamed_objects(), PATIENCE)
        code, out, err = self.machine.run("verify", self.store.url("chaos"))
        print(f"        the tier: {out.decode().splitlines()[-1:]}", flush=True)
        return [f"verify of the tier: exit {code}: {(out + err).decode()}"] if code else []


class TieredStorm(Storm):
    def possible_kinds(self) -> list[Kind]:
        return [*super().possible_kinds(), self.kill_store, self.kill_store_and_leader]

    def kill_store(self, _: int, strength: float) -> bool:
        """It always takes effect: the store serves before, and a segment is due each second."""
        self.cluster.store.await_bucket()
        self.say(f"kill the store, back after {8 * strength:.1f} s")
        self.cluster.store.kill()
        time.sleep(8 * strength)
        self.cluster.store.start()
        return True

    def kill_store_and_leader(self, number: int, strength: float) -> bool:
        self.say("kill the store")
        self.cluster.store.kill()
        was_leader = self.kill_leader(number, strength)
        self.cluster.store.start()
        return was_leader

    def heal(self) -> None:
        self.cluster.store.await_bucket()
        super().heal()


class TieredConvergence(Convergence):
    cluster: TieredCluster
    topic_flags = tuple(flags("--config", ["remote.storage.enable=true", "segment.ms=3000"]))

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.tiered: set[str] = set()

    def tiered_lines(self) -> set[str]:
        """Reads only the new segments. There is one more each second, so reading all would make every phase longer than the last."""
        read = ("consume", TOPIC, "-e", "--cursor", self.folder / "tier.cursor", "-d", self.cluster.store.url("chaos"))
        self.tiered.update(self.cluster.machine.run(*read)[1].decode().split())
        return self.tiered

    def await_all(self) -> None:
        lines = {str(number) for number in range(self.written)}
        super().await_all()
        self.until("the tier has every line", lambda: lines <= self.tiered_lines())


def faults_lose_nothing(world: World, store: Store) -> None:
    faults = functools.partial(chaos.faults_with_convergence, count=FAULTS, kind=TieredConvergence)
    chaos.run(world, "tier", 4, 6, 1, faults, functools.partial(TieredCluster, store), TieredStorm, TieredCluster.findings_in_bucket)


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    store = SeaweedFs(world.folder / "tier-store")
    try:
        store.await_bucket()
        book.case("a broker with a tier answers as Apache Kafka does", answers_are_kafkas, world, store)
        book.case("a lost cluster is rebuilt from its tier and its backup", lost_cluster_is_rebuilt, world, store)
        if world.sample is None:
            book.case("faults of the nodes and the store lose nothing, and leave no garbage", faults_lose_nothing, world, store)
    finally:
        store.kill()
