"""Judges what clients have seen that send and poll within transactions, by the rules that Jepsen has for them.

`Transacted` is fed with what each client did, and with the log as a reader of committed records finds it in the end.
`violations()` says what must not be, a line each, by rule:

    lost-write             a value of a committed transaction is not in the log
    torn-transaction       of a transaction that nobody knows the end of, some values are in the log and others are not
    aborted-read           a value of an aborted transaction is in the log, or somebody read it (G1a)
    precommitted-read      a transaction read what it had written itself
    inconsistent-offsets   somebody read at an offset what is not there in the end
    duplicate              one value at two offsets
    nonmonotonic-poll      a reader went back, or (`poll-skip`) jumped; `int-` in front: within one transaction
    nonmonotonic-send      values of one client are in another order than they were sent in; `int-` as above
    said                   what a client itself says must not happen

Kafka keeps readers from what is not committed, and no writer from another one. `interleaved()` counts what follows from that.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from history import SHIFT, name, split

COMMITTED, ABORTED, UNKNOWN = ENDS = "committed", "aborted", "unknown"


@dataclass
class Transaction:
    client: str
    end: str = UNKNOWN
    sent: list[tuple[int, int]] = field(default_factory=list)
    """Partition and record."""
    read: list[tuple[int, int, int]] = field(default_factory=list)
    """Partition, offset, record."""


class Transacted:
    def __init__(self) -> None:
        self.found: list[str] = []
        self.transactions: list[Transaction] = []
        self.log: dict[int, dict[int, int]] = defaultdict(dict)
        self.acknowledged: dict[tuple[int, int], int] = {}
        """The offset of each partition and record."""

    def client(self, title: str, lines: Iterable[str]) -> None:
        """What one client printed."""
        now = Transaction(title)
        for words in split(lines, self.found, title):
            if words[0] == "b":
                now = Transaction(title)
                self.transactions.append(now)
            elif words[0] == "s":
                now.sent.append((int(words[1]), (int(words[2]) << SHIFT) + int(words[3])))
            elif words[0] == "+":
                self.acknowledged[int(words[1]), (int(words[3]) << SHIFT) + int(words[4])] = int(words[2])
            elif words[0] == "r":
                partition, offset, record = int(words[1]), int(words[2]), (int(words[3]) << SHIFT) + int(words[4])
                if (partition, record) in now.sent:
                    self.found.append(f"precommitted-read: {title} read its own {name(record)} at {partition}:{offset}")
                now.read.append((partition, offset, record))
            elif words[0] == "e":
                now.end = words[1]

    def committed_log(self, reads: Iterable[tuple[int, int, int]]) -> None:
        """The final read: partition, offset, record."""
        for partition, offset, record in reads:
            self.log[partition][offset] = record

    def excuse_skipped_marker(self, client: str, partition: int) -> None:
        """Without its marker, a transaction ends in this partition as the client's next one does. Excuses one such transaction."""
        places = {(number, record): offset for number, log in self.log.items() for offset, record in log.items()}
        for one in self.transactions:
            if one.client != client or not any(ending_violations(one, places)):
                continue
            elsewhere = [sent for sent in one.sent if sent[0] != partition]
            if elsewhere != one.sent:
                one.sent = elsewhere
                return

    def excuse_reused_sequences(self, uncommitted: Iterable[tuple[int, int, int]]) -> list[str]:
        """An abort makes librdkafka reuse the sequence number of a record that was written without an answer. Apache Kafka and klamm
        then take the next record for its retry. `uncommitted` has the partition, offset and record of everything in the log."""
        log = {(partition, offset): record for partition, offset, record in uncommitted}
        unanswered = {sent: one.client for one in self.transactions if one.end == ABORTED for sent in one.sent
                      if sent not in self.acknowledged}
        excused = []
        for one in self.transactions:
            for partition, record in list(one.sent):
                there = log.get((partition, self.acknowledged.get((partition, record), -1)), -1)
                if unanswered.get((partition, there)) == one.client and there < record:
                    one.sent.remove((partition, record))
                    excused.append(f"{name(record)} got the sequence number and the offset of the aborted {name(there)}")
        return excused

    def count(self, end: str) -> int:
        return sum(one.end == end for one in self.transactions)

    def violations(self) -> list[str]:
        places: dict[tuple[int, int], int] = {}
        found = list(self.found)
        for partition, log in self.log.items():
            for offset, record in log.items():
                if (before := places.setdefault((partition, record), offset)) != offset:
                    found.append(f"duplicate: partition {partition} has {name(record)} at {before} and at {offset}")
        for one in self.transactions:
            found += ending_violations(one, places)
        return [*found, *self.poll_violations(), *self.send_violations(places)]

    def poll_violations(self) -> Iterator[str]:
        """Each reader began with the first record there is."""
        aborted = {sent for one in self.transactions if one.end == ABORTED for sent in one.sent}
        order = {partition: {offset: place for place, offset in enumerate(sorted(log))} for partition, log in self.log.items()}
        last: dict[tuple[str, int], tuple[int, Transaction]] = {}
        for one in self.transactions:
            for partition, offset, record in one.read:
                where = f"{one.client} read {name(record)} at {partition}:{offset}"
                if (partition, record) in aborted:
                    yield f"aborted-read: {where}, which was aborted"
                elif self.log[partition].get(offset) != record:
                    there = self.log[partition].get(offset)
                    yield f"inconsistent-offsets: {where}, where {'nothing' if there is None else name(there)} is in the end"
                else:
                    place = order[partition][offset]
                    before, earlier = last.get((one.client, partition), (-1, one))
                    if place != before + 1:
                        rule = "poll-skip" if place > before else "nonmonotonic-poll"
                        yield f"{'int-' * (earlier is one)}{rule}: {where}, number {place} there, behind number {before}"
                    last[one.client, partition] = place, one

    def send_violations(self, places: dict[tuple[int, int], int]) -> Iterator[str]:
        last: dict[tuple[str, int], tuple[int, int, Transaction]] = {}
        for one in self.transactions:
            for partition, record in one.sent:
                if (offset := places.get((partition, record))) is None:
                    continue
                before, at, earlier = last.get((one.client, partition), (record, -1, one))
                if offset < at:
                    rule = f"{'int-' * (earlier is one)}nonmonotonic-send"
                    yield f"{rule}: partition {partition} has {name(record)} at {offset}, and {name(before)}, sent before it, at {at}"
                last[one.client, partition] = record, offset, one

    def interleaved(self) -> int:
        """How many transactions have others' records between their own."""
        writers = {sent: number for number, one in enumerate(self.transactions) for sent in one.sent}
        found = set()
        for partition, log in self.log.items():
            seen: dict[int, int] = {}
            for place, offset in enumerate(sorted(log)):
                writer = writers.get((partition, log[offset]), -1)
                if seen.get(writer, place) < place - 1:
                    found.add(writer)
                seen[writer] = place
        return len(found)


