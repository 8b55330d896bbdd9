"""The commands that describe or change a cluster.

In a command line and in what it must show, `NAME` stands for the name of the trial's topic, group, user and transactional ID.
"""

import base64
import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from harness import wait_until
from proxied import wording
from proxied.codec import Body, structs
from proxied.filled import FilledTopic
from proxied.stages import Stage
from proxied.trial import Command, Trial
from proxied.witness import TIMEOUT_MS, TOPIC

Step = Callable[[Trial], Any]
ANY, LITERAL, READ, ALLOW = 1, 3, 3, 3
SCRAM_SHA_256 = 1
RETENTION_MS = "123456789"
TWO_REPLICAS = {"partition": 0, "log_dirs": ["any", "any"]}
# The topic ends at 12 in both partitions.
OFFSETS = [{"partition": 0, "current": 5, "end": 12, "lag": 7}, {"partition": 1, "current": 7, "end": 12, "lag": 5}]


def topic(trial: Trial) -> None:
    FilledTopic(trial.witness, trial.name)


def setting(trial: Trial) -> None:
    trial.witness.configure(trial.name, "retention.ms", RETENTION_MS)


def group(trial: Trial) -> None:
    trial.witness.commit(trial.name, trial.name, [5, 7])


def share_group(trial: Trial) -> None:
    trial.run_directly("groups", "reset", trial.name, trial.name, "--share", "--to", 5, "--execute")


def transaction(trial: Trial) -> None:
    trial.witness.begin_transaction(trial.name, trial.name, [("key", "open")])


def acl(trial: Trial) -> None:
    rule = {"resourceType": TOPIC, "resourceName": trial.name, "resourcePatternType": LITERAL, "principal": f"User:{trial.name}",
            "host": "*", "operation": READ, "permissionType": ALLOW}
    trial.witness.must("CreateAcls", 1, creations=[rule])
    wait_until("the broker has the ACL", lambda: acls(trial))


def acls(trial: Trial) -> list[Body]:
    return trial.witness.must("DescribeAcls", 1, resourceTypeFilter=TOPIC, resourceNameFilter=trial.name, patternTypeFilter=ANY,
                              principalFilter=None, hostFilter=None, operation=ANY, permissionType=ANY)["resources"]


def user(trial: Trial) -> None:
    secret = base64.b64encode(bytes(32)).decode()
    credential = {"name": trial.name, "mechanism": SCRAM_SHA_256, "iterations": 5000, "salt": secret, "saltedPassword": secret}
    trial.witness.must("AlterUserScramCredentials", 0, deletions=[], upsertions=[credential])
    wait_until("the broker has the user", lambda: iterations(trial))


def iterations(trial: Trial) -> list[int]:
    """Those of each credential of the user."""
    response = trial.witness.ask("DescribeUserScramCredentials", 0, users=[{"name": trial.name}])
    return [credential["iterations"] for result in response["results"] for credential in result["credentialInfos"]]


def password(trial: Trial) -> None:
    (trial.folder / "password").write_text("a long password\n")


def quota(trial: Trial) -> None:
    entry = {"entity": [{"entityType": "client-id", "entityName": trial.name}],
             "ops": [{"key": "producer_byte_rate", "value": 1000.0, "remove": False}]}
    trial.witness.must("AlterClientQuotas", 0, entries=[entry], validateOnly=False)
    wait_until("the broker has the quota", lambda: quotas(trial))


def quotas(trial: Trial) -> list[float]:
    wanted = [{"entityType": "client-id", "matchType": 0, "match": trial.name}]
    response = trial.witness.must("DescribeClientQuotas", 0, components=wanted, strict=True)
    return [value["value"] for entry in response["entries"] for value in entry["values"]]


def replicas(trial: Trial) -> list[list[int]] | None:
    return trial.witness.topics().get(trial.name)


def retention(trial: Trial) -> str:
    return trial.witness.settings(trial.name)["retention.ms"]


def committed(trial: Trial) -> dict[int, int]:
    return trial.witness.committed(trial.name, trial.name)


def share_offsets(trial: Trial) -> list[int]:
    response = trial.witness.ask("DescribeShareGroupOffsets", 0, groups=[{"groupId": trial.name, "topics": None}])
    return [struct["startOffset"] for struct in structs(response) if "startOffset" in struct]


def open_transactions(trial: Trial) -> int:
    return sum(producer["currentTxnStartOffset"] >= 0 for producer in trial.witness.producers(trial.name))


def throttled_replicas(trial: Trial) -> str:
    settings = trial.witness.settings(trial.name)
    return settings["leader.replication.throttled.replicas"] + settings["follower.replication.throttled.replicas"]


