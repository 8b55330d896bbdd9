"""librdkafka's part in the suites `backup` and `comparing`. Prints its result as JSON.

    backed_up.py fill BOOTSTRAP            the topics, with a transaction that stays open
    backed_up.py recreate BOOTSTRAP        deletes the topic `again`, and makes it anew with other records
    backed_up.py read BOOTSTRAP TOPIC GROUP [COUNT]    the committed values from the group's offsets on; commits them
    backed_up.py write BOOTSTRAP TOPIC WORD [TRANSACTIONAL_ID]    three records of a new producer
    backed_up.py copy BOOTSTRAP TARGET TOPIC…    copies the committed records, in transactions of seven
"""

import json
import os
import sys
import time
from collections.abc import Iterable
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SECONDS = 120
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}


def create(bootstrap: str, name: str, partitions: int = 1, config: dict[str, str] | None = None) -> None:
    admin, deadline = AdminClient({"bootstrap.servers": bootstrap}), time.monotonic() + SECONDS
    while True:
        try:
            admin.create_topics([NewTopic(name, partitions, 1, config=config or {})])[name].result(SECONDS)
            return
        except KafkaException:
            # With ZooKeeper, a deletion goes on after it was answered.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def producer(bootstrap: str, transactional_id: str = "", **more: Any) -> Any:
    settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 20, **more}
    if not transactional_id:
        return Producer(settings)
    made = Producer({**settings, "transactional.id": transactional_id, "transaction.timeout.ms": 900_000})
    made.init_transactions(SECONDS)
    return made


def send(by: Any, topic: str, values: Iterable[str], partitions: int = 1) -> None:
    errors: list[Any] = []
    for number, value in enumerate(values):
        by.produce(topic, value, key=str(number % 5), partition=number % partitions, on_delivery=lambda error, _: errors.append(error))
    if by.flush(SECONDS) or any(errors):
        raise RuntimeError(f"{topic}: not delivered: {errors}")


def numbered(word: str, count: int) -> list[str]:
    return [f"{word}-{number}" for number in range(count)]


def fill(bootstrap: str) -> None:
    create(bootstrap, "plain", 2, {"retention.ms": "86400000"})
    create(bootstrap, "compacted", 1, COMPACTED)
    for name in ("transactions", "trimmed", "again"):
        create(bootstrap, name)
    plain = producer(bootstrap, **{"compression.type": "zstd"})
    send(plain, "plain", numbered("plain", 200), 2)
    send(plain, "trimmed", numbered("trimmed", 20))
    send(plain, "again", numbered("old", 10))
    for turn in range(4):
        send(plain, "compacted", numbered(f"turn{turn}", 20))
        # The timestamps have to be further apart than segment.ms.
        time.sleep(0.15)
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for done in admin.delete_records([TopicPartition("trimmed", 0, 7)]).values():
        done.result(SECONDS)
    transactional = producer(bootstrap, "till")
    for word, end in (("committed", transactional.commit_transaction), ("aborted", transactional.abort_transaction), ("open", None)):
        transactional.begin_transaction()
        send(transactional, "transactions", numbered(word, 3))
        if end:
            end(SECONDS)
    send(plain, "transactions", numbered("later", 3))


def recreate(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.delete_topics(["again"])["again"].result(SECONDS)
    create(bootstrap, "again")
    send(producer(bootstrap), "again", numbered("new", 12))


def read(bootstrap: str, topic: str, group: str, count: str = "-1") -> list[str]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": "read_committed"})
    unfinished = set(consumer.list_topics(topic, SECONDS).topics[topic].partitions)
    consumer.subscribe([topic])
    values: list[str] = []
    while unfinished and len(values) != int(count):
        message = consumer.poll(SECONDS)
        if message is None or (message.error() and message.error().code() != KafkaError._PARTITION_EOF):
            raise RuntimeError(f"{topic}: {message and message.error()} after {len(values)} records")
        if message.error():
            unfinished.discard(message.partition())
        else:
            values.append(message.value().decode())
    if values:
        consumer.commit(asynchronous=False)
    consumer.close()
    return values


def write(bootstrap: str, topic: str, word: str, transactional_id: str = "") -> None:
    by = producer(bootstrap, transactional_id)
    if transactional_id:
        by.begin_transaction()
    send(by, topic, numbered(word, 3))
    if transactional_id:
        by.commit_transaction(SECONDS)


def copy(bootstrap: str, target: str, *topics: str) -> None:
    by = producer(target, "copier", **{"compression.type": "gzip"})
    for topic in topics:
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "copier", "enable.auto.commit": False,
                             "enable.partition.eof": True, "isolation.level": "read_committed"})
        unfinished = set(consumer.list_topics(topic, SECONDS).topics[topic].partitions)
        create(target, topic, len(unfinished))
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unfinished])
        while unfinished:
            by.begin_transaction()
            for message in consumer.consume(7, 1):
                if not message.error():
                    by.produce(topic, message.value(), message.key(), partition=message.partition(), timestamp=message.timestamp()[1],
                               headers=message.headers())
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
                else:
                    raise KafkaException(message.error())
            by.commit_transaction(SECONDS)
        consumer.close()


if __name__ == "__main__":
    STEPS: dict[str, Any] = {"fill": fill, "recreate": recreate, "read": read, "write": write, "copy": copy}
    print(json.dumps(STEPS[sys.argv[1]](*sys.argv[2:])), flush=True)
    # Closing the producers could end the open transaction.
    os._exit(0)
