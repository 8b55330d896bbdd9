"""The container image in place of apache/kafka and confluentinc/cp-kafka, started as Testcontainers' modules start those.

What they write into a container comes from the modules themselves, in the releases that `peers/modules install` fetches.
Environment: IMAGE_STARTS (20): so many starts are timed. Needs root, for namespaces."""

import base64
import json
import os
import re
import statistics
import subprocess
from pathlib import Path
from typing import Any

from containers import HOST, HOSTNAME, Container, Image
from harness import HERE, PEERS_HOME, ROOT, Book, Mismatch, World, expect, expect_in, shorten

MODULES = HERE / "drivers/modules"
# Catches an accidental addition, such as symbols. The binary is nine tenths of the image.
SIZE_MAX = 27_000_000
READY = "Transitioning from RECOVERY to RUNNING"


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        return
    image = book.case("the image is packed", lambda: Image(world.folder / "image"))
    starts = book.case("the modules say how they start a container", modules)
    if not image or not starts:
        return
    book.case("it is small", small, world.folder / "shipped")
    for start in starts:
        book.case(start["name"], serves_clients, image, start)
    book.case("without a variable", alone, image, "")
    book.case("as root", alone, image, "0:0")
    book.case("as any user", alone, image, "4711:4711")
    book.case("Confluent's way to start", alone, image, "", "/etc/confluent/docker/run", "KAFKA_NUM_PARTITIONS=2")
    book.case("a log directory beside the volume", alone, image, "", "/etc/kafka/docker/run", "KAFKA_LOG_DIRS=/var/lib/kafka/logs")
    book.case("topics of KAFKA_CREATE_TOPICS", creates_topics, image)
    book.case("Kafka's scripts", scripts, image)
    book.case("it stops in order, and its data stays", starts_again, world, image)
    book.case("many starts", many_starts, image, starts, int(os.environ.get("IMAGE_STARTS", "20")))


def small(folder: Path) -> None:
    """The image as it is shipped: with the binary of `packages/binary`, which is smaller than the one under test."""
    packed = subprocess.run([ROOT / "packages/image", folder], capture_output=True, text=True)
    if packed.returncode != 0:
        raise Mismatch(f"packages/image: exit {packed.returncode}\n    {shorten(packed.stderr)}")
    size = Path(packed.stdout.strip()).stat().st_size
    print(f"        {size:,} bytes", flush=True)
    if size > SIZE_MAX:
        raise Mismatch(f"{size:,} bytes are more than {SIZE_MAX:,}")


def modules() -> list[dict[str, Any]]:
    """What each module starts: environment, command, and the script that it writes."""
    shown = subprocess.run([HERE / "peers/modules", "install"], stdout=subprocess.PIPE, text=True, check=True)
    home = Path(shown.stdout.strip())
    commands: list[tuple[list[str | Path], Path]] = [
        (["java", "-cp", f"{home}/java/*", MODULES / "Modules.java"], home),
        (["node", MODULES / "modules.mjs"], home / "node"),
        ([home / "python/bin/python", MODULES / "modules.py"], home),
    ]
    starts = []
    for command, folder in commands:
        done = subprocess.run([*command, HOST, HOSTNAME], cwd=folder, capture_output=True, text=True)
        expect(f"what {command[0]} says", (done.returncode, done.stderr), (0, ""))
        starts += [json.loads(line) for line in done.stdout.splitlines()]
    if (home / "go").exists():
        starts.append(of_go((home / "go/kafka.go").read_text()))
    return starts


def of_go(source: str) -> dict[str, Any]:
    """The Go module keeps to itself what it writes, so that it is read from its source."""
    def found(pattern: str) -> str:
        match = re.search(pattern, source, re.DOTALL)
        assert match, f"the module has no {pattern!r}"
        return match[1]

    path = found(r'starterScript = "(.*?)"')
    pairs = re.findall(r'"(KAFKA_\w+)":\s*(?:"(.*?)"|strconv\.Itoa\(math\.MaxInt\))', found(r"// envVars \{(.*?)// \}"))
    command = found(r'WithCmd\("-c", (.*?)\),\n').replace('"+starterScript+"', path).replace('"+starterScript', path).strip('"')
    port = 9093
    script = found(r"starterScriptContent = `(.*?)`") % (f"PLAINTEXT://{HOST}:{port}", HOSTNAME)
    return {"name": "go confluent-local", "entrypoint": ["sh"], "command": ["-c", command],
            "environment": {**{name: value or str(2**63 - 1) for name, value in pairs},
                            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094"},
            "path": path, "script": script, "line": found(r'wait\.ForLog\("(.*?)"\)'), "port": port}


def begin(image: Image, start: dict[str, Any]) -> tuple[Container, float]:
    """Starts a container as the module does, and waits for its line; how many seconds that took."""
    container = Container(image, start["entrypoint"] + start["command"], start["environment"])
    try:
        for path, content in start.get("files", {}).items():
            container.write(path, base64.b64decode(content))
        container.write(start["path"], start["script"].encode())
        return container, container.await_line(start["line"])
    except BaseException:
        container.close()
        raise


def exchange(container: Container, port: int) -> None:
    """A client writes a record and reads it."""
    client = container.client(PEERS_HOME / "python/bin/python", port)
    try:
        value = base64.b64encode(b"hello").decode()
        record: dict[str, Any] = {"partition": 0, "key": None, "value": value, "timestamp": None, "headers": []}
        client.produce(topic="greetings", records=[record])
        read = client.consume(topic="greetings", partition=0, count=1)["records"]
        expect("what was read", [one["value"] for one in read], [value])
    finally:
        client.close()


def serves_clients(image: Image, start: dict[str, Any]) -> None:
    container, _ = begin(image, start)
    try:
        exchange(container, start["port"])
        for other in re.findall(r"TC-0://([^,\s]+)", start["script"]):
            expect("topics", container.run("kafka-topics", "--list", "--bootstrap-server", other).split(), ["greetings"])
        if "SECURE://" in start["script"]:
            login = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=anna", "sasl.password=annas-secret",
                     "enable.ssl.certificate.verification=false"]
            container.run("klamm", "topics", "list", "-b", f"{HOST}:9096", *(word for setting in login for word in ("-X", setting)))
        asked = start["environment"].get("CLUSTER_ID")
        if asked:
            expect_in("the cluster's id", asked, container.run("klamm", "cluster", "nodes", "--json", "-b", f"{HOST}:{start['port']}")
                      + container.run("cat", "/var/lib/kafka/data/meta.properties"))
    finally:
        container.close()


