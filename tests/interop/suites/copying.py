"""Three clients copy a topic in transactions, each into a topic of its own, while brokers, coordinators and the copiers are
killed, stopped and told to end. Each copy has every record once, in the order of its partition.

Java's client, librdkafka and `klamm pipe` are a consumer group each, of two processes. Meanwhile partitions move, and
`transaction.version` goes down and up. Each kill follows progress of all three since the last one. Who is killed, and how, follows
from a seed, which is printed. For a longer run:

    KLAMM_KILLS=500   so many kills; without it 100, and 10 in a sampled run
    SEED=7            the plan of an earlier run
    KLAMM_KEEP=DIR    leave all directories and logs there
"""

import collections
import contextlib
import os
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from harness import HERE, KAFKA, PEERS_HOME, Book, Mismatch, World, build_java, expect, klamm, shorten, tail, wait_until
from nodes import Cluster, Node
from replicas import stop_and_compare

SOURCE, PARTITIONS, KEYS = "given", 4, 40
COPIES = {"java": "copied-by-java", "librdkafka": "copied-by-librdkafka", "pipe": "copied-by-pipe"}
BURST, BURST_SECONDS = 25, 0.1
SETTINGS = ["min.insync.replicas=2", "default.replication.factor=3", "replica.lag.time.max.ms=5000", "broker.session.timeout.ms=6000",
            "offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
            "group.initial.rebalance.delay.ms=500", "group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
            "group.consumer.min.heartbeat.interval.ms=1000", "group.consumer.heartbeat.interval.ms=1000"]
# A broker that was stopped answers nobody. After this time clients go elsewhere.
ANSWER = "request.timeout.ms=10000"
CLASSIC = ("session.timeout.ms=6000", "heartbeat.interval.ms=1000")
# A record waits for its copy at most so long: some sessions and transactions of processes that were killed, one after the other.
WAIT_SECONDS_MAX = 180
# While one waits longer than this, nobody else is killed.
CALM_SECONDS = 20
# So long a victim stays away at most: until the others have taken over all of its work, or have gone on at all.
ABSENCE_SECONDS = {True: 30, False: 1}
START_SECONDS_MAX = 400
END_SECONDS = 60
# How a copier in drivers/ ends when its producer or consumer can do no more.
GIVEN_UP = 3

Logs = dict[int, list[str]]


def judge(who: str, given: Logs, copied: Logs) -> list[str]:
    """What is wrong with a copy: lost, doubled, from elsewhere or out of order."""
    found = []
    for partition in sorted(given.keys() | copied.keys()):
        whole, copy = given.get(partition, []), copied.get(partition, [])
        if whole == copy:
            continue
        due, came = collections.Counter(whole), collections.Counter(copy)
        kinds = {"lost": due - came, "doubled": came - due}
        for kind, records in kinds.items():
            if records:
                places = [(record, copy.index(record) if record in came else whole.index(record)) for record in list(records)[:5]]
                found.append(f"{who}, partition {partition}: {records.total()} {kind}; the first, with their places: {places}")
        if not any(kinds.values()):
            place = next(place for place, (one, other) in enumerate(zip(whole, copy, strict=True)) if one != other)
            here = slice(place, place + 5)
            found.append(f"{who}, partition {partition}: out of order from place {place} on: {copy[here]}, due {whole[here]}")
    return found


def judge_source(given: Logs, count: int) -> list[str]:
    """Whether each number was written once, and in its order."""
    came = sorted(int(record.split()[1]) for log in given.values() for record in log)
    found = []
    if came != list(range(count)):
        found.append(f"the source has {len(came)} records, {len(set(came))} different, of {count} that were sent")
    for partition, log in given.items():
        numbers = [int(record.split()[1]) for record in log]
        if numbers != sorted(numbers):
            found.append(f"the source, partition {partition}, is out of order")
    return found


