"""Requests of share groups that no stock client sends in this order: klamm answers each as Apache Kafka does.

Each script plays on a topic of two partitions, the first with three batches of five records. What is compared are error codes,
offsets and delivery counts; not the words of errors, nor where a range of acquired records is cut. With `--target kafka` the
suite prints Kafka's answers.

Left out, since klamm answers otherwise on purpose: an empty group id (INVALID_REQUEST, where Kafka has UNKNOWN_SERVER_ERROR), an
acknowledgement in a partition that nobody has fetched (INVALID_RECORD_STATE for UNKNOWN_TOPIC_OR_PARTITION), and how many records
that failed before come at a time until their last delivery."""

import base64
import itertools
import uuid
from collections.abc import Callable, Sequence
from typing import Any

from harness import Book, Mismatch, World, wait_until
from queues import ACCEPT, GAP, PATIENCE, REJECT, RELEASE, RENEW, Queue, arguments

NO_TOPIC = "AAAAAAAAAAAAAAAAAAAAYw"
OPEN, CLOSE = 0, -1
# First offset, last offset, and acknowledge types.
Batch = tuple[int, ...]
# Each broker has its own of these.
UNCOMPARED = {"errorMessage", "acknowledgeErrorMessage", "throttleTimeMs", "topicId", "memberId", "recordsSizeInBytes", "currentLeader",
              "nodeEndpoints", "groupEpoch", "assignmentEpoch", "clientHost"}


def essence(value: Any, field: str = "") -> Any:
    if field == "acquiredRecords":
        each = [(offset, one["deliveryCount"]) for one in value for offset in range(one["firstOffset"], one["lastOffset"] + 1)]
        runs = [[it for _, it in run] for _, run in itertools.groupby(enumerate(each), lambda it: (it[1][0] - it[0], it[1][1]))]
        return " ".join(f"{run[0][0]}-{run[-1][0]}×{run[0][1]}" for run in runs)
    if field == "memberEpoch":
        return min(value, 1)
    if isinstance(value, dict):
        return {name: essence(inner, name) for name, inner in value.items() if name not in UNCOMPARED}
    return sorted(map(essence, value), key=repr) if isinstance(value, list) else value


class Script:
    """A queue on one broker, and what that broker has answered."""

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.heard: list[tuple[str, Any]] = []

    def begin(self, group: dict[str, Any] | None = None) -> Asker:
        self.queue.create(group, partitions=2)
        for _ in range(3):
            self.queue.fill(5)
        return Asker(self).joined()

    def ask(self, what: str, api: str, version: int, over: str = "", **body: Any) -> dict[str, Any]:
        """The answer is compared if there are words for the request."""
        answer = self.queue.admin.ask(name=over, api=api, version=version, body=body)
        if what:
            self.heard.append((what, essence(answer)))
        return answer

    def offsets(self, what: str, topics: Any = None, group: str | None = None, version: int = 1) -> None:
        self.ask(what, "DESCRIBE_SHARE_GROUP_OFFSETS", version, groups=[dict(groupId=self.queue.name if group is None else group, topics=topics)])


