"""Requests of transactional producers, right and wrong ones in any order: klamm answers each as Apache Kafka does, and knows the
same of each transactional id afterwards. What comes follows from a seed, which is printed; `SEED=7` repeats one.

Three things are left out, since klamm does better there. Kafka lets a fenced producer that asks for its id again abort the transaction
of its successor. It refuses a batch that is sent again after its transaction has ended, though the batch is there. And it does not call
a producer fenced that commits an aborted transaction (KAFKA-20785)."""

import os
import random
import struct
import time
from collections.abc import Callable
from typing import Any

from harness import Book, Mismatch, World, klamm_out
from suites.bad_input import Connection, crc32c

TOPIC, GROUP = "answered", "answered"
TRANSACTIONAL = 0x10
# What is over soon: CONCURRENT_TRANSACTIONS, a coordinator that loads or is not there yet, NOT_ENOUGH_REPLICAS.
PASSING = {51, 14, 15, 16, 19}
PATIENCE_SECONDS = 5
ROUNDS, STEPS = 40, 25


def number(value: int) -> bytes:
    """An unsigned varint."""
    return bytes([value & 127 | 128]) + number(value >> 7) if value > 127 else bytes([value])


def text(value: str | None) -> bytes:
    return b"\0" if value is None else number(len(value) + 1) + value.encode()


def listed(*elements: bytes) -> bytes:
    return number(len(elements) + 1) + b"".join(elements)


