"""`produce` against Apache Kafka and against klamm: under a quota, after its transactional id has expired, with input that
others compressed, and through a restart that loses responses."""

import bz2
import contextlib
import gzip
import json
import lzma
import select
import socket
import socketserver
import threading
from typing import Any

from harness import Book, World, expect, expect_in, free_ports, klamm_out, run_klamm, wait_until
from suites.transactions import ended, give, read, running

SETTINGS = ("--set", "quota.window.num=2", "--set", "transactional.id.expiration.ms=2000",
            "--set", "transaction.remove.expired.transaction.cleanup.interval.ms=200")


def slows_down_under_a_quota(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, *to)
    klamm_out("quotas", "set", "client:limited", "producer_byte_rate=60000", *to)
    wait_until("the quota is shown", lambda: b"limited" in klamm_out("quotas", "list", *to))
    lines = [f"{number:0>999}" for number in range(800)]
    client = ("-X", "client.id=limited", "-X", "request.timeout.ms=2000", "-X", "delivery.timeout.ms=3000")
    code, _, err = run_klamm("produce", topic, *client, *to, given="\n".join(lines))
    expect(f"exit code: {err!r}", code, 0)
    expect_in("what it says", b"quota", err)
    expect("lines", read(topic, to), lines)


def has_expired(transactional_id: str, to: tuple[str, ...]) -> bool:
    return transactional_id.encode() not in klamm_out("transactions", "list", *to)


def goes_on_after_its_id_has_expired(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, *to)
    with running("produce", topic, "--transactional-id", topic, "--commit-every", 1, *to) as producer:
        give(producer, b"a\n")
        wait_until("the first line", lambda: read(topic, to) == ["a"])
        wait_until("the id expires", lambda: has_expired(topic, to))
        give(producer, b"b\n")
        wait_until("the second line", lambda: read(topic, to) == ["a", "b"])
        # A producer that has taken the id meanwhile keeps it.
        wait_until("the id expires again", lambda: has_expired(topic, to))
        with running("produce", topic, "--transactional-id", topic, *to) as successor:
            give(successor, b"c\n")
            wait_until("the successor's line", lambda: b"c" in klamm_out("consume", topic, "-e", "--uncommitted", *to))
            give(producer, b"stale\n")
            expect("exit code of the fenced producer", ended(producer)[0], 1)
            expect("exit code of its successor", ended(successor)[0], 0)
    wait_until("the committed lines", lambda: read(topic, to) == ["a", "b", "c"])


def takes_fields_from_compressed_lines(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, "-p", 3, "--config", "retention.ms=-1", *to)
    events = [(f"u{number % 50}", 1_700_000_000_000 + number) for number in range(20_000)]
    text = "".join(json.dumps({"user": user, "ts": time}) + "\n" for user, time in events).encode()
    members = b"".join(gzip.compress(text[at:at + 100_000]) for at in range(0, len(text), 100_000))
    fields = ("--key-field", ".user", "--timestamp-field", ".ts")
    klamm_out("produce", topic, "--decompress", *fields, "-z", "zstd", "--transactional-id", topic, *to, given=members)
    expected = sorted(f"{user} {time}" for user, time in events)
    wait_until("keys and times", lambda: sorted(klamm_out("consume", topic, "-e", "-f", r"%k %T\n", *to).decode().splitlines()) == expected)


def reads_gzip_and_refuses_other_compressions(topic: str, to: tuple[str, ...]) -> None:
    text = b"a\nb\n"
    for command, data in (("xzcat", lzma.compress(text)), ("xzcat", lzma.compress(text, lzma.FORMAT_ALONE)),
                          ("bzcat", bz2.compress(text)), ("bzcat", bz2.compress(b""))):
        code, _, err = run_klamm("produce", topic, *to, given=data)
        expect("exit code", code, 1)
        expect_in("the message", f"| {command} |", err.decode())
    klamm_out("produce", topic, *to, given=gzip.compress(text))
    expect("lines", read(topic, to), ["a", "b"])


class LossyProxy(socketserver.ThreadingTCPServer):
    """Forwards connections to a port of this machine, and can drop the responses."""

    daemon_threads = True
    drops_responses = False

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = port
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: Any, _address: Any) -> None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as broker:
            while True:
                source = select.select([request, broker], [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                if source is request:
                    broker.sendall(data)
                elif not self.drops_responses:
                    request.sendall(data)

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


def stores_lines_once_through_a_restart(world: World, kind: str) -> None:
    """After a clean restart, Kafka recognizes only the last of the batches that a producer repeats."""
    port, lines = free_ports(2), ["a", "b", "c", "d"]
    with LossyProxy(port) as proxy:
        address = f"127.0.0.1:{proxy.server_address[1]}"
        to, args = ("-b", address), ("--set", f"advertised.listeners=PLAINTEXT://{address}")
        broker = world.broker(kind, f"restarted-{kind}", args, port)
        klamm_out("topics", "create", "t", *to)
        with running("produce", "t", "--report", "-X", "batch.size=1", *to) as producer:
            give(producer, b"a\n")
            assert producer.stdout and producer.stdout.readline()
            proxy.drops_responses = True
            give(producer, b"b\nc\nd\n")
            wait_until("three unacknowledged batches", lambda: klamm_out("consume", broker.log_dir / "t-0", "-e").decode().split() == lines)
            broker.stop()
            proxy.drops_responses = False
            broker = world.broker(kind, f"restarted-{kind}", args, port)
            reports, messages = producer.communicate(timeout=60)
            expect(f"exit code: {messages!r}", producer.returncode, 0)
        expect("lines", read("t", to), lines)
        expect("reported offsets", [int(line.split()[2]) for line in reports.splitlines()], [1, 2, 3])
        broker.stop()


def cases(world: World, book: Book) -> None:
    for kind in dict.fromkeys(("kafka", world.target)):
        broker = world.broker(kind, args=SETTINGS)
        for call in (slows_down_under_a_quota, goes_on_after_its_id_has_expired, takes_fields_from_compressed_lines,
                     reads_gzip_and_refuses_other_compressions):
            book.case(f"against {kind}: {call.__name__.replace('_', ' ')}", call, call.__name__.replace("_", "-"), ("-b", broker.bootstrap))
        broker.stop()
        book.case(f"against {kind}: stores lines once through a restart", stores_lines_once_through_a_restart, world, kind)
