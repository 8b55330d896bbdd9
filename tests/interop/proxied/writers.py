"""The commands that write records from lines."""

from collections.abc import Sequence
from functools import partial

from proxied import wording
from proxied.errors import Client
from proxied.running import Running
from proxied.stages import Stage
from proxied.trial import Command, Trial
from proxied.witness import Record

# Each batch gets a few lines, and several batches are in flight.
SMALL_BATCHES = ("-X", "batch.size=150")
ONE_LINE_EACH = ("-X", "batch.size=1", "-X", "linger.ms=0")
COMMIT_LINES = 4


def numbered(first: int, last: int) -> list[str]:
    """A value begins with the number of its line."""
    return [f"{number}-line" for number in range(first, last + 1)]


def line_number(value: str) -> int:
    return int(value.split("-")[0])


def stored_lines(trial: Trial) -> list[Record]:
    if trial.name not in trial.witness.topics():
        return []
    trial.witness.await_markers(trial.name)
    return [record for record in trial.witness.read(trial.name) if record.value[0].isdigit()]


def check_once_and_in_order(trial: Trial, run: Running, records: Sequence[Record]) -> None:
    numbers = [line_number(record.value) for record in records]
    if len(set(numbers)) < len(numbers):
        trial.check(wording.warns_of_duplicates(run.said), f"it stores lines twice without a warning: {numbers}")
        return
    for partition in {record.partition for record in records}:
        part = [line_number(record.value) for record in records if record.partition == partition]
        is_excused = not run.has_succeeded and wording.warns_of_order(run.said)
        trial.check(part == sorted(part) or is_excused, f"it stores lines out of order: {part}")


def check_stored(trial: Trial, run: Running, count: int) -> list[Record]:
    """For a command without transactions that was given so many lines."""
    records = stored_lines(trial)
    check_once_and_in_order(trial, run, records)
    stored = {line_number(record.value) for record in records}
    missing = set(range(1, count + 1)) - stored
    if run.has_succeeded:
        trial.check(not missing, f"it succeeds, but has not stored lines {sorted(missing)}")
    elif trial.proxy.count("Produce") > 0:
        trial.problems += wording.false_claims(run.messages, stored, missing)
    return records


def check_reported(trial: Trial, run: Running, records: Sequence[Record]) -> None:
    """The offset -1 stands for one that the broker has not told."""
    reported = [tuple(map(int, line.split()[-2:])) for line in run.lines]
    known = [place for place in reported if place[1] >= 0]
    places = {(record.partition, record.offset) for record in records}
    is_true = set(known) <= places and len(set(known)) == len(known) and len(reported) <= len(places)
    trial.check(is_true, f"it reports records that are not stored there: it has {sorted(places)}")
    trial.check(not run.has_succeeded or len(reported) == len(places), "it succeeds, but has not reported each record")


def plain(creates: bool, trial: Trial) -> None:
    if not creates:
        trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, *SMALL_BATCHES)
    run.feed(numbered(1, 20))
    trial.finish(run)
    check_stored(trial, run, 20)


def keyed(trial: Trial) -> None:
    trial.witness.create_topic(trial.name, 2)
    run = trial.start("produce", trial.name, "-K", ":", "--report", *SMALL_BATCHES)
    run.feed([f"key-{line}:{line}" for line in numbered(1, 12)])
    trial.finish(run)
    check_reported(trial, run, check_stored(trial, run, 12))


def with_oversized_line(batching: Sequence[str], trial: Trial) -> None:
    """The broker rejects the batch of line 3, and calls those that are in flight behind it out of order."""
    trial.witness.create_topic(trial.name, settings={"max.message.bytes": "1000"})
    run = trial.start("produce", trial.name, "--report", *batching)
    run.feed([*numbered(1, 2), "3-line" + "x" * 1000, *numbered(4, 6)])
    run.finish()
    records = check_stored(trial, run, 6)
    check_reported(trial, run, records)
    stored = [line_number(record.value) for record in records]
    trial.check(not trial.must_finish or set(stored) == {1, 2, 4, 5, 6}, f"it drops valid lines: it has stored {stored}")


