"""A cluster of real processes that are killed, stopped, cut off from each other, filled up and wiped while clients
work. Nothing that was acknowledged with acks=all is lost, doubled or out of order; readers see one log; commits never
go back; transactions are seen whole or not at all; in the end all replicas hold the same bytes, and `klamm verify` finds nothing.

After each fault of the first case, all work must complete: see `convergence`. The same holds for those of `long_faults`, of which a
sample has two.

The same holds where some nodes run Apache Kafka, and a node's program is replaced as a further kind of fault. A sample leaves that out.

The plan of faults follows from a seed, which is printed. For a longer run:

    SEED=7                the plan of an earlier run
    CHAOS_FAULTS=100      faults of the first case (9), and of the mixed cluster (100)
    CHAOS_KAFKA=3.9.1     the release of Kafka in the mixed cluster (4.4.0)
    CHAOS_KINDS=wipe,kill only these kinds of them
    CHAOS_ROUNDS=10       rounds of reassignments of the second
    CHAOS_RECORDS=1000000 go on, with further faults, until so many records are acknowledged
    CHAOS_RATE=2500       records a second of each of the producers
    CHAOS_KEEP=DIR        leave all directories and logs there
"""

import collections
import contextlib
import functools
import os
import random
import re
import shutil
import subprocess
import threading
import time
from pathlib import Path

import history
import long_faults
import transacted
from convergence import Convergence
from harness import HERE, PEERS_HOME, Mismatch, expect, klamm, klamm_out, run_klamm, shorten, tail, wait_until
from history import History, value
from mixed import Kafka, Klamm, Layout, MixedCluster
from nodes import CLIENTS, PATIENCE, Cluster
from transacted import Transacted

TOPIC = "stormy"
TRANSACTED, TRANSACTED_PARTITIONS, TRANSACTORS = "transacted", 2, (21, 22, 23)
KLAMM_PRODUCER = 9
PYTHON_PRODUCERS = {1: (), 2: ("compression.codec=lz4", "linger.ms=20"), 3: ("compression.codec=zstd", "batch.num.messages=50")}
SETTINGS = ["min.insync.replicas=2", "default.replication.factor=3", "offsets.topic.num.partitions=4", "replica.lag.time.max.ms=5000",
            "transaction.state.log.num.partitions=4", "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
            "group.initial.rebalance.delay.ms=500", "log.retention.check.interval.ms=10000"]
FAULTS = int(os.environ.get("CHAOS_FAULTS", "9"))
MIXED_FAULTS = int(os.environ.get("CHAOS_FAULTS", "100"))
KAFKA, KLAMM = Kafka(os.environ.get("CHAOS_KAFKA", "4.4.0")), Klamm()
SEED = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
ROUNDS = int(os.environ.get("CHAOS_ROUNDS", "1"))
RECORDS = int(os.environ.get("CHAOS_RECORDS", "0"))
RATE = os.environ.get("CHAOS_RATE", "500")
# Keys and values by offset.
Records = dict[int, tuple[bytes, bytes]]


