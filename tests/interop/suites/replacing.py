"""The nodes of a cluster are replaced one by one, there and back, on the same directories and server.properties, while clients of
every kind work (mixed_load.py). Nothing that was acknowledged is lost, doubled or out of order, the replicas are equal, and Kafka
logs no metadata fault. In every mixed state admin requests work, and the two programs take turns as quorum leader and coordinators.

Six combinations cover every pair of Kafka's release (4.4 or 3.9), kind of voters, controller placement and security; a sample runs one
with combined nodes. The same steps upgrade the last release of klamm, and go back.

    SEED=7                the order of the nodes in an earlier run
    KLAMM_RELEASED=FILE   the binary of the last release; without it, it is built once from this repository's history
    REPLACING_KEEP=DIR    leave all directories and logs there
"""

import collections
import contextlib
import os
import random
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import mixed_load
from harness import PEERS_HOME, ROOT, Book, Mismatch, World, expect, shorten, tail, wait_until
from mixed import Kafka, Klamm, Layout, MixedCluster, MixedNode, Program
from mixed_load import Load
from nodes import PATIENCE
from suites.chaos import findings

RELEASED = "74714c0f"
KLAMM, KAFKA_4, KAFKA_3 = Klamm(), Kafka("4.4.0"), Kafka("3.9.1")
COMBINATIONS = [
    (KAFKA_4, Layout("static", "combined", "plaintext")),
    (KAFKA_4, Layout("dynamic", "combined", "TLS", disks=2)),
    (KAFKA_4, Layout("static", "separate", "SASL")),
    (KAFKA_3, Layout("dynamic", "separate", "plaintext")),
    (KAFKA_3, Layout("static", "separate", "TLS", disks=2)),
    (KAFKA_3, Layout("dynamic", "combined", "SASL")),
]
QUORUM = "quorum leader"
COORDINATORS = {"group coordinator": "__consumer_offsets", "transaction coordinator": "__transaction_state",
                "share coordinator": "__share_group_state"}
SETTINGS = [
    "default.replication.factor=3", "min.insync.replicas=2", "auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2", "broker.heartbeat.interval.ms=1000",
    "log.cleaner.dedupe.buffer.size=4194304", "log.retention.hours=168", "offsets.retention.minutes=10080",
    # Each program reads snapshots that the other one wrote.
    "metadata.log.max.record.bytes.between.snapshots=8000",
]
# The group protocols that Kafka 3.9 lacks, with their settings.
PROTOCOLS = {
    "consumer": [],
    "share": ["share.coordinator.state.topic.num.partitions=2", "group.share.record.lock.duration.ms=15000"],
    "streams": ["group.streams.initial.rebalance.delay.ms=0", "group.streams.min.heartbeat.interval.ms=1000",
                "group.streams.heartbeat.interval.ms=1000"],
}


class Operator:
    """Replaces nodes as the manual says, and notes which program has held which role beside the other one."""

    def __init__(self, cluster: MixedCluster, load: Load, rng: random.Random) -> None:
        self.cluster, self.load, self.rng = cluster, load, rng
        self.coordinators = {role: topic for role, topic in COORDINATORS.items() if "share" in load.protocols or "share" not in role}
        self.held: dict[str, set[Program]] = {role: set() for role in (QUORUM, *self.coordinators)}
        self.began = time.monotonic()
        self.steps = 0

    def say(self, what: str) -> None:
        print(f"        {time.monotonic() - self.began:6.1f} s  {what}", flush=True)

    def replace_all(self, program: Program) -> None:
        for node in self.rng.sample(list(self.cluster.nodes.values()), len(self.cluster.nodes)):
            self.replace(node, program)
            self.steps += 1
            chosen = self.choose(node)
            self.exercise(chosen)
            roles = "".join(f"; {role} {holder.number}" for role, holder in chosen.items())
            self.say(f"{self.cluster.state()}{roles}")

    def replace(self, node: MixedNode, program: Program) -> None:
        self.check(node, program)
        code = node.stop(PATIENCE)
        if code != 0:
            raise Mismatch(f"{node.program} on node {node.number} ended with {code} after SIGTERM: {tail(node.out, 2_000)}")
        node.program = program
        node.start()
        self.wait()
        self.cluster.await_ready()
        wait_until(f"`cluster nodes` shows {self.cluster.state()}", self.shows_programs, PATIENCE)

    def wait(self) -> None:
        code, out, err = self.cluster.run("cluster", "wait", "--timeout", f"{PATIENCE}s", seconds=2 * PATIENCE)
        if code != 0:
            ended = [tail(node.out, 2_000) for node in self.cluster.nodes.values() if not node.is_running()]
            raise Mismatch(f"cluster wait: exit {code} on {self.cluster.state()}: {shorten((out + err).decode())}{''.join(ended)}")

    def check(self, node: MixedNode, program: Program) -> None:
        """On a busy machine, a node may fall behind between the wait and the check."""
        for _ in range(3):
            self.wait()
            code, out, err = self.cluster.run("check", "--replace", node.properties, "--with", program.kind, "--timeout", "30s")
            if code == 0:
                return
        raise Mismatch(f"check --replace of node {node.number}: exit {code} on {self.cluster.state()}:\n{(out + err).decode()}")

    def shows_programs(self) -> bool:
        """A separate controller that does not let clients in is known only by its registration, which comes after its start."""
        shown = {row["node"]: row["program"] for row in self.cluster.ask("cluster", "nodes") or []}
        nodes = [node for node in self.cluster.nodes.values() if node.is_broker or shown.get(node.number)]
        return all(shown.get(node.number) == node.program.kind for node in nodes)

    def choose(self, replaced: MixedNode) -> dict[str, MixedNode]:
        """Roles go to a program that has not held them yet, and then in turns, so that coordinators also call the other program."""
        chosen = {}
        for turn, role in enumerate(self.held, self.steps):
            nodes = self.cluster.controllers if role == QUORUM else self.cluster.brokers
            counts = collections.Counter(node.program for node in nodes)
            if replaced not in nodes or len(counts) == 1:
                continue
            if role == QUORUM:
                # Alone among the voters, it needs the other program's vote and acknowledgements.
                program = min(counts, key=counts.__getitem__)
                if program in self.held[role]:
                    continue
            else:
                programs = sorted(counts.keys() - self.held[role] or counts, key=str)
                program = programs[turn % len(programs)]
            chosen[role] = self.rng.choice([node for node in nodes if node.program == program])
        return chosen

    def exercise(self, chosen: dict[str, MixedNode]) -> None:
        """A role counts as held if its node had it before and after clients and an administrator were served."""
        for _ in range(5):
            for role, node in chosen.items():
                if role == QUORUM:
                    self.cluster.elect(node)
                else:
                    self.cluster.give_lead(self.coordinators[role], node)
            self.load.java.administer(name=f"step-{self.steps}", authorizes=self.cluster.layout.security != "plaintext")
            self.load.await_progress()
            if all(self.holders(role) == {node.number} for role, node in chosen.items()):
                for role, node in chosen.items():
                    self.held[role].add(node.program)
                return
        raise Mismatch(f"the roles do not stay where they were put, on {self.cluster.state()}")

    def holders(self, role: str) -> set[int]:
        return {self.cluster.quorum_leader().number} if role == QUORUM else self.cluster.leaders(self.coordinators[role])

    def differences(self) -> list[str]:
        self.wait()
        code, out, err = self.cluster.run("verify", "--quiet", "--timeout", "60s", seconds=PATIENCE)
        return [] if code == 0 else [f"verify: exit {code} on {self.cluster.state()}: {(out + err).decode(errors='replace')}"]


