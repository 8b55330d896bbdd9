"""TLS as `klamm serve --tls` sets it up, with stock clients and the files that it wrote for them; a cluster all of whose
connections are TLS and begin with a login: new certificates and a killed node under load."""

import json
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from harness import Book, KlammBroker, World, expect, expect_in, free_ports, klamm_out, run_klamm, wait_until
from secured import client, exchange, make_client, module

VALUES = ["one", "two", "ü 🦀", "x" * 200_000]
CLIENTS = ("confluent", "kafka-python", "aiokafka", "kafkajs", "franz", "sarama", "kcat")


def java_exchanges(world: World, folder: Path, bootstrap: str) -> None:
    tools, file = world.tools(), folder / "client.properties"
    to = ["--bootstrap-server", bootstrap]
    tools.out("topics", *to, "--command-config", file, "--create", "--topic", "from-java", "--partitions", "1")
    tools.out("console-producer", *to, "--command-config", file, "--topic", "from-java", given="one\ntwo\n")
    read = ["--topic", "from-java", "--from-beginning", "--max-messages", "2"]
    expect("lines", tools.out("console-consumer", *to, "--command-config", file, *read), "one\ntwo\n")
    # Large answers, which TLS takes in parts.
    load = ["--num-records", "200", "--record-size", "100000", "--throughput", "-1"]
    tools.out("producer-perf-test", *to, "--command-config", file, "--topic", "from-java", *load)
    out = klamm_out("consume", "from-java", "-e", "-F", file)
    expect("bytes", len(out), len("one\ntwo\n") + 200 * 100_001)


def strangers_are_told(world: World, folder: Path, broker: KlammBroker) -> None:
    code, _, err = run_klamm("topics", "list", "-b", broker.bootstrap, "--timeout", "300ms")
    expect("exit code", code, 1)
    expect_in("advice", "security.protocol=SSL", err.decode())
    plain = world.shared("klamm")
    code, _, err = run_klamm("topics", "list", "-b", plain.bootstrap, "-F", folder / "client.properties", "--timeout", "300ms")
    expect("exit code", code, 1)
    expect_in("advice", "PLAINTEXT", err.decode())
    expect_in("log of the TLS listener", "sent plain text, but this listener uses TLS", Path(f"{broker.directory}.out").read_text())
    expect_in("log of the plain listener", "began a TLS handshake", Path(f"{plain.directory}.out").read_text())


class Cluster:
    """Three nodes that share one authority. Clients and brokers log in by SCRAM, controllers by PLAIN."""

    def __init__(self, world: World, folder: Path) -> None:
        self.world, self.folder = world, folder
        self.properties = folder / "client.properties"
        self.first = free_ports(6)
        with ThreadPoolExecutor(3) as pool:
            self.brokers: list[KlammBroker] = list(pool.map(self.start, range(3)))

    def start(self, place: int) -> KlammBroker:
        """One is ready when most are."""
        quorum = ",".join(f"{other + 1}@127.0.0.1:{self.first + 3 + other}" for other in range(3))
        node, password = "klamm-node", "open-sesame"
        settings = [
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL",
            "sasl.mechanism.controller.protocol=PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
            "listener.name.controller.plain.sasl.jaas.config="
            + module("PLAIN", username=node, password=password, **{f"user_{node}": password}),
        ]
        args = [f"--tls={self.folder}", "--user", "anna", "--node", str(place + 1), "--quorum", quorum]
        chosen = [word for setting in settings for word in ("--set", setting)]
        broker: KlammBroker = self.world.broker("klamm", f"tls-node-{place + 1}", [*args, *chosen], port=self.first + place)
        return broker

    def create(self, topic: str) -> None:
        klamm_out("topics", "create", topic, "-p", "3", "-r", "3", "--config", "min.insync.replicas=2", "-F", self.properties)

    def is_in_sync(self, topic: str) -> bool:
        described = json.loads(klamm_out("topics", "describe", topic, "--json", "-F", self.properties))
        return all(len(partition["isr"]) == 3 for partition in described["partitions"])

    def has_each_once(self, topic: str, told: dict[str, Any]) -> None:
        """What was acknowledged to the writer of numbers."""
        expect("failed requests", told["failures"], [])
        lines = klamm_out("consume", topic, "-e", "-F", self.properties).splitlines()
        expect("numbers", sorted(map(int, lines)) == list(range(told["delivered"])), True)