def finds_what_is_planted() -> None:
    given = {0: ["a 0", "b 2", "a 3"], 1: ["c 1"]}
    expect("a sound copy", judge("copy", given, {0: ["a 0", "b 2", "a 3"], 1: ["c 1"]}), [])
    expect("a sound source", judge_source(given, 4), [])
    planted: dict[str, Logs] = {
        "1 lost": {0: ["a 0", "a 3"], 1: ["c 1"]},
        "1 doubled": {0: ["a 0", "b 2", "b 2", "a 3"], 1: ["c 1"]},
        "out of order": {0: ["b 2", "a 0", "a 3"], 1: ["c 1"]},
        "partition 1: 1 lost": {0: ["a 0", "b 2", "a 3"]},
    }
    for what, copied in planted.items():
        found = judge("copy", given, copied)
        expect(f"what is found of {what!r}", (len(found), what in "".join(found)), (1, True))
    expect("a source with a gap", len(judge_source(given, 5)), 1)
    expect("a source out of order", len(judge_source({0: ["a 1", "a 0"]}, 2)), 1)


class Feeder:
    """A `klamm produce` that gets numbered records with keys, some every moment."""

    def __init__(self, cluster: Cluster) -> None:
        self.out, self.err = cluster.folder / "producer.out", cluster.folder / "producer.err"
        words = [klamm(), "produce", SOURCE, "-K", " ", "--report", "--timeout", "120s", "-X", "delivery.timeout.ms=300000", "-b", cluster.bootstrap]
        with open(self.out, "wb") as out, open(self.err, "wb") as err:
            self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=out, stderr=err, start_new_session=True)
        self.count = 0
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        assert self.process.stdin, "stdin is a pipe"
        with contextlib.suppress(OSError), self.process.stdin as stdin:
            while not self.is_over.wait(BURST_SECONDS):
                numbers = range(self.count, self.count + BURST)
                stdin.write(b"".join(b"k%d %d\n" % (number % KEYS, number) for number in numbers))
                stdin.flush()
                self.count += BURST

    def end(self) -> None:
        """All that was given is acknowledged."""
        self.is_over.set()
        code = self.process.wait(2 * WAIT_SECONDS_MAX)
        self.thread.join()
        expect(f"exit code of the producer: {tail(self.err)}", code, 0)
        expect("acknowledged records", len(self.out.read_bytes().splitlines()), self.count)


class Follower:
    """A reader of committed records that stays through it all. It knows what was copied, and how long each record waited for it."""

    def __init__(self, cluster: Cluster) -> None:
        self.err = cluster.folder / "follower.err"
        self.times = open(cluster.folder / "follower.out", "w")  # noqa: SIM115 for all its life
        words = [klamm(), "consume", SOURCE, *COPIES.values(), "-u", "-f", "%t %p %k %s\\n", "-b", cluster.bootstrap, "--timeout", "600s"]
        with open(self.err, "wb") as err:
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=err, text=True)
        self.logs: dict[str, Logs] = {topic: {partition: [] for partition in range(PARTITIONS)} for topic in (SOURCE, *COPIES.values())}
        self.came: dict[int, list[float]] = {partition: [] for partition in range(PARTITIONS)}
        self.longest = dict.fromkeys(COPIES.values(), (0.0, ""))
        threading.Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        assert self.process.stdout, "stdout is a pipe"
        for line in self.process.stdout:
            topic, number, record = line.rstrip("\n").split(" ", 2)
            partition, now = int(number), time.monotonic()
            self.times.write(f"{now:.3f} {line}")
            if topic == SOURCE:
                self.came[partition].append(now)
            elif (place := len(self.logs[topic][partition])) < len(self.came[partition]):
                self.longest[topic] = max(self.longest[topic], (now - self.came[partition][place], f"{partition}:{record}"))
            self.logs[topic][partition].append(record)

    def counts(self) -> dict[tuple[str, int], int]:
        return {(topic, partition): len(log) for topic in COPIES.values() for partition, log in self.logs[topic].items()}

    def moved(self, since: dict[tuple[str, int], int]) -> set[tuple[str, int]]:
        return {where for where, count in self.counts().items() if count > since[where]}

    def waiting(self, able: dict[str, float]) -> tuple[float, str]:
        """How long the oldest record waits that is not copied yet, and where; `able` has when each topic's copiers were ready."""
        since = [(max(self.came[partition][count], able[topic]), f"{topic}-{partition}") for (topic, partition), count in self.counts().items()
                 if count < len(self.came[partition])]
        first = min(since, default=(time.monotonic(), "nowhere"))
        return time.monotonic() - first[0], first[1]

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Copier:
    """One process of a group that copies, over all its lives."""

    def __init__(self, cluster: Cluster, kind: str, name: str, words: list[str | Path]) -> None:
        self.kind, self.name, self.words = kind, name, words
        self.out = cluster.folder / f"{name}.out"
        self.process: subprocess.Popen[bytes] | None = None
        self.is_paused = False
        self.started = 0.0
        self.ready: float | None = None

    def start(self) -> None:
        self.started, self.ready = time.monotonic(), None
        with open(self.out, "ab") as out:
            out.write(f"---- start, {time.monotonic():.3f}\n".encode())
            out.flush()
            self.process = subprocess.Popen(self.words, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True)

    def look(self) -> None:
        """Those in drivers/ say when they are ready; a pipe needs no time to start. On a busy machine a JVM needs minutes."""
        if self.ready is None:
            if self.kind == "pipe" or " ready\n" in self.out.read_text(errors="replace").rpartition("---- start")[2]:
                self.ready = time.monotonic()
            elif time.monotonic() - self.started > START_SECONDS_MAX:
                raise Mismatch(f"{self.name} was not ready within {START_SECONDS_MAX} s: {tail(self.out)}")

    def send(self, number: int) -> None:
        assert self.process, "it was started"
        self.process.send_signal(number)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process, self.is_paused = None, False

    def pause(self) -> None:
        self.send(signal.SIGSTOP)
        self.is_paused = True

    def resume(self) -> None:
        self.send(signal.SIGCONT)
        self.is_paused = False

    def stop(self, seconds: float = END_SECONDS) -> int | None:
        """In order; returns the exit code, None where it had to be killed."""
        assert self.process, "it was started"
        self.process.terminate()
        try:
            code = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            return None
        self.process = None
        return code


