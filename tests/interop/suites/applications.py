"""What people put on Kafka to have exactly-once: each application runs on a broker of its own, is killed and started again,
and readers of committed records see each result once.

The applications are in drivers/applications. Their libraries are fetched from Maven's repository once."""

import collections
import contextlib
import fcntl
import functools
import http.client
import json
import random
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import HERE, KAFKA, PEERS_HOME, Book, Mismatch, World, expect, free_ports, klamm_out, shorten, tail, wait_until
from suites.transactions import ended, give, numbers, read, running

# Members come together at once and the dead are noticed after seconds, so that a case is not mostly waiting.
QUICK = ("--set", "group.initial.rebalance.delay.ms=0", "--set", "group.min.session.timeout.ms=1000",
         "--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500")

LOG = "org.apache.logging.log4j:log4j-slf4j-impl:2.25.4"
LIBRARIES = {
    "streams": ["org.apache.kafka:kafka-streams:4.4.0", LOG],
    "flink": ["org.apache.flink:flink-connector-kafka:5.0.0-2.2", "org.apache.flink:flink-connector-base:2.2.0",
              "org.apache.flink:flink-clients:2.2.0", LOG],
    "spark": ["org.apache.spark:spark-sql-kafka-0-10_2.13:4.3.0", "org.apache.spark:spark-sql_2.13:4.3.0"],
    "spring": ["org.springframework.kafka:spring-kafka:4.2.0", LOG],
}


def jars_of_kafka() -> Path:
    """Kafka's broker and tools, and what Connect needs."""
    done = subprocess.run([KAFKA, "classpath"], capture_output=True, text=True, check=True)
    return Path(done.stdout.strip()).parent


def jars(name: str) -> Path:
    """An application's libraries, fetched if they are not there."""
    coordinates = LIBRARIES[name]
    folder = PEERS_HOME / "applications" / coordinates[0].replace(":", "-")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{folder}.lock", "w") as lock:
        # Suites that run at the same time share the libraries of Streams.
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / ".complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            done = subprocess.run([KAFKA, "jars", folder, *coordinates], capture_output=True, text=True)
            if done.returncode != 0:
                raise Mismatch(f"the libraries of {name} could not be fetched: {shorten(done.stdout + done.stderr)}")
            (folder / ".complete").touch()
    return folder


