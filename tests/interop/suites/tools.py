"""Apache Kafka's own command-line tools against the broker: topics, configs, offsets, records, log directories, perf."""

import json
import re

from command_clients import run

from harness import CODECS, HERE, KAFKA, ROOT, expect, expect_in, klamm_out, wait_until
from suites.transactions import UNVERIFIED, ended, give, leave_hanging, read, running

RECORDS = 200


def topics(tools, to):
    tools.out("topics", *to, "--create", "--topic", "managed", "--partitions", 2, "--config", "segment.bytes=1048576")
    expect_in("list", "managed", tools.out("topics", *to, "--list").split())
    described = tools.out("topics", *to, "--describe", "--topic", "managed")
    expect_in("describe", "PartitionCount: 2", described)
    expect_in("describe", "segment.bytes=1048576", described)
    expect("partition lines", len(re.findall(r"^\tTopic: managed\s.*Leader: 1\s+Replicas: 1\s+Isr: 1", described, re.MULTILINE)), 2)
    tools.out("topics", *to, "--alter", "--topic", "managed", "--partitions", 4)
    expect_in("describe", "PartitionCount: 4", tools.out("topics", *to, "--describe", "--topic", "managed"))
    code, out, err = tools.run("topics", *to, "--create", "--topic", "managed")
    expect("creating it twice: exit code", code, 1)
    expect_in("creating it twice", "already exists", out + err)
    code, out, err = tools.run("topics", *to, "--create", "--topic", "b@d")
    expect("a bad name: exit code", code, 1)
    code, out, err = tools.run("topics", *to, "--create", "--topic", "three", "--replication-factor", 3)
    expect("three replicas on one node: exit code", code, 1)
    expect_in("three replicas on one node", "replicat", (out + err).lower())
    tools.out("topics", *to, "--delete", "--topic", "managed")
    expect("list after delete", "managed" in tools.out("topics", *to, "--list").split(), False)
    code, out, err = tools.run("topics", *to, "--describe", "--topic", "managed")
    expect("describe after delete: exit code", code, 1)


def configs(tools, to):
    def shows(part, *which):
        """What was changed may be shown a moment later: Kafka's brokers follow the controller."""
        wait_until(f"{which} shows {part}", lambda: part in tools.out("configs", *to, "--describe", *which), 10)

    tools.out("topics", *to, "--create", "--topic", "configured")
    entity = ("--entity-type", "topics", "--entity-name", "configured")
    tools.out("configs", *to, "--alter", *entity, "--add-config", "retention.ms=98765,max.message.bytes=2000000")
    shows("retention.ms=98765 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=98765", *entity)
    shows("max.message.bytes=2000000", *entity)
    shows("cleanup.policy=delete sensitive=false synonyms={DEFAULT_CONFIG:log.cleanup.policy=delete}", "--all", *entity)
    tools.out("configs", *to, "--alter", *entity, "--delete-config", "retention.ms")
    wait_until("retention.ms is gone", lambda: "retention.ms" not in tools.out("configs", *to, "--describe", *entity), 10)
    code, out, err = tools.run("configs", *to, "--alter", *entity, "--add-config", "retention.ms=soon")
    expect("a value that is none: exit code", code, 1)
    code, out, err = tools.run("configs", *to, "--alter", *entity, "--add-config", "no.such.key=1")
    expect("a key that is none: exit code", code, 1)
    expect_in("a key that is none", "no.such.key", out + err)
    broker = ("--entity-type", "brokers", "--entity-name", "1")
    tools.out("configs", *to, "--alter", *broker, "--add-config", "message.max.bytes=3000000")
    shows("message.max.bytes=3000000", *broker)
    shows("node.id=1", "--all", *broker)
    tools.out("configs", *to, "--alter", *broker, "--delete-config", "message.max.bytes")
    everyone = ("--entity-type", "brokers", "--entity-default")
    tools.out("configs", *to, "--alter", *everyone, "--add-config", "message.max.bytes=3100000")
    shows("message.max.bytes=3100000", *everyone)
    tools.out("configs", *to, "--alter", *everyone, "--delete-config", "message.max.bytes")


def console(tools, to, codec, idempotent):
    topic = f"console-{codec}-{idempotent}".lower()
    lines = [f"h:{i},h:again\tkey{i}\tvalue {i} {'x' * (i % 50)}" for i in range(RECORDS)]
    tools.out(
        "console-producer", *to, "--topic", topic, "--compression-codec", codec,
        "--command-property", f"enable.idempotence={str(idempotent).lower()}",
        "--reader-property", "parse.key=true", "--reader-property", "parse.headers=true", given="\n".join(lines) + "\n")
    out = tools.out(
        "console-consumer", *to, "--topic", topic, "--partition", 0, "--offset", "earliest", "--max-messages", RECORDS,
        "--timeout-ms", 15000, "--formatter-property", "print.headers=true", "--formatter-property", "print.key=true")
    expect("lines", out.splitlines(), lines)


