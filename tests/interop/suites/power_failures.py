"""Power failures of real ext4 and XFS directly after an answer, on one node and on three at once, with default settings.

Each file system is on a loop device, and is shut down without a flush. Every command must then see every acknowledged record before a
broker has started, and change no file; the records must also be there after a start. A case fails unless the segments alone lack some.
A stale journal must change nothing after Apache Kafka. drivers/power_clients.py has the clients. Outside a sample, nodes also go back
to the last release of klamm, with the changelog's step and without it.

It needs root and loop devices. A sample has one case on one node, and one on three or with Apache Kafka."""

import contextlib
import dataclasses
import itertools
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import (
    HERE,
    PEERS_HOME,
    Book,
    KafkaBroker,
    KlammBroker,
    Mismatch,
    Skipped,
    World,
    expect,
    expect_in,
    free_ports,
    klamm,
    klamm_out,
    run_klamm,
    shorten,
    wait_until,
)
from nodes import PATIENCE, Cluster, command
from segments import end_offset
from suites.replacing import released_binary

# XFS has a minimum size. The image is sparse.
DISK_BYTES = 512 << 20
MKFS = {"ext4": ("mkfs.ext4", "-qF"), "XFS": ("mkfs.xfs", "-q")}
ACKS_1, TRANSACTIONS, COMMITS = "acks-1", "transactions", "commits"
TOPICS = ("acks-all", ACKS_1, "idempotent", TRANSACTIONS)
PARTITIONS = 12
FORMAT = ("-f", "%t %p %o %s\\n")
NOBODY = 65534
# They only save time. After a crash, `verify` reads the whole preallocated indexes of each log, which takes a debug build long.
SAMPLE_SETTINGS = ("log.index.size.max.bytes=16384", "offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4")
# The round of each record, by topic, partition and offset.
Records = dict[tuple[str, int, int], int]


@dataclasses.dataclass(frozen=True)
class Trial:
    """`last` is the client that has the last answer."""

    folder: Path
    cleanup: contextlib.ExitStack
    settings: tuple[str, ...]
    system: str
    last: str

    def disk(self, place: Path) -> Disk:
        return self.cleanup.enter_context(contextlib.closing(Disk(place, self.system)))


