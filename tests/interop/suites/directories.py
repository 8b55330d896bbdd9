"""Log directories change hands: Kafka's in klamm, klamm's in Kafka, and never both at once."""

import shutil
import subprocess
from pathlib import Path

from harness import CODECS, KAFKA, ROOT, KafkaBroker, KlammBroker, Mismatch, expect, expect_in, free_ports, klamm_out, run_klamm, wait_until
from harness import klamm as program
from old_kafka import OldKafka
from suites.clients import fingerprint, record, records_for

CLEAN = ROOT / "testdata/kafka/clean"
# Its records are years old, and half a minute after a start Kafka deletes what is beyond its retention.
KEEP = ("--set", "log.retention.ms=-1")


def refused_while_kafka_runs(world):
    kafka = world.shared("kafka")
    for args in (["serve", "--listen", "127.0.0.1:0"], ["produce", "any"]):
        code, out, err = run_klamm(*args, "-d", kafka.log_dir, given="x\n", seconds=20)
        said = (out + err).decode()
        expect(f"klamm {args[0]}: exit code", code, 1)
        expect_in(f"klamm {args[0]} says why", "in use by another broker", said)
    expect_in("klamm produce says where Kafka listens", f"use -b {kafka.bootstrap}", said)
    world.client("confluent", kafka.bootstrap).admin(topic="still-alive")


def kafka_refused_while_klamm_runs(world):
    folder = world.folder / "locked"
    (folder).mkdir()
    klamm = KlammBroker(folder / "1")
    world.running.append(klamm)
    klamm_out("produce", "t", "-b", klamm.bootstrap, given=b"kept\n")
    done = subprocess.run([KAFKA, "start", folder, "--port", str(free_ports(2)), "--standalone", "--adopt"], capture_output=True, text=True)
    if done.returncode == 0:
        subprocess.run([KAFKA, "kill", folder], check=False)
        raise Mismatch("Apache Kafka started on a directory that klamm holds")
    expect_in("Kafka says why", "lock", (folder / "1.out").read_text().lower())
    # Kafka appends to the metadata log before it tries the lock, so klamm must not write there again until it is restarted.
    segment = folder / "1/__cluster_metadata-0/00000000000000000000.log"
    extended = segment.read_bytes()
    run_klamm("topics", "create", "early", "--timeout", "3s", "-b", klamm.bootstrap)
    klamm.process.kill()
    klamm.process.wait()
    expect("Kafka's batches are not overwritten", segment.read_bytes().startswith(extended), True)
    klamm = KlammBroker(folder / "1")
    world.running.append(klamm)
    expect("the earlier record", klamm_out("consume", "t", "-e", "-b", klamm.bootstrap), b"kept\n")
    world.client("confluent", klamm.bootstrap).admin(topic="still-alive")
    klamm.stop()
    klamm_out("verify", folder / "1")


def read_all(world, bootstrap, topics):
    return {
        topic: [fingerprint(r) for r in world.client("java", bootstrap).consume(topic=topic, partition=0, count=count)["records"]]
        for topic, count in topics.items()
    }


def with_authorizer(*settings):
    """Options for a Kafka that honours the ACLs of its directory, and lets everybody in beside them."""
    authorizer = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true",
                  "super.users=User:ANONYMOUS")
    return [word for setting in (*authorizer, *settings) for word in ("--set", setting)]


def listed_acls(world, bootstrap):
    return world.tools().out("acls", "--bootstrap-server", bootstrap, "--list")


def kafka_to_klamm(world):
    """The committed directory of Apache Kafka, served by klamm, written to, and back in Apache Kafka."""
    folder = world.folder / "kafka-to-klamm"
    shutil.copytree(CLEAN, folder / "1")
    # offset counts: with gaps, markers and DeleteRecords left out, so that a count is an end.
    topics = {f"codec-{codec}": 16 for codec in CODECS} | {"idempotent": 56, "binary": 4, "append-time": 16, "segments": 121}
    kafka = KafkaBroker(folder, "--standalone", "--adopt", *KEEP, *with_authorizer())
    world.running.append(kafka)
    by_kafka = read_all(world, kafka.bootstrap, topics)
    acls = listed_acls(world, kafka.bootstrap)
    expect_in("the directory has an ACL", "principal=User:bob, host=10.0.0.1, operation=DESCRIBE, permissionType=DENY", acls)
    kafka.stop()
    klamm = KlammBroker(folder / "1", "--set", "super.users=User:ANONYMOUS")
    world.running.append(klamm)
    expect("ACLs, by klamm", listed_acls(world, klamm.bootstrap), acls)
    by_klamm = read_all(world, klamm.bootstrap, topics)
    for topic in topics:
        expect(f"{topic}: what Java reads from klamm and from Kafka", by_klamm[topic], by_kafka[topic])
    sent = records_for("java")
    answer = world.client("java", klamm.bootstrap).produce(topic="binary", records=sent, codec="zstd", idempotent=True)
    expect("offsets that follow", [offset for _, offset in answer["placed"]], list(range(4, 4 + len(sent))))
    klamm.stop()
    kafka = KafkaBroker(folder, "--standalone", "--adopt", *KEEP, *with_authorizer())
    world.running.append(kafka)
    expect("ACLs, by Kafka again", listed_acls(world, kafka.bootstrap), acls)
    again = read_all(world, kafka.bootstrap, {"binary": 4 + len(sent)})["binary"]
    expect("read back by Kafka", again, by_kafka["binary"] + [fingerprint(r) for r in sent])
    kafka.stop()


