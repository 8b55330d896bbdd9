"""A cluster whose nodes run Apache Kafka or klamm, either program on the same directories and server.properties.

Clients use a plaintext listener; `Layout.security` is what the nodes use among themselves."""

import contextlib
import os
import random
import subprocess
import threading
import time
import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from harness import KAFKA, KafkaTools, Mismatch, kafka_environment, klamm, shorten, wait_until
from nodes import PATIENCE, Cluster, Node
from secured import module, openssl, url_base64

USER, PASSWORD = "node", "node-secret"


@dataclass(frozen=True)
class Kafka:
    version: str

    kind = "kafka"
    ready = b"Kafka Server started"
    code_after_sigterm = 143

    def __str__(self) -> str:
        return f"Kafka {self.version}"

    def command(self, properties: Path, _: str) -> list[Any]:
        return ["env", f"KAFKA_VERSION={self.version}", "KAFKA_HEAP=-Xmx320m", KAFKA, "serve", properties]

    def format(self, nodes: Sequence[MixedNode], is_first: bool) -> None:
        subprocess.run([KAFKA, "install"], check=True, capture_output=True, env=kafka_environment(self.version))
        with contextlib.closing(KafkaTools(version=self.version)) as tools:
            for node in nodes:
                tools.out("storage", "format", "-c", node.properties, *node.cluster.format_options(node, is_first), seconds=PATIENCE)


@dataclass(frozen=True)
class Klamm:
    name: str = "klamm"
    binary: str | None = None

    kind = "klamm"
    ready = b"ready node="
    code_after_sigterm = 0

    def __str__(self) -> str:
        return self.name

    def command(self, properties: Path, cluster_id: str) -> list[Any]:
        """Only an empty directory needs the id."""
        return [self.binary or klamm(), "serve", "--config", properties, *([f"--cluster-id={cluster_id}"] if cluster_id else [])]

    def format(self, nodes: Sequence[MixedNode], is_first: bool) -> None:
        """klamm formats its directories when it starts."""


Program = Kafka | Klamm


@dataclass(frozen=True)
class Layout:
    voters: str = "static"
    """static or dynamic"""
    controllers: str = "combined"
    """combined or separate"""
    security: str = "plaintext"
    """plaintext, TLS or SASL"""
    disks: int = 1
    """With several log directories, the metadata log has one of its own."""

    def __str__(self) -> str:
        return f"{self.voters} voters, {self.controllers} controllers, {self.security}"


def random_id() -> str:
    """As Kafka writes one, without a dash in front."""
    return "A" + url_base64(uuid.uuid4().bytes)[1:]


class MixedNode(Node):
    """`program` is what the next start runs."""

    cluster: MixedCluster

    def __init__(self, cluster: MixedCluster, number: int, program: Program) -> None:
        super().__init__(cluster, number)
        self.program = program
        self.properties = cluster.folder / f"n{number}.properties"
        self.is_voter = number <= cluster.voters
        self.is_broker = not self.is_voter or cluster.layout.controllers == "combined"
        self.log_directories = [self.directory, *(self.place / f"data-{disk}" for disk in range(1, cluster.layout.disks))]
        self.first_directory_id = random_id()

    def metadata_directory(self) -> Path:
        return self.place / "metadata" if self.cluster.layout.disks > 1 else self.directory

    def start(self) -> None:
        is_formatted = (self.metadata_directory() / "meta.properties").exists()
        command = self.program.command(self.properties, "" if is_formatted else self.cluster.id)
        with open(self.out, "a") as log:
            log.write(f"---- start of {self.program}, {time.strftime('%T')}\n")
        env = {**os.environ, **self.klamm_env} if isinstance(self.program, Klamm) else None
        self.process = subprocess.Popen([*self.cluster.network.inside(self.number), *command], stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True, env=env)
        self.ready = threading.Event()
        threading.Thread(target=self.keep_log, args=(self.process.stdout, self.program.ready, self.ready), daemon=True).start()

    def keep_log(self, output: IO[bytes], sign: bytes, ready: threading.Event) -> None:
        with open(self.out, "ab", buffering=0) as log:
            for line in output:
                log.write(line)
                if sign in line:
                    ready.set()

    def await_end(self, seconds: float = 60) -> int | None:
        """0 for either program that ended in order."""
        code = super().await_end(seconds)
        return 0 if code == self.program.code_after_sigterm else code

    def wipe(self) -> None:
        super().wipe()
        self.program.format([self], is_first=False)


