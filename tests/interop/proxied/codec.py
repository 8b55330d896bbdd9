"""Kafka's messages as dictionaries, read and written by Kafka's own classes in drivers/Codec.java."""

import base64
import socket
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from harness import HERE, KAFKA, Driver, World

Body = dict[str, Any]

# Kafka's classes do not know these, so their frames can only be passed on or dropped.
PRIVATE_APIS = {32000: "AlterMirrorTopic", 32001: "DescribeMirrorTopics", 32002: "WriteMirrorRecords", 32004: "DescribeLogEnds"}


class Codec(Driver):
    """Threads may share it. Frames are without their length."""

    def __init__(self) -> None:
        super().__init__([KAFKA, "java", HERE / "drivers/Codec.java"])
        self.lock = threading.Lock()
        self.api_names = {int(key): name for key, name in self.call("apis").items()} | PRIVATE_APIS
        self.error_codes: dict[str, int] = self.call("errors")

    def call(self, op: str, **fields: Any) -> Any:
        encoded = {name: base64.b64encode(value).decode() if isinstance(value, bytes) else value for name, value in fields.items()}
        with self.lock:
            return getattr(self, op)(**encoded)["result"]

    def read_request(self, request: bytes) -> Body:
        return self.call("read request", request=request)

    def write_request(self, api: str, version: int, body: Body) -> bytes:
        return base64.b64decode(self.call("write request", api=api, version=version, body=body))

    def read_response(self, request: bytes, response: bytes) -> Body:
        return self.call("read response", request=request, response=response)

    def write_response(self, request: bytes, body: Body) -> bytes:
        return base64.b64decode(self.call("write response", request=request, body=body))

    def refusal(self, request: bytes, error: str) -> bytes:
        """What Kafka's broker answers if the whole request fails with this error."""
        return base64.b64decode(self.call("refuse", request=request, error=error))

    def record_batch(self, records: Sequence[tuple[str, str]], producer: tuple[int, int] | None = None) -> str:
        """The field `records` of a message, from keys and values. With a producer's ID and epoch, it is transactional."""
        return self.call("batch", records=records, producer=producer)


def shared_codec(world: World) -> Codec:
    return world.once("codec", Codec)


def structs(value: Any) -> Iterator[Body]:
    """A message and all the structs in it, outer ones first."""
    if isinstance(value, dict):
        yield value
        yield from structs(list(value.values()))
    elif isinstance(value, list):
        for item in value:
            yield from structs(item)


def connect(address: str) -> socket.socket:
    host, port = address.rsplit(":", 1)
    connection = socket.create_connection((host, int(port)))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def send_frame(connection: socket.socket, frame: bytes) -> None:
    connection.sendall(len(frame).to_bytes(4) + frame)


def receive_frame(connection: socket.socket) -> bytes:
    """Reads nothing beyond the frame."""
    return receive(connection, int.from_bytes(receive(connection, 4)))


def receive(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        if not part:
            raise ConnectionError("the peer has closed the connection")
        data += part
    return data
