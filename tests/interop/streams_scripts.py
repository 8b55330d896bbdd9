"""Scripts of requests to streams groups, and what a broker answers. suites/streams_groups.py compares the answers.

Left out, since klamm answers otherwise on purpose: topologies and tags with duplicates, negative numbers or indexes out of range
(STREAMS_INVALID_TOPOLOGY or INVALID_REQUEST, where Kafka has UNKNOWN_SERVER_ERROR), and a member with an endpoint while source
topics are missing (a status, where Kafka has UNKNOWN_SERVER_ERROR)."""

from collections.abc import Callable, Sequence
from typing import Any

from harness import World, wait_until
from queues import PATIENCE

Json = dict[str, Any]
UNCOMPARED = {"errorMessage", "statusDetail", "throttleTimeMs", "topicId", "clientHost"}
TASK_LISTS = ("activeTasks", "standbyTasks", "warmupTasks")
NO_TASKS: Json = {name: [] for name in TASK_LISTS}
MISSING_SOURCES, MISSING_INTERNAL, DELAYED = 1, 3, 5
COORDINATOR_NOT_READY = (14, 15, 16)


def essence(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: essence(inner) for name, inner in value.items() if name not in UNCOMPARED}
    return sorted(map(essence, value), key=repr) if isinstance(value, list) else value


def internal(name: str, partitions: int = 0, replicas: int = 0, configs: Json | None = None) -> Json:
    return dict(name=name, partitions=partitions, replicationFactor=replicas, topicConfigs=pairs(configs or {}))


def pairs(values: Json) -> list[Json]:
    return [dict(key=key, value=value) for key, value in values.items()]


def subtopology(number: Any, sources: Sequence[str] = (), reads: Sequence[Json] = (), writes: Sequence[str] = (),
                changelogs: Sequence[Json] = (), together: Sequence[tuple[list[int], list[int]]] = ()) -> Json:
    """`together` has the copartition groups: indexes into `sources` and into `reads`."""
    groups = [dict(sourceTopics=one, sourceTopicRegex=[], repartitionSourceTopics=other) for one, other in together]
    return dict(subtopologyId=str(number), sourceTopics=sources, sourceTopicRegex=[], stateChangelogTopics=changelogs,
                repartitionSinkTopics=writes, repartitionSourceTopics=reads, copartitionGroups=groups)


def topology(*subtopologies: Json, epoch: int = 0) -> Json:
    return dict(epoch=epoch, subtopologies=subtopologies)


def tasks(number: Any, *partitions: int) -> list[Json]:
    return [dict(subtopologyId=str(number), partitions=partitions)]


def codes(answer: Json) -> list[int]:
    return [status["statusCode"] for status in answer["status"] or []]


