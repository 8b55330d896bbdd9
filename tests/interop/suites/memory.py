"""Careless clients against nodes with default settings in cgroups of 256 MiB, beside a light client that must go on.

A case fails if a node is killed, or if its heap and its socket buffers together exceed the limit, as they may under version 1.
It also fails if a round of the light client takes more than 30 seconds.
MEMORY_MIB sets another limit, and MEMORY_FACTOR multiplies the connections that are not those of a client library.

The cases have one node or three. A sample runs two of them. Without a cgroup, the suite is skipped.
"""

import base64
import contextlib
import json
import os
import re
import resource
import shutil
import signal
import struct
import tempfile
import threading
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from group_load import blob, frame, text

from cgroups import Cgroup, launcher
from crowds import Crowd
from exact_requests import FETCH, LIST_OFFSETS, Connection, array, batch, by_topic, ms_ago, produce_frame, results, take
from harness import HERE, PEERS_HOME, Book, Driver, KlammBroker, Mismatch, World, build_java, expect, expect_in, klamm_out, wait_until
from nodes import Cluster
from stores import SeaweedFs
from suites.bad_input import crc32c

LIMIT_MIB = int(os.environ.get("MEMORY_MIB", "256"))
FACTOR = int(os.environ.get("MEMORY_FACTOR", "1"))
PATIENCE = 300
ROUND_SECONDS_MAX = 30
LOAD_IN_PROGRESS, NOT_ENOUGH_REPLICAS = 14, 19
OFFSET_FETCH, DESCRIBE_CONFIGS, SHARE_HEARTBEAT, SHARE_FETCH = 9, 32, 76, 78


class PatientBroker(KlammBroker):
    seconds_max = PATIENCE


