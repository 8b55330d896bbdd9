"""Compaction beside Apache Kafka's own cleaner: the same log, cleaned by both, holds the same records, batch for batch.

Kafka writes a log with its cleaner off: keys, tombstones, idempotent producers, transactions that commit and abort, every
codec. Copies of its directory are cleaned by Kafka and by klamm; then each reads what the other has cleaned.

In a replicated log, klamm also retains the first batch of each leader epoch. A replica that returns with an uncommitted record
needs that, and Kafka must recover, serve and fetch such a log."""

import contextlib
import json
import re
import shutil
import signal
import subprocess

from harness import HERE, KAFKA, KafkaBroker, KlammBroker, Mismatch, expect, klamm, klamm_out, wait_until
from mixed import Kafka, Klamm, Layout, MixedCluster
from nodes import PATIENCE

TOPIC = "compacted"
SETTINGS = ["cleanup.policy=compact", "internal.segment.bytes=6000", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0.0001",
            "segment.index.bytes=4096", "index.interval.bytes=1000"]
EAGER = ["--set", "log.cleaner.backoff.ms=100"]
FIELDS = re.compile(r"baseOffset: (\d+) lastOffset: (\d+) count: (\d+) baseSequence: (-?\d+) lastSequence: (-?\d+) producerId: (-?\d+) "
                    r"producerEpoch: (-?\d+) partitionLeaderEpoch: (\d+) isTransactional: (\w+) isControl: (\w+) deleteHorizonMs: (\S+)")


def java(*args):
    done = subprocess.run([KAFKA, "java", HERE / "drivers/Compaction.java", *map(str, args)], capture_output=True, text=True)
    if done.returncode != 0:
        raise Mismatch(f"Compaction {args}: {done.stderr[-1500:]}")
    return done.stdout.splitlines()


def segments(log_dir):
    return sorted((log_dir / f"{TOPIC}-0").glob("*.log"))


def is_clean(log_dir):
    """Everything in front of the active segment."""
    active = int(segments(log_dir)[-1].stem)
    checkpoint = log_dir / "cleaner-offset-checkpoint"
    return checkpoint.exists() and f"{TOPIC} 0 {active}" in checkpoint.read_text().splitlines()


def batches(world, log_dir, needs_horizon=True):
    """What Kafka's own tool says of each batch, but for sizes, checksums and times. It accepts every file."""
    found = []
    for segment in segments(log_dir):
        said = world.tools().out("dump-log", "--deep-iteration", "--files", segment)
        for word in ("isvalid: false", "recover", "xception"):
            if word in said:
                raise Mismatch(f"kafka-dump-log of {segment.name}: {said[-800:]}")
        for match in FIELDS.finditer(said):
            *fields, horizon = match.groups()
            found.append((segment.name, *fields, horizon != "OptionalLong.empty"))
    if not any(batch[3] == "0" for batch in found) or (needs_horizon and not any(batch[-1] for batch in found)):
        raise Mismatch(f"no empty batch or no delete horizon among {len(found)} batches: the log shows too little")
    return found


def last_values(lines):
    last = {}
    for line in lines:
        _, key, value = line.split(" ")
        last[key] = value
    return {key: value for key, value in last.items() if value != "-"}


