"""Transactions of Python's Kafka clients: the requests `open`, `write`, `end`, `drop` and `copy` of `python_clients.py`."""

import asyncio
import time
from typing import Any

SECONDS = 30
COPY_TIMEOUT_MS = 60_000
# Joining a group may take long where much else runs.
COPY_SECONDS = 60


class Transactions:
    """Transactional producers, by the names that requests give them. A subclass has the calls of its library."""

    library: Any
    bootstrap: str

    def __init__(self) -> None:
        self.producers: dict[str, Any] = {}

    def open(self, name: str, id: str, timeout: int) -> dict[str, Any]:
        """Takes the transactional id."""
        self.producers[name] = self.producer(id, timeout)
        return {}

    def write(self, name: str, topics: list[str], values: list[str]) -> dict[str, Any]:
        """Begins a transaction and returns when its records are acknowledged."""
        self.begin(self.producers[name])
        self.send(self.producers[name], topics, values)
        return {}

    def end(self, name: str, commit: bool) -> dict[str, Any]:
        self.finish(self.producers[name], commit)
        return {}

    def drop(self, name: str) -> dict[str, Any]:
        self.discard(self.producers.pop(name))
        return {}

    def copy(self, id: str, group: str, topic: str, topics: list[str], count: int, commit: bool) -> dict[str, Any]:
        """Reads so many records in a group, and writes them and the group's offsets within one transaction."""
        member = self.member(group, topic)
        values: list[str] = []
        deadline = time.monotonic() + COPY_SECONDS
        while len(values) < count and time.monotonic() < deadline:
            values += self.read(member)
        producer = self.producer(id, COPY_TIMEOUT_MS)
        self.begin(producer)
        self.send(producer, topics, values)
        self.add_offsets(producer, member, group)
        self.finish(producer, commit)
        self.discard(producer)
        self.leave(member)
        return {"values": values}

    def producer(self, id: str, timeout: int) -> Any:
        raise NotImplementedError

    def begin(self, producer: Any) -> None:
        producer.begin_transaction()

    def send(self, producer: Any, topics: list[str], values: list[str]) -> None:
        raise NotImplementedError

    def add_offsets(self, producer: Any, member: Any, group: str) -> None:
        raise NotImplementedError

    def finish(self, producer: Any, commit: bool) -> None:
        if commit:
            producer.commit_transaction()
        else:
            producer.abort_transaction()

    def discard(self, producer: Any) -> None:
        raise NotImplementedError

    def member(self, group: str, topic: str) -> Any:
        """A reader of committed records in a group."""
        raise NotImplementedError

    def read(self, member: Any) -> list[str]:
        """What comes within a tenth of a second."""
        raise NotImplementedError

    def leave(self, member: Any) -> None:
        member.close()


class ConfluentTransactions(Transactions):
    def producer(self, id: str, timeout: int) -> Any:
        producer = self.library.Producer({"bootstrap.servers": self.bootstrap, "transactional.id": id, "transaction.timeout.ms": timeout})
        producer.init_transactions(SECONDS)
        return producer

    def send(self, producer: Any, topics: list[str], values: list[str]) -> None:
        errors: list[str] = []
        for topic in topics:
            for value in values:
                producer.produce(topic, value.encode(), on_delivery=lambda error, _: errors.append(str(error)) if error else None)
        left = producer.flush(SECONDS)
        if errors or left:
            raise RuntimeError(f"{left} not sent, errors {errors[:3]}")

    def add_offsets(self, producer: Any, member: Any, group: str) -> None:
        producer.send_offsets_to_transaction(member.position(member.assignment()), member.consumer_group_metadata(), SECONDS)

    def discard(self, producer: Any) -> None:
        producer.purge()

    def member(self, group: str, topic: str) -> Any:
        member = self.library.Consumer({
            "bootstrap.servers": self.bootstrap, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
            "isolation.level": "read_committed"})
        member.subscribe([topic])
        return member

    def read(self, member: Any) -> list[str]:
        messages = member.consume(1000, 0.1)
        for message in messages:
            if message.error():
                raise RuntimeError(str(message.error()))
        return [message.value().decode() for message in messages]


class KafkaPythonTransactions(Transactions):
    def producer(self, id: str, timeout: int) -> Any:
        producer = self.library.KafkaProducer(bootstrap_servers=self.bootstrap, transactional_id=id, transaction_timeout_ms=timeout)
        producer.init_transactions()
        return producer

    def send(self, producer: Any, topics: list[str], values: list[str]) -> None:
        for future in [producer.send(topic, value.encode()) for topic in topics for value in values]:
            future.get(SECONDS)

    def add_offsets(self, producer: Any, member: Any, group: str) -> None:
        place = self.library.OffsetAndMetadata
        offsets = {partition: place(member.position(partition), "", -1) for partition in member.assignment()}
        producer.send_offsets_to_transaction(offsets, member.group_metadata())

    def discard(self, producer: Any) -> None:
        producer.close(timeout=1)

    def member(self, group: str, topic: str) -> Any:
        member = self.library.KafkaConsumer(
            topic, bootstrap_servers=self.bootstrap, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
            isolation_level="read_committed")
        # Without the topic's metadata it joins twice, and drops the second assignment if that arrives between two polls.
        member.partitions_for_topic(topic)
        return member

    def read(self, member: Any) -> list[str]:
        return [record.value.decode() for batch in member.poll(100).values() for record in batch]


class AioKafkaTransactions(Transactions):
    """Its producers work only while the loop runs: that is, while a request is answered."""

    def __init__(self) -> None:
        super().__init__()
        self.loop = asyncio.new_event_loop()

    def run(self, step: Any) -> Any:
        return self.loop.run_until_complete(asyncio.wait_for(step, SECONDS))

    def producer(self, id: str, timeout: int) -> Any:
        async def start() -> Any:
            producer = self.library.AIOKafkaProducer(
                bootstrap_servers=self.bootstrap, transactional_id=id, transaction_timeout_ms=timeout)
            await producer.start()
            return producer
        return self.run(start())

    def begin(self, producer: Any) -> None:
        self.run(producer.begin_transaction())

    def send(self, producer: Any, topics: list[str], values: list[str]) -> None:
        async def send() -> None:
            for future in [await producer.send(topic, value.encode()) for topic in topics for value in values]:
                await future
        self.run(send())

    def add_offsets(self, producer: Any, member: Any, group: str) -> None:
        async def add() -> None:
            offsets = {partition: await member.position(partition) for partition in member.assignment()}
            await producer.send_offsets_to_transaction(offsets, group)
        self.run(add())

    def finish(self, producer: Any, commit: bool) -> None:
        self.run(producer.commit_transaction() if commit else producer.abort_transaction())

    def discard(self, producer: Any) -> None:
        self.run(producer.stop())

    def member(self, group: str, topic: str) -> Any:
        async def start() -> Any:
            member = self.library.AIOKafkaConsumer(
                topic, bootstrap_servers=self.bootstrap, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
                isolation_level="read_committed")
            await member.start()
            return member
        return self.run(start())

    def read(self, member: Any) -> list[str]:
        batches = self.run(member.getmany(timeout_ms=100))
        return [record.value.decode() for batch in batches.values() for record in batch]

    def leave(self, member: Any) -> None:
        self.run(member.stop())