class Asker:
    """A member with a connection of its own. It counts its session's epochs unless a request names one."""

    def __init__(self, script: Script) -> None:
        self.script, self.queue = script, script.queue
        self.id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        self.member_epoch = self.epoch = 0

    def ask(self, what: str, api: str, version: int, body: dict[str, Any]) -> dict[str, Any]:
        return self.script.ask(what, api, version, self.id, **{"groupId": self.queue.name, "memberId": self.id, **body})

    def heartbeat(self, what: str, **body: Any) -> dict[str, Any]:
        return self.ask(what, "SHARE_GROUP_HEARTBEAT", 1, {"memberEpoch": self.member_epoch, **body})

    def joined(self) -> Asker:
        def is_assigned() -> bool:
            self.script.ask("", "FIND_COORDINATOR", 4, self.id, coordinatorKeys=[self.queue.name])
            answer = self.heartbeat("", subscribedTopicNames=[self.queue.name])
            self.member_epoch = answer["memberEpoch"]
            return bool(answer["assignment"] and answer["assignment"]["topicPartitions"])
        wait_until("an assignment", is_assigned, PATIENCE)
        return self

    def in_session(self, what: str, api: str, batches: Sequence[Batch], epoch: int | None = None, partition: int = 0, topic: str = "",
                   version: int = 2, **body: Any) -> dict[str, Any]:
        epoch = self.epoch if epoch is None else epoch
        listed = [dict(firstOffset=first, lastOffset=last, acknowledgeTypes=types) for first, last, *types in batches]
        topics = [dict(topicId=topic or self.queue.topic_id, partitions=[dict(partitionIndex=partition, acknowledgementBatches=listed)])]
        answer = self.ask("", api, version, {"shareSessionEpoch": epoch, "topics": topics, **body})
        if answer["errorCode"] == 0:
            self.epoch = epoch + 1
        # A partition of which there is nothing to say may be left out, unless it had acknowledgements.
        said = [tuple(essence(part).values()) for one in answer["responses"] for part in one["partitions"]]
        if what:
            self.script.heard.append((what, answer["errorCode"] or sorted(part for part in said if batches or any(part[1:]))))
        return answer

    def fetch(self, what: str, *batches: Batch, count: int = 5, finds: bool = True, **body: Any) -> dict[str, Any]:
        """Waits long where it should find records, and hardly where it should not."""
        limits = dict(maxWaitMs=15_000 if finds else 50, minBytes=1, maxBytes=1 << 20, maxRecords=count, batchSize=count)
        return self.in_session(what, "SHARE_FETCH", batches, **{**limits, **body})

    def await_records(self, what: str) -> None:
        """Fetches until some come: records of a session that ends do not always wake a fetch that waits at Kafka."""
        def have_come() -> bool:
            self.fetch(what, count=15, finds=False)
            if self.script.heard[-1][1]:
                return True
            self.script.heard.pop()
            return False
        wait_until(what, have_come, PATIENCE)

    def acknowledge(self, what: str, *batches: Batch, **body: Any) -> dict[str, Any]:
        return self.in_session(what, "SHARE_ACKNOWLEDGE", batches, **body)


def epochs_of_a_session(script: Script) -> None:
    one = script.begin()
    one.fetch("a fetch without a session", epoch=1)
    one.fetch("the end of no session", epoch=CLOSE)
    for epoch in (OPEN, 1, CLOSE):
        one.acknowledge(f"an acknowledgement without a session, epoch {epoch}", (0, 4, ACCEPT), epoch=epoch)
    one.fetch("the first fetch acknowledges", (0, 4, ACCEPT))
    one.fetch("the first fetch")
    for epoch in (2, -2):
        one.fetch(f"a fetch with epoch {epoch}", epoch=epoch)
        one.acknowledge(f"an acknowledgement with epoch {epoch}", (0, 4, ACCEPT), epoch=epoch)
    one.fetch("a fetch that names no partition", topics=[])
    one.fetch("the same epoch again", epoch=1)
    one.acknowledge("an acknowledgement of nothing", topics=[])
    one.fetch("the partition is forgotten", topics=[], forgottenTopicsData=[dict(topicId=one.queue.topic_id, partitions=[0])], finds=False)
    one.acknowledge("an acknowledgement in a forgotten partition", (0, 4, ACCEPT))
    one.fetch("the partition is named again")


def a_session_is_opened_again(script: Script) -> None:
    one = script.begin()
    one.fetch("the first fetch")
    one.fetch("a new session", epoch=OPEN)
    one.acknowledge("what the old one acquired", (0, 4, ACCEPT))


def the_end_of_a_session(script: Script) -> None:
    one, two, three, four = script.begin({"share.delivery.count.limit": 10}), Asker(script), Asker(script), Asker(script)
    one.fetch("all", count=15)
    one.acknowledge("an acknowledgement ends it", (0, 4, ACCEPT), epoch=CLOSE)
    one.fetch("a fetch afterwards", epoch=1)
    two.await_records("another gets the rest")
    two.fetch("a fetch ends it", (5, 9, ACCEPT), epoch=CLOSE, finds=False)
    three.await_records("a third gets the rest")
    script.queue.admin.disconnect(name=three.id)
    four.await_records("its connection has ended")
    three.fetch("its session on a new connection")


