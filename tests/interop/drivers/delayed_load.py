"""librdkafka writes delayed records and takes them from a share group: a line of JSON in, a line of JSON out. See measured_shares.py.

    delayed_load.py BOOTSTRAP TOPIC

A record's value begins with the time of its header, which is 0 where it has none."""

import json
import random
import sys
import time
from typing import Any

from confluent_kafka import Producer, ShareConsumer

BOOTSTRAP, TOPIC = sys.argv[1:]
VALUE_BYTES, TIME_DIGITS = 100, 13
PATIENCE_SECONDS = 60


def write(times: list[int]) -> None:
    # Batches as large as those of Java's producer.
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "batch.size": 16_384, "queue.buffering.max.messages": 0})
    for due in times:
        text = b"%d" % due
        producer.produce(TOPIC, text.ljust(VALUE_BYTES), headers=[("klamm-not-before", text)] if due else [])
    if producer.flush(PATIENCE_SECONDS):
        raise TimeoutError("the records are not written")


def fill(count: int, first: float, seconds: float, shuffled: bool) -> dict[str, Any]:
    """Records that are due evenly within so many seconds."""
    times = [int((first + seconds * at / count) * 1000) for at in range(count)]
    if shuffled:
        random.Random(1).shuffle(times)
    write(times)
    return {}


def member() -> Any:
    consumer = ShareConsumer({"bootstrap.servers": BOOTSTRAP, "group.id": TOPIC})
    consumer.subscribe([TOPIC])
    return consumer


def overtake() -> dict[str, Any]:
    """How long a new member waits for a record without delay that stands behind all others."""
    write([0])
    began = time.monotonic()
    with member() as consumer:
        times = [int(one.value()[:TIME_DIGITS]) for one in consumer.poll(PATIENCE_SECONDS)]
        took = time.monotonic() - began
        consumer.commit_sync()
    if times != [0]:
        raise ValueError(f"after {took:.1f} s came {len(times)} records, not the one without delay")
    return {"seconds": took}


def drain(count: int, until: float) -> dict[str, Any]:
    """How many milliseconds after their times the records come."""
    late: list[float] = []
    offsets: set[int] = set()
    with member() as consumer:
        while len(offsets) < count and time.time() < until:
            records = consumer.poll(0.5)
            now = time.time() * 1000
            late += [now - int(one.value()[:TIME_DIGITS]) for one in records]
            offsets.update(one.offset() for one in records)
    late.sort()
    return {"came": len(offsets), "twice": len(late) - len(offsets), "early": sum(ms < 0 for ms in late),
            "p50": late[len(late) // 2], "p99": late[len(late) * 99 // 100], "max": late[-1]}


def main() -> None:
    calls: dict[str, Any] = {"fill": fill, "overtake": overtake, "drain": drain}
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps(calls[request.pop("op")](**request)), flush=True)


main()