class Clients:
    """Processes among the clients, each with a file of what it saw."""

    def __init__(self, cluster, partitions):
        self.cluster, self.partitions = cluster, partitions
        self.folder = cluster.folder / "clients"
        self.folder.mkdir()
        self.running = {}
        self.titles = []
        self.locked_up = []

    def spawn(self, title, words):
        self.titles.append(title)
        with open(self.folder / title, "wb") as seen, open(self.folder / f"{title}.err", "wb") as talk:
            self.running[title] = subprocess.Popen([*self.cluster.network.inside(CLIENTS), *map(str, words)], stdin=subprocess.PIPE,
                                                   stdout=seen, stderr=talk, start_new_session=True)

    def start(self, title, kind, *words, topic=TOPIC):
        self.spawn(title, [PEERS_HOME / "python/bin/python", HERE / "drivers/chaos_clients.py", kind, self.cluster.bootstrap, topic, *words])

    def start_all(self):
        for identity, words in PYTHON_PRODUCERS.items():
            self.start(f"producer-{identity}", "produce", self.partitions, identity, RATE, *words)
        self.spawn("producer-klamm", [klamm(), "produce", TOPIC, "-p", 0, "--report", "-b", self.cluster.bootstrap, "--timeout", "120s", "-X", "delivery.timeout.ms=300000"])
        self.feeder = Feeder(self.running["producer-klamm"].stdin)
        self.start("reader", "read", self.partitions)
        self.join("group-1")
        self.join("group-2")
        self.spawn("own-1", self.own_member())
        self.start("watcher-group", "watch", self.partitions, "group")
        self.start("watcher-own", "watch", self.partitions, "own")
        for identity in TRANSACTORS:
            self.start(f"transactor-{identity}", "transact", TRANSACTED_PARTITIONS, identity, topic=TRANSACTED)

    def join(self, title):
        self.start(title, "group", "group")

    def own_member(self):
        return [klamm(), "consume", TOPIC, "-g", "own", "-u", "-f", "r %p %o %s\\n", "-b", self.cluster.bootstrap, "--timeout", "120s"]

    def churn(self, turn):
        """One member of each group is killed or leaves; another one comes."""
        for group, start in (("group", self.join), ("own", lambda title: self.spawn(title, self.own_member()))):
            members = [title for title in self.running if title.startswith(f"{group}-")]
            start(f"{group}-{len(self.titles)}")
            if turn % 2 and len(members) > 1:
                self.running.pop(members[0]).kill()
            elif len(members) > 1:
                self.leave(members[0])

    def end(self, title, seconds=PATIENCE):
        """Whoever takes a line ends by it, ours by a signal."""
        process = self.running.pop(title)
        if title.startswith("own-"):
            process.terminate()
        elif title == "producer-klamm":
            self.feeder.end()
        elif process.poll() is None:
            process.stdin.write(b"end\n")
            process.stdin.close()
        try:
            return process.wait(seconds)
        except subprocess.TimeoutExpired:
            is_locked_up = locks_itself_up(process)
            process.kill()
            if is_locked_up:
                self.locked_up.append(title)
                return process.wait() and None
            raise Mismatch(f"{title} did not end within {seconds} s: {self.tail(title)}") from None

    def leave(self, title):
        """In the middle of faults a member may wait for a coordinator that is not there: then it is killed."""
        try:
            self.end(title, 30)
        except Mismatch as error:
            print(f"        killed: {error}", flush=True)

    def tail(self, title):
        return tail(self.folder / title) + tail(self.folder / f"{title}.err")

    def end_like(self, prefix, seconds=PATIENCE):
        codes = {title: self.end(title, seconds) for title in [title for title in self.running if title.startswith(prefix)]}
        bad = {title: (code, self.tail(title)) for title, code in codes.items() if code not in (0, None)}
        if bad:
            raise Mismatch(f"clients that ended badly: {bad}")

    def check(self):
        """Nobody has ended without being told."""
        ended = {title: (process.returncode, self.tail(title)) for title, process in self.running.items() if process.poll() is not None}
        if ended:
            raise Mismatch(f"clients that ended by themselves: {ended}")

    def acknowledged(self):
        """How many acknowledgements have been written down so far, about."""
        count = sum(line.startswith("+") for identity in PYTHON_PRODUCERS for line in self.lines(f"producer-{identity}"))
        return count + sum(1 for _ in self.lines("producer-klamm"))

    def lines(self, title):
        with open(self.folder / title, encoding="utf-8", errors="replace") as seen:
            yield from seen

    def close(self):
        for process in self.running.values():
            process.kill()


def locks_itself_up(process):
    """librdkafka #5476: its main thread has a partition's lock and waits for the client's, a broker's thread the other way round.
    Seen by their stacks, where there is a debugger."""
    if not shutil.which("gdb"):
        return False
    with contextlib.suppress(subprocess.TimeoutExpired):
        stacks = subprocess.run(["gdb", "-p", str(process.pid), "-batch", "-ex", "thread apply all bt 14"], capture_output=True, text=True, timeout=60)
        threads = stacks.stdout.split("\nThread ")
        waits = [thread for thread in threads if "rwlock_wrlock" in thread and "rd_kafka_toppar_handle_OffsetForLeaderEpoch" in thread]
        holds = [thread for thread in threads if "mutex_lock" in thread and "rd_kafka_toppar_forget_leader" in thread]
        return bool(waits and holds)
    return False


