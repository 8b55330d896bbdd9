"""Cordoned log directories (KIP-1066): Kafka's tools get the same answers from either broker, and our commands work on either."""

import json
import re
from pathlib import Path

from harness import Book, KafkaTools, World, expect, expect_in, klamm_out, run_klamm, wait_until


class Broker:
    """One broker with two log directories, of which the first is cordoned in its static configuration."""

    def __init__(self, world: World) -> None:
        self.first, self.second = (str(world.folder / name) for name in ("cordons-one", "cordons-two"))
        cordon = ("--set", f"cordoned.log.dirs={self.first}")
        if world.target == "klamm":
            running = world.broker(name="cordons-one", args=("-d", self.second, *cordon))
        else:
            running = world.broker(name="cordons", args=("--set", f"log.dirs={self.first},{self.second}", *cordon))
        self.bootstrap: str = running.bootstrap
        self.tools: KafkaTools = world.tools()
        self.folder: Path = world.folder

    def answer(self, tool: str, *args: str | Path) -> str:
        """The exception that a tool reports, which names the error code; empty if it succeeds."""
        code, out, err = self.tools.run(tool, "--bootstrap-server", self.bootstrap, *args)
        found = re.findall(r"kafka\.common\.errors\.(\w+)Exception", out + err)
        return str(found[-1]) if found else "" if code == 0 else out + err

    def cordon(self, value: str, *entity: str) -> str:
        entity = entity or ("--entity-name", "1")
        return self.answer("configs", "--alter", "--entity-type", "brokers", *entity, "--add-config", f"cordoned.log.dirs=[{value}]")

    def topics(self, *args: str) -> str:
        """The name of the error code; empty if it succeeds."""
        code, _, err = run_klamm("topics", *args, "-b", self.bootstrap)
        found = re.findall(r"\(([A-Z_]+)\)", err.decode())
        return "" if code == 0 else str(found[-1]) if found else err.decode()

    def cordoned(self) -> list[str]:
        dirs = map(json.loads, klamm_out("log-dirs", "--json", "-b", self.bootstrap).splitlines())
        return sorted(one["directory"] for one in dirs if one["is_cordoned"])


def one_directory(broker: Broker) -> None:
    expect("cordoned", broker.cordoned(), [broker.first])
    expect("create", broker.topics("create", "kept", "--partitions", "4"), "")
    wait_until("the logs exist", lambda: len(list(Path(broker.second).glob("kept-*"))) == 4)
    code, _, err = run_klamm("log-dirs", "move", f"kept:0={broker.first}", "-b", broker.bootstrap)
    expect("move: exit code", code, 1)
    expect_in("move", "has cordoned it", err.decode())


def invalid_values(broker: Broker) -> None:
    expect("no log directory", broker.cordon("/nowhere"), "InvalidRequest")
    expect("* and more", broker.cordon(f"*,{broker.first}"), "InvalidRequest")
    expect("for all brokers", broker.cordon("*", "--entity-default"), "InvalidRequest")


def whole_broker(broker: Broker) -> None:
    expect("cordon", broker.cordon("*"), "")
    wait_until("both are cordoned", lambda: broker.cordoned() == [broker.first, broker.second])
    names = (f"probe-{number}" for number in range(1000))
    wait_until("the controller knows", lambda: broker.topics("create", next(names)) == "INVALID_REPLICATION_FACTOR")
    expect("assigned", broker.topics("create", "assigned", "--replica-assignment", "1"), "INVALID_REPLICA_ASSIGNMENT")
    expect("more partitions", broker.topics("alter", "kept", "--partitions", "5"), "INVALID_REPLICATION_FACTOR")
    plan = broker.folder / "cordons.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "kept", "partition": 0, "replicas": [1]}]}))
    expect_in("reassign", "cordoned", broker.answer("reassign-partitions", "--execute", "--reassignment-json-file", plan))
    _, _, err = run_klamm("reassign", "plan", "-b", broker.bootstrap)
    expect_in("plan", "broker 1 gets no replicas", err.decode())
    expect("lift", broker.cordon(broker.second), "")
    wait_until("a topic is created", lambda: broker.topics("create", next(names)) == "")


def cases(world: World, book: Book) -> None:
    broker = Broker(world)
    book.case("a cordoned directory gets no logs", one_directory, broker)
    book.case("only a broker's own log directories can be cordoned", invalid_values, broker)
    book.case("a broker with only cordoned directories gets no replicas", whole_broker, broker)
