"""Copies and rewrites that do not fit on their disk: compaction, moves, recovery and a second fetch of a log. They run on tmpfs, ext4
and XFS, under a Btrfs quota, and on three nodes. A sample uses only tmpfs.

It needs root, and the whole run a loop device."""

import base64
import contextlib
import functools
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness import HERE, Book, Skipped, World, expect, klamm, wait_until
from nodes import Cluster
from suites.mounts import run_case

# `disk NAME MIB` leaves about that much for records. XFS has a minimum size, so a file takes the rest. Without `allocsize`, it
# would count space beyond the end of a growing segment as used.
DISKS = {
    "tmpfs": "disk() { mkdir $1; mount -t tmpfs -o size=$(($2 + 2))m $1 $1; }",
    "ext4": "disk() { mkdir $1; truncate -s $(($2 + 10))M $1.image; mkfs.ext4 -qF -m 0 $1.image; mount -o loop $1.image $1; }",
    "XFS": """disk() {
        mkdir $1; truncate -s 300M $1.image; mkfs.xfs -q $1.image; mount -o loop,allocsize=64k $1.image $1
        fallocate -l $(($(df --output=avail -B 1 $1 | tail -n 1) - ($2 + 22) * 1048576)) $1/rest; }""",
}

PRELUDE = """
lines() { seq $(($1 * 1024)) | awk -v keys=$2 '{ printf "%d:%01010d\\n", $1 % keys, $1 }'; }
compacted() { klamm topics create t --config cleanup.policy=compact --config segment.bytes=19MiB "$@"; }
damage() { printf X | dd of=$1 bs=1 seek=500 conv=notrunc; }
# As a release that checked no space has left it: without the lock file's reserve, and not marked clean.
fill_with() { truncate -s 0 $3/.lock; rm -f $3/.k*cleanshutdown; dd if=$1 of=$2 bs=64k || true; }
"""

