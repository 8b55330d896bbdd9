"""Thousands of connections that each send the same bytes, which no client library does on two cores."""

import contextlib
import selectors
import socket
import threading
from dataclasses import dataclass
from typing import Self

from group_load import frame

from exact_requests import Connection

# Below the broker's socket.listen.backlog.size, beyond which a connection waits a second.
BACKLOG = 40


def await_accepted(address: str) -> None:
    """Connections are accepted in order."""
    with Connection(address) as last:
        last.send(frame(18, 0, b""))
        last.answer()


@dataclass
class Member:
    sent: int = 0
    received: int = 0
    prefix: bytes = b""


class Crowd:
    """Each connection sends `request`. If it `reads`, it closes after the response, and tries again if the broker closes it first.
    Otherwise it stays open and does nothing."""

    def __init__(self, address: str, count: int, request: bytes, reads: bool = True) -> None:
        host, port = address.rsplit(":", 1)
        self.address, self.request, self.reads = (host, int(port)), memoryview(request), reads
        self.selector = selectors.DefaultSelector()
        self.sockets: list[socket.socket] = []
        self.unanswered, self.retries = count, 0
        self.is_over = False
        for number in range(count):
            self.connect()
            if number % BACKLOG == 0:
                await_accepted(address)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.is_over = True
        self.thread.join()
        self.selector.close()
        for connection in self.sockets:
            connection.close()

    def connect(self) -> None:
        connection = socket.socket()
        # The clients share the machine's limit on socket buffers with the broker.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        connection.settimeout(60)
        connection.connect(self.address)
        connection.setblocking(False)
        self.sockets.append(connection)
        self.selector.register(connection, selectors.EVENT_WRITE, (connection, Member()))

    def run(self) -> None:
        # It ends when the broker is gone.
        with contextlib.suppress(ConnectionRefusedError):
            while not self.is_over:
                for key, _ in self.selector.select(0.1):
                    self.step(*key.data)

    def step(self, connection: socket.socket, member: Member) -> None:
        try:
            if member.sent < len(self.request):
                self.send(connection, member)
            else:
                self.receive(connection, member)
        except BlockingIOError:
            pass
        except OSError:
            self.drop(connection)
            if self.reads:
                self.retries += 1
                self.connect()

    def send(self, connection: socket.socket, member: Member) -> None:
        member.sent += connection.send(self.request[member.sent:])
        if member.sent < len(self.request):
            return
        if self.reads:
            self.selector.modify(connection, selectors.EVENT_READ, (connection, member))
        else:
            self.selector.unregister(connection)

    def receive(self, connection: socket.socket, member: Member) -> None:
        data = connection.recv(120_000)
        if not data:
            raise ConnectionResetError
        member.prefix = (member.prefix + data[:4])[:4]
        member.received += len(data)
        if member.received >= 4 + int.from_bytes(member.prefix):
            self.drop(connection)
            self.unanswered -= 1

    def drop(self, connection: socket.socket) -> None:
        self.selector.unregister(connection)
        connection.close()