def offsets(tools, to):
    tools.out("topics", *to, "--create", "--topic", "counted", "--partitions", 2)
    tools.out("console-producer", *to, "--topic", "counted", "--reader-property", "parse.key=true",
              given="".join(f"k{i}\tv{i}\n" for i in range(100)))

    def get(*args):
        lines = tools.out("get-offsets", *to, "--topic", "counted", *args).splitlines()
        return [int(line.rsplit(":", 1)[1] or -1) for line in lines]

    expect("earliest", get("--time", "earliest"), [0, 0])
    ends = get()
    expect("sum of ends", sum(ends), 100)
    expect("latest", get("--time", "latest"), ends)
    latest = get("--time", "max-timestamp")
    expect("max-timestamp is before the end", all(0 <= offset < end for offset, end in zip(latest, ends)), True)
    expect("a time before all", get("--time", "1000"), [0, 0])
    expect("a time after all has no offset", get("--time", "4102444800000"), [])
    expect("earliest-local", get("--time", "earliest-local"), [0, 0])


def delete_records(tools, to, folder):
    tools.out("console-producer", *to, "--topic", "shortened", given="".join(f"v{i}\n" for i in range(50)))
    wish = folder / "delete.json"
    wish.write_text(json.dumps({"partitions": [{"topic": "shortened", "partition": 0, "offset": 20}], "version": 1}))
    expect_in("delete-records", "low_watermark: 20", tools.out("delete-records", *to, "--offset-json-file", wish))
    out = tools.out("get-offsets", *to, "--topic", "shortened", "--time", "earliest")
    expect("earliest", out.strip(), "shortened:0:20")
    first = tools.out("console-consumer", *to, "--topic", "shortened", "--partition", 0, "--offset", "earliest",
                      "--max-messages", 1, "--timeout-ms", 15000)
    expect("first record", first, "v20\n")
    wish.write_text(json.dumps({"partitions": [{"topic": "shortened", "partition": 0, "offset": 51}], "version": 1}))
    _code, out, err = tools.run("delete-records", *to, "--offset-json-file", wish)
    expect_in("beyond the end", "OffsetOutOfRange", out + err)


def log_dirs(tools, to, broker):
    tools.out("console-producer", *to, "--topic", "sized", given="some bytes\n")
    out = tools.out("log-dirs", *to, "--describe", "--topic-list", "sized")
    described = json.loads(out.splitlines()[-1])
    (directory,) = described["brokers"][0]["logDirs"]
    expect("error", directory["error"], None)
    expect("directory", directory["logDir"], str(broker.log_dir))
    (partition,) = directory["partitions"]
    size = (broker.log_dir / "sized-0" / f"{0:020}.log").stat().st_size
    expect("partition", (partition["partition"], partition["size"], partition["isFuture"]), ("sized-0", size, False))


def api_versions(tools, to):
    out = tools.out("broker-api-versions", *to)
    for api in ("Produce(0): 0 to 13", "Fetch(1): 4 to 18", "ListOffsets(2): 1 to 11", "Metadata(3): 0 to 13", "ApiVersions(18): 0 to 5",
                "CreateTopics(19): 2 to 7", "InitProducerId(22): 0 to 5", "DescribeTopicPartitions(75): 0"):
        expect_in("broker-api-versions", api, out)


def cluster(tools, to, broker):
    meta = dict(line.split("=", 1) for line in (broker.log_dir / "meta.properties").read_text().splitlines() if "=" in line)
    expect("cluster id", tools.out("cluster", "cluster-id", *to).strip(), f"Cluster ID: {meta['cluster.id']}")
    features = tools.out("features", *to, "describe")
    expect_in("features", "metadata.version", features)
    expect_in("features", "FinalizedVersionLevel: 4.4-IV2", features)
    expect_in("brokers", re.sub(r".*:", "", to[1]), tools.out("cluster", "list-endpoints", *to))


def perf(tools, to, codec):
    out = tools.out(
        "producer-perf-test", "--topic", f"perf-{codec}", "--num-records", 20000, "--record-size", 200, "--throughput", -1,
        "--bootstrap-server", to[1], "--command-property", f"compression.type={codec}", "acks=all")
    expect_in("producer-perf-test", "20000 records sent", out)
    end = tools.out("get-offsets", *to, "--topic", f"perf-{codec}")
    expect("end offset", end.strip(), f"perf-{codec}:0:20000")


def verifiable(to):
    # It sends its last records in a hook at the end of the JVM: it needs one of its own.
    out = run([KAFKA, "tool", "verifiable-producer", *to, "--topic", "verified", "--max-messages", "500"], seconds=60).decode()
    events = [json.loads(line) for line in out.splitlines() if line.startswith("{")]
    acked = [event for event in events if event["name"] == "producer_send_success"]
    expect("acked", len(acked), 500)
    expect("offsets", sorted(event["offset"] for event in acked), list(range(500)))


