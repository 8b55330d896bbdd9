"""Backups in a bucket, on SeaweedFS and Azurite. kcat, rclone and kafka-dump-log judge what klamm writes and reads.

The source is Apache Kafka with a compacted, a trimmed and a transactional topic, and a group. The kills have klamm as their source.

A following backup is killed 200 times, or 10 in a sample. A proxy before the store answers 503 and cuts bodies. The servers and rclone
come from conda-forge, by micromamba, and from npm.
"""

import contextlib
import json
import random
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import Book, KlammBroker, World, expect, expect_in, free_ports, klamm, klamm_out, tail, wait_until
from nodes import Cluster
from stores import BUCKET, FAULTS, SECRET, Azurite, Machine, Proxy, RcloneServer, SeaweedFs, Store
from suites.backup import FLAGS, SETTINGS, librdkafka
from suites.copy_kills import PARTITIONS, Load, Process, has_acknowledged, seed_of

KILLS, SAMPLED_KILLS = 200, 10
TOPICS = ["again", "bulk", "compacted", "plain", "transactions", "trimmed"]
GROUP = "billing"
FORMAT = "%p %o %T %k %s\n"
# Three blocks, each of which has its own checksum.
BULK = "".join(f"{number}:{number:01000}\n" for number in range(2500))
WRONG_SECRET = SECRET[::-1]


def kcat(bootstrap: str, topic: str, isolation: str = "read_committed") -> list[str]:
    words = ["kcat", "-C", "-q", "-e", "-b", bootstrap, "-t", topic, "-f", FORMAT, "-X", f"isolation.level={isolation}",
             "-X", "fetch.wait.max.ms=10"]
    return by_partition(subprocess.run(words, capture_output=True, text=True, check=True, timeout=120).stdout)


def by_partition(text: str) -> list[str]:
    """The lines of each partition keep their order."""
    return sorted(text.splitlines(), key=lambda line: line.split()[0])


def contents(bootstrap: str) -> dict[str, list[str]]:
    return {topic: kcat(bootstrap, topic) for topic in TOPICS}


def consume(machine: Machine, url: str, topic: str, *more: str) -> list[str]:
    return by_partition(machine.out("consume", topic, "-e", "-f", FORMAT, "-d", url, *more))


def has_contents(machine: Machine, url: str, expected: dict[str, list[str]]) -> None:
    for topic, records in expected.items():
        expect(f"{topic} in {url}", consume(machine, url, topic), records)


def fails(machine: Machine, words: list[Any], code: int, cause: str) -> bytes:
    """Returns what the command printed as data."""
    got, out, err = machine.run(*words)
    command, said = f"klamm {' '.join(map(str, words))}", (out + err).decode(errors="replace")
    expect(f"the exit code of {command}, which said {err.decode()!r}", got, code)
    expect_in(f"the message of {command}", cause, said)
    expect(f"secrets in the output of {command}", [secret for secret in (SECRET, WRONG_SECRET) if secret in said], [])
    return out


def source(world: World) -> Any:
    def start() -> Any:
        kafka = world.broker("kafka", "buckets-source", FLAGS)
        librdkafka("fill", kafka.bootstrap)
        klamm_out("topics", "create", "bulk", "-b", kafka.bootstrap, "--timeout", "60s")
        subprocess.run(["kcat", "-P", "-b", kafka.bootstrap, "-t", "bulk", "-K", ":", "-X", "batch.size=50000", "-X", "enable.idempotence=true"],
                       input=BULK, text=True, check=True, timeout=120)
        librdkafka("read", kafka.bootstrap, "plain", GROUP, 70)
        wait_until("the source has compacted", lambda: len(kcat(kafka.bootstrap, "compacted")) <= 25, 120)
        return kafka
    return world.once("source of buckets", start)


def backup_words(world: World, url: str, *more: str) -> list[str]:
    return ["backup", "-b", source(world).bootstrap, url, "--timeout", "60s", *more]