def ending_violations(one: Transaction, places: dict[tuple[int, int], int]) -> Iterator[str]:
    there = [sent in places for sent in one.sent]
    values = ", ".join(f"{name(record)} in {partition}{'' if is_there else ' (not there)'}"
                       for (partition, record), is_there in zip(one.sent, there, strict=True))
    if one.end == COMMITTED and not all(there):
        yield f"lost-write: {one.client} committed {values}"
    if one.end == ABORTED and any(there):
        yield f"aborted-read: {one.client} aborted {values}"
    if one.end == UNKNOWN and len(set(there)) > 1:
        yield f"torn-transaction: {one.client} does not know what became of {values}"


SOUND = {
    "one": ["b\n", "s 0 1 0\n", "s 0 1 1\n", "e committed\n", "b\n", "r 0 0 1 0\n", "s 0 1 2\n", "r 0 1 1 1\n", "e aborted\n", "b\n", "s 0 1 3\n", "e unk"],
    "two": ["b\n", "r 0 0 1 0\n", "e aborted\n", "b\n", "r 0 1 1 1\n", "s 0 2 0\n", "s 0 2 1\n", "e unknown\n"],
}
SOUND_LOG = [(0, 0, 1, 0), (0, 1, 1, 1), (0, 5, 2, 0), (0, 7, 1, 3), (0, 8, 2, 1)]
# What another client did, or the log has besides.
PLANTED: dict[str, tuple[list[str], list[tuple[int, int, int, int]]]] = {
    "lost-write": (["b\n", "s 0 3 0\n", "e committed\n"], []),
    "torn-transaction": (["b\n", "s 0 3 0\n", "s 0 3 1\n"], [(0, 9, 3, 1)]),
    "aborted-read": (["b\n", "r 0 3 1 2\n", "e committed\n"], []),
    "precommitted-read": (["b\n", "s 0 3 0\n", *(f"r {' '.join(map(str, read))}\n" for read in [*SOUND_LOG, (0, 9, 3, 0)]), "e committed\n"], [(0, 9, 3, 0)]),
    "inconsistent-offsets": (["b\n", "r 0 0 1 1\n", "e committed\n"], []),
    "duplicate": ([], [(0, 9, 1, 0)]),
    "nonmonotonic-poll": (["b\n", "r 0 0 1 0\n", "e committed\n", "b\n", "r 0 0 1 0\n", "e committed\n"], []),
    "int-nonmonotonic-poll": (["b\n", "r 0 0 1 0\n", "r 0 0 1 0\n", "e committed\n"], []),
    "poll-skip": (["b\n", "r 0 0 1 0\n", "e committed\n", "b\n", "r 0 5 2 0\n", "e committed\n"], []),
    "int-poll-skip": (["b\n", "r 0 0 1 0\n", "r 0 5 2 0\n", "e committed\n"], []),
    "nonmonotonic-send": (["b\n", "s 0 3 0\n", "e committed\n", "b\n", "s 0 3 1\n", "e committed\n"], [(0, 10, 3, 0), (0, 9, 3, 1)]),
    "int-nonmonotonic-send": (["b\n", "s 0 3 0\n", "s 0 3 1\n", "e committed\n"], [(0, 10, 3, 0), (0, 9, 3, 1)]),
    "said": (["! something\n"], []),
}