def feed_one(run: Running, line: str) -> None:
    """Waits until a command with `--report` has said anything about the line."""
    before = len(run.lines), len(run.messages)
    run.feed([line])
    run.wait_for("answered a line", lambda: (len(run.lines), len(run.messages)) != before)


def line_by_line(trial: Trial) -> None:
    trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, "--report")
    for line in numbered(1, 3):
        feed_one(run, line)
    trial.finish(run)
    check_reported(trial, run, check_stored(trial, run, 3))


def check_transactions(trial: Trial, run: Running, count: int, lines_in_each: int) -> None:
    records = stored_lines(trial)
    stored = [line_number(record.value) for record in records]
    if run.has_succeeded:
        trial.check(stored == list(range(1, count + 1)), f"it succeeds, but the committed lines are {stored}")
        return
    is_whole = stored == list(range(1, len(stored) + 1)) and len(stored) % lines_in_each == 0
    trial.check(is_whole, f"the committed lines are not whole transactions in order: {stored}")
    trial.problems += wording.false_claims_of_commits(run.messages, len(stored), count)


def transactional(count: int, flags: Sequence[object], trial: Trial) -> None:
    trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, "--transactional-id", trial.name, *flags, *SMALL_BATCHES)
    run.feed(numbered(1, count))
    trial.finish(run)
    check_transactions(trial, run, count, COMMIT_LINES if flags else count)


def ship(follows: bool, trial: Trial) -> None:
    """An earlier run has sent a part of the file. After a failure, the next run must send exactly the rest."""
    log = trial.folder / "program.log"

    def append(first: int, last: int) -> None:
        with log.open("a") as file:
            file.writelines(f"{line}\n" for line in numbered(first, last))

    def await_stored(last: int) -> None:
        def has_all() -> bool:
            # The end offset is much cheaper to get than the records.
            return trial.witness.offset(trial.name, 0) >= last and len(stored_lines(trial)) >= last

        run.wait_for("committed all lines", has_all)

    trial.witness.create_topic(trial.name)
    words = ("produce", trial.name, log, "--shipper", trial.name)
    append(1, 4)
    trial.run_directly(*words, "--resume")
    append(5, 8 if follows else 12)
    run = trial.start(*words, "--follow" if follows else "--resume")
    if follows:
        await_stored(8)
        append(9, 12)
        await_stored(12)
        run.terminate()
    trial.finish(run)
    if not run.has_succeeded:
        trial.run_directly(*words, "--resume")
    stored = [record.value for record in stored_lines(trial)]
    trial.check(stored == numbered(1, 12), f"the topic does not have each line of the file once and in order: {' '.join(stored)}")


PRODUCER = (Client.PRODUCER,)
TRANSACTIONAL = (Client.TRANSACTIONAL, Client.PRODUCER, Client.CONSUMER)
SENDING = ("AddPartitionsToTxn", "Produce")
ONE_TRANSACTION = partial(transactional, 12, ())
PERIODIC_COMMITS = partial(transactional, 12, ("--commit-every", COMMIT_LINES))

WRITERS = [
    Command("produce", partial(plain, False), PRODUCER, SENDING),
    Command("produce to a new topic", partial(plain, True), PRODUCER, SENDING),
    Command("produce -K --report", keyed, PRODUCER, SENDING),
    Command("produce --report, line by line", line_by_line, PRODUCER, SENDING),
    Command("produce an oversized line", partial(with_oversized_line, ONE_LINE_EACH), PRODUCER, SENDING),
    Command("produce an oversized line among others", partial(with_oversized_line, ()), PRODUCER, SENDING),
    Command("produce --transactional-id", ONE_TRANSACTION, TRANSACTIONAL, SENDING),
    Command("produce --commit-every", PERIODIC_COMMITS, TRANSACTIONAL, SENDING),
    Command("produce --commit-every, old transactions", PERIODIC_COMMITS, TRANSACTIONAL, SENDING, Stage.OLD_TRANSACTIONS),
    Command("produce --resume", partial(ship, False), TRANSACTIONAL, SENDING),
    Command("produce --follow", partial(ship, True), TRANSACTIONAL, SENDING),
]
