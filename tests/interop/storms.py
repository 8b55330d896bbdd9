"""The faults of the suite `chaos`. Each kind is a method that returns whether it took effect."""

import collections
import json
import os
import random
import re
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import compacted
from harness import tail
from mixed import Kafka, Klamm, MixedNode
from nodes import CLIENTS, PATIENCE, Node, command
from power import Loss, Power

TOPIC = "stormy"
KAFKA, KLAMM = Kafka(os.environ.get("CHAOS_KAFKA", "4.4.0")), Klamm()
FULL_DISK = re.compile(rb"the disk is full|No space left on device")
REPETITIONS_MAX = 4
# It takes a node's number, and a strength of up to 1.
Kind = Callable[[int, float], bool]
# With the seconds until the next one.
Fault = tuple[Kind, int, float, float]


def both_ways(number: int, others: Iterable[int]) -> list[tuple[int, int]]:
    return [link for other in others for link in ((number, other), (other, number))]


def is_any_journaled(losses: list[Loss]) -> bool:
    """Whether a node had acknowledged bytes that only its journal has kept."""
    return any(loss.is_journaled for loss in losses)


class Storm:
    """Faults, one after the other: which, where and for how long is the seed's."""

    def __init__(self, cluster: Any, power: Power, rng: random.Random, is_sample: bool) -> None:
        self.cluster, self.power, self.rng, self.is_sample = cluster, power, rng, is_sample
        self.began = time.monotonic()
        self.attempts: collections.Counter[Kind] = collections.Counter()
        self.effects: collections.Counter[Kind] = collections.Counter()
        self.wrong: list[str] = []
        self.kinds = self.possible_kinds()
        if wanted := os.environ.get("CHAOS_KINDS"):
            self.kinds = [kind for kind in self.kinds if kind.__name__ in wanted.split(",")]
        assert self.kinds, "CHAOS_KINDS names no fault of this case"

    def possible_kinds(self) -> list[Kind]:
        """The first is in every plan."""
        kinds: list[Kind] = [self.stall_and_lose_power, self.lose_power, self.kill, self.kill_leader, self.kill_controller, self.kill_two,
                             self.kill_all, self.pause, self.pause_leader, self.stop, self.roll, self.wipe]
        if not self.cluster.why_no_networks:
            kinds += [self.cut_off, self.cut_from_nodes, self.mute, self.deaf, self.cut_pair, self.cut_and_kill]
        if not self.cluster.why_no_disks:
            kinds += [self.fill]
        return kinds

    def plan(self, count: int) -> list[Fault]:
        """Every kind before one comes again."""
        kinds: list[Kind] = []
        while len(kinds) < count:
            kinds += self.rng.sample(self.kinds, len(self.kinds))
        if count > 1 and self.kinds[0] not in kinds[:count]:
            kinds[count - 1] = self.kinds[0]
        return [(kind, self.any_node(), self.rng.uniform(0.2, 1) ** 2, self.rng.uniform(0.1, 2)) for kind in kinds[:count]]

    def repetitions(self) -> Iterator[Fault]:
        """A fault may be too short for the cluster to notice. Kinds without an effect come again, at full strength."""
        for _ in range(REPETITIONS_MAX):
            yield from ((kind, self.any_node(), 1, 1) for kind in self.without_effect())

    def without_effect(self) -> list[Kind]:
        """In a sample, it is enough that any kind took effect."""
        if self.is_sample and self.effects.total():
            return []
        return [kind for kind in self.attempts if not self.effects[kind]]

    def strike(self, kind: Kind, number: int, strength: float, gap: float) -> None:
        self.attempts[kind] += 1
        self.effects[kind] += kind(number, strength)
        self.look_after()
        time.sleep(gap)

    def tally(self) -> str:
        counts = sorted(f"{kind.__name__} {self.effects[kind]}/{count}" for kind, count in self.attempts.items())
        return f"{self.effects.total()} of {self.attempts.total()} faults took effect: {', '.join(counts)}"

    def findings(self) -> list[str]:
        return [*self.wrong, *(f"no-effect: {kind.__name__} never took effect" for kind in self.without_effect())]

    def say(self, what: str) -> None:
        print(f"        {time.monotonic() - self.began:6.1f} s  {what}", flush=True)

    def look_after(self) -> None:
        """Whoever ended without being told is a finding, and is started again."""
        for node in self.cluster.nodes.values():
            if not node.is_running():
                self.wrong.append(node.exit_report())
                node.start()

    def await_in_sync(self) -> None:
        self.cluster.await_ready()
        self.cluster.await_whole()

    def any_node(self) -> int:
        return self.rng.choice(list(self.cluster.nodes))

    def others(self, *numbers: int) -> list[int]:
        return [other for other in self.cluster.nodes if other not in numbers]

    def in_sync_replicas(self, numbers: list[int]) -> set[tuple[str, int, int]] | None:
        """Topic, partition and node of these nodes' replicas, by another node's metadata. It leaves out the topic that is moved."""
        network = self.cluster.network
        said = command(*network.inside(CLIENTS), "kcat", "-LJ", "-m", 2, "-b", network.listener(self.others(*numbers)[0]), check=False)
        if not said:
            return None
        return {(topic["topic"], part["partition"], replica["id"]) for topic in json.loads(said)["topics"] if topic["topic"] != TOPIC
                for part in topic["partitions"] for replica in part["isrs"] if replica["id"] in numbers}

    def falls_out_of_sync(self, numbers: list[int], seconds: float) -> bool:
        """Waits so long. Returns whether one of these nodes has left an ISR meanwhile."""
        before = self.in_sync_replicas(numbers)
        time.sleep(seconds)
        after = self.in_sync_replicas(numbers)
        return before is not None and after is not None and not before <= after

    def kill_nodes(self, numbers: Iterable[int]) -> bool:
        """Returns whether all were serving."""
        nodes = [self.cluster.nodes[number] for number in numbers]
        were_serving = all(node.is_running() and node.ready.is_set() for node in nodes)
        for node in nodes:
            node.kill()
        return were_serving

    def kill(self, number: int, strength: float, why: str = "") -> bool:
        self.say(f"kill node {number}{why}, back after {4 * strength:.1f} s")
        was_serving = self.kill_nodes([number])
        time.sleep(4 * strength)
        self.cluster.nodes[number].start()
        return was_serving

    def kill_leader(self, number: int, strength: float) -> bool:
        partition = self.rng.randrange(4)
        leader = self.cluster.leader(TOPIC, partition)
        return self.kill(leader or number, strength, f", leader of partition {partition}") and leader is not None

    def kill_controller(self, number: int, strength: float) -> bool:
        controller = self.cluster.active_controller()
        return self.kill(controller or number, strength, ", active controller") and controller is not None

    def kill_two(self, number: int, strength: float) -> bool:
        other = self.rng.choice(self.others(number))
        self.say(f"kill nodes {number} and {other}, back after {4 * strength:.1f} s")
        were_serving = self.kill_nodes([number, other])
        time.sleep(4 * strength)
        for one in (other, number):
            self.cluster.nodes[one].start()
        return were_serving

    def kill_all(self, _: int, strength: float) -> bool:
        self.say("kill all nodes")
        were_serving = self.kill_nodes(self.cluster.nodes)
        self.start_all(strength)
        return were_serving

    def start_all(self, seconds_apart: float, last: int | None = None) -> None:
        nodes = self.rng.sample(list(self.cluster.nodes.values()), len(self.cluster.nodes))
        for node in sorted(nodes, key=lambda node: node.number == last):
            node.start()
            time.sleep(seconds_apart)

    def lose_power(self, number: int, strength: float) -> bool:
        return is_any_journaled(self.power_failure(number, strength, rolls=0))

    def stall_and_lose_power(self, number: int, strength: float) -> bool:
        return any(loss.topic == compacted.TOPIC and loss.is_hole for loss in self.power_failure(number, strength, rolls=3))

    def power_failure(self, number: int, strength: float, rolls: int) -> list[Loss]:
        """Only while every replica is in sync: one that has the only copy may not lose it."""
        node = self.cluster.nodes[number]
        self.await_in_sync()
        self.power.stall([node], compacted.TOPIC, rolls)
        losses = self.power.cut([node])
        self.say(f"node {number} loses power, and bytes of {len(losses)} segments; back after {4 * strength:.1f} s")
        time.sleep(4 * strength)
        node.start()
        self.await_in_sync()
        # A later wipe would mend a hole before the replicas are compared at the end.
        code, out, _ = self.cluster.run("verify", compacted.TOPIC, "--quiet", seconds=PATIENCE)
        if code == 3:
            self.wrong.append(f"replicas: after the power failure of node {number}: {out.decode(errors='replace').splitlines()[:1]}")
        return losses

    def pause(self, number: int, strength: float, why: str = "") -> bool:
        node = self.cluster.nodes[number]
        self.say(f"stop node {number}{why} for {14 * strength:.1f} s")
        node.pause()
        was_noticed = self.falls_out_of_sync([number], 14 * strength)
        node.resume()
        return was_noticed

    def pause_leader(self, number: int, strength: float) -> bool:
        partition = self.rng.randrange(4)
        leader = self.cluster.leader(TOPIC, partition)
        return self.pause(leader or number, strength, f", leader of partition {partition},") and leader is not None

    def stop(self, number: int, strength: float, why: str = "") -> bool:
        node = self.cluster.nodes[number]
        self.cluster.await_ready([number])
        self.say(f"SIGTERM to node {number}{why}, back after {3 * strength:.1f} s")
        has_ended = self.end_in_order(node)
        time.sleep(3 * strength)
        node.start()
        return has_ended

    def end_in_order(self, node: Node) -> bool:
        code = node.stop()
        if code != 0:
            self.wrong.append(f"node {node.number} ended with {code} after SIGTERM: {tail(node.out, 2_000)}")
        return code == 0

    def roll(self, _number: int, _strength: float) -> bool:
        """As an administrator does it: the next one when this one is back."""
        stopped = []
        for number in self.cluster.nodes:
            self.cluster.await_ready()
            stopped.append(self.stop(number, 0, " of all"))
        self.cluster.await_ready()
        return all(stopped)

    def wipe(self, number: int, _: float) -> bool:
        """Only while every replica is in sync: one that has the only copy may not lose it."""
        node = self.cluster.nodes[number]
        self.await_in_sync()
        self.say(f"kill node {number} and wipe its disk")
        before = node.directory_id()
        node.kill()
        node.wipe()
        node.start()
        self.take_back(number)
        return node.directory_id() != before

    def take_back(self, wiped: int) -> None:
        self.await_in_sync()
        if wiped <= self.cluster.voters:
            self.cluster.give_vote(wiped)

    def fill(self, number: int, strength: float) -> bool:
        node = self.cluster.nodes[number]
        self.say(f"fill the disk of node {number} for {8 * strength:.1f} s")
        deadline, logged = time.monotonic() + 8 * strength, node.out.stat().st_size
        while time.monotonic() < deadline and node.is_running():
            node.fill()
            time.sleep(0.2)
        # Whether it has ended by then is its own affair: it may not have written anything.
        code = node.process.poll()
        node.kill()
        node.drain()
        self.say(f"room again; node {number} {'had not ended' if code is None else f'had ended with {code}'}")
        node.start()
        return FULL_DISK.search(node.out.read_bytes(), logged) is not None

    def cut(self, what: str, numbers: list[int], links: list[tuple[int, int]], strength: float) -> bool:
        self.say(f"{what} for {14 * strength:.1f} s")
        for link in links:
            self.cluster.network.cut(*link)
        was_noticed = self.falls_out_of_sync(numbers, 14 * strength)
        self.cluster.network.mend()
        return was_noticed

    def cut_off(self, number: int, strength: float) -> bool:
        return self.cut(f"cut node {number} off", [number], both_ways(number, [*self.others(number), CLIENTS]), strength)

    def cut_from_nodes(self, number: int, strength: float) -> bool:
        return self.cut(f"cut node {number} from the other nodes, not from clients", [number], both_ways(number, self.others(number)), strength)

    def mute(self, number: int, strength: float) -> bool:
        links = [(number, other) for other in self.others(number)]
        return self.cut(f"nothing from node {number} arrives at other nodes", [number], links, strength)

    def deaf(self, number: int, strength: float) -> bool:
        links = [(other, number) for other in self.others(number)]
        return self.cut(f"nothing from other nodes arrives at node {number}", [number], links, strength)

    def cut_pair(self, number: int, strength: float) -> bool:
        other = self.rng.choice(self.others(number))
        return self.cut(f"cut nodes {number} and {other} from each other", [number, other], both_ways(number, [other]), strength)

    def cut_and_kill(self, number: int, strength: float) -> bool:
        """While a node is alone, another one is killed: the first may know less than was acknowledged since."""
        victim = self.rng.choice(self.others(number))
        self.say(f"cut node {number} from the other nodes, then kill node {victim}, back together after {19 * strength:.1f} s")
        for link in both_ways(number, self.others(number)):
            self.cluster.network.cut(*link)
        was_noticed = self.falls_out_of_sync([number], 14 * strength)
        was_serving = self.kill_nodes([victim])
        time.sleep(5 * strength)
        self.cluster.network.mend()
        self.cluster.nodes[victim].start()
        return was_noticed and was_serving

    def heal(self) -> None:
        self.cluster.network.mend()
        for node in self.cluster.nodes.values():
            node.resume()
            node.drain()
        self.look_after()
        self.await_in_sync()


