"""Stock clients with their default settings write until one of them cuts the power, directly after an answer. See suites/power_failures.py.

Stdin has one JSON object, and stdout one with all that was acknowledged. Each client has the topic or group of its name. In each round, it
sends the round's number to every partition, or commits it as an offset. Every third transaction is aborted."""

import fcntl
import json
import os
import signal
import struct
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

import confluent_kafka
import kafka

REQUEST = json.load(sys.stdin)
BOOTSTRAP, PARTITIONS = REQUEST["bootstrap"], range(REQUEST["partitions"])
# The call of `xfs_io -x -c shutdown`, which ext4 has too: nothing more is written, not even the file system's own log.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
SECONDS = 60
# Of each client, once every node has a journal.
ROUNDS_MIN = 4
JOURNAL_WAIT_SECONDS = 20

# Partition, offset and round, by topic.
records: dict[str, list[tuple[int, int, int]]] = {}
committed_offsets: list[int] = []
committed_transactions: list[int] = []
aborted_transactions: list[int] = []
Round = Callable[[int], None]


def value(number: int) -> bytes:
    return b"%d %s" % (number, b"x" * 100)


def confluent_rounds(topic: str, producer: Any) -> Round:
    acknowledged = records.setdefault(topic, [])

    def delivered(error: Any, message: Any) -> None:
        if error:
            raise confluent_kafka.KafkaException(error)
        acknowledged.append((message.partition(), message.offset(), int(message.value().split()[0])))

    def send(number: int) -> None:
        for partition in PARTITIONS:
            producer.produce(topic, value(number), partition=partition, on_delivery=delivered)
        if producer.flush(SECONDS):
            raise TimeoutError(f"{topic}: round {number} is not acknowledged")
    return send


def acks_all(topic: str) -> Round:
    return confluent_rounds(topic, confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP}))


def acks_1(topic: str) -> Round:
    return confluent_rounds(topic, confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP, "acks": 1}))


def idempotent(topic: str) -> Round:
    producer, acknowledged = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP), records.setdefault(topic, [])

    def send(number: int) -> None:
        for future in [producer.send(topic, value(number), partition=partition) for partition in PARTITIONS]:
            place = future.get(SECONDS)
            acknowledged.append((place.partition, place.offset, number))
    return send


def transactions(topic: str) -> Round:
    producer = confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": topic})
    # Otherwise librdkafka looks the topic up only after a second.
    producer.list_topics(topic, SECONDS)
    producer.init_transactions(SECONDS)
    send = confluent_rounds(topic, producer)

    def transact(number: int) -> None:
        producer.begin_transaction()
        send(number)
        if number % 3 == 1:
            aborted_transactions.append(number)
            producer.abort_transaction(SECONDS)
        else:
            producer.commit_transaction(SECONDS)
            committed_transactions.append(number)
    return transact


def await_coordinator(consumer: Any) -> None:
    """librdkafka repeats a request only twice, and a new coordinator on a busy machine needs longer."""
    error = confluent_kafka.KafkaError
    while True:
        try:
            consumer.committed([confluent_kafka.TopicPartition("acks-all", 0)], SECONDS)
            return
        except confluent_kafka.KafkaException as failure:
            if failure.args[0].code() not in (error.NOT_COORDINATOR, error.COORDINATOR_LOAD_IN_PROGRESS):
                raise


def commits(group: str) -> Round:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": group})
    await_coordinator(consumer)

    def commit(number: int) -> None:
        (answer,) = consumer.commit(offsets=[confluent_kafka.TopicPartition("acks-all", 0, number)], asynchronous=False)
        if answer.error:
            raise confluent_kafka.KafkaException(answer.error)
        committed_offsets.append(number)
    return commit


CLIENTS = {"acks-all": acks_all, "acks-1": acks_1, "idempotent": idempotent, "transactions": transactions, "commits": commits}
rounds = dict.fromkeys(CLIENTS, 0)
is_due = threading.Event()


def open_disk(mount: str, image: str) -> int:
    """Refuses any file system but that of the image, such as the machine's own after a failed mount."""
    descriptor = os.open(mount, os.O_RDONLY)
    device = os.fstat(descriptor).st_dev
    backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
    if not backing.exists() or backing.read_text().strip() != image:
        sys.exit(f"{image} is not mounted at {mount}")
    return descriptor


def cut_power(disks: list[int]) -> None:
    # No node may see a disk fail.
    for pid in REQUEST["pids"]:
        os.kill(pid, signal.SIGSTOP)
    for disk in disks:
        fcntl.ioctl(disk, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))


def work(name: str, disks: list[int]) -> None:
    """Ends the whole process, so that no client sends a record again after the restart."""
    try:
        one_round = CLIENTS[name](name)
        while name != REQUEST["last"] or not is_due.is_set():
            one_round(rounds[name])
            rounds[name] += 1
        cut_power(disks)
        print(json.dumps({"records": records, "committed_offsets": committed_offsets, "committed_transactions": committed_transactions,
                          "aborted_transactions": aborted_transactions}), flush=True)
    except Exception:  # noqa: BLE001 the suite shows it
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def await_rounds(count: int) -> None:
    before = dict(rounds)
    while any(rounds[name] < before[name] + count for name in CLIENTS):
        time.sleep(0.01)


def main() -> None:
    disks = [open_disk(mount, image) for mount, image in REQUEST["images"].items()]
    for name in CLIENTS:
        threading.Thread(target=work, args=(name, disks)).start()
    await_rounds(1)
    deadline = time.monotonic() + JOURNAL_WAIT_SECONDS
    while time.monotonic() < deadline and not all(any(Path(mount).glob("*/*.journal")) for mount in REQUEST["images"]):
        time.sleep(0.01)
    await_rounds(ROUNDS_MIN)
    is_due.set()
    # Python starts no thread once its main one has ended.
    threading.Event().wait()


main()
