"""What the proxy can do to one request."""

import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from proxied.codec import Body, structs
from proxied.errors import AFTER_APPLYING, Client, handling
from proxied.proxy import Disconnect, Exchange, Outage

OUTAGE_SECONDS = 12
# After these, a member has lost its partitions, and prints again what it has not committed.
EVICTIONS = ("UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH", "REBALANCE_IN_PROGRESS")
# The fields of a partition's response that a broker does not fill after an error.
UNFILLED: Body = {"records": "", "highWatermark": -1, "lastStableOffset": -1, "logStartOffset": -1, "offset": -1, "timestamp": -1,
                  "leaderEpoch": -1, "endOffset": -1, "committedOffset": -1, "committedLeaderEpoch": -1, "acquiredRecords": []}


class Demand(Enum):
    """What a fault demands of a command, besides the truth."""

    NOTHING = "may fail"
    FINISH = "must finish"
    FINISH_ONCE_UNDER_WAY = "must finish, unless it was still starting"
    GIVE_UP = "must fail before the fault is over"


def any_request(_: Exchange) -> bool:
    return True


@dataclass(frozen=True)
class Fault:
    name: str
    # Returns the response, or None if the fault would have no effect on this request.
    apply: Callable[[Exchange], bytes | None]
    demand: Demand
    fits: Callable[[Exchange], bool] = any_request
    error: str = ""
    times: int = 1
    # For so long after its first effect, the command is not expected to get on.
    seconds: float = 0
    # Instead of `times`, it goes on until the command has said something.
    is_lasting: bool = False
    may_evict: bool = False


def drop_request(_: Exchange) -> bytes:
    raise Disconnect


def drop_reply(exchange: Exchange) -> bytes:
    exchange.forward()
    raise Disconnect


def drop_replies(exchange: Exchange) -> bytes:
    """The broker also applies the requests that are in flight behind this one."""
    exchange.forward()
    exchange.forward_requests_behind()
    raise Disconnect


REQUEST_DROPPED = Fault("request dropped", drop_request, Demand.FINISH)
REPLY_DROPPED = Fault("reply dropped", drop_reply, Demand.FINISH)


def go_down(exchange: Exchange) -> bytes:
    """The broker applies a request that changes something, and then is away."""
    if exchange.api in AFTER_APPLYING:
        exchange.forward()
    raise Outage(OUTAGE_SECONDS)


def outage(demand: Demand, fits: Callable[[Exchange], bool] = any_request) -> Fault:
    return Fault("outage", go_down, demand, fits, seconds=OUTAGE_SECONDS, may_evict=True)


def refuse(error: str, is_applied: bool, exchange: Exchange) -> bytes:
    if is_applied:
        exchange.forward()
    return exchange.refusal(error)


def partitions_of(response: Body) -> list[Body]:
    return [struct for struct in structs(response) if "errorCode" in struct and ("partitionIndex" in struct or "partition" in struct)]


def fail_partition(error: str, exchange: Exchange) -> bytes | None:
    """Fails the last partition that has records, or else the last one."""
    response = exchange.forward_and_read()
    partitions = partitions_of(response)
    if not partitions:
        return None
    failed = ([partition for partition in partitions if partition.get("records")] or partitions)[-1]
    failed["errorCode"] = exchange.codec.error_codes[error]
    if exchange.api == "Metadata":
        failed["leaderId"] = -1
    else:
        failed |= {field: value for field, value in UNFILLED.items() if field in failed}
    return exchange.response(response)


def fail_topic(error: str, exchange: Exchange) -> bytes:
    response = exchange.forward_and_read()
    make_unknown(response["topics"][0], exchange.codec.error_codes[error])
    return exchange.response(response)


def make_unknown(topic: Body, code: int) -> None:
    topic |= {"errorCode": code, "partitions": []}
    if "topicId" in topic and topic["name"] is not None:
        topic["topicId"] = "A" * 22


def fail_acknowledgements(error: str, is_applied: bool, exchange: Exchange) -> bytes | None:
    if not exchange.body["topics"]:
        return None
    if is_applied:
        exchange.forward()
    else:
        # A broker advances the session's epoch also if the partitions fail.
        exchange.forward_instead({**exchange.body, "topics": []})
    response = exchange.codec.read_response(exchange.request, exchange.refusal(error))
    failure = {"errorCode": response["errorCode"], "errorMessage": None, "currentLeader": {"leaderId": -1, "leaderEpoch": -1}}
    response["errorCode"] = 0
    for topic in exchange.body["topics"]:
        partitions = [{"partitionIndex": partition["partitionIndex"], **failure} for partition in topic["partitions"]]
        response["responses"].append({"topicId": topic["topicId"], "partitions": partitions})
    return exchange.response(response)


def can_get(error: str, exchange: Exchange) -> bool:
    """Some errors need a version, or something in the request."""
    if exchange.api == "Metadata":
        return bool(exchange.body["topics"])
    if "FETCH_SESSION" in error:
        return exchange.body.get("sessionEpoch", -1) > 0
    if error in ("UNKNOWN_TOPIC_ID", "INCONSISTENT_TOPIC_ID") and exchange.api in ("Produce", "Fetch"):
        return exchange.version >= 13
    if error in ("UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH") and exchange.api.endswith(("JoinGroup", "GroupHeartbeat")):
        return bool(exchange.body["memberId"]) and exchange.body.get("memberEpoch") != 0
    if error == "UNSTABLE_OFFSET_COMMIT":
        return exchange.body.get("requireStable", False)
    if error in ("OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID"):
        return "InitProducerId" in exchange.earlier_apis
    return True