CASES = {
    "compaction waits, says so once, and goes on when there is space": """
        disk s 50; fallocate -l 14M s/other; compacted -d s/d; lines 22 30000 | klamm produce t -K : -d s/d 2> said
        grep -c 'compaction waits for space: the copy needs 1[89]' said | equals 1
        echo a | klamm produce u -d s/d 2>&1 | (! grep compaction)
        serve -d s/d --set log.cleaner.backoff.ms=50; await grep -q 'compaction waits' log; echo a | klamm produce u $at
        rm s/other; await grep -q cleaned: log; stop; grep -c 'WARN\\|ERROR' log | equals 1; klamm count t -d s/d | equals 22528
    """,
    "compaction frees a full disk behind a segment that does not fit, and deleted files do not wait": """
        disk s 30; serve -d s/d --set log.cleaner.backoff.ms=50 --set log.segment.delete.delay.ms=3600000
        compacted $at --config min.compaction.lag.ms=1h
        klamm configs set topic:t segment.bytes=4MiB $at; lines 4 30000 | klamm produce t -K : $at
        fails_with 'disk is full' eval 'lines 60 5 | klamm produce t -K : --timeout 2s $at'
        klamm configs set --execute topic:t min.compaction.lag.ms=0 $at; await grep -q cleaned: log
        klamm topics create u $at; fails_with 'disk is full' eval 'lines 60 5 | klamm produce u --timeout 2s $at'
        klamm topics delete u --execute $at; await eval '! ls -d s/d/u-0*'; stop
    """,
    "a node starts on a disk that the cleaner has filled": """
        disk s 36; compacted -d s/d; lines 22 30000 | klamm produce t -K : -d s/d; cp -a s/d saved
        for first in 'klamm topics delete t --execute -d s/d' 'serve -d s/d; klamm count t $at | equals 22528; stop'; do
          rm -r s/d; cp -a saved s/d; segment=s/d/t-0/00000000000000000000.log
          fallocate -l $(($(df --output=avail -B 1 s | tail -n 1) - 9000000)) s/other; fill_with $segment $segment.cleaned s/d
          eval "$first"; find s/d -name '*.cleaned' -o -name '*.kept' | equals; rm s/other; klamm verify s/d
        done
    """,
    "a move that does not fit is canceled, and a new replica avoids the full disk": """
        disk s 20; serve -d big -d s/d --set cordoned.log.dirs=$PWD/s/d; lines 45 5 | klamm produce t $at; echo a | klamm produce u $at
        stop; serve -d big -d s/d; fails_with 'needs 44.*MiB.* free another' klamm log-dirs move t:0=$PWD/s/d $at
        klamm log-dirs move u:0=$PWD/s/d $at; ls -d s/d/*-0* | equals s/d/u-0
        fallocate -l $(($(df --output=avail -B 1 s | tail -n 1) - 1000000)) s/other
        klamm topics create new --partitions 3 $at; seq 3 | klamm produce new $at; ls -d s/d/*-0* | equals s/d/u-0; stop
    """,
    "a node starts on a disk that a move has filled, and keeps a copy that has more than its log": """
        disk s 20; serve -d s/d -d big --set cordoned.log.dirs=$PWD/s/d; lines 50 5 | klamm produce t $at; stop
        future=s/d/t-0.0123456789abcdef0123456789abcdef-future; segment=00000000000000000000.log
        moved() { mkdir $future; cp big/t-0/partition.metadata $future; fill_with big/t-0/$segment $future/$segment s/d; }
        moved; serve -d s/d -d big; test ! -e $future; klamm count t $at | equals 51200; stop
        moved; truncate -s 1M big/t-0/$segment; klamm serve -d s/d -d big --listen 127.0.0.1:0 2> log &
        await grep -q 'may have records that no other log has' log
    """,
    "a repair from a copy names the size of its segment, and leaves nothing": """
        disk s 20; lines 12 5 | klamm produce t -d s/d; klamm backup b -d s/d; damage s/d/t-0/00000000000000000000.log
        fallocate -l $(($(df --output=avail -B 1 s | tail -n 1) - 5000000)) s/other
        fails_with 'need.* 1[12].*MiB, and' klamm verify --repair s/d --from b; find s/d -name '*.kept' -o -name '*.tmp' | equals
    """,
    "a backup that follows waits for space": """
        disk s 20; fallocate -l $(($(df --output=avail -B 1 s | tail -n 1) - 8000000)) s/other; lines 10 5 | klamm produce t -d d
        klamm backup s/b --follow -d d 2> log & follower=$!; await grep -q 'waits for space' log
        rm s/other; await eval 'klamm count t -d s/b | equals 10240'; kill $follower; wait $follower
        grep -c 'waits for space' log | equals 1; klamm verify s/b
    """,
    "recovery cuts nothing that it cannot save": """
        disk s 36; klamm topics create t -d s/d; serve -d s/d --set log.cleaner.enable=false; lines 3 5 | klamm produce t $at
        kill -9 $broker; wait $broker || true; segment=s/d/t-0/00000000000000000000.log; damage $segment; cp $segment before
        fallocate -l $(($(df --output=avail -B 1 s | tail -n 1) - 2000000)) s/other
        fails_with 'cannot save the damaged end.*needs\\? 3.*MiB' klamm serve -d s/d --listen 127.0.0.1:0
        fails_with 'free another' klamm topics create u -d s/d; cmp $segment before
        rm s/other; klamm topics create u -d s/d; cmp $segment.0.kept before
    """,
}

# `quota NAME MIB` is a Btrfs whose `statvfs` does not show that limit.
QUOTA = """quota() {
    mkdir $1; truncate -s 2G $1.image; mkfs.btrfs -q $1.image; mount -o loop $1.image $1
    btrfs quota enable $1; btrfs qgroup limit $2M $1; }"""

QUOTA_CASES = {
    "compaction waits, topics can be written and deleted, and a higher quota helps": """
        quota s 40; compacted -d s/d; lines 22 30000 | klamm produce t -K : -d s/d 2> said; grep 'compaction waits.*raise the quota' said
        echo a | klamm produce u -d s/d; klamm topics delete u --execute -d s/d; find s/d -name '*.cleaned' | equals
        serve -d s/d --set log.cleaner.backoff.ms=50; await grep -q 'compaction waits' log; echo a | klamm produce u $at
        btrfs qgroup limit 80M s; stop; serve -d s/d --set log.cleaner.backoff.ms=50; await grep -q cleaned: log; stop
        klamm count t -d s/d | equals 22528; klamm verify s/d
    """,
    "a move is canceled, and its target stays online": """
        quota s 20; serve -d big -d s/d --set cordoned.log.dirs=$PWD/s/d; lines 30 5 | klamm produce t $at; echo a | klamm produce u $at
        stop; serve -d big -d s/d; fails_with 'quota' klamm log-dirs move t:0=$PWD/s/d $at
        klamm log-dirs move u:0=$PWD/s/d $at; await eval 'ls -d s/d/*-0* | equals s/d/u-0'; stop
    """,
    "a broker that is killed at the quota leaves topics deletable": """
        quota s 30; serve -d s/d; fails_with 'disk is full' eval "lines 40 5 | klamm produce t --timeout 2s $at"
        kill -9 $broker; wait $broker || true; klamm topics delete t --execute -d s/d
    """,
    "records use up the quota, and each later command leaves the reserve": """
        quota s 20; fails_with 'disk is full' eval 'lines 30 5 | klamm produce t --timeout 2s -d s/d'; lines 2 5 > input
        for _ in $(seq 10); do klamm produce t -d s/d < input 2> said || grep 'disk is full' said; done
        klamm topics delete t --execute -d s/d; sync; klamm produce u -d s/d < input
    """,
}

