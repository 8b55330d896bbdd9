"""A light load of every kind of client on a cluster whose nodes are replaced, and the judgment of what the clients saw.

librdkafka produces, reads and is a member of a classic group. One JVM (drivers/MixedLoad.java) has an idempotent producer, a
transactional one, a group member, a share consumer and Kafka Streams, the last three with the newest protocols that the cluster has."""

import collections
import time
from collections.abc import Callable, Iterable, Iterator

from harness import SMALL_JVM, Driver, Mismatch, build_java, shorten
from history import SHIFT, History, split
from mixed import MixedCluster
from nodes import PATIENCE
from suites.applications import jars, jars_of_kafka
from suites.chaos import TOPIC, TRANSACTED, TRANSACTED_PARTITIONS, Clients, lag, transaction_violations, whole_log

PARTITIONS = 3
PRODUCERS = ("producer-librdkafka", "producer-java")
GROUPS = ("librdkafka", "java")


class Load(Clients):
    """`protocols` are the group protocols that the cluster has beside the classic one: consumer, share, streams."""

    def __init__(self, cluster: MixedCluster, protocols: Iterable[str]) -> None:
        super().__init__(cluster, PARTITIONS)
        self.protocols = {"classic", *protocols}
        self.applications = [f"streams-{protocol}" for protocol in ("classic", "streams") if protocol in self.protocols]
        self.java_titles: list[str] = []
        self.java = Driver(["java", *SMALL_JVM, f"-Dlog4j2.configurationFile={jars_of_kafka()}/log4j2.properties",
                            "-cp", build_java("MixedLoad", jars("streams")), "MixedLoad", cluster.bootstrap, self.folder])

    def start_java(self, title: str, kind: str, topic: str = TOPIC, **options: object) -> None:
        self.java.start(title=title, kind=kind, topic=topic, **options)
        self.java_titles.append(title)

    def start_all(self) -> None:
        counts = {f"{application}-counts": 1 for application in self.applications}
        for topic, partitions in {TOPIC: PARTITIONS, TRANSACTED: TRANSACTED_PARTITIONS, **counts}.items():
            self.cluster.must("topics", "create", topic, "-p", partitions, "-r", 3, "--if-not-exists")
        self.start("producer-librdkafka", "produce", PARTITIONS, 1, 20, "linger.ms=300", "compression.codec=lz4")
        self.start("reader", "read", PARTITIONS, "fetch.wait.max.ms=500", "fetch.min.bytes=2000")
        self.start("member-librdkafka", "group", "librdkafka", "fetch.wait.max.ms=500", "fetch.min.bytes=2000")
        for group in GROUPS:
            self.start(f"watcher-{group}", "watch", PARTITIONS, group)
        self.start_java("producer-java", "produce", partitions=PARTITIONS, identity=2)
        self.start_java("transactor", "transact", TRANSACTED, partitions=TRANSACTED_PARTITIONS, identity=3)
        self.start_java("member-java", "group", group="java", protocol="consumer" if "consumer" in self.protocols else "classic")
        if "share" in self.protocols:
            self.java.configure(group="share", key="share.auto.offset.reset", value="earliest")
            self.start_java("share", "share", group="share")
        for application in self.applications:
            self.start_java(application, "streams", group=application, protocol=application.removeprefix("streams-"))

    def progress(self, title: str) -> int:
        """A number that grows while the client is served."""
        if title in self.applications:
            return sum(row.get("current") or 0 for row in self.cluster.ask("groups", "lag", title) or [])
        sign = {"producer": "+", "transactor": "e committed", "member": "c", "share": "k"}[title.split("-")[0]]
        return sum(line.startswith(sign) for line in self.lines(title))

    def await_progress(self) -> None:
        """Twice, since the first result may have been under way already."""
        titles = ["producer-librdkafka", "member-librdkafka", *self.java_titles]
        before: dict[str, int] = {}
        for _ in range(2):
            before.update((title, self.progress(title)) for title in titles)
            self.await_clients(titles, "goes on", lambda title: self.progress(title) > before[title])

    def await_clients(self, titles: Iterable[str], what: str, holds: Callable[[str], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        for title in titles:
            while not holds(title):
                self.check()
                if time.monotonic() > deadline:
                    raise Mismatch(f"{title} {what}: not within {PATIENCE} s, on {self.cluster.state()}: {self.tail(title)}")
                time.sleep(0.3)

    def check(self) -> None:
        super().check()
        for title in self.java_titles:
            if failures := [line for line in self.lines(title) if line.startswith("!")]:
                raise Mismatch(f"{title} failed, on {self.cluster.state()}: {shorten(failures)}")

    def finish(self) -> list[str]:
        """The producers end, the others read to the end; what is wrong with what they saw."""
        self.check()
        self.end_like("producer-")
        for title in ("producer-java", "transactor"):
            self.java.end(title=title)
        judged = History(strict={2})
        whole_log(self.cluster, judged)
        self.await_readers(judged)
        for title in self.java_titles[2:]:
            self.java.end(title=title)
        self.end_like("")
        self.check()
        found = self.history_violations(judged) + transaction_violations(self.cluster, self, ["transactor"])
        for application in self.applications:
            found += count_violations(application, self.counts(application), judged)
        return [*found, *(share_violations(self.lines("share"), judged) if "share" in self.protocols else [])]

    def await_readers(self, judged: History) -> None:
        total = sum(map(len, judged.log.values()))
        members = {f"member-{group}": group for group in GROUPS}
        self.await_clients(members, "has read all", lambda title: lag(self.cluster, members[title]) == 0)
        self.await_clients(self.applications, "has counted all", lambda title: len(self.counts(title)) >= total)
        self.await_clients(self.protocols & {"share"}, "has received all",
                           lambda title: len({line for line in self.lines(title) if line.startswith("r")}) >= total)

    def counts(self, application: str) -> list[tuple[int, int]]:
        lines = self.cluster.must("consume", f"{application}-counts", "-e", "-f", "%k %s\\n").splitlines()
        return [(int(key), int(count)) for key, count in map(bytes.split, lines)]

    def history_violations(self, judged: History) -> list[str]:
        for title in PRODUCERS:
            judged.producer(title, self.lines(title))
        judged.reader("reader", self.lines("reader"), is_to_the_end="reader" not in self.locked_up)
        for group in GROUPS:
            judged.member(group, f"member-{group}", self.lines(f"member-{group}"))
            judged.watcher(group, f"watcher-{group}", self.lines(f"watcher-{group}"))
        print(f"        {judged.acknowledged_count():,} records acknowledged, {sum(map(len, judged.log.values())):,} in the log", flush=True)
        return judged.violations()

    def close(self) -> None:
        super().close()
        self.java.close()


def count_violations(title: str, counts: Iterable[tuple[int, int]], judged: History) -> Iterator[str]:
    """Each key's counts are 1, 2, 3 … up to the number of its records in the log."""
    due = collections.Counter((record & ((1 << SHIFT) - 1)) % 10 for log in judged.log.values() for record in log)
    last: collections.Counter[int] = collections.Counter()
    for key, count in counts:
        if count != last[key] + 1:
            yield f"miscount: {title} counted {count} after {last[key]} for key {key}"
        last[key] = count
    if last != due:
        yield f"miscount: {title} ended with {dict(last)}, and the log has {dict(due)}"


def share_violations(lines: Iterable[str], judged: History) -> list[str]:
    """The only member receives every record, and none again after its acceptance was confirmed."""
    found: list[str] = []
    received, confirmed = set(), set()
    for words in split(lines, found, "share"):
        if words[0] == "k":
            confirmed.add((int(words[1]), int(words[2])))
        elif words[0] == "r":
            partition, offset, identity, number = map(int, words[1:])
            found += judged.agrees("share", partition, offset, (identity << SHIFT) + number)
            if (partition, offset) in confirmed:
                found.append(f"redelivered: share received {partition}:{offset} after its acceptance was confirmed")
            received.add((partition, offset))
    everything = {(partition, offset) for partition, log in judged.log.items() for offset in range(len(log))}
    return found + [f"undelivered: share never received {partition}:{offset}" for partition, offset in sorted(everything - received)]


def self_test() -> list[str]:
    """Planted violations that are not found, and anything found in a sound history."""
    judged = History()
    judged.whole_log([(0, 0, 3), (0, 1, 13)])
    first, second = ["r 0 0 0 3\n", "k 0 0\n"], ["r 0 1 0 13\n"]
    results = {
        "a sound history": ([*count_violations("", [(3, 1), (3, 2)], judged), *share_violations(first + second * 2, judged)], False),
        "a record counted twice": (list(count_violations("", [(3, 1), (3, 1), (3, 2)], judged)), True),
        "a record not counted": (list(count_violations("", [(3, 1)], judged)), True),
        "a record delivered again": (share_violations(first * 2 + second, judged), True),
        "a record not delivered": (share_violations(first, judged), True),
    }
    return [f"{what}: {found or 'not found'}" for what, (found, is_wrong) in results.items() if bool(found) != is_wrong]
