"""librdkafka, with its default settings, sends keyed records of 200 bytes at a steady rate. It answers `pace` as DefaultLoads.java does."""

import functools
import json
import sys
import time
from typing import Any

from confluent_kafka import Producer

VALUE = bytes(200)
PATIENCE_SECONDS = 100


def pace(bootstrap: str, topic: str, rate: int, lead_in: float, seconds: float) -> dict[str, Any]:
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0})
    latencies_ms: list[float] = []
    errors: list[str] = []

    def delivered(due: float, error: Any, _message: Any) -> None:
        if error:
            errors.append(str(error))
        if due >= start + lead_in:
            latencies_ms.append((time.monotonic() - due) * 1000)

    producer.produce(topic, VALUE)
    producer.flush(PATIENCE_SECONDS)
    start = time.monotonic()
    for number in range(round((lead_in + seconds) * rate)):
        due = start + number / rate
        # The timeout of `poll` has whole milliseconds, so it would spin instead.
        time.sleep(max(0, due - time.monotonic()))
        producer.produce(topic, VALUE, b"%d" % number, on_delivery=functools.partial(delivered, due))
        producer.poll(0)
    if (left := producer.flush(PATIENCE_SECONDS)) or errors:
        return {"error": f"{left} records are not acknowledged; errors: {errors[:3]}"}
    latencies_ms.sort()
    return {"p50": latencies_ms[len(latencies_ms) // 2], "p99": latencies_ms[len(latencies_ms) * 99 // 100]}


def main() -> None:
    for line in sys.stdin:
        request = json.loads(line)
        del request["op"]
        print(json.dumps(pace(**request)), flush=True)


main()
