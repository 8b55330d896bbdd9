"""Streams groups (KIP-1071): klamm answers scripted requests as Apache Kafka does, a live group moves between the two, Kafka
Streams counts exactly while instances and coordinators are killed, and kafka-streams-groups administers its group."""

import collections
import contextlib
import itertools
import random
import re
from collections.abc import Callable, Iterator
from typing import Any

from harness import Book, KafkaBroker, KlammBroker, Mismatch, World, expect, expect_in, free_ports, klamm_out, wait_until
from nodes import PATIENCE, Cluster
from streams_scripts import SCRIPTS, Script, a_group_moves
from suites.applications import Application, expect_aborted, is_open, jars, values_by_key

COMMON = ("offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.streams.initial.rebalance.delay.ms=0",
          "group.streams.assignment.interval.ms=0", "group.streams.min.heartbeat.interval.ms=100",
          "group.streams.min.session.timeout.ms=1000")
SCRIPTED = [word for setting in (*COMMON, "group.streams.max.size=3", "group.streams.max.assignment.interval.ms=600000")
            for word in ("--set", setting)]
# The dead are noticed after seconds, and what they left open is aborted soon.
COUNTING = (*COMMON, "group.streams.heartbeat.interval.ms=300", "group.streams.session.timeout.ms=6000",
            "group.streams.num.standby.replicas=1", "default.replication.factor=3", "min.insync.replicas=2",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms=500")
GROUP = "count-words"


def played(world: World, bootstrap: str, play: Callable[[Script], None], name: str = "") -> Script:
    script = Script(world, bootstrap, name or play.__name__)
    script.await_coordinator()
    play(script)
    return script


def expect_alike(theirs: list[tuple[str, Any]], ours: list[tuple[str, Any]]) -> None:
    pairs = itertools.zip_longest(theirs, ours, fillvalue=("one more answer", None))
    differences = [f"{what}\n        Kafka {one}\n        klamm {other}" for (what, one), (_, other) in pairs if one != other]
    if differences:
        raise Mismatch("\n    ".join(differences))
    print(f"        {len(theirs)} answers")


def answers_alike(world: World, to: list[str], play: Callable[[Script], None]) -> None:
    scripts = [played(world, bootstrap, play) for bootstrap in to]
    if len(scripts) == 1:
        print("\n".join(f"        {what}: {answer}" for what, answer in scripts[0].heard))
    expect_alike(scripts[0].heard, scripts[-1].heard)


def moves_between_programs(world: World, kafka: KafkaBroker) -> None:
    """From Kafka to klamm and back on one directory, with the answers of a group that stays on Kafka."""
    port, brokers = int(kafka.bootstrap.rpartition(":")[2]), list[Any]([kafka])
    staying = played(world, kafka.bootstrap, a_group_moves, "staying")

    def play(script: Script) -> None:
        def move() -> None:
            brokers[-1].stop()
            brokers.append(KlammBroker(kafka.log_dir, *SCRIPTED, port=port) if len(brokers) == 1 else
                           KafkaBroker(kafka.directory, "--standalone", "--adopt", *SCRIPTED, port=port))
            world.running.append(brokers[-1])
            script.connection += "+"
            script.await_coordinator()
        script.move = move
        a_group_moves(script)

    moving = played(world, kafka.bootstrap, play, "moving")
    brokers[-1].kill()
    expect_alike([(what, repr(answer).replace("staying", "moving")) for what, answer in staying.heard],
                 [(what, repr(answer)) for what, answer in moving.heard])


class Counting:
    """A cluster of three, and words for CountWords."""

    def __init__(self, world: World, cluster: Cluster) -> None:
        self.world, self.cluster, self.to = world, cluster, ("-b", cluster.bootstrap)
        self.seed = random.randrange(1 << 30)
        self.random, self.given = random.Random(self.seed), collections.Counter[str]()
        self.application = Application(world, "CountWords", jars("streams"))
        for topic in ("words", "counts"):
            cluster.must("topics", "create", topic, "-p", 4)

    def instance(self, name: str) -> Any:
        state = self.world.folder / f"streams-groups-{name}"
        return self.application.running("CountWords", self.cluster.bootstrap, state, 10_000, "group.protocol=streams")

    def give(self) -> None:
        words = [f"word-{self.random.randrange(50)}" for _ in range(300)]
        self.given.update(words)
        klamm_out("produce", "words", "--partitioner", "round-robin", *self.to, given="".join(f"{word}\n" for word in words))

    def all_are_counted(self) -> bool:
        return sum(map(len, values_by_key("counts", self.to).values())) >= self.given.total()

    def await_transaction(self, instance: Any) -> None:
        def has_begun() -> bool:
            self.give()
            return is_open("counts", self.to)
        instance.reaches("a transaction", has_begun)

    def tool(self, *args: Any) -> str:
        return self.world.tools().out("streams-groups", "--bootstrap-server", self.cluster.bootstrap, *args)

    def standbys_are_placed(self) -> bool:
        """Both instances have two members, and each of the four tasks with a store has a standby."""
        code, shown, _ = self.world.tools().run("streams-groups", "--bootstrap-server", self.cluster.bootstrap, "--describe",
                                                "--group", GROUP, "--members")
        standbys = re.findall(r"STANDBY: 1:\[([\d,]+)\]", shown)
        return code == 0 and shown.count("-consumer") == 4 and sorted(",".join(standbys).split(",")) == ["0", "1", "2", "3"]

    def kill_coordinator(self, topic: str, instance: Any) -> None:
        self.cluster.await_whole()
        self.await_transaction(instance)
        node = self.cluster.nodes[self.cluster.leader(topic, 0)]
        node.kill()
        self.give()
        instance.reaches(f"all counted without the leader of {topic}", self.all_are_counted, PATIENCE)
        node.start()
        self.cluster.await_ready()


@contextlib.contextmanager
def counting_cluster(world: World) -> Iterator[Counting]:
    with contextlib.closing(Cluster(world.folder / "streams-groups", settings=COUNTING, is_apart=False)) as cluster:
        cluster.start()
        yield Counting(world, cluster)


def counts_exactly(counting: Counting) -> None:
    """An instance is killed, so that standbys take over, and then together with the group's coordinator."""
    counting.give()
    with counting.instance("first") as first:
        with counting.instance("second") as second:
            second.reaches("standbys", counting.standbys_are_placed, PATIENCE)
            if not counting.world.sample:
                for topic in ("__consumer_offsets", "__transaction_state"):
                    counting.kill_coordinator(topic, second)
                second.reaches("standbys again", counting.standbys_are_placed, PATIENCE)
            counting.await_transaction(second)
            first.kill()
            second.reaches("all counted by the second alone", counting.all_are_counted, PATIENCE)
        with counting.instance("first") as again:
            counting.kill_coordinator("__consumer_offsets", again)
            administers_members(counting)
            again.stop()
    expect(f"each count of each word (seed {counting.seed})", values_by_key("counts", counting.to),
           {word: list(range(1, times + 1)) for word, times in counting.given.items()})
    if not counting.world.sample:
        expect_aborted("counts", counting.to)


def administers_members(counting: Counting) -> None:
    wait_until("the group is stable", lambda: re.search(rf"{GROUP}\s+Stable", counting.tool("--list", "--state")), PATIENCE)
    expect_in("the state", "sticky", counting.tool("--describe", "--group", GROUP, "--state", "--verbose"))
    rows = [line.split() for line in counting.tool("--describe", "--group", GROUP, "--offsets").splitlines()]
    expect("the lag of each partition", [row[-1] for row in rows if row[:2] == [GROUP, "words"]], ["0"] * 4)
    expect_in("the members", "TARGET-ACTIVE", counting.tool("--describe", "--group", GROUP, "--members", "--verbose"))


def administers_the_empty_group(counting: Counting) -> None:
    def internal_topics() -> list[bytes]:
        return re.findall(rb"count-words-\S+", klamm_out("topics", "list", *counting.to))

    wait_until("the group is empty", lambda: re.search(rf"{GROUP}\s+Empty", counting.tool("--list", "--state")), PATIENCE)
    expect("the internal topics", len(internal_topics()), 2)
    counting.tool("--reset-offsets", "--group", GROUP, "--input-topic", "words", "--to-earliest", "--execute")
    expect("the offsets after a reset", {row["current"] for row in counting.cluster.ask("groups", "lag", GROUP) if row["topic"] == "words"}, {0})
    expect_in("offsets are deleted", "Successful", counting.tool("--delete-offsets", "--group", GROUP, "--input-topic", "words"))
    expect_in("the group is deleted", "successful", counting.tool("--delete", "--group", GROUP, "--delete-all-internal-topics"))
    expect("the groups", counting.tool("--list").strip(), "")
    wait_until("the internal topics are deleted", lambda: not internal_topics())


def kafka_streams(world: World) -> None:
    with counting_cluster(world) as counting:
        counts_exactly(counting)
        administers_the_empty_group(counting)


def scripted(world: World, book: Book) -> None:
    def brokers() -> list[Any]:
        kafka = world.broker("kafka", args=["--standalone", *SCRIPTED], port=free_ports(2))
        return [kafka, *([] if world.target == "kafka" else [world.broker(args=SCRIPTED)])]

    def answers(play: Callable[[Script], None]) -> None:
        answers_alike(world, [broker.bootstrap for broker in world.once("streams brokers", brokers)], play)

    for play in SCRIPTS:
        book.case(f"answers: {play.__name__.replace('_', ' ')}", answers, play)
    if world.target == "klamm":
        book.case("a group moves to klamm and back", lambda: moves_between_programs(world, world.once("streams brokers", brokers)[0]))
    for broker in world.kept.pop("streams brokers", []):
        broker.kill()


def cases(world: World, book: Book) -> None:
    scripted(world, book)
    if world.target == "klamm":
        book.case("Kafka Streams counts exactly through kills, and its tool administers the group", kafka_streams, world)
