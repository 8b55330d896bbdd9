"""A cluster of real processes that are killed, stopped, cut off from each other, filled up, wiped and lose power while
clients work. Nothing that was acknowledged with acks=all is lost, doubled or out of order; readers see one log; commits never
go back; transactions are seen whole or not at all; in the end all replicas hold the same bytes, and `klamm verify` finds nothing.

`--only` selects a case:

    every kind   The faults of `storms`. After each, all work must complete: see `convergence`. A sample includes a power failure.
    bounces      Restarts while 20 partitions move.
    durable      Power failures of all nodes, half of them with a lost disk. A sample has this case or the next.
    saved        The same with --no-sync: see `site_failures`. The most complete replica must lead, and a record that any replica
                 kept must be served or in a .kept file.
    mixed        Some nodes run Apache Kafka, and a killed node's program may be replaced. Only klamm's nodes lose power. A sample
                 leaves it out.

The other cases are those of `long_faults`, of which a sample has two.

- `history` and `transacted` check what the clients saw. A compacted topic with a segment each second must end with the last value of
  each key. `replicas` compares the files with a parser of its own, once all replicas have reached the same offset.
- A member of a group must have printed every record below an offset that the group has committed. It must not end by itself, and must
  exit with 0 when it is told to leave.
- A fault counts when it takes effect: a killed node was serving, an isolated one left an ISR, a segment lost bytes. A kind without an
  effect is repeated up to four times, and then fails the run, except in a sample. A partition must move, and the cleaner must remove
  a record.

For power failures, a preloaded library notes each file's length at every sync, and can hold the syncs of segments. After the kill,
none, some or all of the rest is cut off or zeroed. Segments and journals can also lose single blocks and keep later ones, and an
overwritten block of a journal can return to an earlier content. Names, truncations and other overwritten bytes always survive.

The checks accept:

- A duplicate under a new producer epoch, if librdkafka had several requests in flight, and the first copy was not acknowledged. The
  limit is 2 % of the records, or 1,000.
- A fatal error of a producer, if its transaction had timed out, if librdkafka aborted one in which nothing was written yet, or if
  Apache Kafka has logged that it rejected the retry of a batch that it had.
- A lost record of a committed transaction, if its acknowledgment has the offset of an aborted record for which librdkafka got no
  answer. librdkafka 2.16 reuses that sequence number, and loses the record on Apache Kafka too.
- A member that exits with 1 when it leaves between two faults, if its only error is that its last commit has failed.
- A client that does not end, if its stacks show that librdkafka waits for its own threads.
- Damage that `verify` finds, if it is in a -stray folder, which no recovery mends.
- A stale committed offset from a replaced coordinator, if no earlier answer was higher, and the last answer has all commits.

The plan of faults follows from a seed, which is printed.

    SEED=7                the plan of an earlier run
    CHAOS_FAULTS=100      faults of the first case (38, or 9 in a sample), of each site (10, or 2), and of the mixed cluster (100)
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
import itertools
import os
import random
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

import compacted
import history
import long_faults
import replicas
import site_failures
import transacted
from convergence import Convergence
from feeder import Feeder
from harness import HERE, PEERS_HOME, Mismatch, World, klamm, shorten, tail, wait_until
from history import History, value
from mixed import Layout, MixedCluster
from nodes import CLIENTS, PATIENCE, Cluster
from power import Power
from storms import KAFKA, KLAMM, TOPIC, DurableStorm, MixedStorm, Storm
from transacted import Transacted

TRANSACTED, TRANSACTED_PARTITIONS, TRANSACTORS = "transacted", 2, (21, 22, 23)
KLAMM_PRODUCER = 9
# With one request in flight, librdkafka has no reason for a new epoch, so none of its duplicates is excused.
STRICT_PRODUCER = 2
PYTHON_PRODUCERS = {1: (), STRICT_PRODUCER: ("compression.codec=lz4", "linger.ms=20", "max.in.flight=1"),
                    3: ("compression.codec=zstd", "batch.num.messages=50")}
SETTINGS = ["min.insync.replicas=2", "default.replication.factor=3", "offsets.topic.num.partitions=4", "replica.lag.time.max.ms=5000",
            "transaction.state.log.num.partitions=4", "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
            "group.initial.rebalance.delay.ms=500", "log.retention.check.interval.ms=10000", "log.cleaner.backoff.ms=1000"]
FAULTS = int(os.environ.get("CHAOS_FAULTS", "0"))
SEED = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
ROUNDS = int(os.environ.get("CHAOS_ROUNDS", "1"))
RECORDS = int(os.environ.get("CHAOS_RECORDS", "0"))
RATE = os.environ.get("CHAOS_RATE", "500")


class Clients:
    """Processes among the clients, each with a file of what it saw."""

    def __init__(self, cluster, partitions):
        self.cluster, self.partitions = cluster, partitions
        self.folder = cluster.folder / "clients"
        self.folder.mkdir()
        self.running = {}
        self.feeders = {}
        self.titles = []
        self.locked_up = []

    def spawn(self, title, words):
        self.titles.append(title)
        with open(self.folder / title, "wb") as seen, open(self.folder / f"{title}.err", "wb") as talk:
            self.running[title] = subprocess.Popen([*self.cluster.network.inside(CLIENTS), *map(str, words)], stdin=subprocess.PIPE,
                                                   stdout=seen, stderr=talk, start_new_session=True)

    def start(self, title, kind, *words, topic=TOPIC):
        self.spawn(title, [PEERS_HOME / "python/bin/python", HERE / "drivers/chaos_clients.py", kind, self.cluster.bootstrap, topic, *words])

    def feed(self, title: str, line: Callable[[int], bytes], lines_per_second: int, *words: object) -> None:
        self.spawn(title, [klamm(), "produce", *words, "-b", self.cluster.bootstrap, "--timeout", "120s", "-X", "delivery.timeout.ms=300000"])
        self.feeders[title] = Feeder(self.running[title], line, lines_per_second)

    def start_all(self):
        for identity, words in PYTHON_PRODUCERS.items():
            self.start(f"producer-{identity}", "produce", self.partitions, identity, RATE, *words)
        self.feed("producer-klamm", functools.partial(value, KLAMM_PRODUCER), 500, TOPIC, "-p", 0, "--report")
        self.feed("producer-compacted", compacted.line, compacted.LINES_PER_SECOND, compacted.TOPIC, *compacted.PRODUCE_FLAGS)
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
        """It may start while all brokers do. A timeout of up to a minute changes nothing after the first connection."""
        return [klamm(), "consume", TOPIC, "-g", "own", "-u", "-f", "r %p %o %s\\n", "-b", self.cluster.bootstrap, "--timeout", "60s"]

    def churn(self, turn):
        """One member of each group is killed or leaves; another one comes."""
        self.check()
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
        elif title in self.feeders:
            self.feeders[title].end()
        elif process.poll() is None:
            process.stdin.write(b"end\n")
            process.stdin.close()
        try:
            return process.wait(seconds)
        except subprocess.TimeoutExpired:
            stacks = stacks_of(process)
            process.kill()
            if locks_itself_up(stacks):
                self.locked_up.append(title)
                return process.wait() and None
            threads = "".join(f"\n    a thread: {stack}" for stack in sorted(set(stacks)))
            raise Mismatch(f"{title} did not end within {seconds} s: {self.tail(title)}{threads}") from None

    def leave(self, title):
        """In the middle of faults a member may wait for a coordinator that is not there: then it is killed."""
        try:
            code = self.end(title, 30)
        except Mismatch as error:
            print(f"        killed: {error}", flush=True)
            return
        # klamm gives up its last commit after ten seconds.
        errors = [line for line in self.lines(f"{title}.err") if line.startswith("error")]
        has_lost_commit = code == 1 and bool(errors) and all("failed to commit offset" in line for line in errors)
        if code not in (0, None) and not has_lost_commit:
            raise Mismatch(f"{title} ended badly, with {code}: {self.tail(title)}")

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


def stacks_of(process: subprocess.Popen[bytes]) -> list[str]:
    """The functions of each thread, from the innermost one on. There are none without a debugger."""
    if not shutil.which("gdb"):
        return []
    try:
        shown = subprocess.run(["gdb", "-p", str(process.pid), "-batch", "-ex", "thread apply all bt 14"],
                               capture_output=True, text=True, timeout=PATIENCE).stdout
    except subprocess.TimeoutExpired:
        return []
    return [" ".join(re.findall(r"^#\d+ +(?:0x\w+ in )?(\w+)", thread, re.MULTILINE)) for thread in shown.split("\nThread ")[1:]]


def locks_itself_up(stacks: list[str]) -> bool:
    """Whether librdkafka waits for its own threads, and not for a broker."""
    # Its #4131 and #4674: after brokers have restarted, a leaked reference keeps a thread from ending.
    if any("rd_kafka_destroy" in stack and "thrd_join" in stack for stack in stacks):
        return True
    # Its #5476: the main thread has a partition's lock and waits for the client's, a broker's thread the other way round.
    waits = any("rwlock_wrlock" in stack and "rd_kafka_toppar_handle_OffsetForLeaderEpoch" in stack for stack in stacks)
    callers = ("rd_kafka_toppar_forget_leader", "rd_kafka_toppar_undelegate")
    holds = any("mutex_lock" in stack and caller in stack for stack in stacks for caller in callers)
    return waits and holds


class Mover(threading.Thread):
    """Moves partitions from nodes to nodes, at random, as long as it is let."""

    def __init__(self, cluster, partitions, seed, at_once):
        super().__init__(daemon=True)
        self.cluster, self.partitions, self.at_once = cluster, partitions, at_once
        self.rng = random.Random(seed)
        self.over = threading.Event()
        self.done, self.refused, self.last = 0, 0, ""
        self.error = None

    def run(self):
        try:
            while not self.over.is_set():
                self.move()
                self.over.wait(1)
        except Exception as error:  # noqa: BLE001 `end` raises it
            self.error = error

    def assignment(self) -> dict[int, set[int]]:
        return {partition: set(part["replicas"]) for (_, partition), part in (self.cluster.partitions(TOPIC) or {}).items()}

    def move(self):
        """A partition counts as moved if it is described with other nodes than before."""
        targets = {partition: self.rng.sample(list(self.cluster.nodes), 3) for partition in self.rng.sample(range(self.partitions), self.at_once)}
        words = [f"{TOPIC}:{partition}={','.join(map(str, nodes))}" for partition, nodes in targets.items()]
        before = self.assignment()
        code, _, err = self.cluster.run("reassign", "run", "--execute", *words, seconds=PATIENCE)
        if code != 0:
            self.refused, self.last = self.refused + 1, err.decode(errors="replace")
        elif before:
            after = self.assignment()
            self.done += sum(after.get(partition) == set(nodes) != before[partition] for partition, nodes in targets.items())

    def end(self):
        wait_until(f"a partition has moved; {self.last}", lambda: self.done or self.error, PATIENCE)
        self.over.set()
        self.join(2 * PATIENCE)
        if self.error:
            raise self.error
        wait_until("no reassignment is under way", lambda: self.cluster.run("reassign", "status")[0] == 0, PATIENCE)


def mixed_cluster(folder, count, settings, **options):
    """Kafka formats the directories, with dynamic voters so that a wiped one can get its vote back. Every other node runs klamm."""
    settings = [*settings, "log.cleaner.dedupe.buffer.size=4194304"]
    cluster = MixedCluster(folder, KAFKA, Layout(voters="dynamic"), count, settings, **options)
    for node in list(cluster.nodes.values())[1::2]:
        node.program = KLAMM
    try:
        cluster.format()
    except BaseException:
        cluster.close()
        raise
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
    clients = mover = None
    try:
        for missing, why in (("partitions of the network", cluster.why_no_networks), ("full disks", cluster.why_no_disks)):
            if why:
                print(f"SKIPPED  {missing}: this machine cannot make them: {why}", flush=True)
        power = Power(cluster, seed)
        cluster.start()
        cluster.must("topics", "create", TOPIC, "-p", partitions, "-r", 3, "--config", "min.insync.replicas=2", *cluster.topic_flags,
                     "--config", "segment.bytes=1048576")
        cluster.must("topics", "create", TRANSACTED, "-p", TRANSACTED_PARTITIONS, "-r", 3, *cluster.topic_flags, "--config", "segment.ms=5000")
        compacted.create(cluster)
        clients = Clients(cluster, partitions)
        clients.start_all()
        wait_until("acknowledged records", lambda: clients.acknowledged() > 100, PATIENCE)
        for topic in ("__consumer_offsets", "__transaction_state"):
            cluster.must("configs", "set", "--execute", f"topic:{topic}", *compacted.SETTINGS)
        storm = make_storm(cluster, power, rng, world.sample is not None)
        mover = Mover(cluster, partitions, seed, moving)
        mover.start()
        storm_of(storm, clients)
        storm.heal()
        storm.say("all nodes are back, and all replicas in sync")
        mover.end()
        storm.say("the last partition has moved")
        wrong = storm.findings() + conclude(cluster, clients, storm, mover) + more_findings(cluster)
        if wrong:
            raise findings(wrong, seed)
    finally:
        if mover:
            mover.over.set()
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
    print(f"        {total:,} records acknowledged, {judged.given_up.total()} given up, {sum(map(len, judged.log.values())):,} in the log; "
          f"{mover.done} partitions moved ({mover.refused} commands in vain); {len(violations)} violations", flush=True)
    print(f"        {storm.tally()}\n        {storm.power.tally()}", flush=True)
    if clients.locked_up:
        print(f"        locked up by librdkafka itself, and killed: {', '.join(clients.locked_up)}", flush=True)
    if judged.excused:
        print(f"        {len(judged.excused)} fatal errors excused: Apache Kafka rejected the retry of a batch that it had", flush=True)
    if judged.sent_again:
        print(f"        {judged.sent_again} records sent again by librdkafka under a new epoch", flush=True)
    violations += transaction_violations(cluster, clients, [f"transactor-{identity}" for identity in TRANSACTORS])
    count = clients.feeders["producer-compacted"].count
    wait_until("the cleaner has removed a record", lambda: len(compacted.read(cluster)) < count, PATIENCE)
    return violations + compacted.violations(count, compacted.read(cluster)) + replicas.stop_and_compare(cluster)


def lag(cluster, group):
    rows = cluster.ask("groups", "lag", group, "--total")
    return rows[0]["lag"] if rows else None


def judge(cluster, clients):
    judged = History(strict={KLAMM_PRODUCER, STRICT_PRODUCER}, rejected_by_kafka=retries_rejected_by_kafka(cluster))
    for identity in PYTHON_PRODUCERS:
        judged.producer(f"producer-{identity}", clients.lines(f"producer-{identity}"))
    judged.sent[KLAMM_PRODUCER] = clients.feeders["producer-klamm"].count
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


def retries_rejected_by_kafka(cluster: Cluster) -> set[tuple[int, int]]:
    """Kafka restarts from a snapshot with only the last batch of each producer. It then calls the retry of an earlier one out of
    order, and logs that. Returns producer ids and sequence numbers."""
    rejected = re.compile(rf"OutOfOrderSequenceException: .* producer (\d+) .* {TOPIC}-\d+: (\d+) \(incoming seq. number\), (\d+) ")
    found = (one for node in cluster.nodes.values() for one in rejected.findall(node.out.read_text(errors="replace")))
    return {(int(producer), int(sequence)) for producer, sequence, last in found if int(sequence) <= int(last)}


def whole_log(cluster, judged):
    reads = []
    for line in cluster.must("consume", TOPIC, "-e", "-f", "%p %o %x %y %s\\n", seconds=PATIENCE).splitlines():
        partition, offset, producer, epoch, held = line.split(b" ", 4)
        identity, number = map(int, held.split(b" ", 2)[:2])
        if held != value(identity, number):
            judged.found.append(f"said: the last reader: damaged record at {partition}:{offset}: {held[:60]!r}")
        reads.append((int(partition), int(offset), (identity << history.SHIFT) + number, (int(producer), int(epoch))))
    judged.whole_log(reads)


def transacted_records(cluster, *flags: str) -> list[tuple[int, int, int]]:
    """Partition, offset, record."""
    lines = cluster.must("consume", TRANSACTED, "-e", *flags, "-f", "%p %o %s\\n", seconds=PATIENCE).splitlines()
    reads = (tuple(map(int, line.split(b" ", 4)[:4])) for line in lines)
    return [(partition, offset, (identity << history.SHIFT) + number) for partition, offset, identity, number in reads]


def transaction_violations(cluster, clients, titles):
    """Once the last one is over, that of a client which gave it up too."""
    states = [f"--state={state}" for state in ("Ongoing", "PrepareCommit", "PrepareAbort")]
    wait_until("no transaction is open", lambda: cluster.ask("transactions", "list", *states) == [], PATIENCE)
    judged = Transacted()
    for title in titles:
        judged.client(title, clients.lines(title))
    judged.committed_log(transacted_records(cluster))
    for excuse in judged.excuse_reused_sequences(transacted_records(cluster, "--uncommitted")):
        print(f"        librdkafka lost a record: {excuse}", flush=True)
    for client, partition in markers_skipped_by_kafka(node.out for node in cluster.nodes.values()):
        print(f"        Apache Kafka skipped a marker of {client} in partition {partition} (KAFKA-20734)", flush=True)
        judged.excuse_skipped_marker(client, partition)
    violations = judged.violations()
    print(f"        transactions: {', '.join(f'{judged.count(end):,} {end}' for end in transacted.ENDS)}; "
          f"{judged.interleaved():,} with others' records between their own; {len(violations)} violations", flush=True)
    excuses = collections.Counter(line[2:].strip() for title in titles for line in clients.lines(title) if line.startswith("# excused"))
    for excuse, count in excuses.items():
        print(f"        {count} fatal errors {excuse}", flush=True)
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


def faults_with_convergence(storm, clients, count, kind=Convergence):
    with contextlib.closing(kind(storm.cluster)) as convergence:
        convergence.start()
        all_faults(storm, clients, count, after_each=convergence.await_all)


def all_faults(storm, clients, count, after_each=lambda: None):
    for turn, strike in enumerate(itertools.chain(storm.plan(count), storm.repetitions())):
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


def site_without_syncs(world: World, rounds: int) -> None:
    print(f"        seed {SEED}", flush=True)
    if wrong := site_failures.run(Path(os.environ.get("CHAOS_KEEP", world.folder)) / f"chaos-site-{SEED}", rounds, SEED):
        raise findings(wrong, SEED)


def sound_checker():
    wrong = history.self_test() + transacted.self_test() + replicas.self_test() + compacted.self_test()
    if wrong:
        raise Mismatch("; ".join(wrong))


def cases(world, book):
    book.case("the checker finds every violation that is planted", sound_checker)
    if world.target != "klamm":
        return
    faults, site_faults = (FAULTS or count for count in ((9, 2) if world.sample else (38, 10)))
    book.case("faults of every kind lose, double and reorder nothing", run, world, "faults", 4, 6, 1,
              functools.partial(faults_with_convergence, count=faults))
    book.case("nor do bounces while 20 partitions are reassigned", run, world, "bounces", 5, 20, 20, bounces)
    sites = [("nor do power failures of a durable site, with a lost disk", run, world, "durable", 4, 6, 1,
              functools.partial(all_faults, count=site_faults), Cluster, DurableStorm),
             ("after a site's power failure, what any replica has kept is served or saved", site_without_syncs, world, site_faults)]
    for site in world.some(sites, 1):
        book.case(*site)
    for fault in world.sample.sample(long_faults.FAULTS, 2) if world.sample else long_faults.FAULTS:
        book.case(fault.__doc__, long_faults.run, Path(os.environ.get("CHAOS_KEEP", world.folder)), fault, SEED)
    if world.sample is None:
        book.case(f"nor do faults on a mixed cluster with {KAFKA}", run, world, "mixed", 4, 6, 1,
                  functools.partial(all_faults, count=FAULTS or 100), mixed_cluster, MixedStorm)