class Answer:
    """Bytes that are read from their beginning."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, form: str) -> Any:
        (value,) = struct.unpack_from(f">{form}", self.data, self.at)
        self.at += struct.calcsize(f">{form}")
        return value

    def number(self) -> int:
        value, shift = 0, 0
        while True:
            byte = self.take("B")
            value |= (byte & 127) << shift
            if byte < 128:
                return value
            shift += 7

    def text(self) -> str:
        size = self.number() - 1
        self.at += size
        return self.data[self.at - size:self.at].decode()


class Side:
    """One of the two brokers, and what producers it has given out."""

    def __init__(self, bootstrap: str) -> None:
        self.connection = Connection(bootstrap)
        self.producers = [(-1, -1), (987_654, 3)]
        self.ids = [-1, 987_654]
        self.sequences: dict[tuple[int, int, int], int] = {}

    def ask(self, key: int, version: int, body: bytes) -> Answer:
        header = struct.pack(">hhih", key, version, 1, -1) + b"\0"
        self.connection.send(struct.pack(">i", len(header) + len(body)) + header + body)
        answer = Answer(self.connection.answer())
        answer.take("i"), answer.number()
        return answer

    def producer(self, choice: tuple[int, int]) -> tuple[int, int]:
        """One that was given out before, or something like it."""
        known, off_by = choice
        id, epoch = self.producers[known]
        return id, epoch + off_by

    def heard(self, id: int, epoch: int) -> tuple[int, int]:
        """A producer id by the order in which they came: each broker has its own numbers."""
        if id not in self.ids:
            self.ids.append(id)
        return self.ids.index(id), epoch

    def note(self, id: int, epoch: int) -> tuple[int, int]:
        if id >= 0:
            self.producers.append((id, epoch))
        return self.heard(id, epoch)

    def described(self, id: str) -> tuple[Any, ...]:
        answer = self.ask(65, 0, listed(text(id)) + b"\0")
        answer.take("i"), answer.number()
        code, _, state, timeout, _ = answer.take("h"), answer.text(), answer.text(), answer.take("i"), answer.take("q")
        producer = self.heard(answer.take("q"), answer.take("h"))
        # Where a marker goes first is not the same each time.
        return (code, state, timeout, *producer, () if state.startswith("Prepare") else answer.number() - 1)


Step = Callable[[Side], tuple[Any, ...]]


def init(id: str | None, timeout: int, chosen: tuple[int, int], version: int) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        if id and chosen != (0, 0):
            _, state, _, *current, _ = side.described(id)
            if state == "Ongoing" and tuple(current) != side.heard(*side.producer(chosen)):
                return ("a fenced producer during a transaction: left out",)
        answer = side.ask(22, version, text(id) + struct.pack(">iqh", timeout, *side.producer(chosen)) + b"\0")
        answer.take("i")
        return answer.take("h"), *side.note(answer.take("q"), answer.take("h"))
    return ask


def add_partitions(id: str, chosen: tuple[int, int], partitions: list[int]) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        topic = text(TOPIC) + listed(*(struct.pack(">i", partition) for partition in partitions)) + b"\0"
        answer = side.ask(24, 3, text(id) + struct.pack(">qh", *side.producer(chosen)) + listed(topic) + b"\0")
        answer.take("i"), answer.number(), answer.text()
        codes = {answer.take("i"): (answer.take("h"), answer.number())[0] for _ in range(answer.number() - 1)}
        return max(codes.values()), codes
    return ask


def add_offsets(id: str, chosen: tuple[int, int]) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        answer = side.ask(25, 4, text(id) + struct.pack(">qh", *side.producer(chosen)) + text(GROUP) + b"\0")
        answer.take("i")
        return (answer.take("h"),)
    return ask


def end(id: str, chosen: tuple[int, int], commits: bool, version: int) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        answer = side.ask(26, version, text(id) + struct.pack(">qh?", *side.producer(chosen), commits) + b"\0")
        answer.take("i")
        code = answer.take("h")
        return (code, *side.note(answer.take("q"), answer.take("h"))) if version >= 5 else (code,)
    return ask


def commit_offset(id: str, chosen: tuple[int, int], version: int) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        partition = struct.pack(">iqi", 0, 1, -1) + text("") + b"\0"
        topic = text(TOPIC) + listed(partition) + b"\0"
        body = text(id) + text(GROUP) + struct.pack(">qhi", *side.producer(chosen), -1) + text("") + text(None) + listed(topic) + b"\0"
        answer = side.ask(28, version, body)
        answer.take("i"), answer.number(), answer.text(), answer.number(), answer.take("i")
        return (answer.take("h"),)
    return ask


def produce(id: str, chosen: tuple[int, int], partition: int, left_out: int, version: int) -> Step:
    def ask(side: Side) -> tuple[Any, ...]:
        now = int(time.time() * 1000)
        place = (*side.producer(chosen), partition)
        sequence = side.sequences.get(place, 0) + left_out
        record = b"\x0e\0\0\0\x01\x02x\0"
        rest = struct.pack(">hiqqqhii", TRANSACTIONAL, 0, now, now, *side.producer(chosen), sequence, 1) + record
        batch = struct.pack(">qiibI", 0, 9 + len(rest), -1, 2, crc32c(rest)) + rest
        topic = text(TOPIC) + listed(struct.pack(">i", partition) + number(len(batch) + 1) + batch + b"\0") + b"\0"
        answer = side.ask(0, version, text(id) + struct.pack(">hi", -1, 10_000) + listed(topic) + b"\0")
        answer.number(), answer.text(), answer.number(), answer.take("i")
        code = answer.take("h")
        if code == 0:
            side.sequences[place] = sequence + 1
        return (code,)
    return ask


def draw(rng: random.Random, ids: tuple[str, ...], known: int, is_v2: bool) -> tuple[str, Step]:
    """What comes next: mostly the last producer, in a request that may be in order."""
    id = ids[0] if rng.random() < 0.9 else rng.choice([*ids, ""])
    chosen = (known - 1, 0) if rng.random() < 0.8 else (rng.randrange(1, known), rng.choice([-1, 0, 0, 1]))
    partition, left_out = rng.choice([0, 0, 0, 1, 1, 9]), rng.choice([0, 0, 0, 0, 1])
    timeout, is_new, commits = rng.choice([60_000, 60_000, 60_000, 0, 1 << 30]), rng.random() < 0.6, rng.random() < 0.6
    requests = {
        "init": lambda: init(id, timeout, (0, 0) if is_new else rng.choice([(known - 1, 0), (1, 0)]), rng.choice([3, 4, 5])),
        "end": lambda: end(id, chosen, commits, 5 if is_v2 else rng.choice([3, 4])),
        "produce": lambda: produce(id, chosen, partition, left_out, 12 if is_v2 else rng.choice([10, 11])),
        "commit offset": lambda: commit_offset(id, chosen, 5 if is_v2 else rng.choice([3, 4])),
        "add partitions": lambda: add_partitions(id, chosen, [partition, 0]),
        "add offsets": lambda: add_offsets(id, chosen),
    }
    what = rng.choices(list(requests), [2, 4, 5, 2, 1 if is_v2 else 5, 1 if is_v2 else 2])[0]
    words = f"{what} id={id!r} producer={chosen} partition={partition} left_out={left_out} timeout={timeout} new={is_new} commits={commits}"
    return words, requests[what]()


def settled(side: Side, id: str, step: Step) -> tuple[Any, ...]:
    """The answer once nothing is in its way that will pass, and what is known of the transactional id then."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (answer := step(side))[0] in PASSING and time.monotonic() < deadline:
        time.sleep(0.01)
    while (known := side.described(id))[1].startswith("Prepare") and time.monotonic() < deadline:
        time.sleep(0.01)
    return answer, known