class DurableStorm(Storm):
    """Power failures of the whole site."""

    def possible_kinds(self) -> list[Kind]:
        return [self.all_lose_power_and_one_its_disk, self.all_lose_power]

    def cut_all_power(self) -> bool:
        nodes = list(self.cluster.nodes.values())
        self.power.stall(nodes, compacted.TOPIC, rolls=0)
        time.sleep(self.rng.uniform(0, 0.5))
        losses = self.power.cut(nodes)
        self.say(f"all nodes lose power, and bytes of {len(losses)} segments")
        return is_any_journaled(losses)

    def all_lose_power(self, _: int, strength: float) -> bool:
        has_lost = self.cut_all_power()
        self.start_all(4 * strength)
        self.cluster.await_ready()
        return has_lost

    def all_lose_power_and_one_its_disk(self, number: int, strength: float) -> bool:
        self.await_in_sync()
        has_lost = self.cut_all_power()
        self.say(f"node {number} loses its disk")
        self.cluster.nodes[number].wipe()
        # The node that registers last becomes the last leader of its partitions.
        self.start_all(4 * strength, last=self.rng.choice([number, number, None]))
        self.take_back(number)
        return has_lost


class MixedStorm(Storm):
    """Both programs are among the voters at all times."""

    def possible_kinds(self) -> list[Kind]:
        return [*super().possible_kinds(), self.replace, self.kill_and_replace, self.kill_and_replace]

    def strike(self, kind: Kind, number: int, strength: float, gap: float) -> None:
        """Kafka takes longer to start than a fault lasts, so most faults wait for it: otherwise it would hardly ever serve."""
        if gap > 0.5:
            self.cluster.await_ready()
        super().strike(kind, number, strength, gap)

    def power_failure(self, _: int, strength: float, rolls: int) -> list[Loss]:
        """Only of klamm, because Kafka keeps the hole that it leaves in a compacted log."""
        numbers = [node.number for node in self.cluster.nodes.values() if node.program == KLAMM]
        return super().power_failure(self.rng.choice(numbers), strength, rolls)

    def replaceable(self, number: int) -> MixedNode:
        """This node, unless it is the only voter with its program."""
        node = self.cluster.nodes[number]
        others = [voter for voter in self.cluster.controllers if voter is not node]
        return self.rng.choice(others) if node.is_voter and all(voter.program != node.program for voter in others) else node

    def start_other_program(self, node: MixedNode) -> None:
        # Kafka's syncs are not noted.
        self.power.disks[node].write_back()
        node.program = KLAMM if node.program == KAFKA else KAFKA
        self.say(f"now {self.cluster.state()}")
        node.start()

    def replace(self, number: int, _: float) -> bool:
        node = self.replaceable(number)
        self.cluster.await_ready([node.number])
        self.say(f"SIGTERM to node {node.number}, to replace its program")
        has_ended = self.end_in_order(node)
        self.start_other_program(node)
        return has_ended

    def kill_and_replace(self, number: int, strength: float) -> bool:
        node = self.replaceable(number)
        self.say(f"kill node {node.number}, to replace its program after {4 * strength:.1f} s")
        was_serving = self.kill_nodes([node.number])
        time.sleep(4 * strength)
        self.start_other_program(node)
        return was_serving