class Feeder:
    """Gives records to a `klamm produce`, one a line."""

    def __init__(self, stdin):
        self.stdin, self.number, self.over = stdin, 0, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        try:
            while not self.over.wait(0.05):
                lines = b"".join(value(KLAMM_PRODUCER, number) + b"\n" for number in range(self.number, self.number + 25))
                self.number += 25
                self.stdin.write(lines)
                self.stdin.flush()
            self.stdin.close()
        except OSError:
            pass

    def end(self):
        self.over.set()
        self.thread.join(PATIENCE)


class Storm:
    """Faults, one after the other: which, where and for how long is the seed's."""

    def __init__(self, cluster, rng):
        self.cluster, self.rng = cluster, rng
        self.began = time.monotonic()
        self.counts = collections.Counter()
        self.wrong = []
        self.kinds = self.kinds_anywhere()
        if not cluster.why_no_networks:
            self.kinds += [self.cut_off, self.cut_from_nodes, self.mute, self.deaf, self.cut_pair, self.cut_and_kill]
        if not cluster.why_no_disks:
            self.kinds += [self.fill]
        if wanted := os.environ.get("CHAOS_KINDS"):
            self.kinds = [kind for kind in self.kinds if kind.__name__ in wanted.split(",")]

    def kinds_anywhere(self):
        return [self.kill, self.kill_leader, self.kill_controller, self.kill_two, self.kill_all, self.pause, self.pause_leader,
                self.stop, self.roll, self.wipe]

    def plan(self, count):
        """Every kind before one comes again."""
        kinds = []
        while len(kinds) < count:
            kinds += self.rng.sample(self.kinds, len(self.kinds))
        return [(kind, self.rng.choice(list(self.cluster.nodes)), self.rng.uniform(0.2, 1) ** 2, self.rng.uniform(0.1, 2)) for kind in kinds[:count]]

    def strike(self, kind, number, strength, gap):
        self.counts[kind.__name__] += 1
        kind(number, strength)
        self.look_after()
        time.sleep(gap)

    def say(self, what):
        print(f"        {time.monotonic() - self.began:6.1f} s  {what}", flush=True)

    def hold(self, seconds):
        time.sleep(seconds)

    def look_after(self):
        """Whoever ended without being told is a finding, and is started again."""
        for node in self.cluster.nodes.values():
            if not node.is_running():
                self.wrong.append(node.exit_report())
                node.start()

    def others(self, number):
        return [other for other in self.cluster.nodes if other != number]

    def kill(self, number, strength, why=""):
        node = self.cluster.nodes[number]
        self.say(f"kill node {number}{why}, back after {4 * strength:.1f} s")
        node.kill()
        self.hold(4 * strength)
        node.start()

    def kill_leader(self, number, strength):
        partition = self.rng.randrange(4)
        self.kill(self.cluster.leader(TOPIC, partition) or number, strength, f", leader of partition {partition}")

    def kill_controller(self, number, strength):
        self.kill(self.cluster.active_controller() or number, strength, ", active controller")

    def kill_two(self, number, strength):
        other = self.rng.choice(self.others(number))
        self.say(f"kill nodes {number} and {other}, back after {4 * strength:.1f} s")
        for one in (number, other):
            self.cluster.nodes[one].kill()
        self.hold(4 * strength)
        for one in (other, number):
            self.cluster.nodes[one].start()

    def kill_all(self, _, strength):
        self.say("kill all nodes")
        for node in self.cluster.nodes.values():
            node.kill()
        for node in self.rng.sample(list(self.cluster.nodes.values()), len(self.cluster.nodes)):
            node.start()
            self.hold(strength)

    def pause(self, number, strength, why=""):
        node = self.cluster.nodes[number]
        self.say(f"stop node {number}{why} for {14 * strength:.1f} s")
        node.pause()
        self.hold(14 * strength)
        node.resume()

    def pause_leader(self, number, strength):
        partition = self.rng.randrange(4)
        self.pause(self.cluster.leader(TOPIC, partition) or number, strength, f", leader of partition {partition},")

    def stop(self, number, strength, why=""):
        node = self.cluster.nodes[number]
        self.cluster.await_ready([number])
        self.say(f"SIGTERM to node {number}{why}, back after {3 * strength:.1f} s")
        self.end_in_order(node)
        self.hold(3 * strength)
        node.start()

    def end_in_order(self, node):
        code = node.stop()
        if code != 0:
            self.wrong.append(f"node {node.number} ended with {code} after SIGTERM: {tail(node.out, 2_000)}")

    def roll(self, _, strength):
        """As an administrator does it: the next one when this one is back."""
        for number in self.cluster.nodes:
            self.cluster.await_ready()
            self.stop(number, 0, " of all")
        self.cluster.await_ready()

    def wipe(self, number, _):
        """Only while every replica is in sync: one that has the only copy may not lose it."""
        node = self.cluster.nodes[number]
        self.cluster.await_ready()
        self.cluster.await_whole()
        self.say(f"kill node {number} and wipe its disk")
        node.kill()
        node.wipe()
        node.start()
        self.cluster.await_ready()
        self.cluster.await_whole()
        if number <= self.cluster.voters:
            self.cluster.give_vote(number)

    def fill(self, number, strength):
        node = self.cluster.nodes[number]
        self.say(f"fill the disk of node {number} for {8 * strength:.1f} s")
        deadline = time.monotonic() + 8 * strength
        while time.monotonic() < deadline and node.is_running():
            node.fill()
            time.sleep(0.2)
        # Whether it has ended by then is its own affair: it may not have written anything.
        code = node.process.poll()
        node.kill()
        node.drain()
        self.say(f"room again; node {number} {'had not ended' if code is None else f'had ended with {code}'}")
        node.start()

    def cut(self, what, pairs, strength):
        self.say(f"{what} for {14 * strength:.1f} s")
        for sender, receiver in pairs:
            self.cluster.network.cut(sender, receiver)
        self.hold(14 * strength)
        self.cluster.network.mend()

    def cut_off(self, number, strength):
        others = [*self.others(number), CLIENTS]
        self.cut(f"cut node {number} off", [(number, other) for other in others] + [(other, number) for other in others], strength)

    def cut_from_nodes(self, number, strength):
        others = self.others(number)
        self.cut(f"cut node {number} from the other nodes, not from clients", [(number, other) for other in others] + [(other, number) for other in others], strength)

    def mute(self, number, strength):
        self.cut(f"nothing from node {number} arrives at other nodes", [(number, other) for other in self.others(number)], strength)

    def deaf(self, number, strength):
        self.cut(f"nothing from other nodes arrives at node {number}", [(other, number) for other in self.others(number)], strength)

    def cut_pair(self, number, strength):
        other = self.rng.choice(self.others(number))
        self.cut(f"cut nodes {number} and {other} from each other", [(number, other), (other, number)], strength)

    def cut_and_kill(self, number, strength):
        """While a node is alone, another one is killed: the first may know less than was acknowledged since."""
        others = self.others(number)
        victim = self.rng.choice(others)
        self.say(f"cut node {number} from the other nodes, then kill node {victim}, back together after {10 * strength:.1f} s")
        for other in others:
            self.cluster.network.cut(number, other)
            self.cluster.network.cut(other, number)
        self.hold(5 * strength)
        self.cluster.nodes[victim].kill()
        self.hold(5 * strength)
        self.cluster.network.mend()
        self.cluster.nodes[victim].start()

    def heal(self):
        self.cluster.network.mend()
        for node in self.cluster.nodes.values():
            node.resume()
            node.drain()
        self.look_after()
        self.cluster.await_ready()
        self.cluster.await_whole()