def continued_backup(world: World, store: Store) -> str:
    """The URL of a backup that one machine has begun and another has brought up to date."""
    bootstrap, url = source(world).bootstrap, store.url("kafka")
    first, second = store.machine(), store.other_machine()
    first.out(*backup_words(world, url))
    has_contents(second, url, {"transactions": kcat(bootstrap, "transactions")})
    librdkafka("write", bootstrap, "plain", store.name)
    # This also aborts the open transaction.
    librdkafka("write", bootstrap, "transactions", store.name, "till")
    wait_until("the commit's marker is written", lambda: kcat(bootstrap, "transactions")[-1].endswith(f"{store.name}-2"), 120)
    librdkafka("read", bootstrap, "plain", GROUP, 10)
    report = json.loads(second.out(*backup_words(world, url, "--json")))
    copied = {topic: sum(row["records"] for row in report["partitions"] if row["topic"] == topic) for topic in ("plain", "bulk")}
    expect("the records that the second run copies", copied, {"plain": 3, "bulk": 0})
    expect("the second run sends less than the first one's records", 0 < report["bucket"]["bytes_sent"] < len(BULK), True)
    status = json.loads(first.out("backup", "--status", url, "--json", "--fail-above", "1h"))
    expect("the runs", [(run["number"], run["complete"]) for run in status["runs"]], [(1, True), (2, True)])
    for machine in (first, second):
        files = [path for path in machine.folder.rglob("*") if path.is_file() and path.parent.name != ".aws"]
        expect("the local files that a backup leaves", files, [])
    return url


def readers_agree_with_kcat(world: World, store: Store, url: str) -> None:
    bootstrap, machine, at = source(world).bootstrap, store.machine(), ("-d", url)
    expected = contents(bootstrap)
    has_contents(machine, url, expected)
    expect("aborted records too", consume(machine, url, "transactions", "--uncommitted"), kcat(bootstrap, "transactions", "read_uncommitted"))
    for topic in ("bulk", "transactions"):
        expect(f"tail of {topic}", machine.out("tail", topic, "-n", 7, "-e", "-f", FORMAT, *at).splitlines(), expected[topic][-7:])
        expect(f"count of {topic}", int(machine.out("count", topic, *at)), len(expected[topic]))
        expect(f"dump-segment of {topic}", machine.out("dump-segment", topic, "-f", FORMAT, *at).splitlines(), expected[topic])
    newest = {line.split()[3]: line for line in expected["compacted"]}
    expect("get", machine.out("get", "compacted", "3", "-f", FORMAT, *at).splitlines(), [newest["3"]])
    expect("get --table", sorted(machine.out("get", "compacted", "--table", "-f", FORMAT, *at).splitlines()), sorted(newest.values()))
    expect("get of an early key", machine.out("get", "bulk", "5", "-f", FORMAT, *at).splitlines(), [expected["bulk"][5]])
    expect("topics", [json.loads(line)["topic"] for line in machine.out("topics", "list", "--json", *at).splitlines()], TOPICS)
    expect("a topic's settings", json.loads(machine.out("topics", "describe", "plain", "--json", *at))["configs"]["retention.ms"], "86400000")
    expect("groups", [json.loads(line)["group"] for line in machine.out("groups", "list", "--json", *at).splitlines()], [GROUP])
    expect("the group's offsets", machine.out("groups", "export", GROUP, "--csv", *at), offsets_of_group(bootstrap))
    summary = json.loads(machine.out("verify", url, "--json").splitlines()[-1])
    expect("verify: no damage, and all bytes", (summary["damage"], summary["bytes"] > len(BULK)), (0, True))
    machine.out("verify", "-b", bootstrap, "--against", url, "--timeout", "60s")
    for words in (["produce", "plain"], ["topics", "create", "new"], ["serve", "--listen", "127.0.0.1:0"]):
        fails(machine, [*words, *at], 1, "klamm restore")