def copiers(cluster: Cluster, rng: random.Random) -> list[Copier]:
    """Two of each kind. Of classic members the first is static: it comes back under its name."""
    made = []
    small = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    classpath = subprocess.run([KAFKA, "classpath"], capture_output=True, text=True, check=True).stdout.strip()
    quiet = f"-Dlog4j2.configurationFile={Path(classpath).parent}/log4j2-tools.properties"
    # librdkafka's members of new groups do not say under which epoch they have read.
    protocols = {"java": rng.choice(["classic", "consumer"]), "librdkafka": "classic", "pipe": rng.choice(["classic", "consumer"])}
    print(f"        group protocols: {', '.join(f'{kind} {protocol}' for kind, protocol in protocols.items())}", flush=True)
    for kind, target in COPIES.items():
        for instance in (1, 2):
            name = f"{kind}-{instance}"
            settings = [f"group.protocol={protocols[kind]}", *([] if kind == "librdkafka" else [ANSWER])]
            if protocols[kind] == "classic":
                settings += [*CLASSIC, *([f"group.instance.id={name}"] if instance == 1 else [])]
            topics = [SOURCE, target, kind, name]
            words: list[str | Path]
            if kind == "java":
                words = ["java", *small, quiet, "-cp", build_java("Copier"), "Copier", cluster.bootstrap, *topics, *settings]
            elif kind == "librdkafka":
                words = [PEERS_HOME / "python/bin/python", HERE / "drivers/copier.py", cluster.bootstrap, *topics, *settings]
            else:
                options = [word for setting in (*settings, "transaction.timeout.ms=10000") for word in ("-X", setting)]
                words = [klamm(), "pipe", SOURCE, target, "-g", kind, "-K", " ", "--every", "200ms", "--on-error", "retry",
                         "--timeout", "120s", *options, "-b", cluster.bootstrap, "--", "cat"]
            made.append(Copier(cluster, kind, name, words))
    return made