def compare(world, seed):
    folder = world.folder / f"compaction-{seed}"
    folder.mkdir()
    source = KafkaBroker(folder / "source", "--standalone", "--set", "log.cleaner.enable=false")
    world.running.append(source)
    config = [word for setting in SETTINGS for word in ("--config", setting)]
    world.tools().out("topics", "--bootstrap-server", source.bootstrap, "--create", "--topic", TOPIC, "--partitions", 1, *config)
    java("write", source.bootstrap, TOPIC, seed, 300)
    before = java("read", source.bootstrap, TOPIC)
    source.stop()
    for name in ("kafka", "klamm"):
        (folder / name).mkdir()
        shutil.copytree(folder / "source/1", folder / name / "1")
    cleaned, held = {}, {}
    for name in ("kafka", "klamm"):
        broker = clean_with(name, folder / name, world)
        cleaned[name] = java("read", broker.bootstrap, TOPIC)
        broker.stop()
        # More of the same, so that a second round meets horizons that have passed; written with the cleaner off, so that it
        # is one round for both.
        broker = start(name, folder / name, world, "--set", "log.cleaner.enable=false")
        java("write", broker.bootstrap, TOPIC, seed + 1, 60, "no-transactions")
        broker.stop()
        broker = clean_with(name, folder / name, world)
        cleaned[f"{name} again"] = java("read", broker.bootstrap, TOPIC)
        broker.stop()
        held[name] = batches(world, folder / name / "1")
    expect("the last value of each key", last_values(cleaned["kafka"]), last_values(before))
    expect("the last value of each key", last_values(cleaned["klamm"]), last_values(before))
    if len(cleaned["klamm"]) > len(before) / 3:
        raise Mismatch(f"{len(cleaned['klamm'])} of {len(before)} records are left")
    expect("records after one round", cleaned["klamm"], cleaned["kafka"])
    expect("records after two rounds", cleaned["klamm again"], cleaned["kafka again"])
    # Producer ids, epochs and leader epochs are each broker's own.
    identity = [[(*batch[:6], *batch[9:]) for batch in held[name]] for name in ("klamm", "kafka")]
    differ = sorted(set(identity[0]) ^ set(identity[1]))
    expect("batches after two rounds that one of them alone has", differ, [])
    change_hands(folder, cleaned, world)


def start(name, folder, world, *settings):
    if name == "kafka":
        broker = KafkaBroker(folder, "--standalone", "--adopt", *settings)
    else:
        broker = KlammBroker(folder / "1", *settings)
    world.running.append(broker)
    return broker


def clean_with(name, folder, world):
    broker = start(name, folder, world, *EAGER)
    wait_until(f"{name} cleans", lambda: is_clean(folder / "1"), 60)
    return broker


def change_hands(folder, cleaned, world):
    """Each broker serves, and each command reads, what the other has cleaned."""
    ours = KlammBroker(folder / "kafka/1", "--set", "log.cleaner.enable=false")
    world.running.append(ours)
    expect("klamm on Kafka's directory", java("read", ours.bootstrap, TOPIC), cleaned["kafka again"])
    ours.stop()
    kafka = KafkaBroker(folder / "klamm", "--standalone", "--adopt", "--set", "log.cleaner.enable=false")
    world.running.append(kafka)
    expect("Kafka on klamm's directory", java("read", kafka.bootstrap, TOPIC), cleaned["klamm again"])
    kafka.stop()
    for name in ("kafka", "klamm"):
        read = klamm_out("consume", TOPIC, "-e", "-d", folder / name / "1", "-f", "%o %k\n").decode().splitlines()
        expect(f"klamm consume -d on {name}'s directory", read, [line.rsplit(" ", 1)[0] for line in cleaned[f"{name} again"]])


@contextlib.contextmanager
def replicated(folder, *settings):
    """Three nodes of klamm. The first two have the topic, in which each batch gets a segment."""
    defaults = ["log.cleaner.backoff.ms=100", "log.cleaner.dedupe.buffer.size=4194304", "transaction.state.log.num.partitions=1"]
    with contextlib.closing(MixedCluster(folder, Klamm(), Layout(), 3, defaults, is_apart=False)) as cluster:
        cluster.start()
        settings = ["segment.ms=1", "min.cleanable.dirty.ratio=0", "min.insync.replicas=1", *settings]
        cluster.must("topics", "create", TOPIC, "--replica-assignment", "1:2", *(f"--config={setting}" for setting in settings))
        yield cluster


def put(cluster, line, *flags, **options):
    """Without idempotence, because a producer's last batch is retained anyway."""
    cluster.must("produce", TOPIC, "-K", ":", "-X", "enable.idempotence=false", *flags, given=f"{line}\n".encode(), **options)


def values(cluster, *flags):
    return cluster.must("consume", TOPIC, "-e", *flags).decode().split()


def lead(cluster, *replicas):
    """The first one leads, while others may be away."""
    cluster.must("reassign", "run", "--execute", f"{TOPIC}={','.join(map(str, replicas))}")
    wait_until(f"node {replicas[0]} leads", lambda: cluster.run("cluster", "elect-leaders", TOPIC) and cluster.leader(TOPIC, 0) == replicas[0],
               PATIENCE)


