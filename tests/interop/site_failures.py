"""All three nodes lose power with --no-sync, and every other time one loses its disk too.

Acknowledged records may be lost then. But the cluster returns without a command, the most complete replica leads, and a record that
any replica has kept is served, or saved in a .kept file."""

import contextlib
import itertools
import random
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import compacted
import replicas
from feeder import Feeder
from harness import NO_SYNC, klamm, run_klamm, wait_until
from nodes import PATIENCE, Cluster
from power import Power
from segments import Batch, log_batches

PLAIN = "plain"
SETTINGS = [NO_SYNC, "min.insync.replicas=2", "log.cleaner.backoff.ms=1000"]
PARTITIONS = [(topic, index) for topic in (PLAIN, compacted.TOPIC) for index in range(3)]
FORMAT = "%o %k:%s\\n"
# Each round has keys of its own.
LINES_PER_ROUND = 1_000_000
ROUNDS_MAX_WITHOUT_EFFECT = 3


def intact_batches(folder: Path) -> list[Batch]:
    """Only a power failure makes a batch of these topics end with two zeros."""
    return [batch for batch in log_batches(folder) if not batch.body.endswith(b"\0\0")]


def lines_of(batches: list[Batch]) -> set[bytes]:
    return {b"%d %s:%s" % (offset, key or b"", value or b"") for batch in batches for offset, (key, value) in batch.records().items()}


def before_hole(batches: list[Batch]) -> list[Batch]:
    end = 0
    for count, batch in enumerate(batches):
        if batch.offsets.start != end:
            return batches[:count]
        end = batch.offsets.stop
    return batches


def completeness(batches: list[Batch]) -> tuple[int, int]:
    return (batches[-1].epoch, batches[-1].offsets.stop) if batches else (-1, 0)


def without_replaced(lines: set[bytes], served: set[bytes]) -> set[bytes]:
    """A key's first value may be compacted away, if its second is served."""
    def key(line: bytes) -> bytes:
        return line.split()[1].split(b":")[0]
    replaced = {key(line) for line in served if not line.endswith(b":old")}
    return {line for line in lines if not (line.endswith(b":old") and key(line) in replaced)}


class Site:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster, self.nodes = cluster, list(cluster.nodes.values())
        # `intact_batches` checks no checksum, so it would take a batch with a lost block for intact.
        self.power, self.rng = Power(cluster, seed, reorder_chance=0), random.Random(seed)
        self.effects = {"different ends": 0, "holes": 0, "lost disks": 0}

    def folders(self, topic: str, index: int) -> list[Path]:
        return [node.directory / f"{topic}-{index}" for node in self.nodes]

    @contextlib.contextmanager
    def writing(self, topic: str, turn: int) -> Iterator[None]:
        """The producer ends with the site, so that it sends no lost record again."""
        report = self.cluster.folder / f"{topic}.report"
        words = [klamm(), "produce", topic, *compacted.PRODUCE_FLAGS, "--report", "-b", self.cluster.bootstrap]
        with open(report, "wb") as out, open(report.with_suffix(".err"), "ab") as err:
            producer = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=out, stderr=err)
        feeder = Feeder(producer, lambda number: compacted.line(turn * LINES_PER_ROUND + number), compacted.LINES_PER_SECOND)
        try:
            wait_until(f"records of {topic} are acknowledged", lambda: report.stat().st_size > 0, PATIENCE)
            yield
        finally:
            producer.kill()
            producer.wait()
            feeder.end()

    def fail(self, turn: int) -> list[str]:
        with self.writing(PLAIN, turn), self.writing(compacted.TOPIC, turn):
            time.sleep(self.rng.uniform(0, 2))
            self.cluster.await_whole()
            self.power.stall(self.nodes, compacted.TOPIC, rolls=self.rng.randint(1, 4))
            losses = self.power.cut(self.nodes)
        wiped = self.rng.sample(self.nodes, turn % 2)
        print(f"        {len(losses)} segments lose bytes{''.join(f', and node {node.number} its disk' for node in wiped)}", flush=True)
        for node in wiped:
            node.wipe()
        kept = {partition: [intact_batches(folder) for folder in self.folders(*partition)] for partition in PARTITIONS}
        self.effects["different ends"] += sum(len({completeness(log) for log in logs if log}) > 1 for logs in kept.values())
        self.effects["holes"] += sum(loss.is_hole for loss in losses)
        self.effects["lost disks"] += len(wiped)
        self.cluster.start()
        self.cluster.await_whole()
        for node in wiped:
            self.cluster.give_vote(node.number)
        return [found for partition, logs in kept.items() for found in self.violations(*partition, logs)]

    def saved(self, topic: str, index: int) -> set[bytes]:
        """By the manual's command. It exits with 3 for a torn batch."""
        files = [file for folder in self.folders(topic, index) for file in folder.glob("*.log*.kept")]
        return set(run_klamm("dump-segment", *files, "-f", FORMAT)[1].splitlines()) if files else set()

    def violations(self, topic: str, index: int, logs: list[list[Batch]]) -> Iterator[str]:
        served = set(self.cluster.must("consume", f"{topic}:{index}", "-e", "-f", FORMAT).splitlines())
        gone = lines_of([*itertools.chain(*logs)]) - served - self.saved(topic, index)
        if topic == compacted.TOPIC:
            gone = without_replaced(gone, served)
        if gone:
            yield f"thrown-away: {len(gone)} records that a replica of {topic}-{index} had kept are neither served nor saved, as {min(gone)!r}"
        # In a compacted log, only the node can tell a hole from the cleaner's gaps.
        if topic == PLAIN:
            prefixes = [before_hole(log) for log in logs]
            if not lines_of(max(prefixes, key=completeness)) <= served:
                yield f"short-leader: {topic}-{index} serves {len(served)} records; last epochs and ends were {[*map(completeness, prefixes)]}"


def run(folder: Path, rounds: int, seed: int) -> list[str]:
    """Ends at the first round with a finding."""
    with contextlib.closing(Cluster(folder, settings=SETTINGS, is_apart=False)) as cluster:
        site = Site(cluster, seed)
        cluster.start()
        cluster.must("topics", "create", PLAIN, "-p", 3, "-r", 3, "--config", "segment.ms=1000")
        compacted.create(cluster)
        for turn in range(rounds + ROUNDS_MAX_WITHOUT_EFFECT):
            if found := site.fail(turn):
                return found + replicas.stop_and_compare(cluster)
            if turn + 1 >= rounds and all(site.effects.values()):
                break
        print(f"        {', '.join(f'{count} {what}' for what, count in site.effects.items())}", flush=True)
        return [f"no-effect: there were no {what}" for what, count in site.effects.items() if not count] + replicas.stop_and_compare(cluster)