def producers(tools, to):
    """An idempotent producer is known by its state: DescribeProducers."""
    tools.out("console-producer", *to, "--topic", "described", given="v\n")
    out = tools.out("transactions", "--bootstrap-server", to[1], "describe-producers", "--topic", "described", "--partition", 0)
    head, *rows = [line.split() for line in out.splitlines() if line.strip()]
    expect("head", head[:2], ["ProducerId", "ProducerEpoch"])
    expect("rows", len(rows), 1)


def transactions(world, tools):
    """Of two open transactions the tool ends the one by its id, and the one that no coordinator knows by its place."""
    broker = world.broker(args=UNVERIFIED)
    to = ("-b", broker.bootstrap)

    def rows(*args):
        out = tools.out("transactions", "--bootstrap-server", broker.bootstrap, *args)
        head, *lines = [line.split() for line in out.splitlines() if line.strip()]
        return [dict(zip(head, line)) for line in lines]

    def hanging(topic):
        return rows("find-hanging", "--topic", topic, "--max-transaction-timeout", 0)

    klamm_out("topics", "create", "known", *to)
    with running("produce", "known", "--transactional-id", "id", *to) as producer:
        give(producer, b"open\n")
        wait_until("a record on its way", lambda: read("known", to, "--uncommitted") == ["open"])
        (listed,) = rows("list")
        expect("listed", (listed["TransactionalId"], listed["TransactionState"]), ("id", "Ongoing"))
        expect("running for a day", rows("list", "--duration-filter", 86_400_000), [])
        (described,) = rows("describe", "--transactional-id", "id")
        expect("described", (described["ProducerId"], described["TopicPartitions"]), (listed["ProducerId"], "known-0"))
        (active,) = rows("describe-producers", "--topic", "known", "--partition", 0)
        expect("its producer", (active["ProducerId"], active["CurrentTransactionStartOffset"]), (listed["ProducerId"], "0"))
        expect("hanging, though its coordinator knows it", hanging("known"), [])
        tools.out("transactions", "--bootstrap-server", broker.bootstrap, "forceTerminateTransaction", "--transactionalId", "id")
        expect("afterwards", rows("list")[0]["TransactionState"], "Empty")
        expect("exit code of the producer that was shut out", ended(producer)[0], 1)
    expect("committed", read("known", to), [])

    leave_hanging("lost", broker.bootstrap)
    expect("readers wait", read("lost", to), ["before"])
    (found,) = hanging("lost")
    expect("found", (found["Topic"], found["Partition"], found["StartOffset"]), ("lost", "0", "1"))
    place = ("--topic", found["Topic"], "--partition", found["Partition"], "--start-offset", found["StartOffset"])
    tools.out("transactions", "--bootstrap-server", broker.bootstrap, "abort", *place)
    expect("readers go on", read("lost", to), ["before", "after"])
    expect("none is left", hanging("lost"), [])


def golden_vectors(folder):
    """Kafka decodes and encodes each committed vector, and generates those of one version again."""
    committed = (ROOT / "testdata/golden/messages.tsv").read_bytes().splitlines(keepends=True)
    kept = [line for line in committed if not line.startswith(b"ApiVersionsResponseData\t18\t5\t")]
    expect("vectors to generate", len(committed) - len(kept), 4)
    copy = folder / "messages.tsv"
    copy.write_bytes(b"".join(kept))
    run([KAFKA, "java", HERE / "drivers/Golden.java", copy], seconds=120)
    written = copy.read_bytes().splitlines(keepends=True)
    expect("lines in only one of the files", set(written) ^ set(committed), set())
    expect("the lines in order", written, committed)


def cases(world, book):
    broker = world.shared()
    to = ("--bootstrap-server", broker.bootstrap)
    tools = world.tools()
    book.case("kafka-topics", topics, tools, to)
    book.case("kafka-configs", configs, tools, to)
    for codec in world.some(CODECS, 2):
        for idempotent in (False, True):
            kind = "idempotent" if idempotent else "plain"
            book.case(f"console-producer and -consumer, {codec}, {kind}", console, tools, to, codec, idempotent)
    book.case("kafka-get-offsets", offsets, tools, to)
    book.case("kafka-delete-records", delete_records, tools, to, world.folder)
    book.case("kafka-log-dirs", log_dirs, tools, to, broker)
    book.case("kafka-broker-api-versions", api_versions, tools, to)
    book.case("kafka-cluster and kafka-features", cluster, tools, to, broker)
    for codec in world.some(CODECS, 2):
        book.case(f"kafka-producer-perf-test {codec}", perf, tools, to, codec)
    book.case("kafka-verifiable-producer", verifiable, to)
    book.case("kafka-transactions describe-producers", producers, tools, to)
    book.case("Golden.java reproduces the golden vectors", golden_vectors, world.folder)
    if world.has("klamm"):
        book.case("kafka-transactions lists, describes and ends", transactions, world, tools)