class Application:
    """One of drivers/applications, compiled once and run in JVMs of its own. All that they say is kept in a file."""

    def __init__(self, world: World, source: str, libraries: Path) -> None:
        self.classes = world.folder / f"{source}-classes"
        self.class_path = f"{self.classes}:{libraries}/*"
        self.log = world.folder / f"{source}.out"
        driver = HERE / f"drivers/applications/{source}.java"
        done = subprocess.run(["javac", "-proc:none", "-d", self.classes, "-cp", self.class_path, driver], capture_output=True, text=True)
        if done.returncode != 0:
            raise Mismatch(f"javac {driver.name}: {shorten(done.stderr)}")

    @contextlib.contextmanager
    def running(self, main: str, *args: Any) -> Iterator[Running]:
        # Spark needs the export.
        options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
                   f"-Dlog4j2.configurationFile={jars_of_kafka()}/log4j2.properties"]
        with open(self.log, "ab") as log:
            process = subprocess.Popen(["java", *options, "-cp", self.class_path, main, *map(str, args)],
                                       cwd=self.log.parent, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        application = Running(process, self.log)
        try:
            yield application
        finally:
            application.kill()


class Running:
    """An application's JVM."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self.process = process
        self.log = log

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            raise Mismatch(f"it did not end within 30 s of SIGTERM; it said: {tail(self.log, 3000)}") from None

    def ends(self) -> None:
        """Waits until it has done its work."""
        try:
            code = self.process.wait(90)
        except subprocess.TimeoutExpired:
            raise Mismatch(f"it did not end within 90 s; it said: {tail(self.log, 3000)}") from None
        if code != 0:
            raise Mismatch(f"exit code {code}; it said: {tail(self.log, 3000)}")

    def reaches(self, what: str, holds: Callable[[], bool], seconds: float = 90) -> None:
        """Waits for something that the application does."""
        try:
            wait_until(what, lambda: holds() or self.process.poll() is not None, seconds)
        except Mismatch as late:
            raise Mismatch(f"{late}; it said: {tail(self.log, 3000)}") from None
        if self.process.poll() is not None:
            raise Mismatch(f"{what}: it has ended ({self.process.returncode}); it said: {tail(self.log, 3000)}")


def is_open(topic: str, to: tuple[str, ...]) -> bool:
    """Whether a transaction that has written to the topic has not ended."""
    return bool(klamm_out("transactions", "producers", topic, "--open", "--json", *to))


def expect_aborted(topic: str, to: tuple[str, ...]) -> None:
    """Without an aborted transaction a case has shown too little."""
    if len(read(topic, to, "--uncommitted")) <= len(read(topic, to)):
        raise Mismatch(f"no record of {topic} was aborted")


def values_by_key(topic: str, to: tuple[str, ...]) -> dict[str, list[int]]:
    """All committed values of each key, in their order."""
    found = collections.defaultdict(list)
    for line in klamm_out("consume", topic, "-e", "-f", "%k %s\\n", *to).decode().splitlines():
        key, value = line.split()
        found[key].append(int(value))
    return dict(found)


# --- Kafka Streams ---


def streams_count(world: World) -> None:
    """Killed in a transaction and its state lost; its broker killed; killed again."""
    port, seed = free_ports(2), random.randrange(1 << 30)
    broker = world.broker(name="streams", args=QUICK, port=port)
    to = ("-b", broker.bootstrap)
    for topic in ("words", "counts"):
        klamm_out("topics", "create", topic, "-p", 2, *to)
    rng = random.Random(seed)
    given: collections.Counter[str] = collections.Counter()

    def give() -> None:
        words = [f"word-{rng.randrange(50)}" for _ in range(3000)]
        given.update(words)
        klamm_out("produce", "words", "--partitioner", "round-robin", *to, given="".join(f"{word}\n" for word in words))

    def all_are_counted() -> bool:
        return sum(map(len, values_by_key("counts", to).values())) >= given.total()

    application, state = Application(world, "CountWords", jars("streams")), world.folder / "streams-state"
    give()
    # Who has lost its state comes back under new transactional ids: what it left open ends by its timeout.
    with application.running("CountWords", broker.bootstrap, state, 5_000) as count:
        count.reaches("all counted", all_are_counted)
        give()
        count.reaches("a transaction", lambda: is_open("counts", to))
    shutil.rmtree(state)
    # Longer than a broker needs to start: Apache Kafka loses the markers of transactions that time out meanwhile.
    lasting = ("CountWords", broker.bootstrap, state, 60_000)
    with application.running(*lasting) as count:
        count.reaches("all counted after the state was lost", all_are_counted)
        give()
        count.reaches("another transaction", lambda: is_open("counts", to))
        broker.kill()
        world.broker(name="streams", args=QUICK, port=port)
        count.reaches("all counted after the broker was killed", all_are_counted)
        give()
        count.reaches("a third transaction", lambda: is_open("counts", to))
    with application.running(*lasting) as count:
        count.reaches("all counted after it was killed", all_are_counted)
        count.stop()
    expect(f"each count of each word (seed {seed})", values_by_key("counts", to),
           {word: list(range(1, times + 1)) for word, times in given.items()})
    expect_aborted("counts", to)


# --- Kafka Connect ---


def request(port: int, method: str, path: str, body: dict[str, str] | None = None) -> tuple[int, bytes]:
    """The status and the body of a worker's answer; 0 if there is none yet."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()
    except OSError:
        return 0, b""
    finally:
        connection.close()


def task_states(port: int) -> list[str]:
    """The state of each task of a worker, and why it has failed."""
    status, body = request(port, "GET", "/connectors?expand=status")
    connectors = json.loads(body) if status == 200 else {}
    states = []
    for name, connector in connectors.items():
        for task in connector["status"]["tasks"]:
            causes = [line for line in task.get("trace", "").splitlines() if not line.startswith("\t")]
            states.append(" ".join([f"{name}-{task['id']}", task["state"], *causes]))
    return states


# A worker reads the offsets to their end when it starts, and so waits for transactions that a dead one has left open.
WORKER = """
bootstrap.servers={bootstrap}
listeners=http://127.0.0.1:{port}
group.id=workers
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=worker-configs
offset.storage.topic=worker-offsets
status.storage.topic=worker-status
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
offset.storage.partitions=5
status.storage.partitions=1
session.timeout.ms=3000
heartbeat.interval.ms=500
scheduled.rebalance.max.delay.ms=0
producer.transaction.timeout.ms=5000
plugin.discovery=service_load
"""


def connect_source(world: World) -> None:
    """Two connectors, one whose transactions are its polls and one that bounds them itself; their worker is killed."""
    count, span = 3000, 20
    broker = world.broker(name="connect", args=QUICK)
    to, port = ("-b", broker.bootstrap), free_ports(1)
    properties = world.folder / "worker.properties"
    properties.write_text(WORKER.format(bootstrap=broker.bootstrap, port=port))
    application = Application(world, "NumberSource", jars_of_kafka())
    services = application.classes / "META-INF/services"
    services.mkdir(parents=True)
    (services / "org.apache.kafka.connect.source.SourceConnector").write_text("NumberSource\n")
    start = lambda: application.running("org.apache.kafka.connect.cli.ConnectDistributed", properties)
    boundaries = ("poll", "connector")
    for boundary in boundaries:
        klamm_out("topics", "create", boundary, *to)
    of_a_task = {"poll": list(range(count)), "connector": [n for n in range(count) if n // span % 3 != 2]}

    def is_created(boundary: str) -> bool:
        config = {"connector.class": "NumberSource", "tasks.max": "2", "topic": boundary, "count": str(count), "span": str(span),
                  "exactly.once.support": "required", "transaction.boundary": boundary}
        return request(port, "PUT", f"/connectors/{boundary}/config", config)[0] in (200, 201)

    def shares() -> list[float]:
        return [len(read(boundary, to)) / 2 / len(of_a_task[boundary]) for boundary in boundaries]

    with start() as worker:
        for boundary in boundaries:
            worker.reaches(f"a connector for {boundary}", functools.partial(is_created, boundary))
        worker.reaches("some records", lambda: min(shares()) > 0.1)
    if max(shares()) >= 1:
        raise Mismatch("it was killed when all was done: this has shown too little")
    with start() as worker:
        try:
            worker.reaches("all records", lambda: min(shares()) >= 1)
        except Mismatch as late:
            # The end of the worker's log has only the batches that the connector has aborted.
            raise Mismatch(f"shares {shares()}, tasks {task_states(port)}; {late}") from None
        worker.stop()
    for boundary in boundaries:
        expected = dict.fromkeys(("first", "second"), of_a_task[boundary])
        expect(f"numbers with transaction.boundary={boundary}", values_by_key(boundary, to), expected)


# --- copies of a topic ---


def spring_copy(world: World) -> None:
    """A listener that fails at times, and is killed; each number comes once and in order."""
    count = 2000
    broker = world.broker(name="spring", args=QUICK)
    to = ("-b", broker.bootstrap)
    for topic in ("given", "taken"):
        klamm_out("topics", "create", topic, "-p", 2, *to)
    klamm_out("produce", "given", "--partitioner", "round-robin", *to, given=numbers(count))
    application = Application(world, "SpringCopy", jars("spring"))
    with application.running("SpringCopy", broker.bootstrap) as copy:
        copy.reaches("a quarter is copied", lambda: len(read("taken", to)) > count / 4)
    if len(read("taken", to)) >= count:
        raise Mismatch("it was killed when all was done: this has shown too little")
    with application.running("SpringCopy", broker.bootstrap) as copy:
        copy.reaches("all is copied", lambda: len(read("taken", to)) >= count)
        copy.stop()
    expect("copies", read("taken", to), read("given", to))
    rolled_back = len(read("taken", to, "--uncommitted")) - count
    if rolled_back < count / 10:
        raise Mismatch(f"only {rolled_back} copies were rolled back")


def flink_copy(world: World) -> None:
    """A job that fails once, and is killed with a transaction open; it goes on from its last checkpoint."""
    broker = world.broker(name="flink", args=QUICK)
    to, folder = ("-b", broker.bootstrap), world.folder / "flink-checkpoints"
    for topic in ("given", "taken"):
        klamm_out("topics", "create", topic, "-p", 2, *to)
    application, count = Application(world, "FlinkCopy", jars("flink")), 3000

    def give() -> None:
        klamm_out("produce", "given", "--partitioner", "round-robin", *to, given=numbers(count))

    give()
    with application.running("FlinkCopy", broker.bootstrap, folder) as copy:
        copy.reaches("all is copied", lambda: len(read("taken", to)) >= count)
        give()
        copy.reaches("a transaction", lambda: is_open("taken", to))
    checkpoints = sorted(folder.glob("*/chk-*/_metadata"), key=lambda path: path.stat().st_mtime)
    with application.running("FlinkCopy", broker.bootstrap, folder, checkpoints[-1].parent) as copy:
        copy.reaches("all is copied after it was killed", lambda: len(read("taken", to)) >= 2 * count)
        give()
        copy.reaches("more is copied", lambda: len(read("taken", to)) >= 3 * count)
    expect("copies", sorted(read("taken", to)), sorted(read("given", to)))
    expect_aborted("taken", to)


def spark_copy(world: World) -> None:
    """Two jobs, one after the other: of three transactions one is aborted, and one is open while the first job reads."""
    broker = world.broker(name="spark")
    to, folder = ("-b", broker.bootstrap), world.folder / "spark-checkpoints"
    for topic in ("given", "taken"):
        klamm_out("topics", "create", topic, "-p", 2, *to)
    produce = ("produce", "given", "--transactional-id")
    klamm_out(*produce, "committed", *to, given=numbers(1000))
    with running(*produce, "aborted", *to) as producer:
        give(producer, b"never\n" * 1000)
        wait_until("records on their way", lambda: read("given", to, "--uncommitted").count("never") == 1000)
        producer.send_signal(signal.SIGINT)
        expect("exit code of the producer that was interrupted", ended(producer)[0], 130)
    application = Application(world, "SparkCopy", jars("spark"))
    with running(*produce, "open", *to) as producer:
        give(producer, b"late\n" * 1000)
        wait_until("more on their way", lambda: read("given", to, "--uncommitted").count("late") == 1000)
        with application.running("SparkCopy", broker.bootstrap, folder) as copy:
            copy.ends()
        expect("copies of what is committed", sorted(map(int, read("taken", to))), list(range(1000)))
        expect("exit code of the producer", ended(producer)[0], 0)
    with application.running("SparkCopy", broker.bootstrap, folder) as copy:
        copy.ends()
    expect("copies", sorted(read("taken", to)), sorted([*map(str, range(1000)), *["late"] * 1000]))


APPLICATIONS = [
    ("Kafka Streams counts words", streams_count),
    ("Kafka Connect reads a source", connect_source),
    ("a Spring listener copies", spring_copy),
    ("a Flink job copies", flink_copy),
]

# More than 100 MB to fetch: not in a sample.
HEAVY = [
    ("a Spark job copies", spark_copy),
]


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        raise Mismatch("there is no klamm to run: cargo build --release")
    for name, call in world.some(APPLICATIONS, 2) + ([] if world.sample else HEAVY):
        book.case(name, call, world)