class MixedStorm(Storm):
    """Both programs are among the voters at all times."""

    def kinds_anywhere(self):
        return [*super().kinds_anywhere(), self.replace, self.kill_and_replace, self.kill_and_replace]

    def strike(self, kind, number, strength, gap):
        """Kafka takes longer to start than a fault lasts, so most faults wait for it: otherwise it would hardly ever serve."""
        if gap > 0.5:
            self.cluster.await_ready()
        super().strike(kind, number, strength, gap)

    def replaceable(self, number):
        """This node, unless it is the only voter with its program."""
        node = self.cluster.nodes[number]
        others = [voter for voter in self.cluster.controllers if voter is not node]
        return self.rng.choice(others) if node.is_voter and all(voter.program != node.program for voter in others) else node

    def start_other_program(self, node):
        node.program = KLAMM if node.program == KAFKA else KAFKA
        self.say(f"now {self.cluster.state()}")
        node.start()

    def replace(self, number, _):
        node = self.replaceable(number)
        self.cluster.await_ready([node.number])
        self.say(f"SIGTERM to node {node.number}, to replace its program")
        self.end_in_order(node)
        self.start_other_program(node)

    def kill_and_replace(self, number, strength):
        node = self.replaceable(number)
        self.say(f"kill node {node.number}, to replace its program after {4 * strength:.1f} s")
        node.kill()
        self.hold(4 * strength)
        self.start_other_program(node)