class Script:
    """Groups and topics whose names begin with `name` on one broker, and what that broker has answered."""

    def __init__(self, world: World, bootstrap: str, name: str) -> None:
        self.driver, self.name = world.client("java-share", bootstrap), name
        self.heard: list[tuple[str, Any]] = []
        self.connection = name
        self.move: Callable[[], None] = lambda: None

    def ask(self, what: str, api: str, version: int, **body: Any) -> Json:
        """The answer is compared if there are words for the request."""
        answer = self.driver.ask(name=self.connection, api=api, version=version, body=body)
        if what:
            self.heard.append((what, essence(answer)))
        return answer

    def await_coordinator(self) -> None:
        def is_loaded() -> bool:
            self.ask("", "FIND_COORDINATOR", 4, coordinatorKeys=[self.name])
            return self.describe("")["errorCode"] not in COORDINATOR_NOT_READY
        wait_until("the coordinator", is_loaded, PATIENCE)

    def topic(self, suffix: str, partitions: int) -> str:
        self.driver.create(name=f"{self.name}-{suffix}", partitions=partitions, configs={})
        return f"{self.name}-{suffix}"

    def counting(self, partitions: int = 4) -> Json:
        """One subtopology with a store, whose topics exist."""
        return topology(subtopology(0, [self.topic("in", partitions)], changelogs=[internal(self.topic("changelog", partitions))]))

    def configure(self, what: str, key: str, value: Any, group: str = "", **options: Any) -> None:
        resource = dict(resourceType=32, resourceName=group or self.name, configs=[dict(name=key, configOperation=0, value=str(value))])
        self.ask(what, "INCREMENTAL_ALTER_CONFIGS", 1, resources=[resource], **options)

    def set(self, settings: Json) -> None:
        """A broker applies a group's settings some time after it has answered, so another group's member looks for a last one."""
        for key, value in settings.items():
            self.configure("", f"streams.{key}", value)
        witness = Member(self, "witness", f"{self.name}-witness-{len(self.heard)}")
        self.configure("", "streams.heartbeat.interval.ms", 777, witness.group)
        absent = topology(subtopology(0, ["absent"]))
        wait_until("the settings", lambda: witness.join("", absent)["heartbeatIntervalMs"] == 777, PATIENCE)
        witness.heartbeat("", memberEpoch=-1)

    def describe(self, what: str, group: str | None = None, version: int = 1, **body: Any) -> Json:
        return self.ask(what, "STREAMS_GROUP_DESCRIBE", version, groupIds=[self.name if group is None else group], **body)["groups"][0]

    def listed(self, what: str, **filters: Any) -> None:
        self.heard.append((what, [one for one in self.ask("", "LIST_GROUPS", 5, **filters)["groups"] if one["groupId"] == self.name]))

    def commit(self, what: str, topic: str, partition: int, member: str = "", epoch: int = -1, version: int = 9) -> None:
        offset = dict(partitionIndex=partition, committedOffset=len(self.heard), committedLeaderEpoch=-1, committedMetadata="")
        self.ask(what, "OFFSET_COMMIT", version, groupId=self.name, memberId=member, generationIdOrMemberEpoch=epoch,
                 topics=[dict(name=topic, partitions=[offset])])

    def fetch(self, what: str, member: str | None = None, epoch: int = -1) -> None:
        self.ask(what, "OFFSET_FETCH", 9, groups=[dict(groupId=self.name, memberId=member, memberEpoch=epoch, topics=None)])

    def delete_offset(self, what: str, topic: str) -> None:
        self.ask(what, "OFFSET_DELETE", 0, groupId=self.name, topics=[dict(name=topic, partitions=[dict(partitionIndex=0)])])

    def join_classic(self, what: str) -> None:
        answer = self.ask("", "JOIN_GROUP", 9, groupId=self.name, sessionTimeoutMs=30_000, rebalanceTimeoutMs=30_000, protocolType="x",
                          protocols=[dict(name="x", metadata="")])
        self.heard.append((what, answer["errorCode"]))


class Member:
    """It follows the epochs and tasks that it is told, and reports its tasks when it `acknowledges`."""

    def __init__(self, script: Script, name: str, group: str = "", **always: Any) -> None:
        self.script, self.name, self.group, self.always = script, name, group or script.name, always
        self.epoch, self.tasks = 0, NO_TASKS

    def heartbeat(self, what: str, version: int = 1, **body: Any) -> Json:
        usual = dict(groupId=self.group, memberId=self.name, memberEpoch=self.epoch, **self.always)
        answer = self.script.ask(what, "STREAMS_GROUP_HEARTBEAT", version, **{**usual, **body})
        if answer["errorCode"] == 0:
            self.epoch = answer["memberEpoch"]
            self.tasks = {name: answer[name] for name in TASK_LISTS} if answer["activeTasks"] is not None else self.tasks
        return answer

    def join(self, what: str, topology: Json | None, **body: Any) -> Json:
        usual = dict(memberEpoch=0, rebalanceTimeoutMs=60_000, topology=topology, processId=f"process-{self.name}", **NO_TASKS)
        return self.heartbeat(what, **{**usual, **body})

    def acknowledges(self, what: str, **body: Any) -> Json:
        return self.heartbeat(what, **{**self.tasks, **body})

    def until(self, what: str, holds: Callable[[Json], Any]) -> None:
        """Compares the first answer that shows something which a broker notices in its own time."""
        answers: list[Json] = []

        def has_come() -> Any:
            answers.append(self.heartbeat(""))
            return holds(answers[-1])
        wait_until(what, has_come, PATIENCE)
        self.script.heard.append((what, essence(answers[-1])))


def rebalance(what: str, *members: Member) -> None:
    for turn in range(3):
        for member in members:
            member.acknowledges(f"{what}: heartbeat {turn} of {member.name}")
    members[0].script.describe(f"{what}: the group")


