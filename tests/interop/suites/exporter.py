"""`klamm metrics` and lag in time, of Apache Kafka and of klamm: the figures are those of Kafka's own tools, and the oldest
unread record is found behind markers, open and aborted transactions, and what compaction has left."""

import json
import re
import subprocess
import time
import urllib.error
import urllib.request
from typing import Any

from harness import Book, Mismatch, World, expect, expect_in, klamm, klamm_out, run_klamm, wait_until

SAMPLE = re.compile(r'(\w+)(?:\{((?:\w+="(?:[^"\\]|\\.)*",?)*)\})? (\S+)')
Samples = dict[tuple[str, ...], float]
HOUR = 3600


def samples(page: str) -> Samples:
    """Values by name and values of the labels. Each name has its samples together, behind its help and its type."""
    found: Samples = {}
    known: list[str] = []
    for line in page.splitlines():
        if line.startswith("# TYPE "):
            known.append(line.split()[2])
        if line.startswith("#"):
            continue
        match = SAMPLE.fullmatch(line)
        if not match or match[1] != known[-1]:
            raise Mismatch(f"no sample of {known[-1:]}: {line!r}")
        found[match[1], *re.findall(r'"((?:[^"\\]|\\.)*)"', match[2] or "")] = float(match[3])
    expect("names that are begun twice", len(known), len(set(known)))
    return found


def of(found: Samples, name: str) -> Samples:
    return {labels: value for (metric, *rest), value in found.items() if metric == name for labels in [tuple(rest)]}


def same_figures(world: World, bootstrap: str, topic: str) -> None:
    """What kafka-consumer-groups and kafka-get-offsets say."""
    to, group = ("-b", bootstrap), f"{topic}-group"
    klamm_out("topics", "create", topic, "-p", 3, *to)
    klamm_out("produce", topic, *to, "-K", ":", given=b"".join(b"%d:x\n" % i for i in range(100)))
    klamm_out("consume", topic, "-g", group, "-c", 60, *to)
    found = samples(klamm_out("metrics", *to).decode())
    server = ("--bootstrap-server", bootstrap)
    offsets = [line.split(":") for line in world.tools().out("get-offsets", *server, "--topic", topic).split()]
    ends = {labels: value for labels, value in of(found, "kafka_topic_partition_current_offset").items() if labels[0] == topic}
    expect("ends", ends, {(topic, partition): float(end) for _, partition, end in offsets})
    described = [line.split() for line in world.tools().out("consumer-groups", *server, "--describe", "--group", group).splitlines()]
    rows = [words for words in described if words[:2] == [group, topic]]
    for name, column in (("current_offset", 3), ("lag", 5)):
        ours = {labels: value for labels, value in of(found, f"kafka_consumergroup_{name}").items() if labels[0] == group}
        theirs = {(group, topic, words[2]): -1.0 if words[column] == "-" else float(words[column]) for words in rows}
        # Kafka leaves out partitions in which nothing is committed, kafka_exporter has -1 there.
        expect(name, {labels: value for labels, value in ours.items() if value >= 0 or labels in theirs}, theirs)
    expect("lag in sum", of(found, "kafka_consumergroup_lag_sum")[group, topic], 40.0)