def is_late_commit(theirs: tuple[Any, ...], ours: tuple[Any, ...]) -> bool:
    """Kafka's INVALID_TXN_STATE is klamm's PRODUCER_FENCED."""
    return theirs[1] == ours[1] and ours[1][1] == "CompleteAbort" and (theirs[0][0], ours[0][0]) == (48, 90)


def answers_alike(to: tuple[str, str], level: int) -> None:
    seed = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
    print(f"        seed {seed}", flush=True)
    for bootstrap in to:
        klamm_out("cluster", "set-feature", f"transaction.version={level}", "--downgrade", "--execute", "-b", bootstrap)
    rng = random.Random(seed)
    # Each level has its own: after a downgrade to 0, Kafka rejects an id that was used at 2 (UNSUPPORTED_VERSION), and stays busy with it.
    ids = tuple(f"{name} at {level}" for name in ("one", "two", "three"))
    sides = [Side(bootstrap) for bootstrap in to]
    for turn in range(ROUNDS):
        # Clients ask what the cluster has.
        is_v2 = level == 2 and turn % 2 == 0
        steps = [f"a client of transactions v{1 + is_v2}"]
        for step in [init(ids[0], 60_000, (0, 0), 4), *([None] * STEPS)]:
            words, asked = ("init", step) if step else draw(rng, ids, len(sides[0].producers), is_v2)
            theirs, ours = (settled(side, ids[0], asked) for side in sides)
            steps.append(f"{words}: {theirs}")
            if theirs != ours and not is_late_commit(theirs, ours):
                raise Mismatch("\n    ".join([f"seed {seed}, round {turn}", *steps, f"and klamm: {ours}"]))


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        return
    to = world.broker("kafka", "answers-kafka").bootstrap, world.broker("klamm", "answers-klamm").bootstrap
    for bootstrap in to:
        klamm_out("topics", "create", TOPIC, "-p", 2, "-b", bootstrap)
        # Both coordinators' topics come with their first client.
        klamm_out("produce", TOPIC, "--transactional-id", "first", "-b", bootstrap, given=b"first\n")
        klamm_out("consume", TOPIC, "-g", "first", "-e", "-b", bootstrap)
    for level in (2, 1, 0, 2):
        book.case(f"klamm and Apache Kafka answer alike at transaction.version={level}", answers_alike, to, level)