class Storm:
    """Kills, one after the other. Who ended without being told is started again; where it may not end, that is a finding."""

    def __init__(self, cluster: Cluster, follower: Follower, copiers: list[Copier], rng: random.Random) -> None:
        self.cluster, self.follower, self.copiers, self.rng = cluster, follower, copiers, rng
        self.began = time.monotonic()
        self.kills: collections.Counter[str] = collections.Counter()
        self.changes: collections.Counter[str] = collections.Counter()
        self.ended: collections.Counter[str] = collections.Counter()
        self.absences: collections.Counter[bool] = collections.Counter()
        self.wrong: list[str] = []
        self.change = threading.Thread()
        self.next_changes: list[Callable[[], None]] = []

    def say(self, what: str) -> None:
        print(f"        {time.monotonic() - self.began:6.1f} s  {what}", flush=True)

    # --- whom ---

    def node(self) -> Node:
        return self.cluster.nodes[self.rng.choice(list(self.cluster.nodes))]

    def node_of(self, number: int | None) -> Node:
        return self.cluster.nodes[number] if number in self.cluster.nodes else self.node()

    def leader(self) -> Node:
        topic = self.rng.choice([SOURCE, *COPIES.values()])
        return self.node_of(self.cluster.leader(topic, self.rng.randrange(PARTITIONS)))

    def controller(self) -> Node:
        return self.node_of(self.cluster.active_controller())

    def coordinator(self, *asked: str) -> Node:
        listed = [row["coordinator"] for row in self.cluster.ask(*asked, seconds=10) or []]
        return self.node_of(self.rng.choice(listed) if listed else None)

    def victim(self) -> tuple[str, Any]:
        """A broker for one of its offices, or a copier, as often. A group whose processes are still starting has no victim, and of
        the others it is the turn of the one that had the fewest."""
        ready = COPIES.keys() - {copier.kind for copier in self.copiers if copier.ready is None}
        if ready and self.rng.random() < 0.5:
            kind = min(sorted(ready), key=lambda kind: sum(count for what, count in self.kills.items() if what.endswith(f" {kind}")))
            return kind, self.rng.choice([copier for copier in self.copiers if copier.kind == kind])
        offices: dict[str, Callable[[], Node]] = {
            "any broker": self.node,
            "leader": self.leader,
            "controller": self.controller,
            "transaction coordinator": lambda: self.coordinator("transactions", "list"),
            "group coordinator": lambda: self.coordinator("groups", "list"),
        }
        office = self.rng.choice(list(offices))
        return office, offices[office]()

    # --- how ---

    def strike(self) -> None:
        how = self.rng.choices([signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM], [7, 2, 1])[0]
        is_awaited = self.rng.random() < (0.5 if how == signal.SIGSTOP else 0.2)
        struck = [self.victim()]
        if self.rng.random() < 0.15:
            struck += [other for other in [self.victim()] if other[0] != struck[0][0] and other[1] is not struck[0][1]]
        for office, victim in struck:
            name = victim.name if isinstance(victim, Copier) else f"node {victim.number}"
            self.say(f"{how.name} to {name}{'' if isinstance(victim, Copier) else f', {office}'}")
            self.kills[f"{how.name} {office}"] += 1
            self.take_away(victim, name, how)
        self.go_on_without(self.follower.counts(), is_awaited and len(struck) == 1)
        for _, victim in struck:
            if victim.is_paused:
                victim.resume()
            else:
                victim.start()
        self.await_progress()

    def take_away(self, victim: Any, name: str, how: signal.Signals) -> None:
        if how == signal.SIGKILL:
            victim.kill()
        elif how == signal.SIGSTOP:
            victim.pause()
        else:
            if isinstance(victim, Node):
                self.cluster.await_ready([victim.number])
            code = victim.stop(END_SECONDS)
            # A copier that has hardly begun does not listen yet.
            if code != 0 and not (isinstance(victim, Copier) and code in (GIVEN_UP, -signal.SIGTERM)):
                self.wrong.append(f"{name} ended with {code} after SIGTERM (None: not within {END_SECONDS} s): {tail(victim.out, 2_000)}")

    def go_on_without(self, since: dict[tuple[str, int], int], is_whole: bool) -> None:
        """Until something was copied, or something of each partition by each group."""
        deadline = time.monotonic() + ABSENCE_SECONDS[is_whole]
        moved: set[tuple[str, int]] = set()
        while time.monotonic() < deadline and (len(moved) < len(since) if is_whole else not moved):
            self.look_after()
            time.sleep(0.05)
            moved = self.follower.moved(since)
        if is_whole:
            self.absences[len(moved) == len(since)] += 1
            if left := sorted(since.keys() - moved):
                self.say(f"not without it: {', '.join(f'{topic}-{partition}' for topic, partition in left)}")

    def await_progress(self) -> None:
        """Every group has copied something since, and no record waits for long."""
        since, is_told = self.follower.counts(), False
        while True:
            self.look_after()
            seconds, where = self.waiting()
            if seconds < CALM_SECONDS and {topic for topic, _ in self.follower.moved(since)} == set(COPIES.values()):
                return
            if seconds > CALM_SECONDS and not is_told:
                self.say(f"a record of {where} waits for {seconds:.0f} s")
                is_told = True
            if seconds > WAIT_SECONDS_MAX:
                raise Mismatch(f"a record of {where} was not copied within {WAIT_SECONDS_MAX} s")
            time.sleep(0.05)

    def waiting(self) -> tuple[float, str]:
        """How long a record has waited while somebody could copy it."""
        now = time.monotonic()
        able = {topic: min(copier.ready or now for copier in self.copiers if copier.kind == kind) for kind, topic in COPIES.items()}
        return self.follower.waiting(able)

    def look_after(self) -> None:
        for node in self.cluster.nodes.values():
            if node.process is not None and not node.is_running():
                self.wrong.append(node.exit_report())
                node.start()
        for copier in self.copiers:
            if copier.process is None:
                continue
            if (code := copier.process.poll()) is None:
                copier.look()
                continue
            why = tail(copier.out).strip().splitlines()[-1].split(" over ")[-1]
            if code != GIVEN_UP:
                self.wrong.append(f"{copier.name} ended by itself, exit {code}: {tail(copier.out, 2_000)}")
            self.ended[f"{copier.kind}: {shorten(why, 200)}"] += 1
            self.say(f"{copier.name} ended by itself: {shorten(why, 400)}")
            copier.start()
        if self.follower.process.poll() is not None:
            raise Mismatch(f"the follower ended by itself, exit {self.follower.process.returncode}: {tail(self.follower.err)}")

    # --- what an administrator does meanwhile ---

    def begin_change(self) -> None:
        """The next one, beside the kills; the last one has come to its end by then."""
        self.await_change()
        if not self.next_changes:
            self.next_changes = [self.lower, self.move, self.rise, self.move]
        self.change = threading.Thread(target=self.guarded, args=(self.next_changes.pop(0),), daemon=True)
        self.change.start()

    def await_change(self) -> None:
        if self.change.ident is not None:
            wait_until("the end of an administrator's change", lambda: not self.change.is_alive(), 2 * WAIT_SECONDS_MAX)

    def guarded(self, change: Callable[[], None]) -> None:
        try:
            change()
        except Mismatch as error:
            self.wrong.append(str(error))

    def set_version(self, level: int) -> None:
        self.say(f"transaction.version={level}")
        self.cluster.must("cluster", "set-feature", f"transaction.version={level}", "--downgrade", "--execute")
        self.changes[f"transaction.version={level}"] += 1

    def lower(self) -> None:
        self.set_version(self.rng.choice([0, 1]))

    def rise(self) -> None:
        self.set_version(2)

    def move(self) -> None:
        """A replica goes, and is made anew; another one leads."""
        nodes = self.rng.sample(list(self.cluster.nodes), 3)
        topic = self.rng.choice([SOURCE, *COPIES.values(), "__transaction_state", "__consumer_offsets"])
        partition = f"{topic}:{self.rng.randrange(PARTITIONS)}"
        self.say(f"{partition} moves to nodes {nodes[:2]}, then to {nodes}")
        for replicas_wanted in (nodes[:2], nodes):
            self.cluster.must("reassign", "run", "--execute", f"{partition}={','.join(map(str, replicas_wanted))}", seconds=WAIT_SECONDS_MAX)
        self.changes["partitions moved"] += 1