def shown(broker: KlammBroker) -> bytes:
    host, port = broker.bootstrap.rsplit(":", 1)
    return ssl.get_server_certificate((host, int(port))).encode()


def shows_another(broker: KlammBroker, old: bytes) -> bool:
    return shown(broker) != old


def renew(folder: Path, broker: KlammBroker) -> None:
    """Signs a new key of this node with OpenSSL, and puts it in the place of the old one."""
    draft, file = folder / "draft", broker.directory / "node.pem"
    names = folder / "names"
    names.write_text("subjectAltName=" + subprocess.run(
        ["openssl", "x509", "-in", file, "-noout", "-ext", "subjectAltName"], check=True, capture_output=True, text=True,
    ).stdout.splitlines()[1].strip().replace("IP Address", "IP"))
    key = ["openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{draft}.key",
           "-subj", "/CN=klamm-node", "-out", f"{draft}.csr"]
    subprocess.run(key, check=True, capture_output=True)
    authority = folder / "authority.pem"
    sign: list[str | Path] = ["openssl", "x509", "-req", "-in", f"{draft}.csr", "-CA", authority, "-CAkey", authority, "-CAserial", f"{draft}.srl",
            "-CAcreateserial", "-days", "100", "-extfile", names, "-out", f"{draft}.crt"]
    subprocess.run(sign, check=True, capture_output=True)
    draft.write_text(Path(f"{draft}.key").read_text() + Path(f"{draft}.crt").read_text())
    draft.rename(file)


def renewed_under_load(world: World, cluster: Cluster) -> None:
    cluster.create("renewed")
    load = make_client(world, "confluent")
    try:
        load.start(folder=str(cluster.folder), topic="renewed")
        wait_until("the load has begun", lambda: load.progress()["delivered"] > 0, 60)
        before = [shown(broker) for broker in cluster.brokers]
        for broker in cluster.brokers:
            renew(cluster.folder, broker)
        for broker, old in zip(cluster.brokers, before):
            wait_until("the node shows its new certificate", partial(shows_another, broker, old))
        count = load.progress()["delivered"] + 20
        wait_until("the load goes on", lambda: load.progress()["delivered"] > count, 60)
        told = load.stop()
    finally:
        load.close()
    cluster.has_each_once("renewed", told)


def killed_under_load(world: World, cluster: Cluster) -> None:
    cluster.create("killed")
    victim = 1
    load = make_client(world, "confluent")

    def goes_on() -> None:
        count = load.progress()["delivered"] + 10
        wait_until("the load goes on", lambda: load.progress()["delivered"] > count, 60)

    try:
        load.start(folder=str(cluster.folder), topic="killed", repeats=True)
        goes_on()
        cluster.brokers[victim].kill()
        goes_on()
        cluster.brokers[victim] = cluster.start(victim)
        wait_until("all replicas are in sync", lambda: cluster.is_in_sync("killed"), 60)
        goes_on()
        told = load.stop()
    finally:
        load.close()
    cluster.has_each_once("killed", told)


def cases(world: World, book: Book) -> None:
    alone = world.broker("klamm", "tls-alone", ["--tls"])
    folder = alone.directory
    book.case("Java and Kafka's tools take client.properties", java_exchanges, world, folder, alone.bootstrap)
    for name in CLIENTS:
        if world.has(name):
            book.case(f"{name} over TLS", exchange, client(world, name), folder, f"from-{name}", VALUES)
    book.case("who speaks the wrong protocol is told so, at both ends", strangers_are_told, world, folder, alone)
    cluster = book.case("three nodes speak TLS alone, and log in everywhere", Cluster, world, world.folder / "tls-authority")
    if cluster:
        book.case("new certificates cost no request", renewed_under_load, world, cluster)
        book.case("a killed node costs no acknowledged record", killed_under_load, world, cluster)
