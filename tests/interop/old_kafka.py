"""A release of Apache Kafka that runs with ZooKeeper."""

import socket
import subprocess
from pathlib import Path

from harness import KAFKA, PEERS_HOME, SMALL_JVM, free_ports, run_klamm

ZOOKEEPER, BROKER = "org.apache.zookeeper.server.ZooKeeperServerMain", "kafka.Kafka"
SETTINGS = ["zookeeper.connection.timeout.ms=120000", "broker.id=1", "offsets.topic.replication.factor=1",
            "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "log.cleaner.backoff.ms=200",
            "log.cleaner.dedupe.buffer.size=2000000", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
            "group.initial.rebalance.delay.ms=0"]


class OldKafka:
    """One broker with its ZooKeeper. Neither is waited for."""

    def __init__(self, folder: Path, *settings: str, version: str = "2.8.2") -> None:
        jars = PEERS_HOME / f"kafka-{version}-broker"
        if not (jars / ".complete").exists():
            subprocess.run([KAFKA, "jars", jars, f"org.apache.kafka:kafka_2.13:{version}"], check=True, capture_output=True)
            (jars / ".complete").touch()
        folder.mkdir()
        self.folder, self.jars, self.log_dir = folder, jars, folder / "logs"
        port = free_ports(2)
        self.bootstrap = f"127.0.0.1:{port}"
        self.processes: list[subprocess.Popen[bytes]] = []
        keeper = [f"dataDir={folder}/zookeeper", f"clientPort={port + 1}", "clientPortAddress=127.0.0.1", "admin.enableServer=false"]
        broker = [f"log.dirs={self.log_dir}", f"listeners=PLAINTEXT://{self.bootstrap}", f"zookeeper.connect=127.0.0.1:{port + 1}",
                  *SETTINGS, *settings]
        for main, lines in ((ZOOKEEPER, keeper), (BROKER, broker)):
            (folder / main).write_text("\n".join(lines))
            self.launch(main)

    def launch(self, main: str = BROKER) -> None:
        with open(self.folder / f"{main}.out", "ab") as log:
            java = ["java", *SMALL_JVM, "-cp", f"{self.jars}/*", main, str(self.folder / main)]
            self.processes.append(subprocess.Popen(java, stdout=log, stderr=log))

    def add_broker(self) -> None:
        """Starts broker 2, which is then the one that `stop_broker` stops and `launch` starts."""
        changes = ["broker.id=2", f"log.dirs={self.folder}/second-logs", f"listeners=PLAINTEXT://127.0.0.1:{free_ports()}"]
        with open(self.folder / BROKER, "a") as properties:
            properties.write("\n" + "\n".join(changes))
        self.launch()

    def stop_broker(self) -> None:
        self.processes[-1].terminate()
        self.processes[-1].wait(120)

    def accepts(self) -> bool:
        host, port = self.bootstrap.split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    def answers(self) -> bool:
        return self.accepts() and run_klamm("topics", "list", "-b", self.bootstrap)[0] == 0

    def kill(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
