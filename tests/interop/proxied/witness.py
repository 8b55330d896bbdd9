"""Prepares and inspects a cluster without klamm's client: kcat reads the records, and all else is single requests.

Where Kafka 2.4 has an API, the version is one that both it and Kafka 4.4 accept.
"""

import contextlib
import subprocess
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from harness import Mismatch, shorten, wait_until
from proxied.codec import Body, Codec, connect, receive_frame, send_frame, structs

PATIENCE = 60
TIMEOUT_MS = PATIENCE * 1000
TOPIC, BROKER = 2, 4
# A new topic or coordinator is not ready yet.
PASSING_ERRORS = ("UNKNOWN_TOPIC_OR_PARTITION", "LEADER_NOT_AVAILABLE", "NOT_LEADER_OR_FOLLOWER", "COORDINATOR_LOAD_IN_PROGRESS",
                  "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "CONCURRENT_TRANSACTIONS", "NOT_CONTROLLER")


@dataclass(frozen=True)
class Record:
    partition: int
    offset: int
    value: str


class Witness:
    """It talks to the first broker, which must lead the partitions that it writes to."""

    def __init__(self, codec: Codec, bootstrap: str) -> None:
        self.codec = codec
        self.bootstrap = bootstrap
        self.brokers = bootstrap.split(",")

    def ask(self, api: str, version: int, **body: Any) -> Body:
        request = self.codec.write_request(api, version, body)
        with connect(self.brokers[0]) as connection:
            connection.settimeout(PATIENCE)
            send_frame(connection, request)
            return self.codec.read_response(request, receive_frame(connection))

    def errors(self, response: Body) -> set[str]:
        codes = {value for struct in structs(response) for field, value in struct.items() if field.lower().endswith("errorcode")}
        return {name for name, code in self.codec.error_codes.items() if code != 0 and code in codes}

    def must(self, api: str, version: int, **body: Any) -> Body:
        """Asks until the response has no error."""
        responses = []

        def succeeds() -> bool:
            responses.append(self.ask(api, version, **body))
            errors = self.errors(responses[-1])
            if errors.difference(PASSING_ERRORS):
                raise Mismatch(f"the witness's {api} has failed: {shorten(responses[-1])}")
            return not errors

        wait_until(f"the witness's {api} succeeds", succeeds, PATIENCE)
        return responses[-1]

    def start_coordinators(self) -> None:
        for key_type in (0, 1):
            self.must("FindCoordinator", 2, key="witness", keyType=key_type)

    def create_topic(self, topic: str, partitions: int = 1, settings: dict[str, str] | None = None) -> None:
        assignments = [{"partitionIndex": partition, "brokerIds": [1]} for partition in range(partitions)]
        configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
        wanted = {"name": topic, "numPartitions": -1, "replicationFactor": -1, "assignments": assignments, "configs": configs}
        self.must("CreateTopics", 4, topics=[wanted], timeoutMs=TIMEOUT_MS, validateOnly=False)
        for partition in range(partitions):
            self.offset(topic, partition)

    def add_partitions(self, topic: str, count: int) -> None:
        self.must("CreatePartitions", 1, topics=[{"name": topic, "count": count, "assignments": None}], timeoutMs=TIMEOUT_MS,
                  validateOnly=False)

    def broker_count(self) -> int:
        return len(self.ask("Metadata", 7, topics=[], allowAutoTopicCreation=False)["brokers"])

    def topics(self) -> dict[str, list[list[int]]]:
        """The replicas of each partition of each topic."""
        metadata = self.ask("Metadata", 7, topics=None, allowAutoTopicCreation=False)
        replicas = {}
        for topic in metadata["topics"]:
            partitions = sorted(topic["partitions"], key=lambda partition: partition["partitionIndex"])
            replicas[topic["name"]] = [partition["replicaNodes"] for partition in partitions]
        return replicas

    def write(self, topic: str, partition: int, records: Sequence[tuple[str, str]]) -> None:
        """Appends keys and values as one batch."""
        self.append(topic, partition, self.codec.record_batch(records), None)

    def append(self, topic: str, partition: int, batch: str, transactional_id: str | None) -> None:
        data = [{"name": topic, "partitionData": [{"index": partition, "records": batch}]}]
        self.must("Produce", 7, transactionalId=transactional_id, acks=-1, timeoutMs=TIMEOUT_MS, topicData=data)

    def read(self, topic: str, isolation: str = "read_committed") -> list[Record]:
        command = ["kcat", "-C", "-b", self.bootstrap, "-t", topic, "-e", "-q", "-f", "%p %o %s\n", "-X", "fetch.wait.max.ms=5",
                   "-X", f"isolation.level={isolation}"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
        if done.returncode != 0:
            raise Mismatch(f"kcat cannot read {topic}: {shorten(done.stderr)}")
        rows = (line.split(" ", 2) for line in done.stdout.splitlines())
        return [Record(int(partition), int(offset), value) for partition, offset, value in rows]

    def offset(self, topic: str, partition: int, timestamp: int = -1) -> int:
        """By default the end of the log; -2 gives its start."""
        wanted = [{"name": topic, "partitions": [{"partitionIndex": partition, "timestamp": timestamp}]}]
        response = self.must("ListOffsets", 3, replicaId=-1, isolationLevel=0, topics=wanted)
        return response["topics"][0]["partitions"][0]["offset"]

    def producers(self, topic: str) -> list[Body]:
        """Those that partition 0 remembers."""
        response = self.must("DescribeProducers", 0, topics=[{"name": topic, "partitionIndexes": [0]}])
        return response["topics"][0]["partitions"][0]["activeProducers"]

    def commit(self, group: str, topic: str, offsets: Sequence[int]) -> None:
        partitions = [{"partitionIndex": partition, "committedOffset": offset, "committedMetadata": ""}
                      for partition, offset in enumerate(offsets)]
        self.must("OffsetCommit", 5, groupId=group, generationIdOrMemberEpoch=-1, memberId="",
                  topics=[{"name": topic, "partitions": partitions}])

    def committed(self, group: str, topic: str) -> dict[int, int]:
        response = self.must("OffsetFetch", 5, groupId=group, topics=None)
        partitions = [partition for found in response["topics"] if found["name"] == topic for partition in found["partitions"]]
        return {found["partitionIndex"]: found["committedOffset"] for found in partitions if found["committedOffset"] >= 0}

    def groups(self) -> list[str]:
        return [group["groupId"] for group in self.must("ListGroups", 2)["groups"]]

    def settings(self, topic: str) -> dict[str, str]:
        wanted = {"resourceType": TOPIC, "resourceName": topic, "configurationKeys": None}
        response = self.must("DescribeConfigs", 2, resources=[wanted], includeSynonyms=False)
        return {config["name"]: config["value"] for config in response["results"][0]["configs"]}

    def change_setting(self, resource_type: int, name: str, key: str, value: str) -> None:
        change = {"resourceType": resource_type, "resourceName": name, "configs": [{"name": key, "configOperation": 0, "value": value}]}
        self.must("IncrementalAlterConfigs", 1, resources=[change], validateOnly=False)

    def configure(self, topic: str, key: str, value: str) -> None:
        self.change_setting(TOPIC, topic, key, value)
        wait_until(f"the broker has the new {key}", lambda: self.settings(topic)[key] == value, PATIENCE)

    def take_transactional_id(self, transactional_id: str) -> tuple[int, int]:
        """Fences its producer; returns the new producer's ID and epoch."""
        response = self.must("InitProducerId", 1, transactionalId=transactional_id, transactionTimeoutMs=600_000)
        return response["producerId"], response["producerEpoch"]

    def begin_transaction(self, transactional_id: str, topic: str, records: Sequence[tuple[str, str]]) -> Body:
        """Writes to partition 0; returns the fields that name the transaction in EndTxn."""
        producer, epoch = self.take_transactional_id(transactional_id)
        self.must("AddPartitionsToTxn", 1, v3AndBelowTransactionalId=transactional_id, v3AndBelowProducerId=producer,
                  v3AndBelowProducerEpoch=epoch, v3AndBelowTopics=[{"name": topic, "partitions": [0]}])
        self.append(topic, 0, self.codec.record_batch(records, (producer, epoch)), transactional_id)
        return {"transactionalId": transactional_id, "producerId": producer, "producerEpoch": epoch}

    def transactions(self, states: Collection[str]) -> set[str]:
        response = self.must("ListTransactions", 0, stateFilters=list(states), producerIdFilters=[])
        return {transaction["transactionalId"] for transaction in response["transactionStates"]}

    def await_markers(self, topic: str) -> None:
        """A broker answers EndTxn before it writes the markers. A transaction that has not ended is not waited for."""
        def is_stable() -> bool:
            wanted = [{"name": topic, "partitions": [{"partitionIndex": partition, "timestamp": -1} for partition in partitions]}]
            stable, whole = (self.must("ListOffsets", 3, replicaId=-1, isolationLevel=level, topics=wanted) for level in (1, 0))
            return stable == whole

        partitions = range(len(self.topics()[topic]))
        if is_stable():
            return
        if not self.has_api("ListTransactions"):
            with contextlib.suppress(Mismatch):
                wait_until("the markers are written", is_stable, 5)
            return
        ending_states = ("PrepareCommit", "PrepareAbort", "PrepareEpochFence")
        ending = self.transactions(ending_states)
        wait_until("the markers are written", lambda: is_stable() or not ending & self.transactions(ending_states), PATIENCE)

    def has_api(self, api: str) -> bool:
        return any(self.codec.api_names.get(offered["apiKey"]) == api for offered in self.ask("ApiVersions", 0)["apiKeys"])

    def remove(self, prefix: str) -> None:
        """Deletes the topics and the empty groups whose names begin so."""
        groups = [group for group in self.groups() if group.startswith(prefix)]
        if groups:
            self.ask("DeleteGroups", 1, groupsNames=groups)
        topics = [topic for topic in self.topics() if topic.startswith(prefix)]
        if topics:
            self.ask("DeleteTopics", 3, topicNames=topics, timeoutMs=TIMEOUT_MS)