def names_that_are_wrong(script: Script) -> None:
    script.begin()
    for field, value in (("groupId", None), ("memberId", None), ("memberId", ""), ("memberId", "m" * 37)):
        wrong: dict[str, Any] = {field: value}
        Asker(script).fetch(f"a fetch with {wrong}", finds=False, **wrong)
        Asker(script).acknowledge(f"an acknowledgement with {wrong}", epoch=1, **wrong)
    Asker(script).fetch("a member id that is no UUID", memberId="anna")
    places: list[dict[str, Any]] = [{"topic": NO_TOPIC}, {"partition": 9}, {"partition": -1}]
    for place in places:
        one = Asker(script)
        one.fetch(f"a fetch of {place}", **place)
        one.acknowledge(f"an acknowledgement in {place}", (0, 0, ACCEPT), **place)
        one.fetch(f"both in {place}", (0, 0, ACCEPT), **place)


def acknowledgements_that_are_wrong(script: Script) -> None:
    one, two = script.begin(), Asker(script)
    one.fetch("the first member")
    two.fetch("the second member")
    wrong: dict[str, list[Batch]] = {
        "last before first": [(3, 1, ACCEPT)], "no type": [(0, 4)], "too few types": [(0, 4, ACCEPT, ACCEPT)],
        "too many types": [(0, 0, ACCEPT, ACCEPT)], "type 5": [(0, 4, 5)], "type -1": [(0, 4, -1)],
        "batches that overlap": [(0, 3, ACCEPT), (2, 4, ACCEPT)], "batches that descend": [(3, 4, ACCEPT), (0, 1, ACCEPT)],
        "a renewal that is not announced": [(0, 4, RENEW)], "another's records": [(5, 9, ACCEPT)],
        "its own and another's": [(0, 9, ACCEPT)], "its own, then another's": [(0, 1, ACCEPT), (5, 5, ACCEPT)],
        "records that nobody has": [(10, 14, ACCEPT)], "beyond the log": [(100, 100, ACCEPT)], "all there can be": [(0, 2**63 - 1, ACCEPT)],
    }
    for what, batches in wrong.items():
        one.acknowledge(what, *batches)
    one.fetch("a fetch goes on after a wrong one", (5, 9, ACCEPT))
    one.acknowledge("none of them has changed anything", (1, 4, ACCEPT))
    one.acknowledge("accepted twice", (1, 4, ACCEPT))
    one.acknowledge("released after it was accepted", (1, 1, RELEASE))
    one.acknowledge("the first record", (0, 0, ACCEPT))
    one.acknowledge("before the start offset", (0, 4, RELEASE))
    two.acknowledge("across the start offset", (3, 9, ACCEPT))


def each_record_has_its_verdict(script: Script) -> None:
    one = script.begin()
    one.fetch("all", count=15, version=1)
    one.acknowledge("five types", (0, 4, ACCEPT, RELEASE, REJECT, GAP, RELEASE), (7, 11, RELEASE), version=1)
    one.acknowledge("accepted after it was released", (1, 1, ACCEPT), version=1)
    one.fetch("what was released", count=15, version=1)
    one.fetch("nothing is left", (1, 1, ACCEPT), (4, 14, ACCEPT), finds=False, version=1)
    script.queue.expect_lag(0)


def limits_of_a_fetch(script: Script) -> None:
    one = script.begin()
    for _ in range(4):
        script.queue.fill(5)
    one.fetch("two records, by batches", count=2)
    one.fetch("six records, by batches", count=6)
    one.fetch("two records, no more", count=2, shareAcquireMode=1)
    one.fetch("four records, no more", count=4, shareAcquireMode=1)
    one.fetch("one record, by batches, within a batch", count=1)
    one.fetch("one byte", count=100, maxBytes=1)
    one.fetch("no record", count=0, finds=False)
    one.fetch("more bytes at least than there are", minBytes=100_000, finds=False)


