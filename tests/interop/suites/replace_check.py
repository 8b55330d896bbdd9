"""The commands for replacing a node, on one Apache Kafka node that a klamm broker joins."""

import json
import shutil
from typing import Any

from harness import ROOT, Book, KafkaBroker, KlammBroker, World, expect, expect_in, free_ports, klamm_out, run_klamm, wait_until

SEGMENT = "00000000000000000000.log"
OLD = ["magic-0", "magic-1"]
DELAY = "klamm.delivery.delay.enable=true"


class Pair:
    """Node 1 is Kafka, broker and controller, with logs in the old message formats. Node 2 is a klamm broker."""

    def __init__(self, world: World) -> None:
        self.folder = world.folder / "replace-check"
        self.folder.mkdir()
        port = free_ports(2)
        quorum = ["--quorum", f"1@127.0.0.1:{port + 1}"]
        # Kafka 4 writes no old formats, so its directory is prepared without it.
        topics = [word for topic in OLD for word in ("--topic", f"{topic}:1:1,retention.ms=-1")]
        first = KlammBroker(self.folder / "1", "--node", "1", *quorum, *topics, port=port)
        first.kill()
        for topic in OLD:
            shutil.copy(ROOT / f"testdata/kafka/old-magic/{topic}-0" / SEGMENT, self.folder / f"1/{topic}-0")
        self.kafka = KafkaBroker(self.folder, "--standalone", "--adopt", port=port)
        world.running.append(self.kafka)
        cluster = klamm_out("cluster", "id", "-b", self.kafka.bootstrap).decode().strip()
        self.klamm = KlammBroker(self.folder / "2", "--node", "2", *quorum, "--cluster-id", cluster)
        world.running.append(self.klamm)
        self.wait()

    def wait(self) -> None:
        klamm_out("cluster", "wait", "--allow-downtime", "--timeout", "90s", "-b", self.kafka.bootstrap, seconds=120)

    def replicate(self, topics: list[str], replicas: list[int]) -> None:
        plan = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas} for topic in topics]}
        klamm_out("reassign", "run", "-", "-b", self.kafka.bootstrap, given=json.dumps(plan))
        self.wait()

    def dump(self, node: int, topic: str, ending: str, *more: str) -> list[Any]:
        """Empty while the cleaner replaces the file."""
        file = (self.folder / f"{node}/{topic}-0" / SEGMENT).with_suffix(ending)
        return [json.loads(line) for line in run_klamm("dump-segment", "--json", *more, file)[1].splitlines()]

    def ask(self, *args: Any) -> tuple[int, list[Any]]:
        code, out, _ = run_klamm(*args, "--json", "-b", self.kafka.bootstrap)
        return code, [json.loads(line) for line in out.splitlines()]


def programs(world: World, pair: Pair) -> None:
    _, nodes = pair.ask("cluster", "nodes")
    expect("programs", [(node["node"], node["program"]) for node in nodes], [(1, "kafka"), (2, "klamm")])
    for broker in (pair.kafka, pair.klamm):
        features = world.tools().out("features", "--bootstrap-server", broker.bootstrap, "describe")
        expect_in("kafka-features", "metadata.version", features)
        expect("kafka-features shows klamm's feature", "klamm" in features, False)


def own_keys(world: World, pair: Pair) -> None:
    for args in (["topics", "create", "jobs", "--config", DELAY], ["configs", "set", f"topic:{OLD[0]}", DELAY],
                 ["produce", "jobs", "--delay", "1h"]):
        code, _, err = run_klamm(*args, "-b", pair.kafka.bootstrap, given="job\n")
        expect(f"{args[0]}: exit code", code, 1)
        expect_in(f"{args[0]} says why", "Apache Kafka runs on node 1", err.decode())
    code, _, _ = world.tools().run("topics", "--bootstrap-server", pair.klamm.bootstrap, "--create", "--topic", "jobs", "--config", DELAY)
    expect("kafka-topics creates the topic", code == 0, False)