class Lag:
    """A group in a topic of one partition."""

    def __init__(self, bootstrap: str, topic: str, *settings: str) -> None:
        self.to, self.topic, self.group = ("-b", bootstrap), topic, f"{topic}-group"
        klamm_out("topics", "create", topic, *[word for setting in settings for word in ("--config", setting)], *self.to)

    def produce(self, given: bytes, hours: int, *options: str) -> None:
        klamm_out("produce", self.topic, "--timestamp", f"-{hours}h", *options, *self.to, given=given)

    def move(self, offset: int) -> None:
        klamm_out("groups", "reset", self.group, self.topic, "--to", offset, "--execute", *self.to)

    def found(self) -> dict[str, Any]:
        (said,) = klamm_out("groups", "lag", self.group, "--json", *self.to).splitlines()
        return json.loads(said)

    def expect(self, what: str, records: int, hours: int) -> None:
        found = self.found()
        expect(what, (found["lag"], found["lag_seconds"] // HOUR), (records, hours))


def transactions(bootstrap: str, topic: str) -> None:
    lag, other = Lag(bootstrap, topic), f"{topic}-open"
    lag.produce(b"a\nb\n", 9, "--transactional-id", topic)
    lag.move(2)
    lag.expect("a marker alone is no lag", 0, 0)
    writer = subprocess.Popen([klamm(), "produce", topic, "--timestamp", "-7h", "--transactional-id", other, *lag.to], stdin=subprocess.PIPE)
    try:
        assert writer.stdin, "stdin is a pipe"
        writer.stdin.write(b"c\n")
        writer.stdin.flush()
        wait_until("the record of an open transaction", lambda: lag.found()["end"] == 4)
        lag.produce(b"d\n", 5)
        lag.expect("an open transaction keeps the group waiting", 3, 7)
    finally:
        writer.kill()
        writer.wait()
    klamm_out("transactions", "terminate", other, "--execute", *lag.to)
    wait_until("the marker", lambda: lag.found()["end"] == 6)
    lag.expect("what was taken back is nothing to read", 4, 5)
    lag.move(5)
    lag.expect("its marker is none either", 0, 0)


def compacted(bootstrap: str, topic: str) -> None:
    """The committed offset is in a hole: the next record that is left counts."""
    lag = Lag(bootstrap, topic, "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001", "max.compaction.lag.ms=100")
    for hours in (9, 8, 7):
        lag.produce(b"k:v\n", hours, "-K", ":")
    lag.produce(b"other:v\n", 5, "-K", ":")
    # The cleaner leaves the active segment alone.
    time.sleep(0.2)
    lag.produce(b"last:v\n", 1, "-K", ":")
    lag.move(0)
    left = lambda: len(klamm_out("consume", topic, "-e", *lag.to).splitlines())
    wait_until("compaction", lambda: left() == 3, 90)
    lag.expect("behind the hole", 5, 7)


def large_batches(bootstrap: str, topic: str) -> None:
    """Partitions whose batches are larger than what is asked for at first."""
    to = ("-b", bootstrap)
    klamm_out("topics", "create", topic, "-p", 8, *to)
    for partition in range(8):
        given = b"".join(b"%d %s\n" % (number, b"x" * 900) for number in range(100))
        klamm_out("produce", topic, "-p", partition, "--timestamp", f"-{partition + 1}h", *to, given=given)
    klamm_out("groups", "reset", f"{topic}-group", topic, "--to", 50, "--execute", *to)
    found = [json.loads(line) for line in klamm_out("groups", "lag", f"{topic}-group", "--json", *to).splitlines()]
    expect("lag", [(one["lag"], one["lag_seconds"] // HOUR) for one in found], [(50, hours) for hours in range(1, 9)])
    code, _, said = run_klamm("groups", "lag", f"{topic}-group", "--fail-above", "7h", *to)
    expect("exit code", code, 4)
    expect_in("the reason", "8h behind, more than 7h", said.decode())


def served(world: World, kind: str) -> None:
    """Scrapes go on over a broker's death."""
    broker = world.broker(kind, name=f"scraped-{kind}")
    exporter = subprocess.Popen([klamm(), "metrics", "--listen", "127.0.0.1:0", "--timeout", "2s", "-b", broker.bootstrap],
                                stderr=subprocess.PIPE, text=True)
    try:
        assert exporter.stderr, "stderr is a pipe"
        url = exporter.stderr.readline().split()[-1]
        expect("brokers", of(samples(urllib.request.urlopen(url).read().decode()), "kafka_brokers"), {(): 1.0})
        broker.kill()
        try:
            urllib.request.urlopen(url)
            raise Mismatch("a scrape of a dead cluster has figures")
        except urllib.error.HTTPError as error:
            expect("status", error.code, 503)
        port = int(broker.bootstrap.rsplit(":", 1)[1])
        world.broker(kind, name=f"scraped-{kind}", port=port)
        expect_in("brokers again", "\nkafka_brokers 1\n", urllib.request.urlopen(url).read().decode())
    finally:
        exporter.terminate()
        expect("exit code after SIGTERM", exporter.wait(10), 0)


def cases(world: World, book: Book) -> None:
    for kind in dict.fromkeys(("kafka", world.target)):
        bootstrap = world.shared(kind).bootstrap
        book.case(f"of {kind}: figures of Kafka's tools", same_figures, world, bootstrap, "measured")
        book.case(f"of {kind}: transactions", transactions, bootstrap, "measured-transactions")
        book.case(f"of {kind}: compaction", compacted, bootstrap, "measured-compacted")
        book.case(f"of {kind}: large batches", large_batches, bootstrap, "measured-large")
        book.case(f"of {kind}: scrapes", served, world, kind)