def the_window_is_full(script: Script) -> None:
    one = script.begin({"share.partition.max.record.locks": 100})
    for count in (85, 50, 100):
        script.queue.fill(count)
    one.fetch("as many as may be locked", count=500, shareAcquireMode=1)
    one.fetch("no more", finds=False)
    one.acknowledge("one is released", (7, 7, RELEASE))
    one.fetch("it comes again", count=500, shareAcquireMode=1)
    one.acknowledge("the first ones are accepted", (0, 19, ACCEPT))
    one.fetch("as many more", count=500, shareAcquireMode=1)


def the_last_delivery_comes_alone(script: Script) -> None:
    one = script.begin({"share.delivery.count.limit": 3})
    one.fetch("all", count=15)
    one.acknowledge("all but one batch", (0, 9, ACCEPT), (10, 14, RELEASE))
    left = 5 * 2
    while left > 0:
        acquired = one.fetch("what was released")["responses"][0]["partitions"][0]["acquiredRecords"]
        one.acknowledge("", *((it["firstOffset"], it["lastOffset"], RELEASE) for it in acquired))
        left -= sum(it["lastOffset"] - it["firstOffset"] + 1 for it in acquired) or left
    one.fetch("nothing is left", finds=False)


def renewals(script: Script) -> None:
    one, two = script.begin({"share.record.lock.duration.ms": 123_000}), Asker(script)
    only: dict[str, Any] = dict(isRenewAck=True, maxWaitMs=0, minBytes=0, maxBytes=0, count=0)
    answers = [one.fetch("the first fetch"), one.acknowledge("renewed", (0, 4, RENEW), isRenewAck=True),
               one.fetch("renewed by a fetch", (0, 1, RENEW, ACCEPT), **only)]
    script.heard.append(("how long locks last", [answer["acquisitionLockTimeoutMs"] for answer in answers]))
    one.acknowledge("renewed after it was accepted", (1, 1, RENEW), isRenewAck=True)
    one.acknowledge("announced without one", (2, 2, ACCEPT), isRenewAck=True)
    one.acknowledge("in version 1", (0, 0, RENEW), version=1)
    two.fetch("another member")
    two.acknowledge("renewed by the other", (0, 0, RENEW), isRenewAck=True)
    one.fetch("a fetch that renews and asks for records", (0, 0, RENEW), isRenewAck=True)


def renewals_are_switched_off(script: Script) -> None:
    one = script.begin({"share.renew.acknowledge.enable": False})
    one.fetch("the first fetch")
    one.acknowledge("renewed", (0, 4, RENEW), isRenewAck=True)
    one.acknowledge("accepted", (0, 4, ACCEPT))


def heartbeats(script: Script) -> None:
    one, name = script.begin(), script.queue.name
    one.heartbeat("nothing has changed")
    one.heartbeat("everything is said again", subscribedTopicNames=[name])
    one.heartbeat("an epoch to come", memberEpoch=99)
    wrong: list[dict[str, Any]] = [
        {"groupId": ""}, {"memberId": ""}, {"rackId": ""}, {"memberEpoch": -2}, {"memberEpoch": 1}, {"memberEpoch": -1},
        {"subscribedTopicNames": None}, {"subscribedTopicNames": []}, {"groupId": "nobody", "memberEpoch": 1},
        {"groupId": "nobody", "memberEpoch": -1}]
    for body in wrong:
        Asker(script).heartbeat(f"a stranger with {body}", **{"subscribedTopicNames": [name], **body})
    script.ask("described", "SHARE_GROUP_DESCRIBE", 1, groupIds=[name, "nobody"], includeAuthorizedOperations=True)
    one.heartbeat("it joins again", memberEpoch=0, subscribedTopicNames=[name])
    one.heartbeat("it leaves", memberEpoch=-1)
    one.heartbeat("it has left")
    script.ask("described when empty", "SHARE_GROUP_DESCRIBE", 1, groupIds=[name])