class Disk:
    def __init__(self, place: Path, system: str) -> None:
        self.place, self.image = place, place.with_suffix(".image")
        place.mkdir(exist_ok=True)
        self.image.touch()
        os.truncate(self.image, DISK_BYTES)
        program, *flags = MKFS[system]
        command(shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin") or program, *flags, self.image)
        self.mount()

    def mount(self) -> None:
        command("mount", "-o", "loop", self.image, self.place)

    def remount(self) -> None:
        command("umount", self.place)
        self.mount()

    def close(self) -> None:
        command("umount", "-l", self.place, check=False)


@dataclasses.dataclass
class Acknowledged:
    records: Records
    offset: int
    committed: list[int]
    aborted: list[int]

    def without(self, topic: str) -> Acknowledged:
        return dataclasses.replace(self, records={place: number for place, number in self.records.items() if place[0] != topic})

    def of_rounds(self, committed: list[int]) -> Records:
        """Leaves out the records of other transactions."""
        return {place: number for place, number in self.records.items() if place[0] != TRANSACTIONS or number in committed}

    def with_markers(self) -> Records:
        """A commit is answered before its markers are written, but the next transaction waits for them."""
        return self.of_rounds(self.committed[:-1])


def write_until_power_fails(bootstrap: str, pids: list[int], disks: list[Disk], last: str) -> Acknowledged:
    """The nodes are left suspended."""
    klamm_out("topics", "create", *TOPICS, "-p", PARTITIONS, "-r", len(pids), "-b", bootstrap)
    request = {"bootstrap": bootstrap, "partitions": PARTITIONS, "pids": pids, "last": last,
               "images": {str(disk.place): str(disk.image) for disk in disks}}
    done = subprocess.run([PEERS_HOME / "python/bin/python", HERE / "drivers/power_clients.py"], input=json.dumps(request),
                          capture_output=True, text=True, timeout=PATIENCE)
    if done.returncode != 0:
        raise Mismatch(f"the clients have failed: {shorten(done.stderr)}")
    seen = json.loads(done.stdout)
    records = {(topic, partition, offset): number for topic, rows in seen["records"].items() for partition, offset, number in rows}
    return Acknowledged(records, max(seen["committed_offsets"]), seen["committed_transactions"], seen["aborted_transactions"])


def parsed(printed: bytes) -> Records:
    rows = [line.decode().split() for line in printed.splitlines()]
    records = {(topic, int(partition), int(offset)): int(number) for topic, partition, offset, number, _ in rows}
    expect("the offsets that are printed, beside the lines", len(records), len(rows))
    return records


def consumed(*words: Any) -> Records:
    return parsed(klamm_out("consume", *TOPICS, "-e", *FORMAT, *words))


def expect_all(reader: str, found: Records, due: Records) -> None:
    """Each record is where it was acknowledged, and no partition has a round twice or out of order."""
    expect(f"acknowledged records that {reader} lacks", sorted(due.items() - found.items()), [])
    pairs = itertools.pairwise(sorted(found))
    expect(f"records that {reader} has twice or too late", [b for a, b in pairs if a[:2] == b[:2] and found[a] >= found[b]], [])


def expect_none_aborted(reader: str, found: Records, acknowledged: Acknowledged) -> None:
    aborted = [place for place, number in found.items() if place[0] == TRANSACTIONS and number in acknowledged.aborted]
    expect(f"aborted records that {reader} has", aborted, [])


def expect_offset(acknowledged: Acknowledged, *source: Any) -> None:
    """The commit after the last answer may be stored too."""
    (row,) = klamm_out("groups", "export", COMMITS, "--csv", *source).splitlines()
    expect_in("the group's offset", int(row.rpartition(b",")[2]), (acknowledged.offset, acknowledged.offset + 1))


def expect_effect(directory: Path, records: Records) -> None:
    ends = {(topic, number): end_offset(directory / f"{topic}-{number}") or 0 for topic in TOPICS for number in range(PARTITIONS)}
    count = sum(offset >= ends[topic, partition] for topic, partition, offset in records)
    print(f"        the segments of {directory.parent.name} lack {count} of {len(records)} acknowledged records", flush=True)
    if not count:
        raise Mismatch(f"the power failure has left no record only in the journal of {directory}")


def fingerprints(directory: Path, pattern: str = "**/*") -> dict[Path, tuple[int, int, int]]:
    """Indexes are not read, because each has 10 MiB, mostly as a hole."""
    return {path: (path.stat().st_mtime_ns, path.stat().st_size, hash(path.read_bytes()) if path.suffix in (".log", ".journal") else 0)
            for path in directory.glob(pattern)}


@contextlib.contextmanager
def unchanged(directory: Path) -> Iterator[None]:
    before = fingerprints(directory)
    yield
    expect("the files that readers have changed", sorted({path for path, _ in before.items() ^ fingerprints(directory).items()}), [])


def read_files(directory: Path, acknowledged: Acknowledged, *flags: str) -> Records:
    found = consumed("--uncommitted", *flags, "-d", directory)
    expect_all("consume -d", found, acknowledged.records)
    klamm_out("verify", directory)
    dumped = parsed(klamm_out("dump-segment", *TOPICS, *FORMAT, "-d", directory))
    expect_all("dump-segment", dumped, acknowledged.with_markers())
    expect_none_aborted("dump-segment", dumped, acknowledged)
    return found


def copy_files(directory: Path, folder: Path, acknowledged: Acknowledged) -> None:
    klamm_out("backup", folder / "backup", "-d", directory)
    sources = {"the directory": directory}
    for name, source in ("a restored backup", folder / "backup"), ("the restored directory", directory):
        sources[name] = folder / f"restored-{source.name}"
        klamm_out("restore", source, "--execute", "-d", sources[name])
    for name, source in sources.items():
        found = consumed("-d", source)
        expect_all(name, found, acknowledged.with_markers())
        expect_none_aborted(name, found, acknowledged)


def read_as_another_user(directory: Path, due: Records) -> None:
    journals = list(directory.glob("*.journal"))
    expect("the journals' modes", {path.stat().st_mode for path in journals}, {next(directory.glob(f"{ACKS_1}-0/*.log")).stat().st_mode})
    command("chmod", "-R", "a+rX", directory.parent)

    def run(*words: Any) -> subprocess.CompletedProcess[bytes]:
        # That user may have no access to the binary's folder.
        with open(klamm(), "rb") as binary:
            return subprocess.run(["klamm", *map(str, words)], executable=f"/proc/self/fd/{binary.fileno()}", pass_fds=[binary.fileno()],
                                  user=NOBODY, group=NOBODY, extra_groups=[], cwd="/", capture_output=True, timeout=PATIENCE)

    consume = ("consume", *TOPICS, "-e", "--uncommitted", *FORMAT, "-d", directory)
    expect_all("another user's consume -d", parsed(run(*consume).stdout), due)
    for journal in journals:
        journal.chmod(0o600)
    for words in consume, ("verify", directory), ("dump-segment", ACKS_1, "-d", directory):
        done = run(*words)
        expect(f"{words[0]} without access to the journal: {done.stderr!r}", done.returncode, 1)
        expect_in(f"{words[0]} names it", b".journal", done.stdout + done.stderr)


def expect_served(bootstrap: str, acknowledged: Acknowledged) -> None:
    """The coordinator may first have to write the markers of the last commit."""
    committed = acknowledged.of_rounds(acknowledged.committed)
    with contextlib.suppress(Mismatch):
        wait_until("all is served", lambda: committed.keys() <= consumed("-b", bootstrap).keys(), 60)
    found = consumed("-b", bootstrap)
    expect_all("the broker", found, committed)
    expect_none_aborted("the broker", found, acknowledged)
    expect_all("the broker, with --uncommitted,", consumed("--uncommitted", "-b", bootstrap), acknowledged.records)
    expect_offset(acknowledged, "-b", bootstrap)


def expect_clean(directory: Path) -> None:
    expect("journals after a clean stop", list(directory.glob("*.journal")), [])
    klamm_out("verify", directory)


class Machine:
    """One node. Its directory has the name that Apache Kafka's node would use."""

    def __init__(self, trial: Trial) -> None:
        self.trial, self.disk = trial, trial.disk(trial.folder / "disk")
        self.directory, self.port = self.disk.place / "1", free_ports(2)

    def serve(self, binary: str = "") -> KlammBroker:
        broker = KlammBroker(self.directory, *(f"--set={setting}" for setting in self.trial.settings), port=self.port, binary=binary)
        self.trial.cleanup.callback(broker.kill)
        return broker

    def lose_power(self) -> Acknowledged:
        broker = self.serve()
        acknowledged = write_until_power_fails(broker.bootstrap, [broker.pid()], [self.disk], self.trial.last)
        broker.kill()
        self.disk.remount()
        expect_effect(self.directory, acknowledged.records)
        return acknowledged


def one_node(trial: Trial) -> None:
    machine = Machine(trial)
    acknowledged = machine.lose_power()
    with unchanged(machine.directory):
        read_files(machine.directory, acknowledged)
        expect_offset(acknowledged, "-d", machine.directory)
        copy_files(machine.directory, trial.folder, acknowledged)
        read_as_another_user(machine.directory, acknowledged.records)
    broker = machine.serve()
    expect_served(broker.bootstrap, acknowledged)
    broker.stop()
    expect_clean(machine.directory)


class Machines:
    """Three nodes. With acks=1, only the leader's disk must have a record, and another replica may lead afterwards."""

    def __init__(self, trial: Trial) -> None:
        self.trial, self.cluster = trial, Cluster(trial.folder / "nodes", settings=trial.settings, is_apart=False)
        self.nodes = list(self.cluster.nodes.values())
        self.disks = [trial.disk(node.place) for node in self.nodes]
        trial.cleanup.callback(self.cluster.close)

    def serve(self, binary: str = "") -> Cluster:
        self.cluster.binary = binary
        self.cluster.start()
        return self.cluster

    def lose_power(self) -> Acknowledged:
        bootstrap = self.serve().bootstrap
        acknowledged = write_until_power_fails(bootstrap, [node.process.pid for node in self.nodes], self.disks, self.trial.last)
        for node, disk in zip(self.nodes, self.disks, strict=True):
            node.kill()
            disk.remount()
            expect_effect(node.directory, acknowledged.without(ACKS_1).records)
        return acknowledged


def three_nodes(trial: Trial) -> None:
    machines = Machines(trial)
    acknowledged = machines.lose_power()
    replicated = acknowledged.without(ACKS_1)
    on_any_disk: Records = {}
    for node in machines.nodes:
        with unchanged(node.directory):
            # Without this flag, a replica is read only to the high watermark that its node has last saved.
            on_any_disk |= read_files(node.directory, replicated, "--skip-damaged")
    expect_all("the three disks together", on_any_disk, acknowledged.records)
    cluster = machines.serve()
    cluster.await_whole()
    expect_served(cluster.bootstrap, replicated)
    expect("the exit codes", set(cluster.stop_all().values()), {0})
    for node in machines.nodes:
        expect_clean(node.directory)
    expect("faults", cluster.faults(), [])


def kafka_continues(trial: Trial) -> None:
    """Kafka ignores the journal, and gives its offsets to other records. Some logs get more than the journal has, some less, some none."""
    machine = Machine(trial)
    machine.lose_power()
    # A log that never had a record can lose the content of this file. Kafka does not start then, but does without the file.
    for path in machine.directory.glob("*/partition.metadata"):
        if path.stat().st_size == 0 and not end_offset(path.parent):
            path.unlink()
    kafka = KafkaBroker(machine.disk.place, "--standalone", "--adopt", port=machine.port)
    trial.cleanup.callback(kafka.kill)
    for partition, count in enumerate((1, 1, 5_000, 5_000)):
        klamm_out("produce", ACKS_1, "-p", partition, "-b", kafka.bootstrap, given="".join(f"{number} kafka\n" for number in range(count)))
    kafkas = consumed("--uncommitted", "-b", kafka.bootstrap)
    kafka.stop()
    expect("Kafka has left a journal", any(machine.directory.glob("*.journal")), True)
    segments = fingerprints(machine.directory, "acks-*/*.log")
    expect("the records in the directory", consumed("--uncommitted", "-d", machine.directory), kafkas)
    broker = machine.serve()
    expect("the records that klamm serves", consumed("--uncommitted", "-b", broker.bootstrap), kafkas)
    broker.stop()
    expect("the segments", fingerprints(machine.directory, "acks-*/*.log"), segments)
    expect_clean(machine.directory)


def one_node_goes_back(trial: Trial) -> None:
    machine = Machine(trial)
    machine.serve(released_binary()).stop()
    acknowledged = machine.lose_power()
    machine.serve().stop()
    command(released_binary(), "verify", machine.directory)
    expect_served(machine.serve(released_binary()).bootstrap, acknowledged)


def three_nodes_go_back(trial: Trial) -> None:
    machines = Machines(trial)
    machines.serve(released_binary()).stop_all()
    acknowledged = machines.lose_power()
    for node in machines.nodes:
        klamm_out("verify", "--repair", node.directory)
        command(released_binary(), "verify", node.directory)
    cluster = machines.serve(released_binary())
    cluster.await_whole()
    expect_served(cluster.bootstrap, acknowledged.without(ACKS_1))
    cluster.must("verify")


def last_release_continues(trial: Trial) -> None:
    """It ignores the journal, as Kafka does. The records that its logs lack must end up in `.kept` files."""
    machine = Machine(trial)
    acknowledged = machine.lose_power()
    broker = machine.serve(released_binary())
    for partition, count in enumerate((1, 1, 5_000, 5_000)):
        klamm_out("produce", ACKS_1, "-p", partition, "-b", broker.bootstrap, given="-1 other\n" * count)
    continued = consumed("--uncommitted", "-b", broker.bootstrap)
    broker.stop()
    broker = machine.serve()
    expect("the records that this release serves", consumed("--uncommitted", "-b", broker.bootstrap), continued)
    broker.stop()
    expect_in("its log", "another program has used", Path(f"{machine.directory}.out").read_text())
    saved: Records = {}
    for path in machine.directory.glob(f"{ACKS_1}-*/*.kept"):
        # Recovery also saves torn batches, which give exit code 3.
        saved |= parsed(run_klamm("dump-segment", path, *FORMAT)[1])
    due = {place: number for place, number in acknowledged.records.items() if place[0] == ACKS_1}
    expect_all("the logs and the .kept files together", {place: continued[place] for place in due if place in continued} | saved, due)


def in_new_folder(world: World, case: Callable[[Trial], None], system: str, last: str) -> None:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as cleanup:
        folder = Path(name).resolve()
        # One reader runs as another user.
        folder.chmod(0o755)
        case(Trial(folder, cleanup, SAMPLE_SETTINGS if world.sample else (), system, last))


def why_unavailable(world: World, system: str) -> str | None:
    try:
        Disk(world.folder / f"probe-{system}", system).close()
    except OSError as error:
        return str(error)
    return None


def cases(world: World, book: Book) -> None:
    if world.target != "klamm" or os.geteuid() != 0:
        book.skip("all", Skipped("it tests klamm, and mounting a disk needs root"))
        return
    # If that fails, the probes say what is missing.
    subprocess.run([HERE / "peers/clients", "mkfs"], check=False)
    # Another suite's new namespace would copy these mounts. A file system that is shut down would then outlast its unmounting.
    with contextlib.suppress(PermissionError):
        os.unshare(os.CLONE_NEWNS)
        command("mount", "--make-rprivate", "/")
    systems = []
    for system in MKFS:
        if why := why_unavailable(world, system):
            book.skip(system, Skipped(f"this machine cannot mount it: {why}"))
        else:
            systems.append(system)
    moments = list(itertools.product(systems, (*TOPICS, COMMITS)))
    alone, together = ([(f"{system}, {nodes}: nothing is lost after an answer to {last}", case, system, last) for system, last in moments]
                       for nodes, case in (("one node", one_node), ("three nodes", three_nodes)))
    continued = [(f"{system}: a stale journal changes nothing after Apache Kafka", kafka_continues, system, ACKS_1) for system in systems]
    for table in alone, *world.some([together, continued], 1):
        for title, *args in world.some(table, 1):
            book.case(title, in_new_folder, world, *args)
    if world.sample is None and systems:
        for title, case in (("one node goes back to the last release", one_node_goes_back),
                            ("three nodes go back to the last release", three_nodes_go_back),
                            ("what the last release has ignored of a journal is saved", last_release_continues)):
            book.case(f"{systems[0]}: {title}", in_new_folder, world, case, systems[0], TOPICS[0])