def read(cluster: Cluster, topic: str) -> Logs:
    logs: Logs = {partition: [] for partition in range(PARTITIONS)}
    for line in cluster.must("consume", topic, "-e", "-f", "%p %k %s\\n", seconds=WAIT_SECONDS_MAX).decode().splitlines():
        partition, record = line.split(" ", 1)
        logs[int(partition)].append(record)
    return logs


def conclude(storm: Storm, feeder: Feeder) -> list[str]:
    """Everything is copied, everybody ends in order, and the copies are held against the source."""
    cluster, follower = storm.cluster, storm.follower
    storm.await_change()
    feeder.end()
    storm.say("the producer has ended")
    while not all(sum(map(len, follower.logs[topic].values())) >= feeder.count for topic in (SOURCE, *COPIES.values())):
        storm.look_after()
        seconds, where = storm.waiting()
        if seconds > WAIT_SECONDS_MAX:
            raise Mismatch(f"a record of {where} was not copied within {WAIT_SECONDS_MAX} s")
        time.sleep(0.05)
    for copier in storm.copiers:
        storm.take_away(copier, copier.name, signal.SIGTERM)
    storm.say("all is copied, and the copiers have ended")
    given = read(cluster, SOURCE)
    wrong = storm.wrong + judge_source(given, feeder.count)
    for topic in COPIES.values():
        wrong += judge(topic, given, read(cluster, topic))
    for topic, log in follower.logs.items():
        wrong += judge(f"{topic} as its follower saw it", given, log)
    states = [f"--state={state}" for state in ("Ongoing", "PrepareCommit", "PrepareAbort")]
    open_now = cluster.must("transactions", "list", "--json", *states).decode()
    if open_now:
        wrong.append(f"transactions that nobody ended: {open_now}")
    return wrong + stop_and_compare(cluster)