class Mover(threading.Thread):
    """Moves partitions from nodes to nodes, at random, as long as it is let."""

    def __init__(self, cluster, partitions, seed, at_once):
        super().__init__(daemon=True)
        self.cluster, self.partitions, self.at_once = cluster, partitions, at_once
        self.rng = random.Random(seed)
        self.over = threading.Event()
        self.done, self.refused, self.last = 0, 0, ""

    def run(self):
        while not self.over.is_set():
            self.move()
            self.over.wait(1)

    def move(self):
        moved = self.rng.sample(range(self.partitions), self.at_once)
        targets = [f"{TOPIC}:{partition}={','.join(map(str, self.rng.sample(list(self.cluster.nodes), 3)))}" for partition in moved]
        code, _, err = self.cluster.run("reassign", "run", *targets, seconds=PATIENCE)
        if code == 0:
            self.done += len(moved)
        else:
            self.refused, self.last = self.refused + 1, err.decode(errors="replace")

    def end(self):
        self.over.set()
        self.join(2 * PATIENCE)
        wait_until("no reassignment is under way", lambda: self.cluster.run("reassign", "status")[0] == 0, PATIENCE)


def mixed_cluster(folder, count, settings, **options):
    """Kafka formats the directories, with dynamic voters so that a wiped one can get its vote back. Every other node runs klamm."""
    settings = [*settings, "log.cleaner.dedupe.buffer.size=4194304"]
    cluster = MixedCluster(folder, KAFKA, Layout(voters="dynamic"), count, settings, **options)
    for node in list(cluster.nodes.values())[1::2]:
        node.program = KLAMM
    return cluster


