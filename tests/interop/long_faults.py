"""Faults that outlast the default timeouts: long outages, disks that stay full, slow links, and stale names. Each gets three
nodes with default settings, and is followed by the phase of `convergence`."""

import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from convergence import TOPIC as SHIPPED
from convergence import Convergence
from harness import Mismatch, expect, klamm, wait_until
from nodes import CLIENTS, PATIENCE, Cluster

OUTAGE_SECONDS = 45
# Longer than request.timeout.ms.
TRANSFER_SECONDS = 35
# What CoreDNS caches by default.
STALE_SECONDS = 30
METRICS = "127.0.0.1:9404"
DISK_MIB = 128
RESERVE_BYTES = (DISK_MIB << 20) // 16
LINE_BYTES = 500


def lines(size: int) -> bytes:
    return b"".join(b"%0*d\n" % (LINE_BYTES - 1, number) for number in range(size // LINE_BYTES))


class LongFaults:
    def __init__(self, cluster: Cluster, convergence: Convergence, rng: random.Random) -> None:
        self.cluster, self.convergence = cluster, convergence
        self.mbits = rng.choice([1, 2, 5, 10])
        self.backlog = lines(self.mbits * TRANSFER_SECONDS * 125_000)

    def once(self, *args: object, given: bytes | None = None) -> bytes:
        """Unlike `Cluster.must`, it gives the command no second attempt."""
        code, out, err = self.cluster.run(*args, given=given, seconds=PATIENCE)
        expect(f"the exit code of {args}, which said {err.decode()}", code, 0)
        return out

    def followers(self) -> list[int]:
        controller = self.cluster.active_controller()
        return [number for number in self.cluster.nodes if number != controller]

    def cut(self, one: int, other: int) -> None:
        self.cluster.network.cut(one, other)
        self.cluster.network.cut(other, one)

    @contextmanager
    def commits_in_outage(self) -> Iterator[None]:
        """Transactions with coordinators on all nodes are open before the block, and are committed in the outage that it begins."""
        self.cluster.must("topics", "create", "t", "-r", 3)
        words = [*self.cluster.network.inside(CLIENTS), klamm(), "produce", "t", "-b", self.cluster.bootstrap, "--transactional-id"]
        producers = [subprocess.Popen([*words, name], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) for name in "abcdef"]
        self.convergence.others += producers
        inputs = [producer.stdin for producer in producers if producer.stdin]
        for stdin in inputs:
            stdin.write(b"line\n")
        wait_until("the transactions are open", lambda: self.cluster.must("count", "t", "--uncommitted") == b"6\n", PATIENCE)
        yield
        for stdin in inputs:
            stdin.close()
        time.sleep(OUTAGE_SECONDS)

    def lost_majority(self) -> None:
        """commits complete after two nodes were down"""
        nodes = [self.cluster.nodes[number] for number in self.followers()]
        with self.commits_in_outage():
            for node in nodes:
                node.kill()
        for node in nodes:
            node.start()

    def broken_link(self) -> None:
        """commits complete after a link between brokers was broken"""
        with self.commits_in_outage():
            self.cut(*self.followers()[:2])

    def isolated_bootstrap(self) -> None:
        """clients leave an isolated first bootstrap node"""
        self.cluster.must("topics", "create", "t", "--replica-assignment", "1:2:3")
        self.cut(1, 2)
        self.cut(1, 3)
        self.once("produce", "t", given=b"line\n")
        expect("the count", self.once("count", "t"), b"1\n")
        code, out, _ = self.cluster.run("check")
        expect(f"check, which said {out.decode()}", (code, b"disagree" in out), (4, True))
        self.convergence.await_clients()

    def former_leader(self) -> None:
        """copies go on after the death of a leader has sent them to its isolated predecessor"""
        cluster = self.cluster
        self.once("reassign", "run", "--execute", *(f"{SHIPPED}:{partition}=2,1,3" for partition in range(3)))
        wait_until("node 2 leads", lambda: cluster.run("cluster", "elect-leaders") and cluster.leader(SHIPPED, 0) == 2, PATIENCE)
        self.cut(2, 1)
        self.cut(2, 3)
        wait_until("node 1 leads", lambda: cluster.leader(SHIPPED, 0) == 1, PATIENCE)
        for _ in range(3):
            self.convergence.await_clients()
        cluster.nodes[1].kill()
        time.sleep(STALE_SECONDS)
        cluster.nodes[1].start()

    def cut_from_controller(self) -> None:
        """only the node that has lost its link to the active controller fails /in-sync"""
        def failing() -> list[int]:
            script = f"import urllib.request as web; web.build_opener(web.ProxyHandler({{}})).open('http://{METRICS}/in-sync')"
            return [number for number in self.cluster.nodes
                    if subprocess.run([*self.cluster.network.inside(number), sys.executable, "-c", script], capture_output=True).returncode]
        node = self.followers()[0]
        self.cut(node, self.cluster.active_controller())
        wait_until("only that node fails", lambda: failing() == [node], PATIENCE)
        self.cluster.network.mend()
        wait_until("all pass", lambda: not failing(), PATIENCE)

    def stale_name(self) -> None:
        """a partition becomes writable after its leader's name has led to another node"""
        cluster, network = self.cluster, self.cluster.network
        cluster.nodes[1].stop()
        network.publish(network.addresses | {1: network.address(2)})
        cluster.nodes[1].start()
        cluster.await_ready()
        cluster.must("topics", "create", "t", "--replica-assignment", "1:2:3", "--config", "min.insync.replicas=2")
        cluster.run("cluster", "elect-leaders")
        time.sleep(STALE_SECONDS)
        network.mend()
        self.once("produce", "t", given=b"line\n")

    def exchanged_addresses(self) -> None:
        """all nodes restart with each other's addresses"""
        cluster, network = self.cluster, self.cluster.network
        cluster.stop_all()
        network.move({number: network.address(number % 3 + 1) for number in cluster.nodes})
        for node in cluster.nodes.values():
            node.start()
        time.sleep(STALE_SECONDS)

    def full_disk(self) -> None:
        """partitions stay writable while one disk stays full"""
        cluster, sent = self.cluster, lines(3 * RESERVE_BYTES)
        cluster.must("topics", "create", "t", "--replica-assignment", "1:2:3", "--config", "min.insync.replicas=2")
        cluster.nodes[1].fill(left=2 * RESERVE_BYTES)
        self.once("produce", "t", given=sent)
        expect("the topic has the lines", self.once("consume", "t", "-e") == sent, True)
        self.convergence.await_clients()
        cluster.run("cluster", "elect-leaders")
        expect("what the full node leads", [name for name, it in cluster.partitions().items() if it["leader"] == 1], [])
        cluster.nodes[1].drain()
        wait_until("it leads again", lambda: cluster.run("cluster", "elect-leaders") and cluster.leader("t", 0) == 1, PATIENCE)

    def full_follower(self) -> None:
        """a full follower delays no write, and leads rather than one that lacks records"""
        cluster = self.cluster
        cluster.must("topics", "create", "t", "--replica-assignment", "1:2,1:2", "--config", "unclean.leader.election.enable=true")
        self.once("produce", "t", "-p", 0, given=lines(8_000 * LINE_BYTES))
        self.once("reassign", "run", "t:0=1,2,3", "--throttle", "1KiB", "--no-wait")
        cluster.nodes[1].fill(left=RESERVE_BYTES // 4)
        wait_until("it follows", lambda: all(it["leader"] == 2 and 1 in it["isr"] for it in cluster.partitions("t").values()), PATIENCE)
        self.once("produce", "t", "-p", 1, "-X", "request.timeout.ms=20000", "-X", "delivery.timeout.ms=21000", given=b"line\n")
        cluster.nodes[2].stop()
        expect("the count", cluster.must("count", "t:0"), b"8000\n")
        cluster.nodes[2].start()
        cluster.nodes[1].drain()
        cluster.must("reassign", "cancel", "--all", "--execute")

    def full_disks(self) -> None:
        """records can be deleted while all disks are full"""
        cluster = self.cluster
        cluster.must("topics", "create", "t", "-r", 3, "--config", "segment.bytes=1048576", "--config", "file.delete.delay.ms=0",
                     "--config", "min.insync.replicas=1")
        for node in cluster.nodes.values():
            node.fill(left=(1 + node.number) * RESERVE_BYTES)
        code, _, err = cluster.run("produce", "t", given=lines(5 * RESERVE_BYTES), seconds=PATIENCE)
        expect(f"produce, which said {err.decode()}", (code, b"broker 3: the disk is full" in err), (1, True))
        self.once("offsets", "trim", f"t:0={int(self.once('count', 't'))}", "--execute")
        cluster.must("produce", "t", given=b"line\n")

    def slow(self, node: int) -> None:
        print(f"        {len(self.backlog):,} bytes at {self.mbits} Mbit/s", flush=True)
        self.cluster.network.slow(node, self.mbits)

    def slow_shipper(self) -> None:
        """a shipper sends its backlog over a slow link"""
        self.cluster.must("topics", "create", "t", "--replica-assignment", 1)
        self.backlog *= 2
        (self.cluster.folder / "backlog").write_bytes(self.backlog)
        self.slow(1)
        self.once("produce", "t", "--resume", self.cluster.folder / "backlog")
        self.cluster.network.mend()
        expect("the topic has the lines", self.once("consume", "t", "-e") == self.backlog, True)

    def slow_reader(self) -> None:
        """many partitions are read over a slow link"""
        self.cluster.must("topics", "create", "t", "--replica-assignment", ",".join("1" * 50))
        self.once("produce", "t", "--partitioner", "round-robin", given=self.backlog)
        self.slow(1)
        expect("the bytes that were read", len(self.once("consume", "t", "-e")), len(self.backlog))

    def slow_replica(self) -> None:
        """a node catches up on metadata and records over a slow link"""
        self.cluster.must("topics", "create", "t", "--replica-assignment", ",".join(["1:3"] * 10))
        self.cluster.nodes[3].stop()
        self.once("produce", "t", "--partitioner", "round-robin", given=self.backlog)
        for turn in range(40):
            replicas = ",".join(f"{number}:{turn}" for number in range(1_000, 4_500))
            self.cluster.must("configs", "set", "topic:t", f"leader.replication.throttled.replicas={replicas}")
        self.slow(3)
        self.cluster.nodes[3].start()
        self.convergence.await_all()


FAULTS = [LongFaults.lost_majority, LongFaults.broken_link, LongFaults.isolated_bootstrap, LongFaults.full_disk, LongFaults.full_follower,
          LongFaults.full_disks, LongFaults.slow_shipper, LongFaults.slow_reader, LongFaults.slow_replica, LongFaults.stale_name,
          LongFaults.exchanged_addresses, LongFaults.cut_from_controller, LongFaults.former_leader]


def run(folder: Path, fault: Callable[[LongFaults], None], seed: int) -> None:
    cluster = Cluster(folder / f"{fault.__name__}-{seed}", settings=[f"klamm.metrics.listener={METRICS}"], disk_mib=DISK_MIB, has_names=True)
    convergence = Convergence(cluster)
    try:
        if why := cluster.why_no_networks or cluster.why_no_disks or cluster.network.why_no_slow_links():
            print(f"SKIPPED  long faults: this machine cannot make them: {why}", flush=True)
            return
        cluster.start()
        convergence.start(*(["--wait"] if fault is LongFaults.full_disks else []))
        fault(LongFaults(cluster, convergence, random.Random(seed)))
        cluster.network.mend()
        convergence.await_all()
        if faults := cluster.faults():
            raise Mismatch("\n".join(faults))
    finally:
        convergence.close()
        cluster.close()