def listed(counts: Iterable[tuple[Any, int]]) -> str:
    return ", ".join(f"{count} {what}" for what, count in counts) or "none"


def system_transactions_test_copies_outlast_kills(world: World, kills: int) -> None:
    seed = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
    print(f"        {kills} kills, seed {seed}", flush=True)
    rng = random.Random(seed)
    cluster = Cluster(Path(os.environ.get("KLAMM_KEEP", world.folder)) / f"copying-{seed}", settings=SETTINGS, is_apart=False)
    with contextlib.ExitStack() as ends:
        ends.callback(cluster.close)
        cluster.start()
        for topic in (SOURCE, *COPIES.values()):
            cluster.must("topics", "create", topic, "-p", PARTITIONS, "-r", 3)
        feeder = Feeder(cluster)
        ends.callback(feeder.process.kill)
        follower = Follower(cluster)
        ends.callback(follower.close)
        storm = Storm(cluster, follower, copiers(cluster, rng), rng)
        for copier in storm.copiers:
            ends.callback(copier.kill)
            copier.start()
        storm.await_progress()
        turn = 0
        while storm.kills.total() < kills:
            if turn % 3 == 1:
                storm.begin_change()
            storm.strike()
            turn += 1
        wrong = conclude(storm, feeder)
        print(f"        {storm.kills.total()} kills: {listed(sorted(storm.kills.items()))}", flush=True)
        print(f"        the others took over {storm.absences[True]} times while a victim was away, and not within {ABSENCE_SECONDS[True]} s "
              f"{storm.absences[False]} times; meanwhile {listed(sorted(storm.changes.items()))}", flush=True)
        for kind, topic in COPIES.items():
            seconds, where = follower.longest[topic]
            count = sum(map(len, follower.logs[topic].values()))
            print(f"        {kind} copied {count:,} records of {feeder.count:,}; the slowest after {seconds:.1f} s ({where})", flush=True)
        for why, times in storm.ended.items():
            print(f"        ended by itself {times} times: {why}", flush=True)
        if wrong:
            raise Mismatch("\n    ".join([f"{len(wrong)} findings, seed {seed}", *(shorten(line, 2_400) for line in wrong)]))


def cases(world: World, book: Book) -> None:
    book.case("the judge finds what is planted", finds_what_is_planted)
    if world.target == "klamm":
        kills = int(os.environ.get("KLAMM_KILLS", "10" if world.sample else "100"))
        book.case("nothing is lost, doubled or reordered, whoever is killed", system_transactions_test_copies_outlast_kills, world, kills)
