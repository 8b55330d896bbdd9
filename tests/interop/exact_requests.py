"""Requests that are the same for every broker. A client library would split, merge and repeat them as their timing suggests."""

import gzip
import io
import socket
import struct
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Self

from group_load import blob, frame, text

from harness import expect
from suites.bad_input import crc32c

# Keys and versions.
PRODUCE, FETCH, LIST_OFFSETS, DELETE_RECORDS, ALTER_CONFIGS = (0, 3), (1, 4), (2, 1), (21, 0), (44, 0)
TIMEOUT_MS = 120_000
FETCH_BYTES = 1 << 20

Partition = tuple[str, int]


def varint(value: int) -> bytes:
    """Zigzag, for values that are not negative."""
    rest, encoded = value << 1, []
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def ms_ago(hours: float) -> int:
    return round((time.time() - hours * 3600) * 1000)


def batch(values: Sequence[bytes] = (bytes(100),), age_hours: float = 0, is_gzip: bool = False) -> bytes:
    """Its records have one key and one timestamp."""
    bodies = (b"\0\0" + varint(at) + varint(1) + b"k" + varint(len(value)) + value + b"\0" for at, value in enumerate(values))
    records, stamp = b"".join(varint(len(body)) + body for body in bodies), ms_ago(age_hours)
    checked = struct.pack(">hiqqqhii", is_gzip, len(values) - 1, stamp, stamp, -1, -1, -1, len(values))
    checked += gzip.compress(records, 6) if is_gzip else records
    return bytes(8) + blob(struct.pack(">ibI", -1, 2, crc32c(checked)) + checked)


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def by_topic(partitions: Iterable[Partition], fields: bytes) -> bytes:
    """The topics of a request, with the same fields for each partition."""
    topics: dict[str, list[bytes]] = {}
    for topic, number in partitions:
        topics.setdefault(topic, []).append(struct.pack(">i", number) + fields)
    return array([text(topic.encode()) + array(entries) for topic, entries in topics.items()])


def take(answer: io.BytesIO, layout: str) -> tuple[Any, ...]:
    return struct.unpack(layout, answer.read(struct.calcsize(layout)))


def results(answer: io.BytesIO, layout: str) -> Iterator[tuple[Partition, tuple[Any, ...]]]:
    """The fields of each partition of a response."""
    for _ in range(*take(answer, ">i")):
        topic = answer.read(*take(answer, ">h")).decode()
        for _ in range(*take(answer, ">i")):
            yield (topic, take(answer, ">i")[0]), take(answer, layout)


def produce_frame(partitions: Iterable[Partition], records: bytes) -> bytes:
    """With acks=all."""
    return frame(*PRODUCE, struct.pack(">hhi", -1, -1, TIMEOUT_MS) + by_topic(partitions, blob(records)))


class Connection:
    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=TIMEOUT_MS / 1000 + 10)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def send(self, frames: bytes) -> None:
        self.socket.sendall(frames)

    def read(self, size: int) -> bytes:
        data = self.input.read(size)
        if len(data) < size:
            raise ConnectionError("the broker has closed the connection")
        return data

    def answer(self, has_throttle_first: bool = False) -> io.BytesIO:
        answer = io.BytesIO(self.read(int.from_bytes(self.read(4))))
        answer.seek(8 if has_throttle_first else 4)
        return answer

    def refusals(self) -> dict[Partition, int]:
        """The error codes in the next response to Produce."""
        return {partition: code for partition, (code,) in results(self.answer(), ">h16x") if code}

    def offer(self, partitions: set[Partition], records: bytes) -> set[Partition]:
        """The partitions that took the records."""
        self.send(produce_frame(sorted(partitions), records))
        return partitions - self.refusals().keys()

    def produce(self, partitions: Iterable[Partition], records: bytes) -> None:
        self.send(produce_frame(partitions, records))
        expect("errors of Produce", self.refusals(), {})

    def fetch(self, partition: Partition, offset: int, wait_ms: int) -> int:
        """How many bytes came."""
        wanted = by_topic([partition], struct.pack(">qi", offset, FETCH_BYTES))
        self.send(frame(*FETCH, struct.pack(">iiiib", -1, wait_ms, 1, FETCH_BYTES, 0) + wanted))
        _, (code, size) = next(results(self.answer(has_throttle_first=True), ">h20xi"))
        expect("error of Fetch", code, 0)
        return size

    def offsets_at(self, partitions: Iterable[Partition], time_ms: int) -> list[int]:
        """-1 for a partition that has no such record, or fails."""
        self.send(frame(*LIST_OFFSETS, struct.pack(">i", -1) + by_topic(partitions, struct.pack(">q", time_ms))))
        return [offset for _, (offset,) in results(self.answer(), ">10xq")]

    def delete_records(self, partition: Partition, offset: int) -> None:
        self.send(frame(*DELETE_RECORDS, by_topic([partition], struct.pack(">q", offset)) + struct.pack(">i", TIMEOUT_MS)))
        _, found = next(results(self.answer(has_throttle_first=True), ">qh"))
        expect("low watermark and error of DeleteRecords", found, (offset, 0))

    def configure(self, topic: str, key: str, value: str) -> None:
        change = text(key.encode()) + b"\0" + text(value.encode())
        self.send(frame(*ALTER_CONFIGS, array([b"\2" + text(topic.encode()) + array([change])]) + b"\0"))
        expect("error of IncrementalAlterConfigs", take(self.answer(has_throttle_first=True), ">4xh"), (0,))