class Site:
    """The nodes of one case, and the light client."""

    def __init__(self, world: World, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.folder = Path(tempfile.mkdtemp(dir=world.folder))
        stack.callback(shutil.rmtree, self.folder)
        self.binary = launcher(self.folder)
        self.cgroups: list[tuple[Cgroup, int]] = []
        self.waits: dict[int, float] = {}

    def cgroup(self, limit_mib: int = LIMIT_MIB, cores: float | None = None) -> Cgroup:
        cgroup = Cgroup(limit_mib, cores)
        self.stack.callback(cgroup.close)
        self.cgroups.append((cgroup, limit_mib))
        return cgroup

    def start(self, *args: str, cgroup: Cgroup | None = None, env: dict[str, str] | None = None) -> None:
        """A standalone node, in the directory of any earlier one."""
        self.memory = cgroup or self.cgroup()
        self.node = PatientBroker(self.folder / "data", "--metrics", "127.0.0.1:0", *args, binary=self.binary,
                                  env={**(env or os.environ), **self.memory.env})
        self.stack.callback(self.node.kill)
        self.address = self.node.bootstrap

    def start_three(self) -> Cluster:
        """Clients and followers share a listener. `address` is that of the leader of the topic t."""
        cluster = Cluster(self.folder / "cluster", is_apart=False, settings=["default.replication.factor=3"])
        cluster.binary = self.binary
        for node in cluster.nodes.values():
            node.klamm_env = self.cgroup().env
        self.stack.callback(cluster.close)
        cluster.start()
        cluster.must("topics", "create", "t")
        cluster.await_whole()
        self.address = cluster.network.listener(cluster.leader("t", 0))
        return cluster

    def run(self, *words: Any, given: bytes = b"") -> bytes:
        return klamm_out(*words, "-b", self.address, "--timeout", f"{PATIENCE}s", given=given, seconds=PATIENCE)

    def topic(self, count: int, *flags: str, name: str = "t") -> list[tuple[str, int]]:
        self.run("topics", "create", name, "-p", count, *flags)
        return [(name, number) for number in range(count)]

    def driver(self, *command: str | Path) -> Driver:
        driver = Driver(command)
        self.stack.callback(driver.close)
        return driver

    def librdkafka(self) -> Driver:
        return self.driver(PEERS_HOME / "python/bin/python", HERE / "drivers/memory_clients.py", self.address)

    def log(self) -> str:
        return Path(f"{self.node.directory}.out").read_text()

    def metrics(self) -> bytes:
        with urllib.request.urlopen(f"http://{self.node.metrics}/metrics", timeout=PATIENCE) as response:
            return response.read()

    def wait(self, what: str, holds: Callable[[], Any]) -> None:
        def holds_unless_killed() -> Any:
            self.check()
            return holds()
        wait_until(what, holds_unless_killed, PATIENCE)

    def answer_all(self, count: int, request: bytes) -> None:
        with Crowd(self.address, count, request) as crowd:
            self.wait("all clients have their responses", lambda: crowd.unanswered == 0)

    @contextlib.contextmanager
    def light_client(self) -> Iterator[None]:
        """It works throughout the block, and once more at its end."""
        def work() -> None:
            try:
                is_last = False
                while not is_last:
                    is_last = is_over.wait(0.5)
                    for size in (100, 990_000):
                        self.waits[size] = max(self.waits.get(size, 0), client.round(size=size)["seconds"])
            except Exception as error:  # noqa: BLE001 it is raised below
                errors.append(error)

        errors: list[Exception] = []
        is_over = threading.Event()
        self.topic(1, name="light")
        client = self.librdkafka()
        client.round(size=100)
        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        yield
        is_over.set()
        self.wait("the light client's last round", lambda: not thread.is_alive())
        if errors:
            raise errors[0]
        slow = {size: seconds for size, seconds in self.waits.items() if seconds > ROUND_SECONDS_MAX}
        expect(f"the light client's rounds of more than {ROUND_SECONDS_MAX} s, by their bytes", slow, {})

    def check(self) -> None:
        for cgroup, limit_mib in self.cgroups:
            if cgroup.kills():
                raise Mismatch(f"a node was killed at its limit of {limit_mib} MiB")
            if cgroup.peak_mib > limit_mib:
                raise Mismatch(f"a node took {cgroup.peak_mib} of {limit_mib} MiB with its socket buffers")

    def report(self) -> str:
        peaks = [f"{it.peak_heap_mib} MiB, {it.peak_mib} with sockets, {it.peak_threads} threads" for it, _ in self.cgroups]
        return "; ".join([*peaks, *(f"a round of {size} bytes: {seconds:.1f} s" for size, seconds in self.waits.items())])


def fetch_frame(partitions: list[tuple[str, int]], offset: int = 0) -> bytes:
    return frame(*FETCH, struct.pack(">iiiib", -1, 500, 1, 50 << 20, 0) + by_topic(partitions, struct.pack(">qi", offset, 1 << 20)))


def large_batches(site: Site) -> None:
    site.start()
    request = produce_frame(site.topic(1), batch([bytes(1_000_000)]))
    with site.light_client():
        site.answer_all(500 * FACTOR, request)
    expect("the end offset", Connection(site.address).offsets_at([("t", 0)], -1), [500 * FACTOR])
    site.wait("the memory has gone back", lambda: site.memory.heap_mib() < 20)


def large_batches_on_three(site: Site) -> None:
    cluster = site.start_three()
    with site.light_client():
        site.answer_all(500 * FACTOR, produce_frame([("t", 0)], batch([bytes(1_000_000)])))
    expect("the end offset", Connection(site.address).offsets_at([("t", 0)], -1), [500 * FACTOR])
    if FACTOR > 1:
        # So long a burst can outrun the followers, which share the cores.
        cluster.await_whole()
    expect("all replicas are in sync", cluster.is_whole(), True)


def paused_broker(site: Site) -> None:
    site.start()
    site.topic(1)
    with site.light_client():
        producers = site.librdkafka()
        producers.connect(count=350, topic="t")
        site.node.process.send_signal(signal.SIGSTOP)
        producers.send(topic="t")
        site.node.process.send_signal(signal.SIGCONT)
        producers.flush()
    expect("the end offset", Connection(site.address).offsets_at([("t", 0)], -1), [700])


def frozen_producers(site: Site) -> None:
    site.start()
    with site.light_client():
        site.stack.enter_context(Crowd(site.address, 80 * FACTOR, (1_000_000).to_bytes(4) + bytes(900_000), reads=False))
        site.wait("one is closed", lambda: "connection closed" in site.log())
    expect_in("the log", "others need the memory that it held in the pool large_requests", site.log())
    expect("the metric has risen", bool(re.search(rb'closed_connections_total{pool="large_requests"} [1-9]', site.metrics())), True)


def hung_follower(site: Site) -> None:
    cluster = site.start_three()
    producers = site.driver("java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-cp", build_java("TransactionCrowd"), "TransactionCrowd",
                            site.address, "t")
    producers.connect(count=80)
    leader, controller = cluster.leader("t", 0), cluster.active_controller()
    follower = next(node for number, node in cluster.nodes.items() if number not in (leader, controller))
    follower.pause()
    producers.send(batches=5)
    site.wait("it has left the ISR", lambda: Connection(site.address).offsets_at([("t", 0)], -1)[0] > 0)
    follower.resume()
    producers.commit()
    site.wait("all records and markers", lambda: Connection(site.address).offsets_at([("t", 0)], -1)[0] >= 480)


def unread_metadata(site: Site) -> None:
    site.start()
    for name in "abc":
        site.topic(5_000, name=name)
    with site.light_client():
        site.stack.enter_context(Crowd(site.address, 500 * FACTOR, frame(3, 7, struct.pack(">ib", -1, 0)), reads=False))
        site.wait("one is closed", lambda: "in the pool responses" in site.log())
        expect_in("the topics", b"light", site.run("topics", "list"))


def unread_fetches(site: Site) -> None:
    site.start()
    partitions = site.topic(200)
    Connection(site.address).produce(partitions, batch([bytes(9_000)]))
    with site.light_client():
        site.stack.enter_context(Crowd(site.address, 500 * FACTOR, fetch_frame(partitions), reads=False))
        site.answer_all(20, fetch_frame(partitions))


def unread_tier(site: Site) -> None:
    store = SeaweedFs(site.folder / "store")
    site.stack.callback(store.kill)
    store.await_bucket()
    periods = ["remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0"]
    site.start("--tier", store.url("memory"), *(f"--set={period}" for period in periods), env=store.machine().env)
    partitions = site.topic(6)
    site.run("configs", "set", "topic:t", "remote.storage.enable=true", "segment.bytes=40MiB", "local.retention.bytes=1")
    records = batch([bytes(1_000_000)])
    with Connection(site.address) as producer:
        for _ in range(45):
            producer.produce(partitions, records)
    site.wait("the first segments are only in the tier", lambda: not list(site.node.directory.glob(f"t-*/{0:020}.log")))
    with site.light_client():
        for offset in range(0, 40, 2):
            site.stack.enter_context(Crowd(site.address, FACTOR, fetch_frame(partitions, offset) * 5, reads=False))
        expect("the records", len(site.run("consume", "t", "-e", "-f", "%o\\n").split()), 270)


def fill(site: Site, count: int, request: Callable[[int], bytes], code_of: Callable[[Connection], int], refusal: int) -> int:
    """Sends requests that each store something. Returns the number that succeeded before the first refusal."""
    with Connection(site.address) as client:
        def succeeds() -> bool:
            client.send(request(0))
            return code_of(client) == 0

        site.wait("the first request succeeds", succeeds)
        for first in range(0, count, 200):
            client.send(b"".join(request(number) for number in range(first, first + 200)))
            codes = [code_of(client) for _ in range(200)]
            expect("other errors", set(codes) - {0, refusal}, set())
            if refusal in codes and "must wait" in site.log():
                expect("what is stored can still be used", succeeds(), True)
                return first + codes.index(refusal)
    return count


def commit_for_groups(site: Site, partitions: list[tuple[str, int]], count: int) -> int:
    def request(group: int) -> bytes:
        offsets = by_topic(partitions, struct.pack(">q", group % 3_000) + text(b""))
        return frame(8, 2, text(b"console-consumer-%d" % group) + struct.pack(">i", -1) + text(b"") + struct.pack(">q", -1) + offsets)
    return fill(site, count, request, lambda client: next(results(client.answer(), ">h"))[1][0], LOAD_IN_PROGRESS)


def scrape_of_old_groups(site: Site) -> None:
    site.start()
    partitions = site.topic(100)
    Connection(site.address).produce(partitions, batch([b""] * 3_000))
    with site.light_client():
        expect("the groups", commit_for_groups(site, partitions, 3_000), 3_000)
        before = site.memory.peak_heap_mib
        expect("the series", site.metrics().count(b"\nkafka_consumergroup_lag{"), 300_001)
        print(f"        the scrape took {site.memory.peak_heap_mib - before} MiB beside {before}")


def restart_after_refusal(site: Site, stored: int, kind: str) -> None:
    print(f"        {stored} {kind} fit into {site.memory.heap_mib()} MiB")
    expect_in("the log", f"mostly {kind}", site.log())
    site.node.kill()
    site.start()
    site.wait("the state is loaded", lambda: f"mostly {kind}" in site.log().rpartition("the memory limit is")[2])
    site.run("produce", "light", given=b"a new producer of another topic\n")


def endless_groups(site: Site) -> None:
    site.start()
    with site.light_client():
        stored = commit_for_groups(site, site.topic(12), 1_000_000)
    restart_after_refusal(site, stored, "groups")


def endless_transactional_ids(site: Site) -> None:
    site.start()
    with site.light_client(), Connection(site.address) as client:
        client.send(frame(10, 1, text(b"any") + b"\1"))
        client.answer()
        stored = fill(site, 5_000_000, lambda number: frame(22, 0, text(b"function-%036d" % number) + struct.pack(">i", 60_000)),
                      lambda client: take(client.answer(has_throttle_first=True), ">h")[0], LOAD_IN_PROGRESS)
    restart_after_refusal(site, stored, "transactional IDs")


def endless_producer_ids(site: Site) -> None:
    def request(number: int) -> bytes:
        checked = struct.pack(">hiqqqhii", 0, 0, stamp, stamp, 1_000_000 + number, 0, 0, 1) + b"\x0c\0\0\0\1\0\0"
        return produce_frame(partitions, bytes(8) + blob(struct.pack(">ibI", -1, 2, crc32c(checked)) + checked))

    site.start()
    partitions, stamp = site.topic(10), ms_ago(1)
    with site.light_client():
        stored = fill(site, 500_000, request, lambda client: max(client.refusals().values(), default=0), NOT_ENOUGH_REPLICAS)
    restart_after_refusal(site, 10 * stored, "producer IDs")
    site.node.kill()
    site.start("--set", "producer.id.expiration.ms=1000", cgroup=site.cgroup(48))
    site.run("produce", "t", given=b"a new producer\n")


def dead_sessions(site: Site) -> None:
    site.start()
    wanted = by_topic(site.topic(1_000), struct.pack(">qqi", 0, -1, 1 << 20))

    def request(session: int, epoch: int, topics: bytes) -> bytes:
        return frame(1, 7, struct.pack(">iiiibii", -1, 0, 1, 1 << 20, 0, session, epoch) + topics + bytes(4))

    with site.light_client():
        for _ in range(1_000):
            with Connection(site.address) as consumer:
                consumer.send(request(0, 0, wanted))
                code, session = take(consumer.answer(has_throttle_first=True), ">hi")
                expect("the error of a fetch", code, 0)
                if session:
                    consumer.send(request(session, 1, bytes(4)))
                    consumer.answer()
        # Without sessions, they wait with all their partitions.
        site.answer_all(200 * FACTOR, fetch_frame([("t", number) for number in range(1_000)]))


def quarter_of_a_core(site: Site) -> None:
    site.start(cgroup=site.cgroup(cores=0.25))
    partitions = site.topic(200)
    Connection(site.address).produce(partitions, batch([bytes(9_000)]))
    with site.light_client():
        for _ in range(3):
            site.answer_all(200 * FACTOR, fetch_frame(partitions))
    expect(f"{site.memory.peak_threads} threads are fewer than the consumers", site.memory.peak_threads < 200 * FACTOR, True)


def huge_records(site: Site) -> None:
    site.start()
    partitions = site.topic(3)
    site.run("configs", "set", "topic:t", "max.message.bytes=100MiB")
    size = min(LIMIT_MIB * 400_000, 104_000_000)
    with site.light_client():
        for _, number in partitions:
            site.run("produce", "t", "-p", number, "-X", "max.request.size=104857600", "-X", "buffer.memory=209715200", given=b"x" * size)
        site.answer_all(30, frame(*LIST_OFFSETS, struct.pack(">i", -1) + by_topic(partitions, struct.pack(">q", 1))))
    site.node.kill()
    site.start()


def compressed_records(site: Site) -> None:
    site.start()
    partitions = site.topic(10)
    Connection(site.address).produce(partitions, batch([bytes(10_000_000)], is_gzip=True))
    with site.light_client():
        site.answer_all(30 * FACTOR, frame(*LIST_OFFSETS, struct.pack(">i", -1) + by_topic(partitions, struct.pack(">q", 1))))


def compact_array(items: Sequence[bytes]) -> bytes:
    """Also a string, if the items are its bytes."""
    length, count = b"", len(items) + 1
    while count > 127:
        length, count = length + bytes([count & 127 | 128]), count >> 7
    return length + bytes([count]) + b"".join(items)


def compact_text(value: bytes) -> bytes:
    return compact_array([bytes([byte]) for byte in value])


def flexible_frame(key: int, version: int, body: bytes) -> bytes:
    return frame(key, version, b"\0" + body + b"\0")


def long_descriptions(site: Site) -> None:
    site.start()
    with site.light_client():
        commit_for_groups(site, site.topic(100), 2_000)
        groups = [compact_text(b"console-consumer-%d" % number) + b"\0\0" for number in range(2_000)]
        site.answer_all(30, flexible_frame(OFFSET_FETCH, 8, compact_array(groups) + b"\0"))
        resources = array([b"\2" + text(b"t") + struct.pack(">i", -1)] * 5_000)
        site.answer_all(5, frame(DESCRIBE_CONFIGS, 1, resources + b"\1"))


def growing_groups(site: Site) -> None:
    site.start()
    partitions = site.topic(1_000)
    with site.light_client():
        commit_for_groups(site, partitions[:1], 2_000)
        expect("whether all have grown", commit_for_groups(site, partitions, 2_000) == 2_000, False)


def many_share_groups(site: Site) -> None:
    site.start()
    site.topic(1_000)
    topic_id = base64.urlsafe_b64decode(json.loads(site.run("topics", "describe", "t", "--json"))["id"] + "==")
    wanted = compact_array([topic_id + compact_array([struct.pack(">i", number) + b"\1\0" for number in range(1_000)]) + b"\0"])
    with site.light_client():
        for number in range(100):
            member = site.stack.enter_context(Connection(site.address))
            names = compact_text(b"service-%d" % number) + compact_text(b"m" * 22)
            member.send(flexible_frame(SHARE_HEARTBEAT, 1, names + bytes(5) + compact_array([compact_text(b"t")])))
            member.answer()
            member.send(flexible_frame(SHARE_FETCH, 1, names + struct.pack(">6i", 0, 100, 1, 1 << 20, 500, 500) + wanted + b"\1"))
            member.answer()
        site.wait("the state is full", lambda: "must wait" in site.log())
        expect_in("the metrics", b"klamm_memory_state_bytes", site.metrics())


def run(world: World, accident: Callable[[Site], None]) -> None:
    with contextlib.ExitStack() as stack:
        site = Site(world, stack)
        try:
            accident(site)
        finally:
            print(f"        {site.report()}", flush=True)
            # A kill explains any other error.
            site.check()


# A sample runs two of these.
QUICK = {
    "a burst of large batches on one node": large_batches,
    "a burst of large batches on three nodes": large_batches_on_three,
    "librdkafka's producers after a pause of the broker": paused_broker,
    "frozen producers": frozen_producers,
    "Java's transactions beside a hung follower": hung_follower,
    "unread fetches": unread_fetches,
    "dead fetch sessions": dead_sessions,
    "searches among huge records": huge_records,
    "endless producer IDs": endless_producer_ids,
}
LONG = {
    "unread metadata": unread_metadata,
    "unread records of a tier": unread_tier,
    "a scrape beside old groups": scrape_of_old_groups,
    "endless groups": endless_groups,
    "endless transactional IDs": endless_transactional_ids,
    "consumers on a quarter of a core": quarter_of_a_core,
    "searches among compressed records": compressed_records,
    "long descriptions": long_descriptions,
    "groups that grow": growing_groups,
    "many share groups": many_share_groups,
}


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        return
    try:
        Cgroup(LIMIT_MIB, cores=1).close()
    except OSError as error:
        print(f"SKIPPED  limits on memory: they need a cgroup of their own: {error}", flush=True)
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    for name, accident in [*world.some(list(QUICK.items()), 2), *world.some(list(LONG.items()), 0)]:
        book.case(f"{LIMIT_MIB} MiB suffice for {name}", run, world, accident)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