def groups_of_other_types(script: Script) -> None:
    one, name = script.begin(), script.queue.name
    consumer: dict[str, Any] = dict(memberId=one.id, rebalanceTimeoutMs=10_000, subscribedTopicNames=[name], topicPartitions=[])
    script.ask("a consumer joins", "CONSUMER_GROUP_HEARTBEAT", 1, groupId=name, **consumer)
    script.ask("described as a consumer group", "CONSUMER_GROUP_DESCRIBE", 1, groupIds=[name])
    script.ask("described as a classic group", "DESCRIBE_GROUPS", 6, groups=[name])
    offset = dict(partitionIndex=0, committedOffset=1, committedLeaderEpoch=-1, committedMetadata="")
    script.ask("an offset is committed", "OFFSET_COMMIT", 9, groupId=name, topics=[dict(name=name, partitions=[offset])])
    other = f"{name}-consumers"
    wait_until("a consumer group", lambda: script.ask("", "CONSUMER_GROUP_HEARTBEAT", 1, groupId=other, **consumer)["errorCode"] == 0)
    Asker(script).heartbeat("a share consumer joins it", groupId=other, subscribedTopicNames=[name])
    script.ask("it is described as a share group", "SHARE_GROUP_DESCRIBE", 1, groupIds=[other])
    script.ask("its start offsets are altered", "ALTER_SHARE_GROUP_OFFSETS", 0, groupId=other, topics=[starts(name, 0, 1)])
    script.ask("its start offsets are deleted", "DELETE_SHARE_GROUP_OFFSETS", 0, groupId=other, topics=[dict(topicName=name)])


def starts(topic: str, partition: int, offset: int) -> dict[str, Any]:
    return dict(topicName=topic, partitions=[dict(partitionIndex=partition, startOffset=offset)])


def start_offsets(script: Script) -> None:
    one, name = script.begin(), script.queue.name

    def alter(what: str, *topics: Any, group: str = name) -> None:
        script.ask(what, "ALTER_SHARE_GROUP_OFFSETS", 0, groupId=group, topics=topics)

    def delete(what: str, topic: str, group: str = name) -> None:
        script.ask(what, "DELETE_SHARE_GROUP_OFFSETS", 0, groupId=group, topics=[dict(topicName=topic)])

    script.offsets("before any fetch")
    one.fetch("the first fetch")
    one.acknowledge("some within", (2, 3, ACCEPT))
    script.offsets("two are done")
    script.offsets("in version 0", version=0)
    script.offsets("of a topic that is not there", [dict(topicName="nothing", partitions=[0])])
    script.offsets("of no topic", [])
    script.offsets("of a group that is not there", group="nobody")
    script.offsets("of its partition", [dict(topicName=name, partitions=[0])], group="nobody")
    alter("altered while it has a member", starts(name, 0, 7))
    delete("deleted while it has a member", name)
    script.ask("the group is deleted while it has a member", "DELETE_GROUPS", 2, groupsNames=[name])
    one.acknowledge("", (0, 1, ACCEPT), (4, 4, ACCEPT), epoch=CLOSE)
    one.heartbeat("", memberEpoch=-1)
    alter("altered", starts(name, 0, 7), starts("nothing", 0, 1))
    alter("altered in a partition that is not there", starts(name, 9, 7))
    script.offsets("after that")
    alter("altered in a new group", starts(name, 0, 3), group=f"{name}-new")
    script.offsets("of the new group", group=f"{name}-new")
    alter("altered in a group without a name", starts(name, 0, 3), group="")
    delete("deleted of a topic that is not there", "nothing")
    delete("deleted in a group that is not there", name, group="nobody")
    delete("deleted", name)
    delete("deleted twice", name)
    script.offsets("at the end")
    script.ask("the group is deleted", "DELETE_GROUPS", 2, groupsNames=[name])