def requests_that_are_wrong(script: Script) -> None:
    counting, one = script.counting(), Member(script, "one")
    pattern = topology({**subtopology(0), "sourceTopicRegex": [".*"]})
    joins: list[Json] = [
        dict(groupId=""), dict(memberId=""), dict(memberId=" "), dict(instanceId=""), dict(rackId=""), dict(rebalanceTimeoutMs=-1),
        dict(topology=None), dict(topology=pattern), dict(activeTasks=None), dict(standbyTasks=tasks(0, 0)), dict(warmupTasks=tasks(0)),
        dict.fromkeys(TASK_LISTS)]
    for wrong in joins:
        one.join(f"a join with {wrong}", **{"topology": counting, **wrong})
    for epoch in (1, -1):
        one.heartbeat(f"epoch {epoch} without a group", memberEpoch=epoch)
    for group in (None, ""):
        script.describe(f"no group is described: {group}", group)
    one.join("a join", counting, version=0)
    offset = dict(subtopologyId="0", partition=0, offset=5)
    heartbeats: list[Json] = [
        dict(memberEpoch=-3), dict(memberEpoch=-2), dict(memberEpoch=9), dict(memberEpoch=1), dict(memberId="other"),
        dict(memberId="other", memberEpoch=-1), dict(instanceId="nobody"), dict(topology=counting), dict(activeTasks=[]),
        {**NO_TASKS, "activeTasks": tasks(0, 4)}, {**NO_TASKS, "standbyTasks": tasks(0, -1)}, {**NO_TASKS, "warmupTasks": tasks(1)},
        dict(taskOffsets=[offset, offset]), dict(taskOffsets=[offset], taskEndOffsets=[{**offset, "offset": 9}])]
    for wrong in heartbeats:
        one.heartbeat(f"a heartbeat with {wrong}", **wrong)
    # Kafka describes the derived partition counts only after a later record.
    one.heartbeat("a new rack", rackId="r")
    script.describe("in version 0", version=0, includeAuthorizedOperations=True)
    script.describe("with a description", includeTopologyDescription=True)
    script.ask("a description", "STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE", 0, groupId=script.name, memberId="one")


def topologies(script: Script) -> None:
    two, three, eight = (script.topic(f"of-{count}", count) for count in (2, 3, 8))

    def play(what: str, make: Callable[[str, str], list[Json]]) -> None:
        member = Member(script, "one", f"{script.name}-{len(script.heard)}")
        answer = member.join(what, topology(*make(f"{member.group}-a", f"{member.group}-b")))
        if codes(answer) == [MISSING_INTERNAL]:
            member.until(f"{what}: the topics are made", lambda answer: codes(answer) != [MISSING_INTERNAL])
        script.describe(f"{what}: the group", member.group)

    play("nothing", lambda a, b: [])
    play("no sources", lambda a, b: [subtopology(0)])
    play("no sources, beside a missing one", lambda a, b: [subtopology(0), subtopology(1, ["absent"])])
    play("an illegal name", lambda a, b: [subtopology(0, [two], changelogs=[internal("a b")])])
    play("an internal topic of Kafka", lambda a, b: [subtopology(0, ["__consumer_offsets"])])
    play("a changelog with a count", lambda a, b: [subtopology(0, [two], changelogs=[internal(a, 2)])])
    play("a changelog of two sources", lambda a, b: [subtopology(0, [two, three], changelogs=[internal(a, 0, 1, {"segment.ms": "9"})])])
    play("a changelog with another count", lambda a, b: [subtopology(0, [two], changelogs=[internal(three)])])
    play("a repartition topic that nobody writes", lambda a, b: [subtopology(0, reads=[internal(a)])])
    play("the same with a count", lambda a, b: [subtopology(0, reads=[internal(a, 5)])])
    play("a loop", lambda a, b: [subtopology(0, reads=[internal(a)], writes=[b]), subtopology(1, reads=[internal(b)], writes=[a])])
    play("a chain", lambda a, b: [subtopology(0, reads=[internal(b)]), subtopology(1, reads=[internal(a)], writes=[b]),
                                  subtopology(2, [three], writes=[a])])
    for first, second in ((0, 1), (1, 0), (9, 10), (10, 2), (11, 1)):
        def mixed(a: str, b: str, first: int = first, second: int = second) -> list[Json]:
            return [subtopology(first, [eight], writes=[a]), subtopology(second, [two], [internal(a)], [b]), subtopology(5, reads=[internal(b)])]
        play(f"subtopology {second} reads a source and what {first} writes", mixed)
    play("copartitioned sources that differ", lambda a, b: [subtopology(0, [two, three], together=[([0, 1], [])])])
    for count in (0, 2, 3):
        def joined(a: str, _: str, count: int = count) -> list[Json]:
            return [subtopology(0, [eight], writes=[a]), subtopology(1, [two], [internal(a, count)], together=[([0], [0])])]

        def repartitioned(a: str, b: str, count: int = count) -> list[Json]:
            return [subtopology(0, [eight], writes=[a]), subtopology(1, [two], writes=[b]),
                    subtopology(2, reads=[internal(a), internal(b, count)], together=[([], [0, 1])])]
        play(f"a source copartitioned with a count of {count}", joined)
        play(f"repartition topics copartitioned with a count of {count}", repartitioned)
    play("two fixed counts", lambda a, b: [subtopology(0, reads=[internal(a, 2), internal(b, 3)], together=[([], [0, 1])])])


