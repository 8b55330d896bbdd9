"""A share group on three nodes works off 2,000 records for each kill: of a node, or of a member with records in hand.

    tests/interop/run share_kills      100,000 records through 50 kills; in a sample 4 kills

Members of Java, librdkafka and franz-go accept, release and reject, each in its own mode; some records are delayed. `delivered`
judges what they saw. At the end all nodes are killed at once, and nothing may come again.

Environment: KLAMM_KILLS; SEED for the victims; KLAMM_KEEP, a folder in which the nodes' directories and logs stay."""

import collections
import contextlib
import json
import math
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from delivered import Attempt, Job, faults
from harness import Book, DriverError, Mismatch, World, expect, klamm, shorten, tail, wait_until
from nodes import PATIENCE, Cluster
from queues import ACCEPT, CLIENTS, COPY, DELAY, LETTERS_TO, NOT_BEFORE, REJECT, RELEASE, TAKES_LETTERS, Delivery, Member, Queue, Verdict

NAME, LETTERS = "jobs", "dlq.jobs"
PARTITIONS = 6
RECORDS_PER_KILL, BURST, BURST_SECONDS, DELAY_SECONDS = 2_000, 50, 0.03, 1
# No client keeps records that it has fetched ahead for as many polls as these.
POLLS_AHEAD = 30
SETTINGS = [
    "min.insync.replicas=2", "default.replication.factor=3", "replica.lag.time.max.ms=5000", "broker.session.timeout.ms=6000",
    "offsets.topic.num.partitions=3", "share.coordinator.state.topic.num.partitions=3", "group.share.max.delivery.count.limit=25",
    "group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500", "group.share.assignment.interval.ms=0",
    "group.share.min.session.timeout.ms=4000", "group.share.session.timeout.ms=4000", "group.share.record.lock.duration.ms=15000",
    "share.coordinator.snapshot.update.records.per.snapshot=50", "share.coordinator.state.topic.prune.interval.ms=2000",
]


class Mode(NamedTuple):
    client: str
    explicit: bool
    waits: bool = True
    """For each commit. Who does not never hears that an acknowledgement is confirmed."""
    strict: bool = False


MODES = [
    Mode("Java", explicit=True), Mode("librdkafka", explicit=True), Mode("franz-go", explicit=True, strict=True),
    Mode("Java", explicit=False, strict=True), Mode("librdkafka", explicit=False), Mode("franz-go", explicit=True),
    Mode("librdkafka", explicit=True, waits=False),
]


def verdict_on(one: Delivery) -> Verdict:
    number = int(one.value)
    if number % 13 == 0 and one.delivery_count <= 1 + number % 2:
        return RELEASE
    return REJECT if number % 97 == 0 else ACCEPT


class Worker:
    """A member in a process of its own, over all its lives. It notes each delivery with its job."""

    def __init__(self, storm: Storm, mode: Mode) -> None:
        self.storm, self.mode = storm, mode
        self.taken = 0
        self.driver = self.start_driver()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def start_driver(self) -> Any:
        return self.storm.world.make_client(CLIENTS[self.mode.client], self.storm.cluster.bootstrap)

    def run(self) -> None:
        while True:
            with contextlib.closing(self.driver):
                self.live(Member(self.driver, NAME, NAME, self.mode.explicit, 100, self.mode.strict))
            if self.storm.is_over:
                return
            self.driver = self.start_driver()

    def live(self, member: Member) -> None:
        polls = collections.deque([time.time()], POLLS_AHEAD)
        while not self.storm.is_over and not self.driver.has_ended():
            began = time.time()
            try:
                if member.poll():
                    self.handle(member, polls[0])
                else:
                    # An answer may be on its way to the client, so the poll before this one is the bound.
                    polls = collections.deque([polls[-1]], POLLS_AHEAD)
                polls.append(began)
            except DriverError as error:
                self.storm.complaints[f"{self.mode.client}: {shorten(str(error), 160)}"] += 1

    def handle(self, member: Member, earliest: float) -> None:
        attempts = [Attempt(f"{self.mode.client} {member.name}", one.delivery_count, earliest, time.time()) for one in member.held]
        for one, attempt in zip(member.held, attempts):
            self.storm.jobs[int(one.value)].attempts.append(attempt)
        self.taken += len(attempts)
        if self.storm.doomed is self:
            self.driver.close()
            self.storm.doomed = None
            return
        verdicts = [verdict_on(one) if self.mode.explicit else ACCEPT for one in member.held]
        for attempt, verdict in zip(attempts, verdicts):
            attempt.verdict = verdict
        member.acknowledge(verdicts)
        outcomes = member.commit(self.mode.waits)
        for one, attempt in zip(member.held, attempts):
            if outcomes.get(one.partition) == "":
                attempt.confirmed = time.time()