def offsets_of_group(bootstrap: str) -> str:
    return klamm_out("groups", "export", GROUP, "--csv", "-b", bootstrap, "--timeout", "60s").decode()


def serve_restored(world: World, machine: Machine, url: str) -> KlammBroker:
    machine.out("restore", url, "-d", "restored", "--execute")
    broker = KlammBroker(machine.folder / "restored", *FLAGS)
    world.running.append(broker)
    return broker


def restores_agree_with_kcat(world: World, store: Store, url: str) -> None:
    bootstrap, machine = source(world).bootstrap, store.machine()
    expected, offsets = contents(bootstrap), offsets_of_group(bootstrap)
    cluster = world.broker("klamm", args=FLAGS)
    machine.out("restore", url, "-b", cluster.bootstrap, "--execute", "--timeout", "60s")
    for name, broker in (("cluster", cluster), ("directory", serve_restored(world, machine, url))):
        for topic in TOPICS:
            expect(f"{topic} in the restored {name}", kcat(broker.bootstrap, topic), expected[topic])
        expect(f"the group's offsets in the restored {name}", offsets_of_group(broker.bootstrap), offsets)
        broker.stop()


def segment_objects(machine: Machine, prefix: str, partition: str) -> list[str]:
    """The objects with the batches of a partition, in their order and as rclone names them. They are found without klamm."""
    root = f"store:{BUCKET}/{prefix}"
    manifest = json.loads(machine.rclone("cat", f"{root}/copied/manifest.json"))
    files = json.loads(machine.rclone("cat", f"{root}/{manifest['directories'][partition]['list']['key']}"))
    return [f"{root}/{part['key']}" for name in sorted(files) if name.endswith(".log") for part in files[name].get("objects", [])]


def kafka_dumps_objects(world: World, store: Store) -> None:
    machine = store.machine()
    for topic in ("bulk", "compacted", "transactions"):
        dumped = ""
        for name in segment_objects(machine, "kafka", f"{topic}-0"):
            machine.rclone("copy", name, topic)
            dumped += world.tools().out("dump-log", "--print-data-log", "--files", machine.folder / topic / Path(name).name)
        expect(f"complaints about {topic}", re.findall(r"isvalid: false|Found \d+ invalid bytes", dumped), [])
        records = re.findall(r"^\| offset: (\d+) CreateTime: (\d+) .* key: (\S+) payload: (\S+)$", dumped, re.MULTILINE)
        expect(f"the records of {topic}", [" ".join(("0", *fields)) for fields in records], kcat(source(world).bootstrap, topic, "read_uncommitted"))


def plain_copy_is_read(world: World, store: Store) -> None:
    kafka, machine, url = source(world), store.machine(), store.url("plain")
    expected, offsets = contents(kafka.bootstrap), offsets_of_group(kafka.bootstrap)
    del world.kept["source of buckets"]
    kafka.stop()
    machine.rclone("copy", kafka.log_dir, f"store:{BUCKET}/plain")
    has_contents(machine, url, expected)
    expect("the group's offsets", machine.out("groups", "export", GROUP, "--csv", "-d", url), offsets)
    machine.out("verify", url)


def ignored_conditions_are_refused(world: World, store: Store) -> None:
    machine = store.machine()
    fails(machine, backup_words(world, store.url("refused")), 1, "conditional writes")
    expect("the objects in the store", machine.rclone("lsf", "-R", "--files-only", f"store:{BUCKET}").split(), [b"ready"])


def failures_name_their_cause(world: World, store: Store) -> None:
    wrong = [(store.machine(secret=WRONG_SECRET), store.url("kafka"), "credentials are wrong" if store.scheme == "s3" else "AZURE_STORAGE_KEY"),
             (store.machine(), f"{store.scheme}://absent/kafka", "no bucket absent")]
    for machine, url, cause in wrong:
        for words in (backup_words(world, url), ["backup", "--status", url], ["consume", "plain", "-e", "-d", url], ["verify", url],
                      ["restore", url, "-d", "restored", "--execute"]):
            expect(f"the data that {words[0]} prints", fails(machine, words, 1, cause), b"")