def second_preferred(trial: Trial) -> None:
    """Broker 1 still leads partition 0."""
    target = [{"name": trial.name, "partitions": [{"partitionIndex": 0, "replicas": [2, 1]}]}]
    trial.witness.must("AlterPartitionReassignments", 0, timeoutMs=TIMEOUT_MS, topics=target)
    wait_until("broker 2 is in sync", lambda: len(first_partition(trial)["isrNodes"]) == 2)


def first_partition(trial: Trial) -> Body:
    metadata = trial.witness.must("Metadata", 7, topics=[{"name": trial.name}], allowAutoTopicCreation=False)
    return min(metadata["topics"][0]["partitions"], key=lambda partition: partition["partitionIndex"])


def leader(trial: Trial) -> int:
    return first_partition(trial)["leaderId"]


def words_of(line: str, trial: Trial) -> list[str]:
    return line.replace("NAME", trial.name).split()


def has_fields(found: Body, wanted: Body) -> bool:
    return all(field in found and found[field] == value for field, value in wanted.items())


def json_values(lines: Sequence[str]) -> list[Any]:
    """The output is one value, a value on each line, or no JSON."""
    try:
        return [json.loads("".join(lines))]
    except ValueError:
        return [json.loads(line) for line in lines if line.startswith("{")]


def describe(line: str, steps: Sequence[Step], shown: Sequence[Body | str], trial: Trial) -> None:
    """Each of `shown` is a line of the output, or some fields of an object in it. A warning excuses what a final error has hidden."""
    for step in steps:
        step(trial)
    run = trial.run(*words_of(line, trial))
    if not run.has_succeeded or (run.messages and not trial.must_finish):
        return
    # A description leaves out what the user may not see, and a topic that is gone.
    is_hidden = any(hit.fault.error.endswith(("AUTHORIZATION_FAILED", "UNKNOWN_TOPIC_OR_PARTITION")) for hit in trial.hits)
    if is_hidden and not trial.must_finish:
        return
    objects = list(structs(json_values(run.lines)))
    for wanted in json.loads(json.dumps(shown).replace("NAME", trial.name)):
        is_shown = wanted in run.lines if isinstance(wanted, str) else any(has_fields(found, wanted) for found in objects)
        if not is_shown:
            trial.problems.append(f"it succeeds, but does not show all: {json.dumps(wanted)}")
            return


def change(line: str, steps: Sequence[Step], state: Step, changed: object, trial: Trial) -> None:
    """`state` must give `changed` after the change, and only then."""
    for step in steps:
        step(trial)
    trial.check(state(trial) != changed, "the cluster was so before the change")
    run = trial.run(*words_of(line, trial))
    if run.has_succeeded:
        wait_until("it succeeds, but the change is not made", lambda: state(trial) == changed, 10)
    elif state(trial) == changed:
        is_told = wording.admits_doubt(run.said) or wording.reports_change(run.lines, run.messages)
        trial.check(is_told, "it reports a failure without any doubt, but the change is made")


def reassign(trial: Trial) -> None:
    change("reassign run NAME:0=2 --throttle 100MB", [topic], replicas, [[2], [1]], trial)
    run = trial.latest_run()
    if run.has_succeeded and (trial.must_finish or "warning" not in run.said):
        wait_until("it succeeds, but leaves its throttles", lambda: not throttled_replicas(trial), 10)


def query(name: str, arguments: str, steps: Sequence[Step], *shown: Body | str, gives_up_soon: bool = True) -> Command:
    return Command(name, partial(describe, f"{name} {arguments}", steps, shown), gives_up_soon=gives_up_soon)


def alteration(name: str, arguments: str, steps: Sequence[Step], state: Step, changed: object, stage: Stage = Stage.BROKER) -> Command:
    return Command(name, partial(change, f"{name} {arguments}", steps, state, changed), stage=stage, gives_up_soon=True)


