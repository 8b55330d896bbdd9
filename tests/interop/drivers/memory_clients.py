"""librdkafka's clients for the suite memory. See harness.py, class Driver.

    memory_clients.py BOOTSTRAP

`round` produces a record of `size` bytes to the topic light, consumes it and commits its offset.
`connect` starts `count` producers of a topic, `send` gives each a record of 990 KB, and `flush` waits for those.
"""

import json
import sys
import time
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

PATIENCE = 100


class Clients:
    def __init__(self, bootstrap: str) -> None:
        self.settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True}
        self.producer = Producer(self.settings)
        self.consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "light", "enable.auto.commit": False})
        self.consumer.assign([TopicPartition("light", 0, 0)])
        self.crowd: list[Producer] = []
        self.errors: list[str] = []

    def delivered(self, error: Any, _: Any) -> None:
        if error:
            self.errors.append(str(error))

    def round(self, size: int) -> dict[str, Any]:
        began = time.monotonic()
        self.producer.produce("light", bytes(size), partition=0, on_delivery=self.delivered)
        if self.producer.flush(PATIENCE) or self.errors:
            return {"error": f"the light client's record of {size} bytes was not acknowledged: {self.errors}"}
        message = self.consumer.poll(PATIENCE)
        if message is None or message.error() or len(message.value()) != size:
            return {"error": f"the light client did not get its record of {size} bytes: {message and message.error()}"}
        self.consumer.commit(message, asynchronous=False)
        return {"seconds": time.monotonic() - began}

    def connect(self, count: int, topic: str) -> dict[str, Any]:
        self.crowd = [Producer(self.settings) for _ in range(count)]
        self.send(topic, 1)
        return self.flush()

    def send(self, topic: str, size: int = 990_000) -> dict[str, Any]:
        for producer in self.crowd:
            producer.produce(topic, bytes(size), partition=0, on_delivery=self.delivered)
        return {}

    def flush(self) -> dict[str, Any]:
        is_late = any(producer.flush(PATIENCE) for producer in self.crowd)
        return {"error": f"records were not acknowledged: {self.errors[:3]}"} if is_late or self.errors else {}


def main() -> None:
    clients = Clients(sys.argv[1])
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps(getattr(clients, request.pop("op"))(**request)), flush=True)


main()