def topics_come_and_go(script: Script) -> None:
    source, one = f"{script.name}-in", Member(script, "one")
    one.join("the source is missing", topology(subtopology(0, [source], changelogs=[internal(f"{script.name}-changelog")])))
    for states in (["not_ready"], ["Stable"]):
        script.listed(f"listed in {states}", statesFilter=states)
    script.topic("in", 2)
    one.until("the source has come", lambda answer: codes(answer) != [MISSING_SOURCES])
    one.until("the changelog has come", lambda answer: not codes(answer))
    script.listed("listed by type", typesFilter=["Streams"])
    script.ask("", "CREATE_PARTITIONS", 3, topics=[dict(name=source, count=3, assignments=None)], timeoutMs=30_000)
    one.until("the source has grown", codes)
    rebalance("not ready", one)
    script.ask("", "DELETE_TOPICS", 5, topicNames=[f"{script.name}-changelog"], timeoutMs=30_000)
    one.until("the changelog is deleted", lambda answer: codes(answer) == [MISSING_INTERNAL])
    one.until("it is made again", lambda answer: not codes(answer))
    other = Member(script, "one", f"{script.name}-other")
    other.join("too many replicas", topology(subtopology(0, [source], changelogs=[internal(f"{script.name}-wide", replicas=7)])))
    other.until("the failure is named", lambda answer: "reation failed" in answer["status"][0]["statusDetail"])


def topology_epochs(script: Script) -> None:
    first, second = subtopology(0, [script.topic("a", 1)]), subtopology(1, [script.topic("b", 1)])
    Member(script, "one").join("the first", topology(first, second, epoch=1))
    Member(script, "two").join("another", topology(first, epoch=1))
    Member(script, "two").join("a later epoch", topology(first, second, epoch=2))
    Member(script, "two").join("another order", topology(second, first, epoch=1))
    Member(script, "three").join("an earlier epoch", topology(first))
    Member(script, "four").join("the group is full", topology(first))
    script.describe("the group")


def members_come_and_go(script: Script) -> None:
    counting, one, two = script.counting(), Member(script, "one"), Member(script, "two")
    script.set({"num.standby.replicas": 1, "rack.aware.assignment.tags": "zone", "acceptable.recovery.lag": 7})
    one.join("the first joins", counting, userEndpoint=dict(host="one", port=1), rackId="r", clientTags=pairs({"zone": "a", "row": "b"}))
    all_tasks = one.tasks
    two.join("the second joins", counting, userEndpoint=dict(host="two", port=2))
    one.heartbeat("the first is to revoke")
    one.heartbeat("it says nothing")
    one.heartbeat("it still has all", **all_tasks)
    two.heartbeat("the second waits, and knows no status for tags", version=0)
    script.describe("meanwhile")
    before = one.epoch
    one.acknowledges("the first has revoked")
    one.heartbeat("its previous epoch without tasks", memberEpoch=before)
    one.heartbeat("its previous epoch with too many", memberEpoch=before, **all_tasks)
    known = one.acknowledges("its previous epoch", memberEpoch=before)["endpointInformationEpoch"]
    one.heartbeat("it knows the endpoints", endpointInformationEpoch=known)
    rebalance("two members", one, two)
    two.heartbeat("a new endpoint", userEndpoint=dict(host="two", port=3))
    two.join("it joins again without one", counting)
    rebalance("the same two", one, two)
    one.heartbeat("the first leaves", memberEpoch=-1)
    rebalance("the standbys take over", two)
    one.join("a thread of the same process joins", counting, processId="process-two")
    rebalance("one process", one, two)
    script.set({"num.standby.replicas": 0})
    two.heartbeat("the number of standbys has changed")
    one.heartbeat("a leave asks for a shutdown", memberEpoch=-1, shutdownApplication=True)
    two.heartbeat("the other learns of it")
    two.heartbeat("it leaves", memberEpoch=-1)
    script.describe("empty")
    one.join("the next start", counting)


