"""The commands that read records."""

import json
from collections.abc import Sequence
from functools import partial

from harness import wait_until
from proxied import wording
from proxied.errors import Client
from proxied.filled import KEYS, PARTITIONS, SMALL_FETCHES, FilledTopic, check_delivered, has_excused_gap, of_partition
from proxied.running import Running
from proxied.stages import Stage
from proxied.trial import Command, Hit, Trial

CONSUMER = (Client.CONSUMER,)
FETCHING = ("Fetch",)
CLASSIC = ("-X", "group.protocol=classic", "-X", "heartbeat.interval.ms=300", "-X", "session.timeout.ms=10000")
NEW_PROTOCOL = ("-X", "group.protocol=consumer")
HEARTBEATS = ("Heartbeat", "ConsumerGroupHeartbeat")
COMMITTED = 2


def to_the_end(words: Sequence[object], start: int, trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run(*words, topic.name, *SMALL_FETCHES)
    check_delivered(trial, run, run.lines, topic.values(start))


def last_records(trial: Trial) -> None:
    """After a failure, it prints the last of those that it has read."""
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run("tail", topic.name, "-e", "-n", 16, *SMALL_FETCHES)
    check_delivered(trial, run, run.lines, topic.values(4) if run.has_succeeded else among(topic.values(), run.lines))


def in_reverse(trial: Trial) -> None:
    """After a corrupt batch, it goes on with older records."""
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run("consume", topic.name, "--reverse", *SMALL_FETCHES)
    newest_first = topic.values()[::-1]
    check_delivered(trial, run, run.lines, newest_first if run.has_succeeded else among(newest_first, run.lines))


def among(values: Sequence[str], printed: Sequence[str]) -> list[str]:
    return [value for value in values if value in printed]


def committed_only(trial: Trial) -> None:
    """The topic ends with an aborted transaction and its marker."""
    topic = FilledTopic(trial.witness, trial.name, batches=1)
    for value, is_committed in (("0-aborted", False), ("0-committed", True), ("0-aborted", False)):
        transaction = trial.witness.begin_transaction(trial.name, topic.name, [("key", value)])
        trial.witness.must("EndTxn", 1, **transaction, committed=is_committed)
        trial.witness.await_markers(topic.name)
    run = trial.run("consume", topic.name, "-e", *SMALL_FETCHES)
    check_delivered(trial, run, run.lines, [*topic.values(), "0-committed"])


def with_cursor(trial: Trial) -> None:
    """A second run without faults must print exactly the rest."""
    topic = FilledTopic(trial.witness, trial.name, batches=1)
    words = ("consume", topic.name, "-e", "--cursor", "cursor", *SMALL_FETCHES)
    before = trial.run_directly(*words)
    topic.append(2)
    run = trial.run(*words)
    check_delivered(trial, run, before + run.lines, topic.values())
    if not run.has_succeeded and not has_excused_gap(trial, run):
        after = trial.run_directly(*words)
        trial.check(sorted(before + run.lines + after) == sorted(topic.values()), "the next run does not continue where it has failed")


def await_printed(run: Running, values: Sequence[str]) -> None:
    run.wait_for("printed all records", lambda: set(run.lines) >= set(values))


def following(words: Sequence[object], trial: Trial) -> None:
    """Outside a group, a command may report a partition that has failed for good, and follow the others."""
    def awaited() -> list[str]:
        if trial.must_finish or not run.has_reported_error():
            return topic.values()
        followed = [partition for partition in PARTITIONS if f"{topic.name}-{partition}" not in run.said]
        return [value for value in topic.values() if value in run.lines or int(value[0]) in followed]

    topic = FilledTopic(trial.witness, trial.name, batches=2)
    run = trial.start(*words, topic.name, *SMALL_FETCHES)
    run.wait_for("printed all records", lambda: set(awaited()) <= set(run.lines))
    topic.append()
    run.wait_for("printed all records", lambda: set(awaited()) <= set(run.lines))
    run.terminate()
    trial.finish(run)
    check_delivered(trial, run, run.lines, awaited() if run.has_succeeded else topic.values())


def await_heartbeats(trial: Trial, run: Running) -> None:
    before = trial.proxy.count(*HEARTBEATS)
    run.wait_for("sent heartbeats", lambda: trial.proxy.count(*HEARTBEATS) >= before + 2)


def in_group(protocol: Sequence[str], follows: bool, trial: Trial) -> None:
    """The group has committed offsets before. A member that follows is stopped by a signal."""
    topic = FilledTopic(trial.witness, trial.name, batches=2)
    trial.witness.commit(trial.name, topic.name, [COMMITTED, COMMITTED])
    manner = ("-X", "auto.commit.interval.ms=200") if follows else ("-e",)
    run = trial.start("consume", topic.name, "-g", trial.name, *manner, *protocol, *SMALL_FETCHES)
    if follows:
        await_printed(run, topic.values(COMMITTED))
        await_heartbeats(trial, run)
        topic.append()
        await_printed(run, topic.values(COMMITTED))
        run.terminate()
    trial.finish(run)
    printed = list(dict.fromkeys(run.lines)) if trial.may_repeat else run.lines
    check_delivered(trial, run, printed, topic.values(COMMITTED))
    check_committed(trial, run, {partition: COMMITTED + len(of_partition(printed, partition)) for partition in PARTITIONS})


def check_committed(trial: Trial, run: Running, positions: dict[int, int]) -> None:
    committed = trial.witness.committed(trial.name, trial.name)
    if has_excused_gap(trial, run):
        return
    difference = f"{committed} instead of {positions}"
    trial.check(all(committed[partition] <= positions[partition] for partition in PARTITIONS), f"it commits too much: {difference}")
    is_behind = any(committed[partition] < positions[partition] for partition in PARTITIONS)
    if run.has_succeeded:
        is_excused = run.messages and (trial.may_repeat or not trial.must_finish)
        trial.check(not is_behind or is_excused, f"it succeeds without committing all that it has printed: {difference}")
    elif all(hit.exchange.api == "Fetch" and not hit.fault.may_evict for hit in trial.hits):
        trial.check(not is_behind, f"it gives up a partition without committing: {difference}")
        has_left = any(exchange.kind in ("LeaveGroup", "ConsumerGroupHeartbeat that leaves") for exchange in trial.proxy.seen)
        trial.check(has_left, "it gives up a partition without leaving its group")


def get(trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    newest = topic.end - 1
    run = trial.run("get", topic.name, f"1-key-{newest % KEYS}", *SMALL_FETCHES)
    trial.check(run.process.returncode != 4 or has_excused_gap(trial, run), "it says that the key has no value")
    check_delivered(trial, run, run.lines, [f"1-{newest}"])


def get_table(trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run("get", topic.name, "--table", "-f", "%s\\n", *SMALL_FETCHES)
    check_delivered(trial, run, run.lines, topic.values(topic.end - KEYS))


def count(trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run("count", topic.name, "--grep", "1$", "--json", *SMALL_FETCHES)
    expected = sum(value.endswith("1") for value in topic.values())
    if run.has_succeeded and not has_excused_gap(trial, run):
        counts = [json.loads(line)["count"] for line in run.lines]
        trial.check(counts == [expected], f"it succeeds with a wrong count: {counts} instead of {expected}")


def audit(trial: Trial) -> None:
    """A consumer has missed records, which only the last counts show."""
    counts = f"{trial.name}-counts"
    trial.witness.create_topic(trial.name)
    trial.witness.create_topic(counts)
    produce = ("produce", trial.name, "--audit", counts, "--timestamp", "-10m")
    trial.run_directly(*produce, given="first\nsecond\n")
    trial.run_directly("consume", trial.name, "-e", "--audit", counts)
    trial.run_directly(*produce, given="unread\n")
    run = trial.start("audit", counts, "--json", *SMALL_FETCHES)
    run.success_code = 3
    trial.finish(run)


def pipe(flags: Sequence[str], trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name, batches=2)
    results = f"{trial.name}-results"
    trial.witness.create_topic(results, len(PARTITIONS))
    trial.witness.commit(trial.name, topic.name, [COMMITTED, COMMITTED])
    run = trial.start("pipe", topic.name, results, "-g", trial.name, *flags, *SMALL_FETCHES, program=("cat",))

    def await_committed() -> None:
        run.wait_for("committed all records", lambda: trial.witness.committed(trial.name, topic.name) == topic.ends())

    if "-e" not in flags:
        await_committed()
        await_heartbeats(trial, run)
        topic.append()
        await_committed()
        run.terminate()
    trial.finish(run)
    trial.witness.await_markers(results)
    stored = [record.value for record in trial.witness.read(results)]
    check_delivered(trial, run, stored, topic.values(COMMITTED), "stored")
    positions = {partition: COMMITTED + len(of_partition(stored, partition)) for partition in PARTITIONS}
    if not has_excused_gap(trial, run):
        wait_until("the group's offsets match the results", lambda: trial.witness.committed(trial.name, topic.name) == positions, 10)


def has_only_lost_acknowledgements(trial: Trial, run: Running) -> bool:
    """Kafka's share consumer does not repeat the acknowledgements of a lost session or membership, but reports them as failed."""
    def ends_session(hit: Hit) -> bool:
        api = hit.exchange.api
        return api == "ShareFetch" or (api == "ShareAcknowledge" and not hit.fault.error) or hit.fault.may_evict

    return any(map(ends_session, trial.hits)) and "acknowledg" in run.said and wording.admits_doubt(run.said)


def work(flags: Sequence[str], trial: Trial) -> None:
    """The group is new, and the manual promises each job at least once and in any order."""
    def has_run_all() -> bool:
        return set(run.lines) >= set(topic.values())

    topic = FilledTopic(trial.witness, trial.name, batches=1)
    worker = ("work", topic.name, "-g", trial.name, "--batch", 3)
    run = trial.start(*worker, *flags, program=("cat",))
    if "-e" not in flags:
        run.wait_for("run all jobs", has_run_all)
        topic.append()
        run.wait_for("run all jobs", has_run_all)
        run.terminate()
    run.finish()
    if not (has_run_all() and has_only_lost_acknowledgements(trial, run)):
        trial.finish(run)
    if has_run_all():
        return
    if run.has_succeeded:
        trial.problems.append(f"it succeeds, but has not run all jobs: only {len(set(run.lines))} of {len(topic.values())}")
    else:
        rest = trial.run_directly(*worker, "-e", "--", "cat")
        trial.check(set(run.lines + rest) == set(topic.values()), "after its failure, the next run does not get the remaining jobs")


PIPE = (Client.TRANSACTIONAL, Client.CONSUMER)
WORKER = (Client.SHARE, Client.CONSUMER)

READERS = [
    Command("consume -e", partial(to_the_end, ("consume", "-e"), 0), CONSUMER, FETCHING),
    Command("consume -e of transactions", committed_only, CONSUMER, FETCHING),
    Command("consume -e -o", partial(to_the_end, ("consume", "-e", "-o", "-6"), 6), CONSUMER, FETCHING),
    Command("consume -e --since", partial(to_the_end, ("consume", "-e", "--since", "1h"), 0), CONSUMER, FETCHING),
    Command("consume --reverse", in_reverse, CONSUMER),
    Command("consume --cursor", with_cursor, CONSUMER, FETCHING),
    Command("consume", partial(following, ("consume",)), CONSUMER, FETCHING),
    Command("consume -g -e", partial(in_group, CLASSIC, False), CONSUMER, FETCHING),
    Command("consume -g", partial(in_group, CLASSIC, True), CONSUMER, FETCHING),
    Command("consume -g -e, new protocol", partial(in_group, NEW_PROTOCOL, False), CONSUMER, FETCHING),
    Command("consume -g, new protocol", partial(in_group, NEW_PROTOCOL, True), CONSUMER, FETCHING),
    Command("tail -e", last_records, CONSUMER, FETCHING),
    Command("tail", partial(following, ("tail", "-n", 100)), CONSUMER, FETCHING),
    Command("get", get, CONSUMER, FETCHING),
    Command("get --table", get_table, CONSUMER, FETCHING),
    Command("count", count, CONSUMER),
    Command("audit", audit, CONSUMER),
    Command("pipe -e", partial(pipe, ("-e", *CLASSIC)), PIPE, FETCHING),
    Command("pipe", partial(pipe, CLASSIC), PIPE, FETCHING),
    Command("pipe -e, new protocol", partial(pipe, ("-e", *NEW_PROTOCOL)), PIPE, FETCHING),
    Command("pipe -e, old transactions", partial(pipe, ("-e", *CLASSIC)), PIPE, FETCHING, Stage.OLD_TRANSACTIONS),
    Command("work -e", partial(work, ("-e",)), WORKER),
    Command("work", partial(work, ()), WORKER, ("ShareFetch",)),
]