# Every few records a snapshot, in both brokers.
SNAPSHOTS = "metadata.log.max.record.bytes.between.snapshots=3000"
MADE = {"keyed": {"retention.ms": "-1", "segment.bytes": "1048576"}, "compacted": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.1"}}


def snapshots(folder):
    return sorted(path.name for path in (folder / "__cluster_metadata-0").glob("*-*.checkpoint"))


def described(world, bootstrap):
    """What Kafka's tools say of topics and configurations: ids, replicas, epochs left out."""
    tools = world.tools()
    lines = tools.out("topics", "--bootstrap-server", bootstrap, "--describe").splitlines()
    topics = sorted(line.split("Configs:")[0] for line in lines if line.startswith("Topic:"))
    configs = []
    for topic in sorted(MADE):
        said = tools.out("configs", "--bootstrap-server", bootstrap, "--describe", "--entity-type", "topics", "--entity-name", topic)
        configs += sorted(line.split(" sensitive=")[0].strip() for line in said.splitlines()[1:])
    quotas = tools.out("configs", "--bootstrap-server", bootstrap, "--describe", "--entity-type", "clients", "--entity-name", "app") \
        if bootstrap in world.kafkas else None
    return topics, configs, quotas


def committed(world, bootstrap):
    said = world.tools().out("consumer-groups", "--bootstrap-server", bootstrap, "--describe", "--offsets", "--group", "readers")
    rows = [line.split() for line in said.splitlines() if line.startswith("readers")]
    return sorted((row[1], row[2], row[3]) for row in rows)


def fill(world, kafka):
    """Topics with settings, keyed records, committed offsets, a quota: and so many changes that snapshots are taken."""
    tools = world.tools()
    at = ("--bootstrap-server", kafka.bootstrap)
    for topic, settings in MADE.items():
        chosen = [word for key, value in settings.items() for word in ("--config", f"{key}={value}")]
        tools.out("topics", *at, "--create", "--topic", topic, "--partitions", "4", *chosen)
        world.client("java", kafka.bootstrap).produce(topic=topic, records=keyed(), codec="lz4", idempotent=True)
    tools.out("consumer-groups", *at, "--group", "readers", "--topic", "keyed", "--reset-offsets", "--to-offset", "3", "--execute")
    tools.out("configs", *at, "--alter", "--entity-type", "clients", "--entity-name", "app", "--add-config", "producer_byte_rate=1048576")
    for number in range(3):
        tools.out("topics", *at, "--create", "--topic", f"filler-{number}", "--partitions", "20")
    # The broker learns of a topic after the controller has responded.
    wait_until("the last topic", lambda: "filler-2" in tools.out("topics", *at, "--list").split())


def keyed():
    """Ten values for each of five keys, all in partition 0."""
    records = [record(number, b"key-%d" % (number % 5), b"value %d" % number) for number in range(50)]
    for one in records:
        del one["needs"]
    return records


def there_and_back(world):
    """Two log directories: made by Kafka, changed by klamm, continued by Kafka, then by klamm again."""
    folder = world.folder / "there-and-back"
    first, second = folder / "1", folder / "2"
    options = ["--standalone", "--set", f"log.dirs={first},{second}", "--set", SNAPSHOTS, "--set", "offsets.topic.num.partitions=3"]
    kafka = KafkaBroker(folder, *options)
    world.running.append(kafka)
    world.kafkas.add(kafka.bootstrap)
    fill(world, kafka)
    topics = {"keyed": 50, "compacted": 50}
    data, said, offsets = read_all(world, kafka.bootstrap, topics), described(world, kafka.bootstrap), committed(world, kafka.bootstrap)
    expect("offsets were committed", len(offsets), 4)
    kafka.stop()
    by_kafka = snapshots(first)
    expect("Kafka took snapshots", len(by_kafka) > 1, True)

    klamm = KlammBroker(first, "-d", second, "--set", SNAPSHOTS)
    world.running.append(klamm)
    expect_in("klamm says that it deletes nothing by default", "its server.properties is unknown", Path(f"{first}.out").read_text())
    expect("data, by klamm", read_all(world, klamm.bootstrap, topics), data)
    expect("topics and settings, by klamm", described(world, klamm.bootstrap)[:2], said[:2])
    run = lambda *args: klamm_out(*args, "-b", klamm.bootstrap)
    run("configs", "set", "topic:keyed", "max.message.bytes=2000000")
    for number in range(4):
        run("topics", "create", f"by-klamm-{number}", "-p", "20")
    world.client("java", klamm.bootstrap).produce(topic="keyed", records=keyed(), codec="zstd", idempotent=True)
    klamm.stop()
    by_klamm = [name for name in snapshots(first) if name not in by_kafka]
    expect("klamm took snapshots", len(by_klamm) > 0, True)
    check_with_tools(world, first, by_klamm[-1])

    kafka = KafkaBroker(folder, "--adopt", *options)
    world.running.append(kafka)
    world.kafkas.add(kafka.bootstrap)
    topics["keyed"] = 100
    again = read_all(world, kafka.bootstrap, topics)
    expect("data, by Kafka again", (again["compacted"], again["keyed"][:50], again["keyed"][50:]),
           (data["compacted"], data["keyed"], [fingerprint(r) for r in keyed()]))
    told = described(world, kafka.bootstrap)
    expect("topics are all there", sorted(set(said[0]) - set(told[0])), [])
    expect("the quota that klamm kept", told[2], said[2])
    expect_in("the setting that klamm made", "max.message.bytes=2000000", " ".join(told[1]))
    expect("offsets of the group", committed(world, kafka.bootstrap), offsets)
    world.client("java", kafka.bootstrap).produce(topic="by-klamm-0", records=keyed(), codec="none", idempotent=True)
    placed = world.tools().out("log-dirs", "--bootstrap-server", kafka.bootstrap, "--describe")
    expect("Kafka finds no partition offline", '"error":null' in placed and '"error":"' not in placed, True)
    kafka.stop()

    klamm = KlammBroker(first, "-d", second, "--set", SNAPSHOTS)
    world.running.append(klamm)
    read = read_all(world, klamm.bootstrap, {"by-klamm-0": 50, "keyed": 100})
    expect("what Kafka wrote, by klamm again", read["by-klamm-0"], [fingerprint(r) for r in keyed()])
    expect("all of it, by klamm again", read["keyed"], again["keyed"])
    klamm.stop()


def check_with_tools(world, folder, name):
    """Kafka's own readers of metadata, on a snapshot and a log that klamm wrote."""
    log = folder / "__cluster_metadata-0"
    for file in (log / name, *sorted(log.glob("*.log"))):
        said = world.tools().out("dump-log", "--cluster-metadata-decoder", "--files", file)
        expect_in(f"kafka-dump-log on {file.name}", "TOPIC_RECORD", said)
        for word in ("isvalid: false", "Error", "Could not decode", "Skipping"):
            expect(f"kafka-dump-log on {file.name} finds no {word}", word in said, False)
    shell = world.tools().listed_of_snapshot(log / name, "/image/topics/byName")
    for topic in ("keyed", "compacted", "by-klamm-0"):
        expect_in("kafka-metadata-shell", topic, shell)


def klamm_to_kafka(world):
    """A directory that klamm made, taken over by Apache Kafka and given back."""
    folder = world.folder / "klamm-to-kafka"
    folder.mkdir()
    klamm = KlammBroker(folder / "1")
    world.running.append(klamm)
    sent = records_for("java")
    for codec in CODECS:
        world.client("java", klamm.bootstrap).produce(topic=codec, records=sent, codec=codec, idempotent=codec != "none")
    klamm.stop()
    kafka = KafkaBroker(folder, "--standalone", "--adopt")
    world.running.append(kafka)
    expected = {codec: [fingerprint(r) for r in sent] for codec in CODECS}
    expect("read by Kafka", read_all(world, kafka.bootstrap, dict.fromkeys(CODECS, len(sent))), expected)
    world.client("java", kafka.bootstrap).produce(topic="none", records=sent, codec="gzip", idempotent=True)
    world.client("java", kafka.bootstrap).admin(topic="made-by-kafka")
    kafka.stop()
    klamm = KlammBroker(folder / "1")
    world.running.append(klamm)
    again = read_all(world, klamm.bootstrap, {"none": 2 * len(sent)})["none"]
    expect("read by klamm again", again, 2 * expected["none"])
    klamm.stop()


def left_by_a_killed_command(world):
    """What commands wrote through each other, and the socket that the killed one has left, do not disturb Kafka."""
    folder = world.folder / "shared-by-commands"
    line = [program(), "produce", "shared", "--report", "-d", folder / "1"]
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as holder:
        try:
            holder.stdin.write(b"first\n")
            holder.stdout.readline()
            klamm_out("produce", "shared", "-d", folder / "1", given="second\n")
        finally:
            holder.kill()
    expect("the socket is still there", (folder / "1/.klamm.sock").is_socket(), True)
    kafka = KafkaBroker(folder, "--standalone", "--adopt")
    world.running.append(kafka)
    expect("read from Kafka", klamm_out("consume", "shared", "-e", "-b", kafka.bootstrap), b"first\nsecond\n")
    kafka.stop()


def created_by_commands(world):
    """Kafka expects 50 partitions in each internal topic, and finds one, in a metadata log whose start was deleted."""
    folder = world.folder / "of-commands"
    folder.mkdir()
    log = folder / "app.log"

    def ship_and_read(number, *to):
        with log.open("a") as file:
            print(number, file=file)
        klamm_out("produce", "lines", "--resume", log, *to)
        for group in ("readers", "billing"):
            read = klamm_out("consume", "lines", "-g", group, "-c", "1", *to)
            expect(f"line {number} in group {group}", read, f"{number}\n".encode())

    directory = ("-d", folder / "1")
    ship_and_read(1, *directory)
    for number in range(12):
        klamm_out("configs", "set", "client-metrics:m", f"metrics=m{number:030000}", *directory)
    expect("the first metadata segment", (folder / "1/__cluster_metadata-0" / f"{0:020}.log").exists(), False)
    expect("internal partitions", len(list((folder / "1").glob("__*"))), 3)
    formats = folder / "1/formats.properties"
    formats.write_text("topic.lines.parse=(?<number>\\d+)\n")
    kafka = KafkaBroker(folder, "--standalone", "--adopt")
    world.running.append(kafka)
    expect("what Kafka's tool shows", committed(world, kafka.bootstrap), [("lines", "0", "1")])
    ship_and_read(2, "-b", kafka.bootstrap)
    expect("the sum by the format of -F", klamm_out("count", "lines", "--sum", ".number", "-F", formats, "-b", kafka.bootstrap), b"2\t3\n")
    kafka.stop()
    ship_and_read(3, *directory)
    expect("the sum by the directory's format", klamm_out("count", "lines", "--sum", ".number", *directory), b"3\t6\n")


def other_voters(world):
    folder = world.folder / "cluster-node"
    shutil.copytree(ROOT / "testdata/kafka/cluster-node", folder)
    code, out, err = run_klamm("serve", "-d", folder, "--listen", "127.0.0.1:0", seconds=20)
    expect("exit code", code, 1)
    expect_in("it says why", "voters", (out + err).decode())


def promoted_mirror(world):
    """Its metadata log has epoch jumps, klamm's tagged field, and a topic ID that is used twice."""
    folder = world.folder / "promoted"
    folder.mkdir()
    source, target = world.broker("klamm", "promoted-source"), KlammBroker(folder / "1")
    world.running.append(target)
    writer = world.client("java", source.bootstrap)
    klamm_out("topics", "create", "orders", "-b", source.bootstrap)
    sent = keyed()[:5]
    writer.produce(topic="orders", records=sent, idempotent=True)
    writer.open(name="open", id="open", timeout=300_000)
    writer.write(name="open", topics=["orders"], values=["never committed"])
    mirror = ("mirror", "run", "--once", "--from", source.bootstrap, "-b", target.bootstrap)
    klamm_out(*mirror)
    klamm_out("topics", "delete", "orders", "--execute", "-b", target.bootstrap)
    klamm_out(*mirror)
    klamm_out("mirror", "promote", "--force", "--execute", "-b", target.bootstrap)
    target.kill()
    kafka = KafkaBroker(folder, "--standalone", "--adopt", *KEEP)
    world.running.append(kafka)
    answer = world.client("java", kafka.bootstrap).produce(topic="orders", records=sent, idempotent=True)
    expect("offsets after the abort marker", [offset for _, offset in answer["placed"]], list(range(7, 12)))
    committed_offsets = ("consume", "orders", "-e", "-f", "%o ")
    expect("committed offsets in Kafka", klamm_out(*committed_offsets, "-b", kafka.bootstrap), b"0 1 2 3 4 7 8 9 10 11 ")
    kafka.stop()
    klamm_out("produce", "orders", "-d", folder / "1", given="last\n")
    expect("and in klamm again", klamm_out(*committed_offsets, "-d", folder / "1"), b"0 1 2 3 4 7 8 9 10 11 12 ")
    klamm_out("verify", folder / "1")


def repaired_in_zookeeper_mode(world):
    kafka = OldKafka(world.folder / "repaired")
    world.running.append(kafka)
    wait_until("Kafka 2.8 answers", kafka.answers, 180)
    for value in ("first", "second", "third"):
        klamm_out("produce", "orders", "-b", kafka.bootstrap, given=value)
    kafka.stop_broker()
    original = kafka.log_dir.rename(kafka.folder / "original")
    shutil.copytree(original, kafka.log_dir)
    segment = kafka.log_dir / f"orders-0/{0:020}.log"
    segment.write_bytes(segment.read_bytes().replace(b"second", b"SECOND"))
    expect("exit code of verify", run_klamm("verify", "-d", kafka.log_dir)[0], 3)
    klamm_out("verify", "--repair", "-d", kafka.log_dir)
    expect("meta.properties", (kafka.log_dir / "meta.properties").read_text(), (original / "meta.properties").read_text())
    kafka.launch()
    wait_until("Kafka 2.8 answers again", kafka.answers, 180)
    klamm_out("produce", "orders", "-b", kafka.bootstrap, given="fourth")
    expect("the records", klamm_out("consume", "orders", "-e", "-f", "%o:%s ", "-b", kafka.bootstrap), b"0:first 2:third 3:fourth ")
    kafka.kill()


def repaired_from_a_backup(world):
    folder = world.folder / "from-backup"
    wreck = folder / "1"
    shutil.copytree(CLEAN, wreck)
    klamm_out("backup", folder / "backup", "-d", wreck)
    topics = sorted(path.name.removesuffix("-0") for path in CLEAN.glob("[a-z]*-0") if any(log.stat().st_size for log in path.glob("*.log")))

    def read(*target):
        return {topic: klamm_out("consume", f"{topic}:0", "-e", "-f", "%o %k %s\n", *target) for topic in topics}

    for number, topic in enumerate(topics):
        segment = max((wreck / f"{topic}-0").glob("*.log"), key=lambda path: path.stat().st_size)
        if number % 3 == 0:
            shutil.rmtree(segment.parent)
        elif number % 3 == 1:
            segment.unlink()
        else:
            data = bytearray(segment.read_bytes())
            data[-2] ^= 0xFF
            segment.write_bytes(data)
    expect("exit code of verify", run_klamm("verify", wreck)[0], 3)
    klamm_out("verify", "--repair", wreck, "--from", folder / "backup")
    kafka = KafkaBroker(folder, "--standalone", "--adopt", *KEEP, "--set", "log.cleaner.enable=false")
    world.running.append(kafka)
    expect("the committed records", read("-b", kafka.bootstrap), read("-d", CLEAN))
    kafka.stop()
    klamm_out("verify", wreck)


def cases(world, book):
    book.case("klamm refuses the directory of a running Kafka", refused_while_kafka_runs, world)
    book.case("Kafka refuses the directory of a running klamm", kafka_refused_while_klamm_runs, world)
    book.case("Kafka's directory in klamm and back", kafka_to_klamm, world)
    book.case("klamm's directory in Kafka and back", klamm_to_kafka, world)
    book.case("Kafka starts on a directory that a killed command has left", left_by_a_killed_command, world)
    book.case("groups and a shipper go on in Kafka, on a directory that commands have created", created_by_commands, world)
    book.case("Kafka recovers and writes a promoted mirror", promoted_mirror, world)
    book.case("Kafka 2.8 in ZooKeeper mode starts on its repaired directory", repaired_in_zookeeper_mode, world)
    book.case("Kafka serves its directory after a repair from a backup", repaired_from_a_backup, world)
    world.kafkas = set()
    book.case("topics, settings, groups and snapshots over two disks, from Kafka to klamm and back, twice", there_and_back, world)
    book.case("a directory whose quorum has other voters is refused", other_voters, world)