def damage_is_reported(world: World, store: Store) -> None:
    machine, url = store.machine(), store.url("damaged")
    machine.out(*backup_words(world, url, "bulk"))
    expected = kcat(source(world).bootstrap, "bulk")
    name = segment_objects(machine, "damaged", "bulk-0")[-1]
    intact = machine.rclone("cat", name)
    at = len(intact) // 2
    damages: dict[str, Callable[[], bytes]] = {
        "changed": lambda: machine.rclone("rcat", name, given=intact[:at] + bytes([intact[at] ^ 1]) + intact[at + 1:]),
        "shortened": lambda: machine.rclone("rcat", name, given=intact[:at]),
        "deleted": lambda: machine.rclone("deletefile", name),
    }
    for kind, damage in damages.items():
        damage()
        printed = fails(machine, ["consume", "bulk", "-e", "-f", FORMAT, "-d", url], 3, Path(name).name).decode().splitlines()
        expect(f"the records before the {kind} object's damage", printed, expected[:len(printed)])
        fails(machine, ["verify", url], 3, Path(name).name)
        fails(machine, ["restore", url, "-d", kind, "--execute"], 3, Path(name).name)


def faults_are_retried(world: World, store: Store) -> None:
    url, expected = store.url("faulty"), contents(source(world).bootstrap)
    with contextlib.closing(Proxy(store, is_faulty=True)) as proxy:
        machine = store.machine(proxy.port)
        machine.out(*backup_words(world, url))
        has_contents(store.machine(), url, expected)
        has_contents(machine, url, {topic: expected[topic] for topic in ("bulk", "transactions")})
        machine.out("restore", url, "-d", "restored", "--execute")
        has_contents(machine, "restored", expected)
        expect("the faults that happened", sorted(proxy.faults), sorted(FAULTS))


def http_proxy_is_used(world: World, store: Store) -> None:
    with contextlib.closing(Proxy(store)) as proxy:
        # Nothing listens at the endpoint, so only the proxy leads to the store.
        machine, url = store.machine(free_ports()), store.url("proxied")
        machine.env["http_proxy"] = f"http://127.0.0.1:{proxy.port}"
        report = json.loads(machine.out(*backup_words(world, url, "plain", "--json")))
        expect("the requests in the report", report["bucket"]["requests"], proxy.requests)
        has_contents(machine, url, {"plain": kcat(source(world).bootstrap, "plain")})
        machine.env["no_proxy"] = "127.0.0.1"
        fails(machine, ["topics", "list", "-d", url], 1, "refused")


def follow(machine: Machine, bootstrap: str, url: str) -> Process:
    words = [klamm(), "backup", "-b", bootstrap, url, "--follow", "--interval", "200ms", "--json", "--timeout", "60s"]
    return Process(machine.folder / "backup.out", words, machine.env)


def await_round(backup: Process) -> None:
    def has_reported() -> bool:
        backup.must_run()
        return backup.log.stat().st_size > size

    size = backup.log.stat().st_size
    wait_until("the backup reports a round", has_reported, 180)


def one_of_two_stops(world: World, store: Store) -> None:
    """Two begin an empty prefix at once; then a third meets the one that remains."""
    bootstrap, url = source(world).bootstrap, store.url("contested")

    def one_has_stopped() -> bool:
        subprocess.run(["kcat", "-P", "-b", bootstrap, "-t", "again"], input=b"contested\n", check=True, timeout=120)
        return any(backup.process.poll() is not None for backup in backups)

    backups = [follow(store.machine(), bootstrap, url)]
    try:
        for _ in range(2):
            backups.append(follow(store.machine(), bootstrap, url))
            wait_until("one of two backups stops", one_has_stopped, 180)
            stopped = next(backup for backup in backups if backup.process.poll() is not None)
            backups.remove(stopped)
            expect_in("the message of the one that stops", "backup has begun", tail(stopped.errors))
            expect("its exit code", stopped.process.returncode, 1)
            await_round(backups[0])
        machine, expected = store.machine(), kcat(bootstrap, "again")
        wait_until("the other has copied everything", lambda: consume(machine, url, "again") == expected, 180)
        expect("its exit code after SIGTERM", backups[0].stop(), 0)
    finally:
        for backup in backups:
            backup.kill()
    machine.out("verify", url)
    machine.out("verify", "-b", bootstrap, "--against", url, "--timeout", "60s")