def run(world, title, count, partitions, moving, storm_of, make_cluster=Cluster, make_storm=Storm, more_findings=lambda _: []):
    """A whole run: a cluster, its clients, faults, and the judgement."""
    seed = SEED
    print(f"        seed {seed}", flush=True)
    rng = random.Random(seed)
    folder = Path(os.environ.get("CHAOS_KEEP", world.folder)) / f"chaos-{title}-{seed}"
    # A disk gets about 10 MiB a minute, and a hundred faults can take an hour.
    disk_mib = int(os.environ.get("CHAOS_DISK_MIB", "512" if world.sample else "2048"))
    cluster = make_cluster(folder, count, settings=SETTINGS, disk_mib=disk_mib)
    clients = None
    try:
        for missing, why in (("partitions of the network", cluster.why_no_networks), ("full disks", cluster.why_no_disks)):
            if why:
                print(f"SKIPPED  {missing}: this machine cannot make them: {why}", flush=True)
        cluster.start()
        cluster.must("topics", "create", TOPIC, "-p", partitions, "-r", 3, "--config", "min.insync.replicas=2", *cluster.topic_flags,
                     "--config", "segment.bytes=1048576")
        cluster.must("topics", "create", TRANSACTED, "-p", TRANSACTED_PARTITIONS, "-r", 3, *cluster.topic_flags)
        clients = Clients(cluster, partitions)
        clients.start_all()
        wait_until("acknowledged records", lambda: clients.acknowledged() > 100, PATIENCE)
        storm = make_storm(cluster, rng)
        mover = Mover(cluster, partitions, seed, moving)
        mover.start()
        storm_of(storm, clients)
        storm.heal()
        storm.say("all nodes are back, and all replicas in sync")
        mover.end()
        storm.say("the last partition has moved")
        wrong = storm.wrong + conclude(cluster, clients, storm, mover) + more_findings(cluster)
        if wrong:
            raise findings(wrong, seed)
    finally:
        if clients:
            clients.close()
        if "CHAOS_KEEP" in os.environ and cluster.disks:
            subprocess.run(["cp", "-a", "--sparse=always", folder, f"{folder}-kept"], check=False)
        cluster.close()


def findings(wrong, seed):
    return Mismatch("\n    ".join([f"{len(wrong)} findings, seed {seed}", *(shorten(line, 2_400) for line in history.shortened(wrong))]))


def conclude(cluster, clients, storm, mover):
    """Everybody comes to the end in order; then what they saw is held against the log, and the replicas against each other."""
    clients.check()
    clients.end_like("producer-", 330)
    clients.end_like("transactor-")
    for group in ("group", "own"):
        wait_until(f"group {group} has read all", lambda group=group: lag(cluster, group) == 0, PATIENCE)
    for prefix in ("group-", "own-", "reader", "watcher-"):
        clients.end_like(prefix)
    storm.say("the clients have come to their ends")
    judged = judge(cluster, clients)
    violations = judged.violations()
    total = judged.acknowledged_count()
    print(f"        {total:,} records acknowledged, {judged.given_up} given up, {sum(map(len, judged.log.values())):,} in the log; "
          f"{sum(storm.counts.values())} faults: {', '.join(f'{count} {kind}' for kind, count in sorted(storm.counts.items()))}; "
          f"{mover.done} partitions moved ({mover.refused} commands in vain); {len(violations)} violations", flush=True)
    if clients.locked_up:
        print(f"        locked up by librdkafka itself (#5476), and killed: {', '.join(clients.locked_up)}", flush=True)
    if judged.sent_again:
        print(f"        {judged.sent_again} records sent again by librdkafka under a new epoch", flush=True)
    for why in judged.ended:
        print(f"        a producer could not go on: {why}", flush=True)
    violations += transaction_violations(cluster, clients, [f"transactor-{identity}" for identity in TRANSACTORS])
    if judged.given_up:
        violations.append(f"given-up: {judged.given_up} records were not acknowledged within 300 s")
    return violations + replicas(cluster)


def lag(cluster, group):
    rows = cluster.ask("groups", "lag", group, "--total")
    return rows[0]["lag"] if rows else None


def judge(cluster, clients):
    judged = History(strict={KLAMM_PRODUCER}, has_stale_reads=isinstance(cluster, MixedCluster))
    for identity in PYTHON_PRODUCERS:
        judged.producer(f"producer-{identity}", clients.lines(f"producer-{identity}"))
    judged.sent[KLAMM_PRODUCER] = clients.feeder.number
    # Its reports do not name the records; batches may be reported in another order than they were sent in.
    reported = [int(line.split()[2]) for line in clients.lines("producer-klamm") if line.endswith("\n")]
    known = iter(sorted(offset for offset in reported if offset >= 0))
    for number, offset in enumerate(reported):
        judged.acknowledge(KLAMM_PRODUCER, 0, next(known) if offset >= 0 else offset, number)
    judged.reader("reader", clients.lines("reader"), is_to_the_end="reader" not in clients.locked_up)
    for title in clients.titles:
        if title.startswith(("group-", "own-")):
            judged.member(title.split("-")[0], title, clients.lines(title))
        elif title.startswith("watcher-"):
            judged.watcher(title.split("-")[1], title, clients.lines(title))
    whole_log(cluster, judged)
    return judged