class Storm:
    """A cluster, a producer and the members."""

    def __init__(self, world: World, cluster: Cluster, rng: random.Random) -> None:
        self.world, self.cluster, self.rng = world, cluster, rng
        self.jobs: list[Job] = []
        self.doomed: Worker | None = None
        self.is_over = False
        self.complaints: collections.Counter[str] = collections.Counter()
        self.kills: collections.Counter[str] = collections.Counter()
        self.queue = Queue(world, cluster.bootstrap, name=NAME)
        cluster.must("configs", "set", f"group:{NAME}", "share.auto.offset.reset=earliest", "share.delivery.count.limit=25",
                     f"{LETTERS_TO}={LETTERS}", f"{COPY}=true")
        for topic, key in ((LETTERS, TAKES_LETTERS), (NAME, DELAY)):
            cluster.must("topics", "create", topic, "-p", PARTITIONS, "-r", 3, "--config", f"{key}=true")
        self.workers = [Worker(self, mode) for mode in MODES if world.has(CLIENTS[mode.client])]
        words = [klamm(), "produce", NAME, "--json", "--timeout", "120s", "-X", "delivery.timeout.ms=300000", "-b", cluster.bootstrap]
        with open(cluster.folder / "producer.err", "wb") as err:
            self.producer = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=err, text=True)

    def feed(self, count: int) -> None:
        assert self.producer.stdin, "stdin is a pipe"
        for _ in range(count // BURST):
            for number in range(len(self.jobs), len(self.jobs) + BURST):
                due = int((time.time() + DELAY_SECONDS) * 1000) if number % 41 == 0 else 0
                self.jobs.append(Job(not_before=due / 1000))
                line = {"key": str(number), "value": str(number), "headers": [{"key": NOT_BEFORE, "value": str(due)}] if due else []}
                print(json.dumps(line), file=self.producer.stdin)
            self.producer.stdin.flush()
            time.sleep(BURST_SECONDS)

    def feed_until(self, what: str, holds: Callable[[], bool]) -> None:
        def fed() -> bool:
            self.feed(BURST)
            time.sleep(0.2)
            return holds()
        if not holds():
            wait_until(what, fed, PATIENCE)

    def await_settled(self) -> None:
        left = list(enumerate(self.jobs))
        deadline = time.monotonic() + PATIENCE
        while left := [(number, job) for number, job in left if not job.is_settled()]:
            if time.monotonic() > deadline:
                raise Mismatch(f"{len(left)} records are not settled after {PATIENCE} s: {shorten(left)}\n    {self.complaints}")
            time.sleep(0.1)

    def begin_calmly(self) -> None:
        self.feed_until("every member has had records", lambda: all(worker.taken for worker in self.workers))
        self.await_settled()
        # While members join, clients give back records that they have fetched and no poll has returned.
        first = len(self.jobs)
        self.feed(500)
        self.await_settled()
        for job in self.jobs[first:]:
            job.is_undisturbed = True

    def kill_member(self) -> None:
        victim = self.doomed = self.rng.choice(self.workers)
        self.feed(RECORDS_PER_KILL // 2)
        self.feed_until(f"{victim.mode} has records in hand", lambda: self.doomed is None)
        self.kills[f"members of {victim.mode.client}"] += 1

    def kill_node(self, number: int) -> None:
        # At any moment of a burst.
        killer = threading.Timer(self.rng.uniform(0, 5 * BURST_SECONDS), self.cluster.nodes[number].kill)
        killer.start()
        self.feed(RECORDS_PER_KILL // 2)
        killer.join()
        stays_away = self.rng.random() < 0.5
        if stays_away:
            self.await_settled()
        self.cluster.nodes[number].start()
        self.cluster.await_ready()
        self.cluster.await_whole()
        self.kills["nodes that stayed away until all was settled" if stays_away else "nodes that came back at once"] += 1

    def strike(self, turn: int) -> None:
        topic, count = self.rng.choice([(NAME, PARTITIONS), ("__share_group_state", 3), ("__consumer_offsets", 3)])
        leader = self.cluster.leader(topic, self.rng.randrange(count)) or 1
        self.feed(RECORDS_PER_KILL // 2)
        if turn % 2:
            self.kill_member()
        else:
            self.kill_node(leader)
            self.await_settled()

    def await_no_lag(self) -> None:
        def has_none() -> bool:
            with contextlib.suppress(DriverError):
                return [lag for _, lag in self.queue.offsets()] == [0] * PARTITIONS
            return False
        self.await_settled()
        wait_until("the group has no lag", has_none, PATIENCE)

    def conclude(self) -> None:
        self.await_no_lag()
        for node in self.cluster.nodes.values():
            node.kill()
        self.cluster.start()
        self.feed(2 * BURST)
        self.producer.communicate(timeout=PATIENCE)
        expect(f"exit code of the producer: {tail(self.cluster.folder / 'producer.err')}", self.producer.returncode, 0)
        self.await_no_lag()
        for number in self.cluster.must("consume", LETTERS, "-e").split():
            self.jobs[int(number)].letters += 1

    def close(self) -> None:
        self.is_over = True
        self.producer.kill()
        self.producer.wait()
        for worker in self.workers:
            worker.thread.join()


def report(storm: Storm) -> None:
    attempts = [one for job in storm.jobs for one in job.attempts]
    heard = sum(any(one.verdict != RELEASE and one.confirmed < math.inf for one in job.attempts) for job in storm.jobs)
    print(f"        {storm.kills.total()} kills: {', '.join(f'{count} {what}' for what, count in sorted(storm.kills.items()))}")
    print(f"        {len(storm.jobs):,} records in {len(attempts):,} deliveries, the highest count {max(one.count for one in attempts)}; "
          f"{sum(one.verdict is None for one in attempts):,} in the hands of the killed; members heard of {heard:,} that they are confirmed")
    print(f"        {sum(job.letters for job in storm.jobs):,} dead letters for {sum(job.letters > 0 for job in storm.jobs):,} records")
    for complaint, times in storm.complaints.most_common(8):
        print(f"        {times} times {complaint}")


def jobs_outlast_kills(world: World, kills: int) -> None:
    seed = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
    print(f"        seed {seed}", flush=True)
    cluster = Cluster(Path(os.environ.get("KLAMM_KEEP", world.folder)) / f"share-kills-{seed}", settings=SETTINGS, is_apart=False)
    with contextlib.closing(cluster):
        cluster.start()
        with contextlib.closing(Storm(world, cluster, random.Random(seed))) as storm:
            storm.begin_calmly()
            for turn in range(kills):
                storm.strike(turn)
            storm.conclude()
    report(storm)
    found = collections.defaultdict(list)
    for number, job in enumerate(storm.jobs):
        for fault in set(faults(job)):
            found[fault].append(number)
    if found:
        raise Mismatch("\n    ".join(f"{fault}: {shorten(numbers, 200)}, the first {storm.jobs[numbers[0]]}" for fault, numbers in found.items()))


def finds_what_is_planted() -> None:
    def at(second: int, count: int, verdict: Verdict | None) -> Attempt:
        return Attempt("member", count, second, second + 0.1, verdict, second + 0.2 if verdict else math.inf)

    planted = {
        "lost": Job([at(1, 1, RELEASE), at(2, 2, None)]),
        "rejected without a dead letter": Job([at(1, 1, REJECT)]),
        "a dead letter though nobody rejected it": Job([at(1, 1, ACCEPT)], letters=1),
        "handed out before its time": Job([at(1, 1, ACCEPT)], not_before=2),
        "its deliveries are not counted one by one": Job([at(1, 1, RELEASE), at(2, 3, ACCEPT)], is_undisturbed=True),
        "handed out again after it was confirmed": Job([at(1, 1, ACCEPT), at(2, 1, ACCEPT)]),
        "its count did not grow with a release": Job([at(1, 1, RELEASE), at(2, 1, ACCEPT)]),
    }
    for fault, job in planted.items():
        expect("faults", list(faults(job)), [fault])
    expect("faults of a sound job", list(faults(Job([at(1, 1, None), at(2, 1, RELEASE), at(3, 2, REJECT)], letters=2))), [])


def cases(world: World, book: Book) -> None:
    book.case("the judge finds what is planted", finds_what_is_planted)
    if world.target == "klamm":
        kills = int(os.environ.get("KLAMM_KILLS", "4" if world.sample else "50"))
        book.case("nothing is lost, and nothing confirmed comes again, whoever is killed", jobs_outlast_kills, world, kills)