def obstacles(pair: Pair) -> None:
    def check(*more: str) -> tuple[int, list[str]]:
        code, findings = pair.ask("check", "--replace", pair.folder / "1.properties", *more)
        return code, [finding["step"] for finding in findings if not finding["ok"]]

    expect("with one replica and one voter", check(), (4, ["partitions", "quorum"]))
    expect("with downtime", check("--allow-downtime"), (0, []))
    for added in ("log.retention.ms=5000", "super.users=User:admin"):
        expect(f"with {added}", check("--allow-downtime", "--set", added), (4, ["running"]))
    key = "listener.name.plaintext.sasl.enabled.mechanisms"
    klamm_out("configs", "set", "broker:1", f"{key}=PLAIN", "-b", pair.kafka.bootstrap)
    pair.wait()
    expect("with a dynamic setting that klamm ignores", check("--allow-downtime"), (4, ["dynamic"]))
    klamm_out("configs", "unset", "broker:1", key, "-b", pair.kafka.bootstrap)


def old_formats(pair: Pair) -> None:
    pair.replicate(OLD, [1, 2])
    for topic in OLD:
        kafkas = (ROOT / f"testdata/kafka/old-magic/{topic}-0" / SEGMENT).read_bytes()
        expect(f"klamm's copy of {topic}", (pair.folder / f"2/{topic}-0" / SEGMENT).read_bytes(), kafkas)


def compacted_old_formats(pair: Pair) -> None:
    pair.replicate(OLD, [1, 2])
    for topic in OLD:
        klamm_out("configs", "set", "--execute", f"topic:{topic}", "cleanup.policy=compact", "segment.ms=1", "-b", pair.kafka.bootstrap)
    pair.wait()
    for topic in OLD:
        klamm_out("produce", topic, "--key", "other", "-b", pair.kafka.bootstrap, given="rolls the segment\n")

    def is_converted(node: int, topic: str) -> bool:
        return {batch.get("magic") for batch in pair.dump(node, topic, ".log")} == {2}

    def content(node: int, topic: str) -> list[dict[str, Any]]:
        """Without what depends on the time of the cleaning."""
        rows = pair.dump(node, topic, ".log") + pair.dump(node, topic, ".log", "--print-data-log")
        return [{name: row[name] for name in row.keys() - {"file", "delete_horizon", "base_timestamp", "size", "crc"}} for row in rows]

    wait_until("both nodes have compacted", lambda: all(is_converted(node, topic) for node in (1, 2) for topic in OLD), 120)
    for topic in OLD:
        expect(topic, content(2, topic), content(1, topic))
        expect("verify", run_klamm("verify", pair.folder / f"2/{topic}-0")[0], 0)


def follower_aborts(world: World, pair: Pair) -> None:
    """Kafka gets all transactions in one fetch, and stores the start of the second producer's with the first abort."""
    klamm_out("topics", "create", "aborts", "--replica-assignment", "2", "-b", pair.kafka.bootstrap)
    client = world.client("confluent", pair.kafka.bootstrap)
    for name in ("first", "second"):
        client.open(name=name, id=name, timeout=60_000)
    for name, commit in [("first", False), ("first", False), ("second", True)]:
        wait_until("the marker is written", lambda: not pair.ask("transactions", "list", "--state", "PrepareAbort")[1])
        client.write(name=name, topics=["aborts"], values=[name])
        client.end(name=name, commit=commit)
    pair.replicate(["aborts"], [2, 1])
    expect("Kafka's index", [entry["last_stable_offset"] for entry in pair.dump(1, "aborts", ".txnindex")], [4, 4])
    copy = shutil.copytree(pair.folder / "1/aborts-0", pair.folder / "copy/aborts-0")
    code, out, _ = run_klamm("verify", copy)
    expect(f"verify: {out.decode()}", code, 0)


def cases(world: World, book: Book) -> None:
    def pair() -> Any:
        return world.once("replace-check", lambda: Pair(world))

    book.case("cluster nodes tells the programs apart, and kafka-features is unchanged", lambda: programs(world, pair()))
    book.case("klamm's own topic keys are refused beside Kafka", lambda: own_keys(world, pair()))
    book.case("check --replace examines a running Kafka", lambda: obstacles(pair()))
    book.case("a klamm follower copies old message formats from Kafka", lambda: old_formats(pair()))
    book.case("both programs compact old message formats into the same batches", lambda: compacted_old_formats(pair()))
    book.case("verify accepts the transaction index of a Kafka follower", lambda: follower_aborts(world, pair()))