def whole_log(cluster, judged):
    reads = []
    for line in cluster.must("consume", TOPIC, "-e", "-f", "%p %o %x %y %s\\n", seconds=PATIENCE).splitlines():
        partition, offset, producer, epoch, held = line.split(b" ", 4)
        identity, number = map(int, held.split(b" ", 2)[:2])
        if held != value(identity, number):
            judged.found.append(f"said: the last reader: damaged record at {partition}:{offset}: {held[:60]!r}")
        reads.append((int(partition), int(offset), (identity << history.SHIFT) + number, (int(producer), int(epoch))))
    judged.whole_log(reads)


def transaction_violations(cluster, clients, titles):
    """Once the last one is over, that of a client which gave it up too."""
    states = [f"--state={state}" for state in ("Ongoing", "PrepareCommit", "PrepareAbort")]
    wait_until("no transaction is open", lambda: cluster.ask("transactions", "list", *states) == [], PATIENCE)
    judged = Transacted()
    for title in titles:
        judged.client(title, clients.lines(title))
    lines = cluster.must("consume", TRANSACTED, "-e", "-f", "%p %o %s\\n", seconds=PATIENCE).splitlines()
    reads = (tuple(map(int, line.split(b" ", 4)[:4])) for line in lines)
    judged.committed_log((partition, offset, (identity << history.SHIFT) + number) for partition, offset, identity, number in reads)
    for client, partition in markers_skipped_by_kafka(node.out for node in cluster.nodes.values()):
        print(f"        Apache Kafka skipped a marker of {client} in partition {partition} (KAFKA-20734)", flush=True)
        judged.excuse_skipped_marker(client, partition)
    violations = judged.violations()
    print(f"        transactions: {', '.join(f'{judged.count(end):,} {end}' for end in transacted.ENDS)}; "
          f"{judged.interleaved():,} with others' records between their own; {len(violations)} violations", flush=True)
    if not judged.count(transacted.COMMITTED):
        violations.append("no transaction was committed")
    return violations


def markers_skipped_by_kafka(logs):
    """Kafka 4.4 takes a partition without a leader for deleted, and logs that. Yields transactional IDs and partitions."""
    skipped = re.compile(r"find leader endpoint for partitions (.*) while trying to send transaction markers for (\S+),")
    for log in logs:
        for partitions, client in skipped.findall(log.read_text(errors="replace")):
            for partition in re.findall(rf"{TRANSACTED}-(\d+)", partitions):
                yield client, int(partition)


def replicas(cluster):
    """After a stop in order every directory is sound, and the logs of a partition are the same bytes. Each node trims and
    compacts internal topics by itself, so those need only have the same records."""
    found = []
    assigned = {f"{topic}-{number}": part["replicas"] for (topic, number), part in (cluster.partitions() or {}).items()}
    for node, code in cluster.stop_all().items():
        if code != 0:
            found.append(f"node {node.number} ended with {code} after SIGTERM: {tail(node.out, 2_000)}")
    for node in cluster.nodes.values():
        code, out, err = run_klamm("verify", node.directory, seconds=PATIENCE, env=cluster.env)
        if code != 0:
            found.append(f"verify of node {node.number}: exit {code}: {(out + err).decode(errors='replace')}")
    found += cluster.faults()
    for partition, numbers in assigned.items():
        held = {number: cluster.nodes[number].log_bytes(partition) for number in numbers}
        if None in held.values():
            found.append(f"replicas of {partition}: nothing on nodes {[number for number, log in held.items() if log is None]}")
        elif len(set(held.values())) > 1:
            if not partition.startswith("_"):
                found.append(f"replicas of {partition} differ: {differences(held)}")
                continue
            logs = [committed_records(cluster.nodes[number].directory / partition) for number in numbers]
            if offsets := differing_offsets(logs, is_compacted=not partition.startswith("__share_group_state")):
                found.append(f"replicas of {partition} differ at {len(offsets)} offsets from {offsets[0]}: {differences(held)}")
    return found


