"""Log directories with transactions at every stage, handed over between klamm and Apache Kafka while their clients stay.

Who takes one over finds a transaction committed, one aborted, one decided that its partition does not know of yet, and three open
ones: the first goes on, the second is fenced, the third has nobody any more. Readers of committed records see what was committed."""

import struct
from pathlib import Path
from typing import Any

from harness import NO_SYNC, Book, KafkaBroker, KlammBroker, World, expect, free_ports, run_klamm
from suites.transactional_clients import MINUTE_MS, Place, refused

TOPICS = ("committed", "aborted", "decided", "continued", "fenced", "forsaken")
SETTINGS = ("transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")
EXPIRY = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
# When the next one looks for transactions that took too long. Some seconds after its start Kafka takes the leader of each partition away
# for a moment, and who has no leader then is taken for deleted and never told how a transaction ended.
EXPIRY_MS = {"klamm": 500, "kafka": 15_000}


class Directory:
    """A log directory, and whoever serves it at one address."""

    def __init__(self, world: World, name: str) -> None:
        self.world, self.folder, self.port = world, world.folder / name, free_ports(2)
        self.folder.mkdir()
        self.logs = self.folder / "1"
        self.broker: Any = None

    def serve(self, kind: str, *settings: str) -> str:
        chosen = [word for setting in (*SETTINGS, *settings) for word in ("--set", setting)]
        if kind == "klamm":
            self.broker = KlammBroker(self.logs, *chosen, port=self.port)
        else:
            adopt = ["--adopt"] if self.logs.exists() else []
            self.broker = KafkaBroker(self.folder, "--standalone", *adopt, *chosen, port=self.port)
        self.world.running.append(self.broker)
        return f"127.0.0.1:{self.port}"


def lose_last_batch(log: Path) -> None:
    """What a power cut does to one that was not synced."""
    (segment,) = log.glob("*.log")
    data, at, last = segment.read_bytes(), 0, 0
    while at < len(data):
        last, at = at, at + 12 + struct.unpack_from(">i", data, at + 8)[0]
    with open(segment, "r+b") as file:
        file.truncate(last)


def leave_at_every_stage(place: Place, directory: Directory) -> None:
    java = place.java
    for id in TOPICS:
        place.create(id)
        java.open(name=id, id=id, timeout=1_000 if id == "forsaken" else MINUTE_MS)
        java.write(name=id, topics=[id], values=[f"{id} before"])
    for id in ("committed", "aborted", "decided"):
        java.end(name=id, commit=id != "aborted")
        place.await_state(id, "CompleteAbort" if id == "aborted" else "CompleteCommit")
    directory.broker.kill()
    # The last one's marker, and the record that all its markers are written: its coordinator has decided, and no more.
    for log in ("decided-0", "__transaction_state-0"):
        lose_last_batch(directory.logs / log)


def go_on(place: Place) -> None:
    java = place.java
    place.await_state("decided", "CompleteCommit")
    place.await_state("forsaken", "CompleteAbort")
    java.end(name="continued", commit=True)
    java.open(name="successor", id="fenced", timeout=MINUTE_MS)
    refused(java.end, name="fenced", commit=True)
    java.drop(name="fenced")
    again = {"committed": "committed", "aborted": "aborted", "decided": "decided", "continued": "continued", "fenced": "successor"}
    for topic, name in again.items():
        java.write(name=name, topics=[topic], values=[f"{topic} after"])
        java.end(name=name, commit=True)
    for topic in TOPICS:
        before = [f"{topic} before"] if topic in ("committed", "decided", "continued") else []
        place.expect_committed(topic, before + ([f"{topic} after"] if topic in again else []))


def hand_over(world: World, giver: str, taker: str) -> None:
    directory = Directory(world, f"{giver}-to-{taker}")
    # A broker that syncs cannot lose a marker after its transaction is complete.
    place = Place(world, directory.serve(giver, NO_SYNC, f"{EXPIRY}=3600000"))
    leave_at_every_stage(place, directory)
    directory.serve(taker, f"{EXPIRY}={EXPIRY_MS[taker]}")
    go_on(place)
    directory.broker.stop()
    code, out, err = run_klamm("verify", directory.logs)
    expect(f"klamm verify: {(out + err).decode()}", code, 0)


def cases(world: World, book: Book) -> None:
    for giver, taker in (("klamm", "kafka"), ("kafka", "klamm")):
        book.case(f"transactions at every stage, from {giver} to {taker}", hand_over, world, giver, taker)