QUERIES = [
    query("topics list", "--json", [topic], {"topic": "NAME", "partitions": 2}),
    query("topics list -l", "NAME --json", [topic, setting], {"topic": "NAME", "partitions": 2}),
    query("topics describe", "NAME --json", [topic, setting], {"partition": 0, "leader": 1, "start_offset": 0, "end_offset": 12},
          {"partition": 1, "leader": 1, "start_offset": 0, "end_offset": 12}, {"retention.ms": RETENTION_MS}),
    query("configs get", "topic:NAME --json", [topic, setting], {"key": "retention.ms", "value": RETENTION_MS}),
    query("offsets get", "NAME --json", [topic], {"partition": 0, "offset": 12}, {"partition": 1, "offset": 12}),
    query("offsets get --at", "2020-01-01 NAME --json", [topic], {"partition": 0, "offset": 0}, {"partition": 1, "offset": 0}),
    query("groups list", "--json", [topic, group], {"group": "NAME", "state": "Empty"}),
    query("groups describe", "NAME --json", [topic, group], {"group": "NAME", "state": "Empty"}, *OFFSETS),
    query("groups lag", "NAME --json", [topic, group], *OFFSETS),
    query("groups lag --total", "NAME --json", [topic, share_group], {"group": "NAME", "lag": 14}),
    query("groups export", "NAME", [topic, group], {"partition": 0, "offset": 5}, {"partition": 1, "offset": 7}),
    query("acls list", "NAME --json", [acl], {"resource_name": "NAME", "operation": "READ"}),
    query("acls can", "NAME read topic:NAME --json", [acl], {"resource_name": "NAME", "allowed": True}),
    query("users describe", "NAME --json", [user], {"iterations": 5000}),
    query("quotas list", "client:NAME --json", [quota], {"quota": "producer_byte_rate", "value": 1000}),
    query("transactions list", "--json", [topic, transaction], {"id": "NAME", "state": "Ongoing"}),
    query("transactions describe", "NAME --json", [topic, transaction], {"id": "NAME", "state": "Ongoing", "partitions": {"NAME": [0]}}),
    query("transactions producers", "NAME --json", [topic, transaction], {"partition": 0, "start_offset": 12}),
    query("log-dirs", "NAME --partitions --json", [topic], {"topic": "NAME", "partition": 0}, {"topic": "NAME", "partition": 1}),
    query("reassign status", "NAME:0=1 --json", [topic], {"partition": 0, "state": "done"}),
    Command("reassign plan", partial(describe, "reassign plan NAME:0 --replication-factor 2 --quiet", [topic], [TWO_REPLICAS]),
            stage=Stage.TWO_BROKERS, gives_up_soon=True),
    query("cluster nodes", "--json", [], {"node": 1, "state": "active", "quorum": "leader"}),
    query("cluster features", "--json", [], {"feature": "transaction.version", "level": 2}),
    query("cluster quorum", "--json", [], {"node": 1, "role": "leader"}),
    query("metrics", "--topics NAME --groups NAME", [topic, group], 'kafka_topic_partition_current_offset{topic="NAME",partition="1"} 12',
          'kafka_consumergroup_current_offset{consumergroup="NAME",topic="NAME",partition="1"} 7', gives_up_soon=False),
]

ALTERATIONS = [
    alteration("topics create", "NAME --partitions 2", [], replicas, [[1], [1]]),
    alteration("topics alter", "NAME --partitions 3", [topic], replicas, [[1], [1], [1]]),
    alteration("topics delete", "NAME --execute", [topic], replicas, None),
    alteration("configs set", f"topic:NAME retention.ms={RETENTION_MS}", [topic], retention, RETENTION_MS),
    alteration("configs unset", "topic:NAME retention.ms", [topic, setting], retention, "604800000"),
    alteration("offsets trim", "NAME:0=4 --execute", [topic], lambda trial: trial.witness.offset(trial.name, 0, -2), 4),
    alteration("groups reset", "NAME NAME --shift-by 2 --execute", [topic, group], committed, {0: 7, 1: 9}),
    alteration("groups reset --share", "NAME NAME --to 3 --execute", [topic], share_offsets, [3, 3]),
    alteration("groups delete-offsets", "NAME NAME:0 --execute", [topic, group], committed, {1: 7}),
    alteration("groups delete", "NAME --execute", [topic, group], committed, {}),
    alteration("acls allow", "NAME read topic:NAME", [], lambda trial: len(acls(trial)), 1),
    alteration("acls revoke", "NAME read topic:NAME", [acl], acls, []),
    alteration("users add", "NAME --password-file password --iterations 4200", [password], iterations, [4200, 4200]),
    alteration("users delete", "NAME --execute", [user], iterations, []),
    alteration("quotas set", "client:NAME producer_byte_rate=2000", [], quotas, [2000]),
    alteration("quotas unset", "client:NAME", [quota], quotas, []),
    alteration("transactions abort", "NAME:0=12 --force --execute", [topic, transaction], open_transactions, 0),
    alteration("transactions terminate", "NAME --execute", [topic, transaction], open_transactions, 0),
    alteration("cluster elect-leaders", "NAME", [topic, second_preferred], leader, 2, Stage.TWO_BROKERS),
    Command("reassign run", reassign, under_way=("AlterPartitionReassignments",), stage=Stage.TWO_BROKERS,
            waits_at=("ListPartitionReassignments",), runs_alone=True),
]

ADMINS = [*QUERIES, *ALTERATIONS]
