"""Produces a record every 50 ms with librdkafka and acks=all, and consumes it on a second connection. See harness.py, class Driver.

    light_client.py BOOTSTRAP TOPIC

`begin` answers once records flow. `end` waits for all records since then, and answers with their longest waits in seconds.
"""

import json
import sys
import threading
import time
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

INTERVAL_SECONDS, PATIENCE = 0.05, 100


class LightClient:
    def __init__(self, bootstrap: str, topic: str) -> None:
        shared = {"bootstrap.servers": bootstrap, "socket.nagle.disable": True}
        self.topic = topic
        self.producer = Producer({**shared, "acks": "all", "linger.ms": 0})
        self.consumer = Consumer({**shared, "group.id": "unused", "enable.auto.commit": False})
        self.consumer.assign([TopicPartition(topic, 0, 0)])
        # A record's value is the time at which it was sent. Its waits are kept under that time.
        self.sent: list[float] = []
        self.waits: dict[str, dict[float, float]] = {"acknowledged": {}, "consumed": {}}
        self.is_over = threading.Event()
        threading.Thread(target=self.consume, daemon=True).start()
        threading.Thread(target=self.take_acknowledgements, daemon=True).start()

    def arrive(self, stage: str, error: Any, message: Any) -> None:
        if error:
            print(f"not {stage}: {error}", file=sys.stderr, flush=True)
        else:
            sent = float(message.value())
            self.waits[stage].setdefault(sent, time.monotonic() - sent)

    def consume(self) -> None:
        while True:
            if (message := self.consumer.poll(1)) is not None:
                self.arrive("consumed", message.error(), message)

    def take_acknowledgements(self) -> None:
        while True:
            self.producer.poll(1)

    def send(self) -> None:
        self.sent.append(time.monotonic())
        self.producer.produce(self.topic, repr(self.sent[-1]), partition=0, on_delivery=lambda *told: self.arrive("acknowledged", *told))

    def keep_sending(self) -> None:
        self.send()
        while not self.is_over.wait(INTERVAL_SECONDS):
            self.send()

    def await_all(self) -> None:
        deadline = time.monotonic() + PATIENCE
        for stage, waits in self.waits.items():
            while missing := sum(sent not in waits for sent in self.sent):
                if time.monotonic() > deadline:
                    sys.exit(f"{missing} of {len(self.sent)} records were not {stage} within {PATIENCE} s")
                time.sleep(INTERVAL_SECONDS)

    def begin(self) -> dict[str, float]:
        self.send()
        self.await_all()
        self.sent.clear()
        self.is_over.clear()
        self.sender = threading.Thread(target=self.keep_sending, daemon=True)
        self.sender.start()
        return {}

    def end(self) -> dict[str, float]:
        self.is_over.set()
        self.sender.join()
        self.await_all()
        return {stage: max(waits[sent] for sent in self.sent) for stage, waits in self.waits.items()}


def main() -> None:
    client = LightClient(*sys.argv[1:])
    for line in sys.stdin:
        print(json.dumps({"begin": client.begin, "end": client.end}[json.loads(line)["op"]]()), flush=True)


main()
