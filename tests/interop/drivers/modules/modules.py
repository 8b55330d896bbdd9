"""Prints how Testcontainers' Python module starts each image: a JSON object a line. Arguments: HOST HOSTNAME. No engine is asked."""

import json
import shlex
import sys
from typing import Any
from unittest import mock

with mock.patch("docker.from_env"):
    from testcontainers.community.kafka import KafkaContainer

HOST, HOSTNAME = sys.argv[1:]
# The name that docs/servers/containers.md recommends.
IMAGE = "confluentinc/cp-kafka:7.99.0"


class Told(KafkaContainer):
    """It keeps what the module would write into a container."""

    def get_container_host_ip(self) -> str:
        return HOST

    def get_exposed_port(self, port: int) -> int:
        return port

    def create_file(self, content: bytes, path: str) -> None:
        self.written = path, content.decode()


def show(name: str, container: Any) -> None:
    # The module's start has the command in it, and then starts a container.
    with mock.patch("testcontainers.core.container.DockerContainer.start"), \
         mock.patch("testcontainers.community.kafka.LogMessageWaitStrategy"):
        container.start()
    path, script = container.written
    print(json.dumps({"name": name, "entrypoint": [], "command": shlex.split(container._command),
                      "environment": {key: str(value) for key, value in container.env.items()},
                      "path": path, "script": script, "line": container.wait_for.pattern, "port": container.port}))


with mock.patch("testcontainers.core.container.DockerClient"):
    show("python cp-kafka, KRaft", Told(IMAGE).with_kraft())
    show("python cp-kafka, ZooKeeper", Told())
