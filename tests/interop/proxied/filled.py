"""A topic of two partitions with known records, and the check that a command has delivered them."""

from collections.abc import Sequence

from harness import shorten
from proxied import wording
from proxied.faults import ALWAYS_EMPTY, NEVER_ANY_RECORDS
from proxied.running import Running
from proxied.trial import Trial
from proxied.witness import Witness

PARTITIONS = (0, 1)
BATCH_RECORDS = 4
KEYS = 3
# A fetch then gets one batch of each partition, so that a command needs several.
SMALL_FETCHES = ("-X", "max.partition.fetch.bytes=200", "-X", "fetch.max.wait.ms=200")


class FilledTopic:
    """A record's value is `PARTITION-OFFSET`, and its key `PARTITION-key-N`."""

    def __init__(self, witness: Witness, name: str, batches: int = 3) -> None:
        self.witness = witness
        self.name = name
        self.end = 0
        witness.create_topic(name, len(PARTITIONS))
        self.append(batches)

    def append(self, batches: int = 1) -> None:
        """So many to each partition."""
        for _ in range(batches):
            offsets = range(self.end, self.end + BATCH_RECORDS)
            for partition in PARTITIONS:
                records = [(f"{partition}-key-{offset % KEYS}", f"{partition}-{offset}") for offset in offsets]
                self.witness.write(self.name, partition, records)
            self.end = offsets.stop

    def values(self, start: int = 0) -> list[str]:
        return [f"{partition}-{offset}" for partition in PARTITIONS for offset in range(start, self.end)]

    def ends(self) -> dict[int, int]:
        return dict.fromkeys(PARTITIONS, self.end)


def of_partition(values: Sequence[str], partition: int) -> list[str]:
    return [value for value in values if value.startswith(f"{partition}-")]


def has_excused_gap(trial: Trial, run: Running) -> bool:
    """If a broker never gives some records, a command may pass their offsets with an error that names them."""
    return any(hit.fault in (ALWAYS_EMPTY, NEVER_ANY_RECORDS) for hit in trial.hits) and wording.names_passed_offsets(run.said)


def check_delivered(trial: Trial, run: Running, got: Sequence[str], expected: Sequence[str], verb: str = "printed") -> None:
    """Each partition must be whole and in order after a success, and have no gap after a failure."""
    if has_excused_gap(trial, run):
        expected = [value for value in expected if value in got]
    trial.check(set(got) <= set(expected), f"it has {verb} what it should not: {shorten(sorted(set(got) - set(expected)), 200)}")
    distinct = list(dict.fromkeys(got))
    trial.check(len(distinct) == len(got), f"it has {verb} records twice")
    if run.has_succeeded and not set(distinct) >= set(expected):
        trial.problems.append(f"it succeeds, but has not {verb} all records: only {len(distinct)} of {len(expected)}")
        return
    for partition in PARTITIONS:
        part = of_partition(distinct, partition)
        is_beginning = part == of_partition(expected, partition)[:len(part)]
        trial.check(is_beginning, f"it has {verb} a partition with a gap or out of order: {' '.join(part)}")