def planted(lines: list[str], log: list[tuple[int, int, int, int]]) -> Transacted:
    judged = Transacted()
    for title, sound in SOUND.items():
        judged.client(title, sound)
    judged.client("three", lines)
    judged.committed_log((partition, offset, (identity << SHIFT) + number) for partition, offset, identity, number in [*SOUND_LOG, *log])
    return judged


def self_test() -> list[str]:
    """Rules that do not find what breaks them, and anything found in a sound history."""
    sound = planted([], [])
    wrong = [f"in a sound history: {violation}" for violation in sound.violations()]
    if sound.interleaved() != 1:
        wrong.append(f"{sound.interleaved()} transactions are interleaved, and not one")
    for rule, plant in PLANTED.items():
        found = [violation.split(":", 1)[0] for violation in planted(*plant).violations()]
        if found != [rule]:
            wrong.append(f"{rule} is planted, and found is {found}")
    for client, partition, left in (("three", 0, 1), ("three", 1, 2), ("two", 0, 2)):
        lost_twice = planted(["b\n", "s 0 3 0\n", "e committed\n", "b\n", "s 0 3 1\n", "e committed\n"], [])
        lost_twice.excuse_skipped_marker(client, partition)
        if len(lost_twice.violations()) != left:
            wrong.append(f"a skipped marker of {client} in partition {partition} leaves {lost_twice.violations()}")
    for answer, offset, left in (("# none\n", 9, 0), ("+ 0 9 3 0\n", 9, 1), ("# none\n", 10, 1)):
        reused = planted(["b\n", "s 0 3 0\n", answer, "e aborted\n", "b\n", "s 0 3 1\n", f"+ 0 {offset} 3 1\n", "e committed\n"], [])
        reused.excuse_reused_sequences([(0, 9, 3 << SHIFT)])
        if len(reused.violations()) != left:
            wrong.append(f"after {answer!r}, a record acknowledged at {offset} leaves {reused.violations()}")
    return wrong
