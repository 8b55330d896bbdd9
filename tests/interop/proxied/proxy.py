"""A proxy between one command and a cluster, which hands each request to an interceptor.

It replaces the brokers' addresses in responses with its own. Each command can thus have its own proxy, while others reach the
same brokers directly. Like a broker, it answers the requests of a connection one after the other.
"""

import contextlib
import functools
import queue
import socket
import threading
import traceback
from collections.abc import Callable, Sequence
from typing import Self

from harness import PORT_BLOCK, free_ports
from proxied.codec import Body, Codec, connect, receive_frame, send_frame

HOST = "127.0.0.1"
SPARE_PORTS: queue.SimpleQueue[int] = queue.SimpleQueue()


class Disconnect(Exception):
    """Raised by an interceptor to close the connection without an answer."""


class Outage(Disconnect):
    """All connections are closed, and new ones are refused for so long."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds


class Exchange:
    """One request, and the means to answer it."""

    def __init__(self, proxy: Proxy, client: socket.socket, broker: socket.socket, request: bytes) -> None:
        self.proxy = proxy
        self.codec = proxy.codec
        self.client = client
        self.broker = broker
        self.request = request
        key = int.from_bytes(request[:2])
        self.api = self.codec.api_names.get(key, f"API {key}")
        self.version = int.from_bytes(request[2:4])
        self.forwarded: bytes | None = None
        self.earlier_apis = frozenset(proxy.seen_apis)

    @functools.cached_property
    def body(self) -> Body:
        return self.codec.read_request(self.request)

    @functools.cached_property
    def kind(self) -> str:
        """The API, with the purpose of the request where one API has several."""
        if self.api == "FindCoordinator" and self.body.get("keyType") == 1:
            return "FindCoordinator of a transaction"
        if self.api in ("ConsumerGroupHeartbeat", "ShareGroupHeartbeat") and self.body["memberEpoch"] < 0:
            return f"{self.api} that leaves"
        if self.api in ("ShareFetch", "ShareAcknowledge") and self.body["shareSessionEpoch"] < 0:
            return f"{self.api} that closes"
        return self.api

    def is_at_or_after(self, *apis: str) -> bool:
        return self.api in apis or not self.earlier_apis.isdisjoint(apis)

    def forward(self) -> bytes:
        """Lets the broker apply the request, only once; returns its response."""
        if self.forwarded is None:
            send_frame(self.broker, self.request)
            self.forwarded = receive_frame(self.broker)
        return self.forwarded

    def forward_instead(self, body: Body) -> None:
        """Lets the broker apply another request of this API, and discards its response."""
        send_frame(self.broker, self.codec.write_request(self.api, self.version, body))
        receive_frame(self.broker)

    def forward_and_read(self) -> Body:
        return self.codec.read_response(self.request, self.forward())

    def response(self, body: Body) -> bytes:
        return self.codec.write_response(self.request, body)

    def refusal(self, error: str) -> bytes:
        return self.codec.refusal(self.request, error)

    def requests_behind(self) -> bytes:
        """What the client has already sent after this request."""
        try:
            return self.client.recv(1 << 20, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except BlockingIOError:
            return b""

    def forward_requests_behind(self) -> None:
        while self.requests_behind():
            send_frame(self.broker, receive_frame(self.client))
            receive_frame(self.broker)

    def await_close(self) -> None:
        """Discards all further requests of this connection."""
        while self.client.recv(1 << 16):
            pass


Interceptor = Callable[[Exchange], bytes]


def take_port() -> int:
    while True:
        try:
            return SPARE_PORTS.get_nowait()
        except queue.Empty:
            first = free_ports(PORT_BLOCK)
            for port in range(first, first + PORT_BLOCK):
                SPARE_PORTS.put(port)


def on_the_wire(address: str) -> bytes:
    """Each response that names a broker has its port right after its host."""
    host, port = address.rsplit(":", 1)
    return host.encode() + int(port).to_bytes(4)


def shut(connection: socket.socket) -> None:
    """Unlike `close`, this wakes a thread that waits on the socket."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Proxy:
    def __init__(self, codec: Codec, brokers: Sequence[str]) -> None:
        self.codec = codec
        self.intercept: Interceptor = Exchange.forward
        self.seen: list[Exchange] = []
        self.seen_apis: set[str] = set()
        self.crashes: list[str] = []
        self.closed = threading.Event()
        self.lock = threading.Lock()
        self.connections: set[socket.socket] = set()
        self.ports = {broker: take_port() for broker in brokers}
        self.listeners = {broker: socket.create_server((HOST, port)) for broker, port in self.ports.items()}
        self.bootstrap = f"{HOST}:{self.ports[brokers[0]]}"
        self.listen()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.closed.set()
        self.refuse_connections()
        with self.lock:
            for broker, listener in self.listeners.items():
                listener.close()
                SPARE_PORTS.put(self.ports[broker])

    def count(self, *apis: str) -> int:
        return sum(exchange.api in apis for exchange in self.seen)

    def listen(self) -> None:
        with self.lock:
            if self.closed.is_set():
                return
            for broker, listener in self.listeners.items():
                listener.listen()
                threading.Thread(target=self.accept, args=(listener, broker), daemon=True).start()

    def refuse_connections(self) -> None:
        """Until the next `listen`, the cluster seems to be down. Linux keeps the ports bound meanwhile."""
        for listener in self.listeners.values():
            shut(listener)
        self.close_connections()

    def close_connections(self) -> None:
        with self.lock:
            for connection in self.connections:
                shut(connection)

    def accept(self, listener: socket.socket, broker: str) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with self.lock:
                    self.connections.add(client)
                threading.Thread(target=self.serve, args=(client, broker), daemon=True).start()

    def serve(self, client: socket.socket, address: str) -> None:
        try:
            with connect(address) as broker:
                while not self.closed.is_set():
                    exchange = Exchange(self, client, broker, receive_frame(client))
                    self.seen.append(exchange)
                    self.seen_apis.add(exchange.api)
                    send_frame(client, self.with_own_addresses(self.intercept(exchange)))
        except Outage as outage:
            self.refuse_connections()
            comeback = threading.Timer(outage.seconds, self.listen)
            comeback.daemon = True
            comeback.start()
        except (Disconnect, OSError):
            pass
        except Exception:  # noqa: BLE001 the case reports it
            self.crashes.append(traceback.format_exc(limit=-3))
        finally:
            with self.lock:
                self.connections.remove(client)
                client.close()

    def with_own_addresses(self, response: bytes) -> bytes:
        for broker, port in self.ports.items():
            response = response.replace(on_the_wire(broker), on_the_wire(f"{HOST}:{port}"))
        return response