def error_fault(api: str, placed: str, demand: Demand, is_applied: bool = False) -> Fault:
    """`placed` is an error as the table of errors has it."""
    place, _, error = placed.rpartition(":")
    apply: Callable[[Exchange], bytes | None]
    if place == "topic":
        apply = partial(fail_topic, error)
    elif place == "partition" and api == "ShareAcknowledge":
        apply = partial(fail_acknowledgements, error, is_applied)
    elif place == "partition":
        apply = partial(fail_partition, error)
    else:
        apply = partial(refuse, error, is_applied)
    # A command that starts reports a topic that is missing.
    if placed == "topic:UNKNOWN_TOPIC_OR_PARTITION" and demand is Demand.FINISH:
        demand = Demand.FINISH_ONCE_UNDER_WAY
    name = error + (f" for a {place}" if place else "") + (" after applying" if is_applied else "")
    return Fault(name, apply, demand, partial(can_get, error), error, may_evict=error in EVICTIONS)


def error_faults(exchange: Exchange, clients: Sequence[Client]) -> Iterator[Fault]:
    row = handling(exchange.kind, clients)
    if row is None:
        return
    for errors, demand in ((row.outlasted, Demand.FINISH), (row.final, Demand.NOTHING)):
        for placed in errors.split():
            if placed != "NOT_ENOUGH_REPLICAS_AFTER_APPEND":
                yield error_fault(exchange.api, placed, demand)
            if placed.rpartition(":")[2] in AFTER_APPLYING.get(exchange.api, ()):
                yield error_fault(exchange.api, placed, demand, is_applied=True)


def withhold_records(exchange: Exchange) -> bytes | None:
    """The high watermarks stay true. The protocol allows this, as when records must come from slow storage (KIP-1018)."""
    response = exchange.forward_and_read()
    filled = [partition for partition in partitions_of(response) if partition["records"]]
    if not filled:
        return None
    for partition in filled:
        partition |= {"records": "", "abortedTransactions": None}
    return exchange.response(response)


def throttle(time_ms: int, exchange: Exchange) -> bytes:
    """Kafka answers a fetch above the quota without any partition, and reads no request for that time (KIP-219)."""
    exchange.proxy.closed.wait(time_ms / 1000)
    return exchange.response({"throttleTimeMs": time_ms, "errorCode": 0, "sessionId": exchange.body["sessionId"], "responses": []})


def hide_brokers(exchange: Exchange) -> bytes:
    """A broker in ZooKeeper mode answers so while it starts."""
    response = exchange.forward_and_read()
    topics = response["topics"] if exchange.body["topics"] else []
    for topic in topics:
        make_unknown(topic, exchange.codec.error_codes["UNKNOWN_TOPIC_OR_PARTITION"])
    return exchange.response(response | {"brokers": [], "controllerId": -1, "topics": topics})


def demand_rebootstrap(exchange: Exchange) -> bytes:
    code = exchange.codec.error_codes["REBOOTSTRAP_REQUIRED"]
    return exchange.response({"throttleTimeMs": 0, "brokers": [], "clusterId": None, "controllerId": -1, "topics": [], "errorCode": code})


def has_top_level_error(exchange: Exchange) -> bool:
    return exchange.version >= 13


# In Java, FetchCollector and FetchSessionHandler fetch again, and NetworkClient asks for metadata again.
FURTHER_FAULTS = {
    "Produce": [Fault("all replies in flight dropped", drop_replies, Demand.FINISH)],
    "Fetch": [Fault("5 answers without records", withhold_records, Demand.FINISH, times=5),
              Fault("throttled 5 times", partial(throttle, 100), Demand.FINISH, times=5)],
    "Metadata": [Fault("no brokers", hide_brokers, Demand.FINISH),
                 Fault("REBOOTSTRAP_REQUIRED", demand_rebootstrap, Demand.FINISH, has_top_level_error)],
}


def brief_faults(exchange: Exchange, clients: Sequence[Client]) -> list[Fault]:
    """All that can happen to this request and is over at once."""
    faults = [REQUEST_DROPPED, REPLY_DROPPED, *FURTHER_FAULTS.get(exchange.api, ()), *error_faults(exchange, clients)]
    return [fault for fault in faults if fault.fits(exchange)]


def leave_unanswered(exchange: Exchange) -> bytes:
    exchange.await_close()
    raise Disconnect


NEVER_ANSWERED = Fault("never answered", leave_unanswered, Demand.NOTHING, is_lasting=True, may_evict=True)
ALWAYS_THROTTLED = Fault("always throttled", partial(throttle, 2000), Demand.NOTHING, is_lasting=True)
ALWAYS_EMPTY = Fault("always without records", withhold_records, Demand.NOTHING, is_lasting=True)
NEVER_ANY_RECORDS = Fault("without records to the end", withhold_records, Demand.NOTHING, times=sys.maxsize, seconds=90)


def always(api: str, placed: str) -> Fault:
    once = error_fault(api, placed, Demand.NOTHING)
    return Fault(f"always {once.name}", once.apply, Demand.NOTHING, once.fits, once.error, is_lasting=True, may_evict=True)