class MixedCluster(Cluster):
    """Three voters, and brokers up to `count`. `first` formats the directories, and runs on every node at first."""

    def __init__(self, folder: Path, first: Program, layout: Layout, count: int, settings: Sequence[str], **options: Any) -> None:
        self.first, self.layout, self.id = first, layout, random_id()
        self.is_formatted = False
        super().__init__(folder, count, settings=settings, **options)
        self.brokers = [node for node in self.nodes.values() if node.is_broker]
        self.controllers = [node for node in self.nodes.values() if node.is_voter]
        self.bootstrap = ",".join(self.network.listener(node.number) for node in self.brokers)

    def make_node(self, number: int) -> MixedNode:
        return MixedNode(self, number, self.first)

    def format(self) -> None:
        # On two busy cores, six JVMs can take longer to start than the minute that Kafka allows by default.
        registration = f"initial.broker.registration.timeout.ms={PATIENCE * 1000}"
        common = [registration, *self.settings, *self.quorum_settings(), *self.security_settings()]
        for node in self.nodes.values():
            node.properties.write_text("".join(f"{line}\n" for line in [*self.node_settings(node), *common]))
        self.first.format(list(self.nodes.values()), is_first=True)
        self.is_formatted = True

    def start(self, seconds: float = PATIENCE) -> None:
        if not self.is_formatted:
            self.format()
        super().start(seconds)

    def node_settings(self, node: MixedNode) -> list[str]:
        network, number = self.network, node.number
        listeners = [f"CLIENT://{network.listener(number)}", f"INTERNAL://{network.inter_broker(number)}"] * node.is_broker
        listeners += [f"CONTROLLER://{network.controller(number)}"] * node.is_voter
        return [
            f"node.id={number}",
            f"process.roles={','.join(['broker'] * node.is_broker + ['controller'] * node.is_voter)}",
            f"listeners={','.join(listeners)}",
            f"advertised.listeners={','.join(listeners)}",
            "controller.listener.names=CONTROLLER",
            *["inter.broker.listener.name=INTERNAL"] * node.is_broker,
            f"log.dirs={','.join(map(str, node.log_directories))}",
            *[f"metadata.log.dir={node.metadata_directory()}"] * (self.layout.disks > 1),
        ]

    def quorum_settings(self) -> list[str]:
        if self.layout.voters == "static":
            return [f"controller.quorum.voters={self.quorum}"]
        return [f"controller.quorum.bootstrap.servers={','.join(self.network.controller(node.number) for node in self.controllers)}"]

    def security_settings(self) -> list[str]:
        protocol = {"plaintext": "PLAINTEXT", "TLS": "SSL", "SASL": "SASL_PLAINTEXT"}[self.layout.security]
        protocols = f"listener.security.protocol.map=CLIENT:PLAINTEXT,INTERNAL:{protocol},CONTROLLER:{protocol}"
        if protocol == "PLAINTEXT":
            return [protocols]
        return [protocols, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                f"super.users=User:{USER};User:CN={USER};User:ANONYMOUS", *(self.tls_settings() if protocol == "SSL" else sasl_settings())]

    def tls_settings(self) -> list[str]:
        """All nodes share a key, and demand it of each other."""
        key, certificate, keystore = (self.folder / name for name in ("key.pem", "certificate.pem", "keystore.p12"))
        hosts = {f"IP:{self.network.controller(number).split(':')[0]}" for number in self.nodes}
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", f"/CN={USER}",
                "-addext", f"subjectAltName={','.join(hosts)}", "-keyout", key, "-out", certificate)
        openssl("pkcs12", "-export", "-inkey", key, "-in", certificate, "-passout", f"pass:{PASSWORD}", "-out", keystore)
        return ["ssl.client.auth=required", "ssl.keystore.type=PKCS12", f"ssl.keystore.location={keystore}",
                f"ssl.keystore.password={PASSWORD}", "ssl.truststore.type=PEM", f"ssl.truststore.location={certificate}"]

    def format_options(self, node: MixedNode, is_first: bool) -> list[str]:
        """For Kafka's storage tool."""
        options = ["--cluster-id", self.id]
        if self.layout.voters == "dynamic" and node.is_voter and is_first:
            voters = (f"{one.number}@{self.network.controller(one.number)}:{one.first_directory_id}" for one in self.controllers)
            options += ["--initial-controllers", ",".join(voters)]
        elif self.layout.voters == "dynamic":
            options += ["--no-initial-controllers"]
        if self.layout.security == "SASL":
            options += ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"]
        return options

    def state(self) -> str:
        return ", ".join(f"{node.number}: {node.program}" for node in self.nodes.values())

    def quorum_leader(self) -> MixedNode:
        found = []

        def is_known() -> bool:
            found.append(self.active_controller())
            return found[-1] is not None
        wait_until("the quorum has a leader", is_known, PATIENCE)
        return self.nodes[found[-1]]

    def elect(self, wanted: MixedNode) -> None:
        """No request chooses the quorum's leader. So the third voter is suspended until its log is behind, and then the
        leader, until the others have missed it."""
        for attempt in range(12):
            leader = self.quorum_leader()
            if leader is wanted:
                return
            third = next(node for node in self.controllers if node not in (leader, wanted))
            third.pause()
            self.write_metadata(next(node for node in self.brokers if node is not third))
            leader.pause()
            third.resume()
            time.sleep(4 + attempt / 2)
            leader.resume()
        raise Mismatch(f"node {wanted.number} does not come to lead the quorum of {self.state()}")

    def write_metadata(self, broker: MixedNode) -> None:
        """Two records, since the first may answer a fetch that a suspended voter has sent already."""
        for _ in range(2):
            self.run("configs", "set", "client:unused", f"producer_byte_rate={random.randrange(1, 1 << 30)}", seconds=3,
                     bootstrap=self.network.listener(broker.number))

    def leaders(self, topic: str) -> set[int]:
        return {part["leader"] for part in (self.partitions(topic) or {}).values()}

    def give_lead(self, topic: str, wanted: MixedNode) -> None:
        """Makes it the preferred leader of all the topic's partitions, and their leader."""
        replicas = [wanted.number, *(node.number for node in self.brokers if node is not wanted)]
        self.must("reassign", "run", "--execute", f"{topic}={','.join(map(str, replicas))}")
        deadline = time.monotonic() + PATIENCE
        while self.leaders(topic) != {wanted.number}:
            _, out, err = self.run("cluster", "elect-leaders", topic)
            if time.monotonic() > deadline:
                raise Mismatch(f"node {wanted.number} does not come to lead {topic}: {shorten(out + err)}")
            time.sleep(0.2)

    def stop_all(self) -> dict[MixedNode, int | None]:
        """Kafka's nodes first, brokers before voters: without a quorum, they wait five minutes for their controlled shutdown."""
        nodes = sorted(self.nodes.values(), key=lambda node: (isinstance(node.program, Klamm), node.is_voter))
        return {node: node.stop(PATIENCE) for node in nodes}


def sasl_settings() -> list[str]:
    """SCRAM between brokers, and PLAIN with controllers, which cannot check a SCRAM password before they have a quorum."""
    login = {"username": USER, "password": PASSWORD}
    return [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
        "sasl.mechanism.controller.protocol=PLAIN",
        "listener.name.internal.sasl.enabled.mechanisms=SCRAM-SHA-512",
        "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
        f"listener.name.internal.scram-sha-512.sasl.jaas.config={module('SCRAM-SHA-512', **login)}",
        f"listener.name.controller.plain.sasl.jaas.config={module('PLAIN', **login, **{f'user_{USER}': PASSWORD})}",
    ]