def committed_records(folder: Path) -> Records:
    lines = klamm_out("consume", folder, "-e", "-f", "%o %k{hex} %s{hex}\\n", seconds=PATIENCE).splitlines()
    return {int(offset): (key, held) for offset, key, held in (line.split(b" ") for line in lines)}


def differing_offsets(logs: list[Records], is_compacted: bool) -> list[int]:
    """Where the logs of an internal topic differ, but not by trimming or compaction. The last node to stop may have written alone."""
    start = 0 if is_compacted else max(min(log, default=0) for log in logs)
    end = min(max(log, default=-1) for log in logs)
    records = {offset: record for log in logs for offset, record in log.items()}
    needed = {key: offset for offset, (key, _) in sorted(records.items())}.values() if is_compacted else records
    missing = {offset for offset in needed if start <= offset <= end and any(offset not in log for log in logs)}
    changed = {offset for log in logs for offset, record in log.items() if record != records[offset]}
    return sorted(missing | changed)


def differences(held):
    logs = list(held.values())
    shortest = min(map(len, logs))
    first = next((place for place in range(shortest) if len({log[place] for log in logs}) > 1), shortest)
    return f"lengths {({number: len(log) for number, log in held.items()})}, the same up to byte {first}"


def faults_with_convergence(storm, clients, count=FAULTS, kind=Convergence):
    with contextlib.closing(kind(storm.cluster)) as convergence:
        convergence.start()
        all_faults(storm, clients, count, after_each=convergence.await_all)


def all_faults(storm, clients, count=FAULTS, after_each=lambda: None):
    for turn, strike in enumerate(storm.plan(count)):
        storm.strike(*strike)
        after_each()
        if turn % 5 == 4:
            clients.churn(turn)
    while clients.acknowledged() < RECORDS:
        storm.strike(*storm.plan(1)[0])


def bounces(storm, clients):
    """Every other node is bounced, in order and by force, while partitions move."""
    turn = 0
    while turn < ROUNDS or clients.acknowledged() < RECORDS:
        for number in list(storm.cluster.nodes)[turn % 2::2]:
            storm.strike(*storm.rng.choice([(storm.kill, number, 0.5, 1.0), (storm.stop, number, 0.5, 1.0)]))
            storm.cluster.await_ready()
        turn += 1


def sound_checker():
    wrong = history.self_test() + transacted.self_test()
    if wrong:
        raise Mismatch("; ".join(wrong))
    log = {0: (b"a", b"1"), 1: (b"b", b"1"), 2: (b"b", b"2"), 3: (b"c", b"1")}
    for is_compacted, needed in ((True, [0, 2]), (False, [1, 2])):
        shortened = [{offset: record for offset, record in log.items() if offset != lost} for lost in log]
        expect("missing records", [at for other in shortened for at in differing_offsets([log, other], is_compacted)], needed)
        expect("changed records", differing_offsets([log, log | {1: (b"b", b"x")}], is_compacted), [1])


def cases(world, book):
    book.case("the checker finds every violation that is planted", sound_checker)
    if world.target != "klamm":
        return
    book.case("faults of every kind lose, double and reorder nothing", run, world, "faults", 4, 6, 1, faults_with_convergence)
    book.case("nor do bounces while 20 partitions are reassigned", run, world, "bounces", 5, 20, 20, bounces)
    for fault in world.sample.sample(long_faults.FAULTS, 2) if world.sample else long_faults.FAULTS:
        book.case(fault.__doc__, long_faults.run, Path(os.environ.get("CHAOS_KEEP", world.folder)), fault, SEED)
    if world.sample is None:
        book.case(f"nor do faults on a mixed cluster with {KAFKA}", run, world, "mixed", 4, 6, 1,
                  functools.partial(all_faults, count=MIXED_FAULTS), mixed_cluster, MixedStorm)
