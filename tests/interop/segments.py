"""Reads segment files without klamm's code. It checks no checksum, and reads the records only of uncompressed batches."""

import collections
import io
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# Base offset, length, leader epoch, attributes, last offset delta, producer id and number of records.
HEADER = struct.Struct(">qii5xhi16xq6xi")
# The bytes of a batch that its length does not count.
LOG_OVERHEAD = 12
COMPRESSED, TRANSACTIONAL, CONTROL = 0x07, 0x10, 0x20
COMMIT_KEY = b"\0\0\0\1"
# Keys and values by offset.
Records = dict[int, tuple[bytes | None, bytes | None]]


@dataclass(frozen=True)
class Batch:
    offsets: range
    epoch: int
    attributes: int
    producer: int
    count: int
    body: bytes

    def records(self) -> Records:
        assert not self.attributes & COMPRESSED, f"the batch at offset {self.offsets.start} is compressed"
        found, body = {}, io.BytesIO(self.body)
        for _ in range(self.count):
            record = io.BytesIO(body.read(varint(body)))
            _attributes, _timestamp_delta, offset_delta = record.read(1), varint(record), varint(record)
            found[self.offsets.start + offset_delta] = nullable_bytes(record), nullable_bytes(record)
        return found


def varint(stream: io.BytesIO) -> int:
    number = shift = 0
    while True:
        byte = stream.read(1)[0]
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (number >> 1) ^ -(number & 1)


def nullable_bytes(stream: io.BytesIO) -> bytes | None:
    length = varint(stream)
    return None if length < 0 else stream.read(length)


def batches(segment: Path) -> Iterator[Batch]:
    """Up to the first one that is incomplete."""
    content, position = segment.read_bytes(), 0
    while position + HEADER.size <= len(content):
        base, length, epoch, attributes, last_delta, producer, count = HEADER.unpack_from(content, position)
        start, position = position + HEADER.size, position + LOG_OVERHEAD + length
        if not start <= position <= len(content):
            return
        yield Batch(range(base, base + last_delta + 1), epoch, attributes, producer, count, content[start:position])


def log_batches(folder: Path) -> Iterator[Batch]:
    for segment in sorted(folder.glob("*.log")):
        yield from batches(segment)


def end_offset(folder: Path) -> int | None:
    """None without a segment, or if a running node has just removed it."""
    try:
        last = max(folder.glob("*.log"), default=None)
        return None if last is None else max((batch.offsets.stop for batch in batches(last)), default=int(last.stem))
    except FileNotFoundError:
        return None


def committed_records(folder: Path) -> Records:
    """Includes the transaction markers, each under a key of its own."""
    found: Records = {}
    pending: dict[int, Records] = collections.defaultdict(dict)
    for batch in log_batches(folder):
        if batch.attributes & CONTROL:
            for offset, (key, _) in batch.records().items():
                ended = pending.pop(batch.producer, {})
                found |= ended if key == COMMIT_KEY else {}
                found[offset] = b"marker %d" % offset, key
        elif batch.attributes & TRANSACTIONAL:
            pending[batch.producer] |= batch.records()
        else:
            found |= batch.records()
    return found