def states_between_brokers(script: Script) -> None:
    script.begin()

    def ask(what: str, api: str, version: int, **fields: Any) -> None:
        topics = [dict(topicId=script.queue.topic_id, partitions=[{"partition": 0, **fields}])]
        script.ask(what, api, version, groupId=f"{script.queue.name}-states", topics=topics)

    def read(what: str, **fields: Any) -> None:
        ask(what, "READ_SHARE_GROUP_STATE", 0, **{"leaderEpoch": 3, **fields})
        ask(f"{what}: the summary", "READ_SHARE_GROUP_STATE_SUMMARY", 1, **{"leaderEpoch": 3, **fields})

    def write(what: str, *batches: Batch, **fields: Any) -> None:
        listed = [dict(zip(("firstOffset", "lastOffset", "deliveryState", "deliveryCount"), batch)) for batch in batches]
        usual = dict(stateEpoch=5, leaderEpoch=3, startOffset=2, deliveryCompleteCount=3, stateBatches=listed)
        ask(what, "WRITE_SHARE_GROUP_STATE", 1, **{**usual, **fields})

    read("read before there is one")
    write("written before there is one")
    ask("initialized", "INITIALIZE_SHARE_GROUP_STATE", 0, stateEpoch=5, startOffset=2)
    ask("initialized in an old epoch", "INITIALIZE_SHARE_GROUP_STATE", 0, stateEpoch=4, startOffset=0)
    read("read")
    write("written", (2, 9, 0, 1))
    write("written over", (4, 6, 2, 2), (9, 11, 4, 1), startOffset=3)
    write("written by an old leader", leaderEpoch=2)
    write("written in an old epoch", stateEpoch=4)
    read("read again")
    read("read by an old leader", leaderEpoch=2)
    read("read in a partition that is not there", partition=9)
    for what in ("deleted", "deleted twice"):
        ask(what, "DELETE_SHARE_GROUP_STATE", 0)
    read("read at the end")


def configurations_of_a_group(script: Script) -> None:
    tried = {
        "share.auto.offset.reset": ["none", "by_duration", "by_duration:PT1H", "by_duration:-PT1H", "by_duration:1h"],
        "share.isolation.level": ["read_committed", "all"], "share.delivery.count.limit": ["1", "2", "10", "11"],
        "share.record.lock.duration.ms": ["999", "1000", "600001"], "share.partition.max.record.locks": ["99", "4000", "4001"],
        "share.session.timeout.ms": ["44999", "60000", "60001"], "share.heartbeat.interval.ms": ["99", "15000", "15001"],
        "errors.deadletterqueue.topic.name": ["", "dlq.fine", "elsewhere", "__inner"],
    }
    for key, values in tried.items():
        for value in values:
            resource = dict(resourceType=32, resourceName=script.queue.name, configs=[dict(name=key, configOperation=0, value=value)])
            script.ask(f"{key}={value}", "INCREMENTAL_ALTER_CONFIGS", 1, resources=[resource], validateOnly=True)


SCRIPTS = [
    epochs_of_a_session, a_session_is_opened_again, the_end_of_a_session, names_that_are_wrong, acknowledgements_that_are_wrong,
    each_record_has_its_verdict, limits_of_a_fetch, the_window_is_full, the_last_delivery_comes_alone, renewals,
    renewals_are_switched_off, heartbeats, groups_of_other_types, start_offsets, states_between_brokers, configurations_of_a_group,
]


def answers_alike(world: World, to: list[str], play: Callable[[Script], None]) -> None:
    scripts = [Script(Queue(world, bootstrap, name=play.__name__)) for bootstrap in to]
    for script in scripts:
        play(script)
    if len(scripts) == 1:
        print("\n".join(f"        {what}: {answer}" for what, answer in scripts[0].heard))
    pairs = itertools.zip_longest(scripts[0].heard, scripts[-1].heard, fillvalue=("one more answer", None))
    differences = [f"{what}\n        Kafka {theirs}\n        klamm {ours}" for (what, theirs), (_, ours) in pairs if theirs != ours]
    if differences:
        raise Mismatch("\n    ".join(differences))


def cases(world: World, book: Book) -> None:
    brokers = [world.broker(kind, args=arguments()) for kind in dict.fromkeys(("kafka", world.target))]
    for play in SCRIPTS:
        book.case(play.__name__.replace("_", " "), answers_alike, world, [broker.bootstrap for broker in brokers], play)
    for broker in brokers:
        broker.kill()
