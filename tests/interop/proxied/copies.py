"""The commands that copy or compare logs."""

import json
from functools import partial

from proxied import wording
from proxied.errors import Client
from proxied.filled import PARTITIONS, FilledTopic, check_delivered, has_excused_gap
from proxied.running import Running
from proxied.stages import Stage
from proxied.trial import Command, Trial
from proxied.witness import Witness
from segments import committed_records

COMMITTED = {0: 5, 1: 7}
RETENTION_MS = "123456789"
READER = (Client.CONSUMER, Client.ADMIN)
WRITING, PRODUCING = ("WriteMirrorRecords",), ("Produce",)


def fill_source(trial: Trial, source: Witness) -> FilledTopic:
    topic = FilledTopic(source, trial.name)
    source.configure(topic.name, "retention.ms", RETENTION_MS)
    source.commit(trial.name, topic.name, list(COMMITTED.values()))
    return topic


def backed_up(trial: Trial) -> list[str]:
    folders = [trial.folder / "backup" / f"{trial.name}-{partition}" for partition in PARTITIONS]
    return [value.decode() for folder in folders if folder.exists() for _, value in committed_records(folder).values() if value]


def check_backup(trial: Trial, run: Running, topic: FilledTopic) -> None:
    check_delivered(trial, run, backed_up(trial), topic.values(), "copied")
    if not run.has_succeeded or trial.was_denied(run):
        return
    settings = trial.run_directly("configs", "get", f"topic:{topic.name}", "retention.ms", "--json", "-d", "backup")
    trial.check(RETENTION_MS in "".join(settings), "it succeeds, but has not copied the topic's settings")
    rows = map(json.loads, trial.run_directly("groups", "export", "--all", "-d", "backup"))
    offsets = {row["partition"]: row["offset"] for row in rows if row["group"] == trial.name}
    trial.check(offsets == COMMITTED, f"it succeeds, but has not copied the group's offsets: {offsets}")


def backup(continues: bool, trial: Trial) -> None:
    """Whatever has happened, the next run must complete the backup."""
    topic = fill_source(trial, trial.witness)
    words = ("backup", "backup", topic.name)
    if continues:
        trial.run_directly(*words)
        topic.append(2)
    run = trial.run(*words)
    check_backup(trial, run, topic)
    if trial.hits and not trial.problems and not has_excused_gap(trial, run):
        trial.run_directly(*words)
        trial.check(backed_up(trial) == topic.values(), "the next run does not complete the backup")


def check_copy(trial: Trial, run: Running, topic: FilledTopic, target: Witness, earlier_offsets: dict[int, int] | None = None) -> None:
    exists = topic.name in target.topics()
    if exists:
        target.await_markers(topic.name)
    stored = [record.value for record in target.read(topic.name)] if exists else []
    check_delivered(trial, run, stored, topic.values(), "copied")
    if not run.has_succeeded or not exists or trial.was_denied(run):
        return
    trial.check(target.settings(topic.name)["retention.ms"] == RETENTION_MS, "it succeeds, but has not copied the topic's settings")
    offsets = target.committed(trial.name, topic.name)
    trial.check(offsets in (COMMITTED, earlier_offsets), f"it succeeds, but has not copied the group's offsets: {offsets}")


def restore(flags: tuple[str, ...], trial: Trial) -> None:
    source = trial.other_cluster(Stage.COPY_SOURCE)
    topic = fill_source(trial, source)
    trial.run_directly("backup", "backup", topic.name, on=source)
    run = trial.run("restore", "backup", topic.name, "--execute", *flags)
    check_copy(trial, run, topic, trial.witness)


def mirror_from(follows: bool, trial: Trial) -> None:
    """The faults are on the side of the source."""
    target = trial.other_cluster(Stage.COPY_TARGET)
    topic = fill_source(trial, trial.witness)
    manner = ("--interval", "500ms") if follows else ("--once",)
    run = trial.start("mirror", "run", topic.name, *manner, "-b", target.bootstrap, flag="--from")
    earlier_offsets = follow(trial, run, topic, target) if follows else None
    trial.finish(run)
    check_copy(trial, run, topic, target, earlier_offsets)