INODES = """
    mkdir s; mount -t tmpfs -o size=50m,nr_inodes=1000 s s; serve -d s/d; seq 5 | klamm produce old $at; seq 5 | klamm produce kept $at
    for n in $(seq 1000); do : > s/other$n || break; done 2> /dev/null
    klamm topics alter kept --partitions 3 $at; timeout 1 klamm consume kept -e -g group $at || true
    grep '__consumer_offsets.*waits for space.*inodes' log; klamm topics delete old --execute $at
    rm s/other*; await test -d s/d/kept-2; klamm consume kept -e -g group $at | equals 1 2 3 4 5; stop; klamm verify s/d
"""

MANY_PARTITIONS = """
    mkdir s; mount -t tmpfs -o size=50m,nr_inodes=300 s s; seq 5 | klamm produce old -d s/d
    klamm topics create t --partitions 100 -d s/d 2> said; grep 'waits for space.*inodes' said
    for _ in 1 2 3; do seq 1000 | sed 's/$/:x/' | klamm produce t -K : --timeout 2s -d s/d 2> said || grep inodes said; done
    klamm topics delete old --execute -d s/d; klamm topics delete t --execute -d s/d; echo a | klamm produce u -d s/d
"""

ADVISED_INODES = """
    mkdir s; mount -t tmpfs -o size=50m,nr_inodes=300 s s; serve -d s/d; klamm topics create t --partitions 100 $at
    echo a | fails_with inodes klamm produce t -p 99 --timeout 2s $at
    mount -o remount,nr_inodes=$((300 + $(grep -oP -m 1 'free \\K[0-9]+(?= inodes)' said))) s
    await test -d s/d/t-99; stop; echo a | klamm produce t -p 99 -d s/d
"""

SECOND_DISK = """
    mkdir s; mount -t tmpfs -o size=50m,nr_inodes=100 s s; serve -d big -d s/d
    klamm topics create t --partitions 40 $at; seq 1000 | sed 's/$/:x/' | klamm produce t -K : --timeout 5s $at; stop
    ls -d big/t-* s/d/t-* | wc -l | equals 40; [ $(ls -d s/d/t-* | wc -l) -lt 10 ]; klamm verify big s/d
"""

XFS_DEFAULTS = """
    compacted -d d; serve -d d --set log.cleaner.enable=false; lines 22 30000 | klamm produce t -K : $at; stop
    disk s 46; umount s; mount -o loop s.image s; cp -a d s/d; serve -d s/d --set log.cleaner.backoff.ms=50
    await grep -q 'cleaned:\\|compaction waits' log; stop; grep cleaned: log
"""

PREVIEW = """
    serve -d d; klamm topics create t --partitions 32 $at; lines 48 50000 | klamm produce t -K : $at; kill -9 $broker; wait $broker || true
    preview() { TMPDIR=$PWD/missing klamm configs set topic:t retention.ms=1d --dry-run -d d; }
    preview; for segment in d/t-*/*.log; do damage $segment; done
    fails_with 'set TMPDIR' preview; grep -cv '^+' said | equals 1
"""


def lines(mib: int) -> bytes:
    return b"".join(b"%d:%s\n" % (key, base64.b64encode(os.urandom(760))) for key in range(mib << 10))


def logged(cluster: Cluster, node: int, words: str) -> None:
    wait_until(f"node {node} logs '{words}'", lambda: words in cluster.nodes[node].out.read_text())


def replicas_wait_together(cluster: Cluster) -> None:
    cluster.must("topics", "create", "t", "-r", 3, "--config", "cleanup.policy=compact", "--config", "segment.bytes=19MiB")
    cluster.must("produce", "t", "-K", ":", given=lines(22))
    for node in cluster.nodes:
        logged(cluster, node, "compaction waits for space")
    cluster.must("produce", "t", "-K", ":", given=b"later:value\n")
    cluster.await_whole()
    cluster.must("topics", "delete", "t", "--execute")