def run(world: World, programs: Sequence[Program], layout: Layout, protocols: Sequence[str]) -> None:
    """The cluster begins with the first program, and goes through the others."""
    seed = int(os.environ.get("SEED", (world.sample or random).randrange(1_000_000)))
    print(f"        seed {seed}", flush=True)
    folder = Path(tempfile.mkdtemp(prefix=f"replacing-{seed}-", dir=os.environ.get("REPLACING_KEEP", world.folder))) / "cluster"
    settings = [*SETTINGS, *(setting for protocol in protocols for setting in PROTOCOLS[protocol])]
    count = 3 if layout.controllers == "combined" else 6
    with (contextlib.closing(MixedCluster(folder, programs[0], layout, count, settings, is_apart=False)) as cluster,
          contextlib.closing(Load(cluster, protocols)) as load):
        operator = Operator(cluster, load, random.Random(seed))
        cluster.start()
        load.start_all()
        load.await_progress()
        operator.say(cluster.state())
        wrong = []
        for program in programs[1:]:
            operator.replace_all(program)
            wrong += operator.differences()
        wrong += load.finish() + cluster.faults()
        if wrong:
            raise findings(wrong, seed)
        expect("the programs that held each role in a mixed cluster", operator.held, {role: set(programs) for role in operator.held})


def released_binary() -> str:
    """Built once into the peers' cache."""
    if named := os.environ.get("KLAMM_RELEASED"):
        return named
    home = PEERS_HOME / f"klamm-{RELEASED}"
    if not (home / "bin/klamm").exists():
        with tempfile.TemporaryDirectory() as source:
            archive = subprocess.run(["git", "archive", RELEASED], cwd=ROOT, capture_output=True)
            if archive.returncode != 0:
                raise Mismatch(f"this clone lacks commit {RELEASED}: fetch its history, or name a binary in KLAMM_RELEASED")
            subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
            built = subprocess.run(["cargo", "install", "--quiet", "--locked", "--debug", "--path", source, "--root", home],
                                   capture_output=True, text=True)
            if built.returncode != 0:
                raise Mismatch(f"klamm {RELEASED} could not be built: {shorten(built.stderr)}")
    return str(home / "bin/klamm")


def upgrade(world: World) -> None:
    released = Klamm(f"klamm {RELEASED}", released_binary())
    run(world, [released, KLAMM, released], Layout(), ["consumer", "share"])


def sound_checker() -> None:
    expect("what the checker gets wrong", mixed_load.self_test(), [])


def cases(world: World, book: Book) -> None:
    book.case("the checker finds every violation that is planted", sound_checker)
    if world.target != "klamm":
        return
    # Six nodes take twice as long as three.
    quick = [(kafka, layout) for kafka, layout in COMBINATIONS if layout.controllers == "combined"]
    for kafka, layout in COMBINATIONS if world.sample is None else world.some(quick, 1):
        book.case(f"{kafka} to klamm and back: {layout}", run, world, [kafka, KLAMM, kafka], layout,
                  list(PROTOCOLS) if kafka == KAFKA_4 else [])
    if world.sample is None:
        book.case(f"klamm to {KAFKA_4} and back", run, world, [KLAMM, KAFKA_4, KLAMM], Layout(), list(PROTOCOLS))
        book.case(f"a rolling upgrade from klamm {RELEASED} and back", upgrade, world)
