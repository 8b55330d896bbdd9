"""The errors that Kafka's broker can give for each request, and what Kafka's Java clients do about them.

The errors are those that the response's class lists, that the client's class handles, or that the broker's side produces:
TransactionStateManager, AddPartitionsToTxnManager, CoordinatorOperationExceptionHelper, ForwardingManager and the delayed
operations. Any handler can also fail with UNKNOWN_SERVER_ERROR. The classes are those of Kafka's trunk in October 2024;
REBOOTSTRAP_REQUIRED, SHARE_SESSION_LIMIT_REACHED and some uses of NOT_CONTROLLER are from the jars of 4.4.

Errors that only state a fact, such as TOPIC_ALREADY_EXISTS, are left out: a client can but believe them. The broker gives those
itself when a request that it has applied is repeated.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum


class Client(Enum):
    PRODUCER = "producer"
    TRANSACTIONAL = "transactional producer"
    CONSUMER = "consumer"
    SHARE = "share consumer"
    ADMIN = "admin"


@dataclass(frozen=True)
class Handling:
    """Errors are separated by spaces. `partition:NAME` and `topic:NAME` concern one of those, and the rest of the response is true."""

    api: str
    client: Client
    java_class: str
    # The client sends the request again, or goes on without it. Its caller sees no failure.
    outlasted: str
    final: str


MOVED = "COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR"
UNEXPECTED = "UNKNOWN_SERVER_ERROR"
GROUP_FAILED = f"{UNEXPECTED} GROUP_AUTHORIZATION_FAILED"
CLUSTER_FAILED = f"{UNEXPECTED} CLUSTER_AUTHORIZATION_FAILED"
TOPIC_FAILED = f"{UNEXPECTED} TOPIC_AUTHORIZATION_FAILED"
TRANSACTION_FAILED = f"{UNEXPECTED} TRANSACTIONAL_ID_AUTHORIZATION_FAILED PRODUCER_FENCED"
NOT_STORED = ("NOT_LEADER_OR_FOLLOWER UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID NOT_ENOUGH_REPLICAS NOT_ENOUGH_REPLICAS_AFTER_APPEND "
              "REQUEST_TIMED_OUT KAFKA_STORAGE_ERROR CORRUPT_MESSAGE")
REJECTED = f"{TOPIC_FAILED} MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE INVALID_RECORD"
NO_LEADER = ("partition:NOT_LEADER_OR_FOLLOWER partition:REPLICA_NOT_AVAILABLE partition:KAFKA_STORAGE_ERROR "
             "partition:FENCED_LEADER_EPOCH partition:UNKNOWN_LEADER_EPOCH partition:UNKNOWN_TOPIC_OR_PARTITION")
NO_OFFSET = f"{NO_LEADER} partition:OFFSET_NOT_AVAILABLE partition:LEADER_NOT_AVAILABLE partition:REQUEST_TIMED_OUT"
NO_METADATA = "partition:LEADER_NOT_AVAILABLE topic:LEADER_NOT_AVAILABLE topic:UNKNOWN_TOPIC_OR_PARTITION"
SHARE_SESSION = "SHARE_SESSION_NOT_FOUND INVALID_SHARE_SESSION_EPOCH"
NO_SHARE_LOG = "partition:UNKNOWN_TOPIC_OR_PARTITION partition:KAFKA_STORAGE_ERROR"

OF_ALL = [
    Handling("ApiVersions", Client.ADMIN, "NetworkClient", UNEXPECTED, ""),
]

OF_PRODUCERS = [
    Handling("Metadata", Client.PRODUCER, "Metadata", NO_METADATA, "topic:TOPIC_AUTHORIZATION_FAILED"),
    Handling("Produce", Client.PRODUCER, "Sender", f"{NOT_STORED} OUT_OF_ORDER_SEQUENCE_NUMBER UNKNOWN_PRODUCER_ID", REJECTED),
    Handling("Produce", Client.TRANSACTIONAL, "Sender", f"{NOT_STORED} CONCURRENT_TRANSACTIONS",
             f"{REJECTED} OUT_OF_ORDER_SEQUENCE_NUMBER INVALID_PRODUCER_EPOCH INVALID_TXN_STATE INVALID_PRODUCER_ID_MAPPING "
             "TRANSACTION_ABORTABLE TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
    Handling("InitProducerId", Client.PRODUCER, "TransactionManager", "COORDINATOR_LOAD_IN_PROGRESS REQUEST_TIMED_OUT", CLUSTER_FAILED),
    Handling("InitProducerId", Client.TRANSACTIONAL, "TransactionManager", f"{MOVED} CONCURRENT_TRANSACTIONS REQUEST_TIMED_OUT",
             f"{TRANSACTION_FAILED} INVALID_TRANSACTION_TIMEOUT"),
    Handling("FindCoordinator of a transaction", Client.TRANSACTIONAL, "TransactionManager", "COORDINATOR_NOT_AVAILABLE",
             f"{UNEXPECTED} TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
    Handling("AddPartitionsToTxn", Client.TRANSACTIONAL, "TransactionManager",
             f"{MOVED} CONCURRENT_TRANSACTIONS UNKNOWN_TOPIC_OR_PARTITION REQUEST_TIMED_OUT",
             f"{TRANSACTION_FAILED} TOPIC_AUTHORIZATION_FAILED INVALID_TXN_STATE INVALID_PRODUCER_ID_MAPPING"),
    Handling("AddOffsetsToTxn", Client.TRANSACTIONAL, "TransactionManager", f"{MOVED} CONCURRENT_TRANSACTIONS REQUEST_TIMED_OUT",
             f"{TRANSACTION_FAILED} GROUP_AUTHORIZATION_FAILED INVALID_TXN_STATE INVALID_PRODUCER_ID_MAPPING"),
    Handling("TxnOffsetCommit", Client.TRANSACTIONAL, "TransactionManager",
             f"{MOVED} CONCURRENT_TRANSACTIONS UNKNOWN_TOPIC_OR_PARTITION REQUEST_TIMED_OUT",
             f"{GROUP_FAILED} TOPIC_AUTHORIZATION_FAILED UNKNOWN_MEMBER_ID ILLEGAL_GENERATION INVALID_PRODUCER_EPOCH "
             "TRANSACTION_ABORTABLE"),
    Handling("EndTxn", Client.TRANSACTIONAL, "TransactionManager", f"{MOVED} CONCURRENT_TRANSACTIONS REQUEST_TIMED_OUT",
             f"{TRANSACTION_FAILED} INVALID_TXN_STATE INVALID_PRODUCER_ID_MAPPING"),
]

OF_CONSUMERS = [
    Handling("Metadata", Client.CONSUMER, "Metadata", NO_METADATA, "topic:TOPIC_AUTHORIZATION_FAILED"),
    Handling("Fetch", Client.CONSUMER, "FetchCollector, FetchSessionHandler",
             f"{NO_LEADER} partition:OFFSET_NOT_AVAILABLE partition:UNKNOWN_TOPIC_ID partition:INCONSISTENT_TOPIC_ID "
             f"partition:{UNEXPECTED} {UNEXPECTED} FETCH_SESSION_ID_NOT_FOUND INVALID_FETCH_SESSION_EPOCH FETCH_SESSION_TOPIC_ID_ERROR",
             "partition:TOPIC_AUTHORIZATION_FAILED partition:CORRUPT_MESSAGE"),
    Handling("ListOffsets", Client.CONSUMER, "OffsetFetcherUtils", f"{NO_OFFSET} partition:{UNEXPECTED}",
             "partition:TOPIC_AUTHORIZATION_FAILED"),
    Handling("OffsetForLeaderEpoch", Client.CONSUMER, "OffsetsForLeaderEpochUtils", f"{NO_LEADER} partition:{UNEXPECTED}",
             "partition:TOPIC_AUTHORIZATION_FAILED"),
    Handling("FindCoordinator", Client.CONSUMER, "AbstractCoordinator", "COORDINATOR_NOT_AVAILABLE", GROUP_FAILED),
    Handling("JoinGroup", Client.CONSUMER, "AbstractCoordinator", f"{MOVED} UNKNOWN_MEMBER_ID REBALANCE_IN_PROGRESS",
             f"{GROUP_FAILED} GROUP_MAX_SIZE_REACHED INCONSISTENT_GROUP_PROTOCOL INVALID_SESSION_TIMEOUT"),
    Handling("SyncGroup", Client.CONSUMER, "AbstractCoordinator",
             "COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR UNKNOWN_MEMBER_ID ILLEGAL_GENERATION REBALANCE_IN_PROGRESS", GROUP_FAILED),
    Handling("Heartbeat", Client.CONSUMER, "AbstractCoordinator",
             f"COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR UNKNOWN_MEMBER_ID ILLEGAL_GENERATION REBALANCE_IN_PROGRESS {UNEXPECTED}",
             "GROUP_AUTHORIZATION_FAILED"),
    Handling("LeaveGroup", Client.CONSUMER, "AbstractCoordinator", f"{MOVED} UNKNOWN_MEMBER_ID {GROUP_FAILED}", ""),
    Handling("ConsumerGroupHeartbeat", Client.CONSUMER, "AbstractHeartbeatRequestManager",
             f"{MOVED} UNKNOWN_MEMBER_ID FENCED_MEMBER_EPOCH", f"{GROUP_FAILED} GROUP_MAX_SIZE_REACHED UNSUPPORTED_ASSIGNOR"),
    Handling("ConsumerGroupHeartbeat that leaves", Client.CONSUMER, "AbstractHeartbeatRequestManager", f"{MOVED} UNKNOWN_MEMBER_ID",
             GROUP_FAILED),
    Handling("OffsetCommit", Client.CONSUMER, "ConsumerCoordinator", f"{MOVED} UNKNOWN_TOPIC_OR_PARTITION REQUEST_TIMED_OUT",
             f"{GROUP_FAILED} TOPIC_AUTHORIZATION_FAILED REBALANCE_IN_PROGRESS UNKNOWN_MEMBER_ID ILLEGAL_GENERATION "
             "INVALID_COMMIT_OFFSET_SIZE"),
    Handling("OffsetFetch", Client.CONSUMER, "ConsumerCoordinator", f"{MOVED} REQUEST_TIMED_OUT partition:UNSTABLE_OFFSET_COMMIT",
             f"{GROUP_FAILED} partition:TOPIC_AUTHORIZATION_FAILED"),
]

OF_SHARE_CONSUMERS = [
    Handling("ShareGroupHeartbeat", Client.SHARE, "AbstractHeartbeatRequestManager", f"{MOVED} UNKNOWN_MEMBER_ID FENCED_MEMBER_EPOCH",
             f"{GROUP_FAILED} GROUP_MAX_SIZE_REACHED"),
    Handling("ShareGroupHeartbeat that leaves", Client.SHARE, "AbstractHeartbeatRequestManager", f"{MOVED} UNKNOWN_MEMBER_ID",
             GROUP_FAILED),
    Handling("ShareFetch", Client.SHARE, "ShareFetchCollector, ShareSessionHandler",
             f"{SHARE_SESSION} SHARE_SESSION_LIMIT_REACHED {UNEXPECTED} {NO_SHARE_LOG} partition:FENCED_LEADER_EPOCH "
             f"partition:NOT_LEADER_OR_FOLLOWER partition:UNKNOWN_TOPIC_ID partition:{UNEXPECTED}",
             "GROUP_AUTHORIZATION_FAILED partition:TOPIC_AUTHORIZATION_FAILED partition:CORRUPT_MESSAGE"),
    Handling("ShareAcknowledge", Client.SHARE, "ShareConsumeRequestManager", "partition:KAFKA_STORAGE_ERROR",
             f"{GROUP_FAILED} {SHARE_SESSION} partition:NOT_LEADER_OR_FOLLOWER partition:UNKNOWN_TOPIC_OR_PARTITION "
             f"partition:INVALID_RECORD_STATE partition:{UNEXPECTED}"),
    Handling("ShareAcknowledge that closes", Client.SHARE, "ShareConsumeRequestManager", "", f"{GROUP_FAILED} {SHARE_SESSION}"),
]

# A broker answers with REQUEST_TIMED_OUT if the controller to which it has forwarded a request does not answer.
FORWARDED = "REQUEST_TIMED_OUT"

OF_ADMINS = [
    Handling("Metadata", Client.ADMIN, "KafkaAdminClient, PartitionLeaderStrategy", "", f"{NO_METADATA} topic:TOPIC_AUTHORIZATION_FAILED"),
    Handling("FindCoordinator", Client.ADMIN, "CoordinatorStrategy", "COORDINATOR_NOT_AVAILABLE", GROUP_FAILED),
    Handling("ListOffsets", Client.ADMIN, "ListOffsetsHandler", NO_OFFSET, f"partition:{UNEXPECTED} partition:TOPIC_AUTHORIZATION_FAILED"),
    Handling("DeleteRecords", Client.ADMIN, "DeleteRecordsHandler",
             "NOT_LEADER_OR_FOLLOWER UNKNOWN_TOPIC_OR_PARTITION REQUEST_TIMED_OUT KAFKA_STORAGE_ERROR", f"{TOPIC_FAILED} POLICY_VIOLATION"),
    Handling("OffsetCommit", Client.ADMIN, "AlterConsumerGroupOffsetsHandler", f"{MOVED} REBALANCE_IN_PROGRESS",
             f"{GROUP_FAILED} TOPIC_AUTHORIZATION_FAILED UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_MEMBER_ID"),
    Handling("OffsetFetch", Client.ADMIN, "ListConsumerGroupOffsetsHandler", MOVED, GROUP_FAILED),
    Handling("OffsetDelete", Client.ADMIN, "DeleteConsumerGroupOffsetsHandler", MOVED, GROUP_FAILED),
    Handling("DeleteGroups", Client.ADMIN, "DeleteConsumerGroupsHandler", MOVED, GROUP_FAILED),
    Handling("DescribeGroups", Client.ADMIN, "DescribeConsumerGroupsHandler", MOVED, GROUP_FAILED),
    Handling("ConsumerGroupDescribe", Client.ADMIN, "DescribeConsumerGroupsHandler", MOVED, GROUP_FAILED),
    Handling("ShareGroupDescribe", Client.ADMIN, "DescribeShareGroupsHandler", MOVED, GROUP_FAILED),
    Handling("StreamsGroupDescribe", Client.ADMIN, "DescribeStreamsGroupsHandler", MOVED, GROUP_FAILED),
    Handling("DescribeShareGroupOffsets", Client.ADMIN, "ListShareGroupOffsetsHandler", MOVED, GROUP_FAILED),
    Handling("AlterShareGroupOffsets", Client.ADMIN, "AlterShareGroupOffsetsHandler", MOVED, GROUP_FAILED),
    Handling("ListGroups", Client.ADMIN, "KafkaAdminClient", "COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE", UNEXPECTED),
    Handling("ListTransactions", Client.ADMIN, "ListTransactionsHandler", "COORDINATOR_LOAD_IN_PROGRESS",
             f"{UNEXPECTED} COORDINATOR_NOT_AVAILABLE"),
    Handling("DescribeTransactions", Client.ADMIN, "DescribeTransactionsHandler", MOVED,
             f"{UNEXPECTED} TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
    Handling("DescribeProducers", Client.ADMIN, "DescribeProducersHandler", "NOT_LEADER_OR_FOLLOWER UNKNOWN_TOPIC_OR_PARTITION",
             TOPIC_FAILED),
    Handling("InitProducerId", Client.ADMIN, "FenceProducersHandler", f"{MOVED} CONCURRENT_TRANSACTIONS",
             f"{UNEXPECTED} TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
    Handling("WriteTxnMarkers", Client.ADMIN, "AbortTransactionHandler", "NOT_LEADER_OR_FOLLOWER UNKNOWN_TOPIC_OR_PARTITION",
             f"{CLUSTER_FAILED} INVALID_PRODUCER_EPOCH TRANSACTION_COORDINATOR_FENCED REQUEST_TIMED_OUT"),
    Handling("CreateTopics", Client.ADMIN, "KafkaAdminClient", "NOT_CONTROLLER THROTTLING_QUOTA_EXCEEDED",
             f"{TOPIC_FAILED} {FORWARDED} POLICY_VIOLATION"),
    Handling("DeleteTopics", Client.ADMIN, "KafkaAdminClient", "NOT_CONTROLLER THROTTLING_QUOTA_EXCEEDED",
             f"{TOPIC_FAILED} {FORWARDED} TOPIC_DELETION_DISABLED"),
    Handling("CreatePartitions", Client.ADMIN, "KafkaAdminClient", "NOT_CONTROLLER THROTTLING_QUOTA_EXCEEDED",
             f"{TOPIC_FAILED} {FORWARDED}"),
    Handling("IncrementalAlterConfigs", Client.ADMIN, "KafkaAdminClient", "NOT_CONTROLLER", f"{TOPIC_FAILED} {FORWARDED} POLICY_VIOLATION"),
    Handling("DescribeConfigs", Client.ADMIN, "KafkaAdminClient", "", TOPIC_FAILED),
    Handling("DescribeTopicPartitions", Client.ADMIN, "KafkaAdminClient", "", TOPIC_FAILED),
    *(Handling(api, Client.ADMIN, "KafkaAdminClient", "NOT_CONTROLLER", f"{CLUSTER_FAILED} {FORWARDED}")
      for api in ("CreateAcls", "DeleteAcls", "AlterUserScramCredentials", "AlterPartitionReassignments", "ListPartitionReassignments",
                  "UpdateFeatures")),
    *(Handling(api, Client.ADMIN, "KafkaAdminClient", "", f"{CLUSTER_FAILED} {FORWARDED}")
      for api in ("AlterClientQuotas", "ElectLeaders", "DescribeQuorum")),
    *(Handling(api, Client.ADMIN, "KafkaAdminClient", "", CLUSTER_FAILED)
      for api in ("DescribeAcls", "DescribeClientQuotas", "DescribeUserScramCredentials", "DescribeLogDirs", "AlterReplicaLogDirs",
                  "ListConfigResources")),
    Handling("DescribeCluster", Client.ADMIN, "KafkaAdminClient", "", UNEXPECTED),
    Handling("UnregisterBroker", Client.ADMIN, "KafkaAdminClient", FORWARDED, CLUSTER_FAILED),
]

HANDLINGS = {(row.api, row.client): row for row in (*OF_ALL, *OF_PRODUCERS, *OF_CONSUMERS, *OF_SHARE_CONSUMERS, *OF_ADMINS)}

COORDINATOR_HAS_WRITTEN = ("COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "REQUEST_TIMED_OUT", UNEXPECTED)
LEADER_HAS_WRITTEN = ("NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT", "KAFKA_STORAGE_ERROR", UNEXPECTED)
# A controller that loses its leadership fails the changes that it has appended, although its successor may commit them.
CONTROLLER_HAS_WRITTEN = ("NOT_CONTROLLER", FORWARDED, UNEXPECTED)

# The requests that change something, and the errors that a broker can give after it has applied them.
AFTER_APPLYING = {
    **dict.fromkeys(("Produce", "DeleteRecords", "WriteTxnMarkers", "ShareAcknowledge", "AlterReplicaLogDirs"), LEADER_HAS_WRITTEN),
    **dict.fromkeys(("InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn", "JoinGroup", "SyncGroup",
                     "LeaveGroup", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "OffsetCommit", "OffsetDelete", "DeleteGroups",
                     "AlterShareGroupOffsets"), COORDINATOR_HAS_WRITTEN),
    **dict.fromkeys(("CreateTopics", "DeleteTopics", "CreatePartitions", "IncrementalAlterConfigs", "CreateAcls", "DeleteAcls",
                     "AlterUserScramCredentials", "AlterClientQuotas", "AlterPartitionReassignments", "ElectLeaders", "UpdateFeatures",
                     "UnregisterBroker"), CONTROLLER_HAS_WRITTEN),
}


def handling(kind: str, clients: Sequence[Client]) -> Handling | None:
    """That of the first of these clients that sends such a request, or else of any."""
    for client in (*clients, Client.ADMIN, *Client):
        if (kind, client) in HANDLINGS:
            return HANDLINGS[kind, client]
    return None