def alone(image: Image, user: str, *command: str) -> None:
    container = Container(image, command, {"KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{HOST}:9092"}, user)
    try:
        container.await_line(READY)
        exchange(container, 9092)
        expect("exit code after SIGTERM", container.stop(), 0)
    finally:
        container.close()


def creates_topics(image: Image) -> None:
    container = Container(image, (), {"KAFKA_CREATE_TOPICS": "orders:3:1,events:2:1:compact,delete"})
    try:
        container.await_line(READY)
        expect("topics", container.run("kafka-topics", "--list").split(), ["events", "orders"])
        expect_in("settings", "compact,delete", container.run("klamm", "configs", "get", "topic:events", "cleanup.policy"))
    finally:
        container.close()


def scripts(image: Image) -> None:
    """As health checks, compose files and `docker exec` call them."""
    container = Container(image)
    where = ["--bootstrap-server", "localhost:9092"]
    try:
        container.run("cub", "kafka-ready", "-b", "localhost:9092", "1", "20")
        container.run("kafka-broker-api-versions", *where)
        container.run("/opt/kafka/bin/kafka-topics.sh", *where, "--create", "--if-not-exists", "--topic", "t", "--partitions", "2",
                      "--replication-factor", "1")
        container.run("kafka-console-producer", "--broker-list", "localhost:9092", "--topic", "t", given="one\ntwo\n")
        read = container.run("kafka-console-consumer", *where, "--topic", "t", "--from-beginning", "--max-messages", "2")
        expect("what was read", sorted(read.split()), ["one", "two"])
        expect_in("the topic", "t", container.run("kafka-topics", "--describe", "--topic", "t", *where))
        found = container.run("kafka-cluster", "cluster-id", *where).strip()
        expect_in("the cluster's id", found, container.run("cat", "/var/lib/kafka/data/meta.properties"))
        expect_in("the quorum", "leader", container.run("/opt/kafka/bin/kafka-metadata-quorum.sh", *where, "describe", "--status"))
        expect_in("features", "metadata.version", container.run("kafka-features", *where, "describe"))
        container.run("kafka-leader-election", *where, "--election-type", "preferred", "--all-topic-partitions")
        container.run("kafka-producer-perf-test", "--topic", "t", "--num-records", "1000", "--record-size", "100", "--throughput", "-1",
                      "--producer-props", "bootstrap.servers=localhost:9092", "acks=1")
        container.run("kafka-consumer-perf-test", *where, "--topic", "t", "--messages", "1000")
        container.run("bash", "-c", "nc -z localhost 9092 && exec 3<> /dev/tcp/localhost/9092")
        names = [name for folder in ("usr/bin", "opt/kafka/bin") for name in os.listdir(image.root / folder) if name.startswith("kafka-")]
        for name in names:
            if not name.startswith("kafka-storage"):
                expect_in(name, "Usage: klamm", container.run(name, "--help"))
    finally:
        container.close()


def starts_again(world: World, image: Image) -> None:
    own = world.folder / "again"
    own.mkdir()
    told = []
    for cluster in ("4L6g3nShT-eMCtK--X86sw", "MkU3OEVBNTcwNTJENDM2Qk"):
        container = Container(image, (), {"CLUSTER_ID": cluster}, own=own)
        try:
            container.await_line(READY)
            container.run("kafka-topics", "--create", "--topic", "kept", "--if-not-exists")
            told.append(container.run("cat", "/var/lib/kafka/data/meta.properties"))
            expect("exit code after SIGTERM", container.stop(), 0)
        finally:
            container.close()
    expect("the cluster", told[1], told[0])


def many_starts(image: Image, starts: list[dict[str, Any]], count: int) -> None:
    seconds = []
    for number in range(count):
        container, took = begin(image, starts[number % len(starts)])
        container.close()
        seconds.append(took)
    print(f"        {count} starts: ready after {statistics.median(seconds):.2f} s (median), {max(seconds):.2f} s (longest)", flush=True)