def uncommitted_record(world, start):
    """Node 3 fetches the offsets of node 1's uncommitted records compacted, and from `start` on. It leads when node 1 returns."""
    with replicated(world.folder / f"compaction-uncommitted-{start}", "cleanup.policy=compact,delete") as cluster:
        first, second, _ = cluster.nodes.values()
        put(cluster, "a:committed")
        second.pause()
        # The first one may answer a fetch that node 2 has sent already.
        for line in ("b:old", "a:ghost", "a:ghost", "a:ghost"):
            put(cluster, line, "--acks", 1, bootstrap=cluster.network.listener(1))
        first.kill()
        second.resume()
        wait_until("node 2 leads", lambda: cluster.leader(TOPIC, 0) == 2, PATIENCE)
        for value in ["old"] * 6 + ["sealed", "active"]:
            put(cluster, f"b:{value}")
        wait_until("the old values are gone", lambda: "old" not in values(cluster), PATIENCE)
        if start:
            cluster.must("offsets", "trim", f"{TOPIC}={start}", "--execute")
        expected = values(cluster)
        lead(cluster, 3, 2, 1)
        first.start()
        cluster.await_whole()
        lead(cluster, 1, 2, 3)
        expect("the values on node 1", values(cluster), expected)


def transaction(cluster, value, commits, meanwhile=lambda: None):
    words = [klamm(), "produce", TOPIC, "-K", ":", "--transactional-id", "only", "-b", cluster.bootstrap]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as producer:
        producer.stdin.write(f"a:{value}\n".encode())
        wait_until("the transaction has its record", lambda: value in values(cluster, "--uncommitted"), PATIENCE)
        meanwhile()
        if not commits:
            producer.send_signal(signal.SIGINT)
            producer.wait(PATIENCE)


def kafka_reads_epoch_starts(world):
    """Epochs start with a plain batch, a committed one, an aborted one and a marker, and all of them become empty."""
    with replicated(world.folder / "compaction-epochs", "cleanup.policy=compact", "delete.retention.ms=1") as cluster:
        first, _, third = cluster.nodes.values()
        put(cluster, "a:plain")
        put(cluster, "b:kept")
        lead(cluster, 2, 1)
        transaction(cluster, "committed", True)
        lead(cluster, 1, 2)
        transaction(cluster, "aborted", False)
        transaction(cluster, "moved", True, lambda: lead(cluster, 2, 1))
        transaction(cluster, "last", True)

        def has_lost_marker():
            put(cluster, "c:filler")
            return any(row.get("control") and row.get("count") == 0 for row in dumped(first))
        wait_until("the marker is empty", has_lost_marker, PATIENCE)
        cluster.must("configs", "set", f"topic:{TOPIC}", "min.cleanable.dirty.ratio=1", "segment.ms=3600000")
        expected = last_values(java("read", cluster.bootstrap, TOPIC))
        expect("the last values", expected, {key: f"0x{value.hex()}" for key, value in (("a", b"last"), ("b", b"kept"), ("c", b"filler"))})

        # Kafka recovers node 1's files, and fetches the log on node 3.
        for node in (first, third):
            node.kill()
            node.program = Kafka("4.4.0")
            node.start()
            cluster.await_ready([node.number])
        for replicas in ((3, 2, 1), (1, 2, 3)):
            lead(cluster, *replicas)
            expect(f"Kafka on node {replicas[0]}", last_values(java("read", cluster.bootstrap, TOPIC)), expected)
        cluster.must("verify", TOPIC)
        # The last two fields: transactional, control.
        empty = [(int(batch[1]), *batch[9:11]) for batch in batches(world, third.directory, needs_horizon=False) if batch[3] == "0"]
        expect("the empty batches that Kafka has fetched", empty[:4],
               [(0, "false", "false"), (2, "true", "false"), (4, "true", "false"), (7, "true", "true")])
        expect("the faults", cluster.faults(), [])


def dumped(node):
    return [json.loads(line) for line in klamm_out("dump-segment", node.directory / f"{TOPIC}-0", "--json").splitlines()]


def cases(world, book):
    for seed in world.some((11, 12), 1):
        book.case(f"a log cleaned by both, seed {seed}", compare, world, seed)
    if world.target != "klamm":
        return
    for start in world.some((0, 3), 1):
        book.case(f"a replica drops an uncommitted record that is compacted away in a log from offset {start} on", uncommitted_record, world, start)
    if world.sample is None:
        book.case("Kafka reads a log whose epochs start with empty batches", kafka_reads_epoch_starts, world)