def second_log_waits(cluster: Cluster) -> None:
    """The follower misses a tombstone, so it has to fetch the log again beside its own."""
    settings = ["cleanup.policy=compact", "delete.retention.ms=1", "min.cleanable.dirty.ratio=0"]
    cluster.must("topics", "create", "t", "--replica-assignment", "1:2:3", *[word for one in settings for word in ("--config", one)])
    cluster.must("produce", "t", "-K", ":", given=b"gone:value\n" + lines(8))
    third = cluster.nodes[3]
    third.stop()
    third.fill(left=6 << 20)
    # Not earlier: the follower's cleaner would leave `.deleted` files, and its next start would free their space.
    cluster.must("configs", "set", "topic:t", "segment.ms=1")

    def is_gone(key: bytes) -> bool:
        cluster.must("produce", "t", "-K", ":", "-Z", given=b"filler:\n")
        return key not in cluster.must("consume", "t", "-e", "-f", "%k\n").split()

    for key in b"gone", b"later":
        cluster.must("produce", "t", "-K", ":", "-Z", given=key + b":\n")
        wait_until("the tombstone is removed", functools.partial(is_gone, key))
    third.start()
    logged(cluster, 3, "stays out of sync until there is space")
    wait_until("the second log is removed", lambda: not list(third.directory.glob("*-delete")))
    third.drain()
    cluster.await_whole(seconds=120)


def snapshots_wait(cluster: Cluster) -> None:
    third = cluster.nodes[3]
    third.fill()
    for number in range(20):
        cluster.must("topics", "create", f"t{number}", "--replica-assignment", "1:2")
    logged(cluster, 3, "the metadata snapshot waits for space")
    expect("warnings", third.out.read_text().count("snapshot waits"), 1)
    third.drain()
    third.out.write_text("")
    for number in range(20):
        cluster.must("topics", "delete", f"t{number}", "--execute")
    logged(cluster, 3, "metadata snapshot written")


def new_log_waits(cluster: Cluster) -> None:
    third = cluster.nodes[3]
    third.fill()
    cluster.must("topics", "create", "t", "--replica-assignment", "3:1:2")
    logged(cluster, 3, "the new log of t-0 waits for space")
    cluster.must("produce", "t", given=b"a\n")
    third.stop()
    third.start()
    third.drain()
    cluster.await_whole()


def in_cluster(case: Callable[[Cluster], None]) -> None:
    settings = ("log.cleaner.backoff.ms=50", "metadata.log.max.record.bytes.between.snapshots=500")
    with (tempfile.TemporaryDirectory() as name,
          contextlib.closing(Cluster(Path(name, "nodes"), settings=settings, disk_mib=40, is_apart=False)) as cluster):
        cluster.start()
        case(cluster)
        expect("the exit codes", set(cluster.stop_all().values()), {0})
        expect("failed writes", [node.number for node in cluster.nodes.values() if "No space left" in node.out.read_text()], [])


def cases(world: World, book: Book) -> None:
    if subprocess.run(["unshare", "--mount", "--pid", "--fork", "--mount-proc", "true"], capture_output=True, check=False).returncode:
        book.skip("all", Skipped("mounting a disk needs root"))
        return
    systems = list(DISKS) if world.sample is None else ["tmpfs"]
    if len(systems) > 1:
        subprocess.run([HERE / "peers/clients", "mounts"], check=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        shutil.copy(klamm(), folder / "klamm")
        (folder / "work").mkdir()
        book.case("a preview needs space only for a damaged directory", run_case, folder, PRELUDE + PREVIEW)
        for system in systems:
            for title, script in CASES.items():
                book.case(f"{system}: {title}", run_case, folder, DISKS[system] + PRELUDE + script)
        book.case("a broker without inodes creates new logs when there are some", run_case, folder, PRELUDE + INODES)
        book.case("more partitions than inodes leave topics deletable", run_case, folder, PRELUDE + MANY_PARTITIONS)
        book.case("the inodes that a producer asks for are enough", run_case, folder, PRELUDE + ADVISED_INODES)
        book.case("a log that lacks inodes goes to another disk", run_case, folder, PRELUDE + SECOND_DISK)
        if len(systems) > 1:
            for title, script in QUOTA_CASES.items():
                book.case(f"Btrfs quota: {title}", run_case, folder, QUOTA + PRELUDE + script)
        if "XFS" in systems:
            book.case("XFS: space that is set aside for the copy counts as free", run_case, folder, DISKS["XFS"] + PRELUDE + XFS_DEFAULTS)
    book.case("three replicas on equal disks wait together", in_cluster, replicas_wait_together)
    book.case("a follower fetches its log again only when that fits", in_cluster, second_log_waits)
    book.case("a replica whose new log does not fit lets another lead", in_cluster, new_log_waits)
    book.case("a metadata snapshot waits for space", in_cluster, snapshots_wait)