def mirror_into(follows: bool, trial: Trial) -> None:
    source = trial.other_cluster(Stage.COPY_SOURCE)
    topic = fill_source(trial, source)
    manner = ("--interval", "500ms") if follows else ("--once",)
    run = trial.start("mirror", "run", topic.name, *manner, "--from", source.bootstrap)
    earlier_offsets = follow(trial, run, topic, trial.witness) if follows else None
    trial.finish(run)
    check_copy(trial, run, topic, trial.witness, earlier_offsets)


def follow(trial: Trial, run: Running, topic: FilledTopic, target: Witness) -> dict[int, int] | None:
    """A mirror keeps running after it has reported a partition that it cannot copy. It is then stopped without a wait, so
    the target may keep the source's previous offsets, which are returned. An error about groups excuses no record."""
    def is_excused() -> bool:
        return not trial.must_finish and run.has_reported_error()

    def has_all(offsets: dict[int, int]) -> bool:
        if is_excused():
            if not wording.has_only_errors_of_groups(run.messages):
                return True
        elif target.committed(trial.name, topic.name) != offsets:
            return False
        return all(target.offset(topic.name, partition) == topic.end for partition in PARTITIONS)

    run.wait_for("copied all records and offsets", lambda: has_all(COMMITTED))
    topic.append()
    for offsets in (topic.ends(), COMMITTED):
        topic.witness.commit(trial.name, topic.name, list(offsets.values()))
        run.wait_for("copied all records and offsets", partial(has_all, offsets))
    run.terminate()
    return topic.ends() if is_excused() else None


def promote(trial: Trial) -> None:
    source = trial.other_cluster(Stage.COPY_SOURCE)
    topic = fill_source(trial, source)
    trial.run_directly("mirror", "run", topic.name, "--once", "--from", source.bootstrap)
    topic.append()
    run = trial.run("mirror", "promote", topic.name, "--execute", "--from", source.bootstrap)
    check_copy(trial, run, topic, trial.witness)
    if run.has_succeeded:
        trial.witness.write(topic.name, 0, [("key", "only a promoted topic takes this")])


def verify(trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.run("verify", topic.name, "--json")
    is_corrupt = any(hit.fault.error == "CORRUPT_MESSAGE" for hit in trial.hits)
    trial.check(run.process.returncode != 3 or is_corrupt, "it reports damage in an intact topic")
    if run.has_succeeded and not has_excused_gap(trial, run):
        compared = sorted((row["partition"], row["from"], row["to"], row["batches"]) for row in map(json.loads, run.lines) if "to" in row)
        trial.check(compared == [(partition, 0, topic.end, 3) for partition in PARTITIONS], "it succeeds, but has not compared all")


def verify_against(trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    trial.run_directly("backup", "backup", topic.name)
    run = trial.run("verify", topic.name, "--against", "backup", "--json")
    is_corrupt = any(hit.fault.error in ("CORRUPT_MESSAGE", "UNKNOWN_TOPIC_OR_PARTITION") for hit in trial.hits)
    trial.check(run.process.returncode != 3 or is_corrupt, "it reports a difference between equal topics")
    if run.has_succeeded:
        equal = sorted((row["partition"], row["to"]) for row in map(json.loads, run.lines) if row.get("equal"))
        trial.check(equal == list(topic.ends().items()), "it succeeds, but has not compared all")


COPIES = [
    Command("backup", partial(backup, False), READER, ("Fetch",)),
    Command("backup again", partial(backup, True), READER, ("Fetch",)),
    Command("restore", partial(restore, ()), under_way=WRITING, waits_at=WRITING, needs_klamm=True),
    Command("restore --produce", partial(restore, ("--produce",)), (Client.PRODUCER, Client.ADMIN), PRODUCING, waits_at=PRODUCING),
    Command("mirror run --once, source", partial(mirror_from, False), READER),
    Command("mirror run, source", partial(mirror_from, True), READER, ("Fetch",)),
    Command("mirror run --once, target", partial(mirror_into, False), needs_klamm=True),
    Command("mirror run, target", partial(mirror_into, True), under_way=WRITING, needs_klamm=True),
    Command("mirror promote", promote, needs_klamm=True),
    Command("verify -b", verify, READER),
    Command("verify --against", verify_against, READER),
]