def static_members(script: Script) -> None:
    counting = script.counting()
    one, again, later = (Member(script, name, instanceId="i", processId="p") for name in ("one", "again", "later"))
    one.join("a join", counting, processId="p")
    again.join("the instance id is taken", counting, processId="p")
    for epoch in (2, -1, -2):
        again.heartbeat(f"another member id in epoch {epoch}", memberEpoch=epoch)
    one.heartbeat("another endpoint starts no rebalance", userEndpoint=dict(host="h", port=1), rebalanceTimeoutMs=70_000)
    one.heartbeat("another rack does", rackId="r")
    epoch = one.epoch
    one.heartbeat("it leaves for a while", memberEpoch=-2)
    script.describe("while it is away")
    one.heartbeat("a heartbeat while it is away", memberEpoch=epoch)
    again.join("it returns", counting, processId="p")
    script.commit("a commit with an old epoch", f"{script.name}-in", 0, "again", 1)
    again.heartbeat("", memberEpoch=-2)
    later.join("it returns as another process", counting, processId="q")
    later.heartbeat("it leaves for good", memberEpoch=-1)
    script.describe("at the end")


def delays_and_timeouts(script: Script) -> None:
    counting, one, two = script.counting(), Member(script, "one"), Member(script, "two")
    script.set({"initial.rebalance.delay.ms": 2000})
    one.join("the first waits", counting, rebalanceTimeoutMs=100)
    one.until("the delay has passed", lambda answer: DELAYED not in codes(answer))
    two.join("the second joins", counting)
    one.heartbeat("the first is to revoke, and never does")
    two.until("the second has all", lambda answer: answer["activeTasks"])
    one.heartbeat("the first was fenced")
    script.set({"assignment.interval.ms": 600_000})
    one.join("the next assignment waits", counting)
    script.describe("assigning")


def offsets(script: Script) -> None:
    counting, one, two = script.counting(), Member(script, "one"), Member(script, "two")
    source, other = f"{script.name}-in", script.topic("other", 1)
    script.commit("before there is a streams group", source, 0)
    one.heartbeat("a heartbeat to that classic group", memberEpoch=1)
    script.describe("it is no streams group")
    one.join("a join replaces it", counting)
    script.fetch("the offsets have stayed")
    two.join("", counting)
    one.heartbeat("the first is to revoke")
    script.commit("what it revokes, in an earlier epoch than it was assigned", source, 3, "one", one.epoch - 1)
    one.acknowledges("it has revoked")
    two.heartbeat("the second has it")
    for member, epoch in (("", -1), ("nobody", 3), ("one", 4), ("one", 3), ("one", 2), ("one", 1), ("one", -1), ("two", 2)):
        for topic, partition in ((source, 0), (source, 3), (other, 0)):
            script.commit(f"a commit of '{member}' in epoch {epoch} for {topic}-{partition}", topic, partition, member, epoch)
        script.fetch(f"a fetch of '{member}' in epoch {epoch}", member, epoch)
    script.commit("in version 8", source, 0, "one", 3, version=8)
    for topic in (source, other):
        script.delete_offset(f"an offset of {topic} is deleted", topic)
    script.ask("a group with members is deleted", "DELETE_GROUPS", 2, groupsNames=[script.name])
    script.ask("as a classic group", "DESCRIBE_GROUPS", 6, groups=[script.name])
    script.ask("as a consumer group", "CONSUMER_GROUP_DESCRIBE", 1, groupIds=[script.name])
    script.join_classic("a classic join")
    for leaving in (one, two):
        leaving.heartbeat("", memberEpoch=-1)
    script.ask("a consumer joins the empty group", "CONSUMER_GROUP_HEARTBEAT", 1, groupId=script.name, memberId="c", rebalanceTimeoutMs=1,
               subscribedTopicNames=[source], topicPartitions=[])
    script.commit("an empty group takes any commit", source, 1)
    script.delete_offset("and deletes any offset", source)
    script.join_classic("a classic join replaces it")
    wait_until("the conversion", lambda: script.describe("")["errorCode"], PATIENCE)
    script.listed("it is classic")
    script.fetch("the offsets have stayed again")


