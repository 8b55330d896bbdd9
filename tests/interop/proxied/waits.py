"""Cases that take over 30 seconds: a broker that never answers needs a message, and waiting for records or input must not have one."""

import time
from collections.abc import Iterator, Sequence
from functools import partial

from proxied.faults import ALWAYS_EMPTY, ALWAYS_THROTTLED, NEVER_ANSWERED, NEVER_ANY_RECORDS, always
from proxied.filled import FilledTopic
from proxied.matrix import Case, by_kind
from proxied.proxy import Exchange
from proxied.schedules import SILENCE_SECONDS_MAX, SLACK_SECONDS
from proxied.trial import Command, Trial

# By the command, the requests that get a lasting fault. They are those of each part of the client that waits by itself.
AWAITED = {
    "produce": ("Metadata", "InitProducerId", "Produce"),
    "produce --commit-every, old transactions": ("FindCoordinator of a transaction", "InitProducerId", "AddPartitionsToTxn", "EndTxn"),
    "produce --follow": ("Fetch", "Produce", "EndTxn"),
    "consume -e": ("ListOffsets", "Fetch"),
    "consume": ("Fetch",),
    "consume -g -e": ("FindCoordinator", "JoinGroup", "SyncGroup", "OffsetFetch", "OffsetCommit", "Fetch"),
    "consume -g, new protocol": ("ConsumerGroupHeartbeat", "Fetch"),
    "tail": ("Fetch",),
    "get": ("Fetch",),
    "count": ("Fetch",),
    "pipe -e": ("Fetch", "TxnOffsetCommit", "EndTxn"),
    "work -e": ("ShareGroupHeartbeat", "ShareFetch"),
    "backup": ("Fetch", "ListGroups"),
    "restore": ("WriteMirrorRecords",),
    "restore --produce": ("Produce",),
    "mirror run, source": ("Fetch",),
    "mirror run, target": ("WriteMirrorRecords",),
    "verify -b": ("Fetch",),
    "topics create": ("CreateTopics",),
    "groups lag": ("OffsetFetch", "Fetch"),
    "reassign run": ("ListPartitionReassignments",),
}
ENDING_READERS = ("consume -e", "consume -g -e", "get", "count", "pipe -e", "backup", "verify -b", "groups lag")
ENDLESS_ERRORS = {
    "Fetch": "partition:NOT_LEADER_OR_FOLLOWER",
    "ShareFetch": "partition:NOT_LEADER_OR_FOLLOWER",
    "ListOffsets": "partition:OFFSET_NOT_AVAILABLE",
    "Produce": "NOT_ENOUGH_REPLICAS",
    "FindCoordinator": "COORDINATOR_NOT_AVAILABLE",
    "CreateTopics": "NOT_CONTROLLER",
    **dict.fromkeys(("InitProducerId", "AddPartitionsToTxn", "EndTxn", "TxnOffsetCommit", "JoinGroup", "OffsetFetch", "OffsetCommit",
                     "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "ListGroups"), "COORDINATOR_LOAD_IN_PROGRESS"),
}


def lasting_cases(command: Command, exchanges: Sequence[Exchange]) -> Iterator[Case]:
    for kind, (request, *_) in by_kind(exchanges).items():
        if kind not in AWAITED.get(command.name, ()):
            continue
        faults = [NEVER_ANSWERED]
        if request.api in ENDLESS_ERRORS:
            faults.append(always(request.api, ENDLESS_ERRORS[request.api]))
        if request.api == "Fetch":
            faults += [ALWAYS_THROTTLED, ALWAYS_EMPTY]
        if request.api == "Fetch" and command.name in ENDING_READERS:
            faults.append(NEVER_ANY_RECORDS)
        yield from (Case(command, kind, 1, fault) for fault in faults)


def idle(line: str, trial: Trial) -> None:
    FilledTopic(trial.witness, trial.name, batches=1)
    trial.witness.create_topic(f"{trial.name}-results", 2)
    words, _, program = line.replace("NAME", trial.name).partition(" -- ")
    run = trial.start(*words.split(), program=tuple(program.split()))
    run.feed(["a line"])
    run.wait_for("begun its work", lambda: trial.proxy.count("Fetch", "ShareFetch", "Produce") > 0)
    at_the_start = len(run.messages)
    end = time.monotonic() + SILENCE_SECONDS_MAX + SLACK_SECONDS
    run.wait_for("waited", lambda: time.monotonic() > end)
    trial.check(not run.has_ended(), "it ends instead of waiting")
    trial.check(len(run.messages) == at_the_start, "it does not wait in silence")


IDLERS = [Command(f"idle / {name}", partial(idle, line)) for name, line in {
    "produce": "produce NAME",
    "consume": "consume NAME",
    "consume -g": "consume NAME -g NAME",
    "consume -g, new protocol": "consume NAME -g NAME -X group.protocol=consumer",
    "tail": "tail NAME",
    "pipe": "pipe NAME NAME-results -g NAME -- cat",
    "work": "work NAME -g NAME -- cat",
}.items()]