def backup_survives_kills(world: World, store: Store) -> None:
    seed, kills = seed_of(world), SAMPLED_KILLS if world.sample else KILLS
    print(f"        seed {seed}: {kills} kills")
    rng, machine, url = random.Random(seed), store.machine(), store.url("killed")
    with contextlib.ExitStack() as running:
        cluster = Cluster(machine.folder / "source", count=1, voters=1, settings=SETTINGS, is_apart=False)
        running.callback(cluster.close)
        cluster.start()
        cluster.must("topics", "create", "plain", "transacted", "-p", PARTITIONS, "--config", "segment.bytes=1048576")
        load = Load(machine.folder, cluster)
        running.callback(load.kill)
        backup = follow(machine, cluster.bootstrap, url)
        running.callback(backup.kill)
        for kill in range(kills):
            # On a slow machine, every life would otherwise end before it has published anything.
            if kill % 3 == 2:
                await_round(backup)
            time.sleep(rng.uniform(0.02, 0.8))
            backup.kill_and_start()
            load.sometimes_abort(rng)
        load.finish()
        await_round(backup)
        expect("the exit code after SIGTERM", backup.stop(), 0)
        machine.out("backup", "-b", cluster.bootstrap, url, "--timeout", "60s")
        machine.out("verify", url)
        machine.out("verify", "-b", cluster.bootstrap, "--against", url, "--all", "--timeout", "60s")
    restored = serve_restored(world, machine, url)
    has_acknowledged(machine.folder, restored.bootstrap)
    restored.stop()


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    stores: list[Store] = []

    def case(store: Store, name: str, call: Callable[..., Any], *args: Any) -> Any:
        def when_ready() -> Any:
            store.await_bucket()
            return call(world, store, *args)
        return book.case(f"{store.name}: {name}", when_ready)

    try:
        for kind in (SeaweedFs, Azurite, RcloneServer):
            stores.append(kind(world.folder / f"buckets-{kind.__name__}"))
        seaweed, azurite, careless = stores
        case(careless, "a store that ignores conditions is refused, and gets no record", ignored_conditions_are_refused)
        for store in (seaweed, azurite):
            if url := case(store, "another machine continues a backup of Apache Kafka", continued_backup):
                case(store, "commands read from that backup what kcat reads from the source", readers_agree_with_kcat, url)
                case(store, "that backup is restored into a cluster and into a directory", restores_agree_with_kcat, url)
                case(store, "kafka-dump-log finds every record in the objects of that backup", kafka_dumps_objects)
            case(store, "a wrong key and a missing bucket are named, and the secret is not", failures_name_their_cause)
        for store in world.some([seaweed, azurite], 1):
            case(store, "a changed, a shortened and a deleted object are damage", damage_is_reported)
            case(store, "503s and cut bodies lose nothing", faults_are_retried)
            case(store, "of two backups into one prefix one stops, and nothing is lost", one_of_two_stops)
        case(seaweed, "http_proxy and no_proxy are honoured", http_proxy_is_used)
        case(seaweed, "rclone's copy of Apache Kafka's log directory is read", plain_copy_is_read)
        case(seaweed, "a backup that is killed under load has every acknowledged record", backup_survives_kills)
    finally:
        for store in stores:
            store.kill()