def transactions(script: Script) -> None:
    source, one = f"{script.name}-in", Member(script, "one")
    one.join("", script.counting())
    producer: Json = {}

    def has_producer() -> bool:
        script.ask("", "FIND_COORDINATOR", 4, keyType=1, coordinatorKeys=[script.name])
        answer = script.ask("", "INIT_PRODUCER_ID", 4, transactionalId=script.name, transactionTimeoutMs=60_000)
        producer.update(transactionalId=script.name, producerId=answer["producerId"], producerEpoch=answer["producerEpoch"])
        return answer["errorCode"] == 0
    wait_until("a producer id", has_producer, PATIENCE)
    script.ask("", "ADD_OFFSETS_TO_TXN", 3, groupId=script.name, **producer)
    for member, epoch in (("", -1), ("nobody", 2), ("one", 3), ("one", 1), ("one", 2)):
        offset = dict(partitionIndex=0, committedOffset=epoch + 10, committedLeaderEpoch=-1, committedMetadata="")
        script.ask(f"a commit of '{member}' in epoch {epoch}", "TXN_OFFSET_COMMIT", 4, groupId=script.name, memberId=member,
                   generationIdOrMemberEpoch=epoch, topics=[dict(name=source, partitions=[offset])], **producer)
    wanted = [dict(groupId=script.name, memberId="one", memberEpoch=2, topics=[dict(name=source, partitionIndexes=[0])])]
    script.ask("pending", "OFFSET_FETCH", 9, groups=wanted, requireStable=True)
    script.ask("", "END_TXN", 3, committed=True, **producer)
    wait_until("the commit", lambda: script.ask("", "OFFSET_FETCH", 9, groups=wanted)["groups"][0]["topics"][0]["partitions"][0]["committedOffset"] > 0)
    script.fetch("committed")


def configurations_of_a_group(script: Script) -> None:
    tried: dict[str, list[Any]] = {
        "session.timeout.ms": [999, 60_000, 60_001], "heartbeat.interval.ms": [99, 15_000, 15_001], "num.standby.replicas": [-1, 2, 3],
        "num.warmup.replicas": [20, 21], "task.offset.interval.ms": [14_999, 15_000], "initial.rebalance.delay.ms": [-1, 10**9],
        "assignor.name": ["sticky", "range", ""], "rack.aware.assignment.tags": ["", "a,b", "a, a"],
    }
    for key, values in tried.items():
        for value in values:
            script.configure(f"{key}={value}", f"streams.{key}", value, validateOnly=True)


def a_group_moves(script: Script) -> None:
    """Twice in the middle of a rebalance, and once after the group was deleted and made anew."""
    counting, one, two = script.counting(), Member(script, "one", instanceId="i"), Member(script, "two")
    script.set({"num.standby.replicas": 1})
    one.join("", counting, clientTags=pairs({"b": "1", "a": "2"}), rackId="r")
    two.join("", counting)
    one.heartbeat("the first is to revoke")
    script.move()
    two.heartbeat("the second still waits")
    script.describe("after the first move")
    rebalance("two members", one, two)
    script.commit("a commit in the previous epoch", f"{script.name}-in", 0, "one", one.epoch - 1)
    gone = Member(script, "one", f"{script.name}-gone")
    for body in (counting, topology()):
        gone.join("another group", body)
        gone.heartbeat("", memberEpoch=-1)
        script.ask("is deleted", "DELETE_GROUPS", 2, groupsNames=[gone.group])
    one.heartbeat("the first leaves for a while", memberEpoch=-2)
    one = Member(script, "again", instanceId="i")
    one.join("it returns", counting, processId="process-one")
    three = Member(script, "three")
    three.join("a third joins, as a thread of the second's process", counting, processId="process-two")
    script.move()
    three.heartbeat("the third still waits")
    script.describe("after the second move")
    script.describe("the deleted group", gone.group)
    script.commit("the epochs of the assignments are known", f"{script.name}-in", 0, "again", 1)
    script.fetch("the offsets")


SCRIPTS = [requests_that_are_wrong, topologies, topics_come_and_go, topology_epochs, members_come_and_go, static_members,
           delays_and_timeouts, offsets, transactions, configurations_of_a_group]
