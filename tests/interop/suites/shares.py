"""Share groups (KIP-932) with the share consumers of Java, librdkafka and franz-go, and with Kafka's tools.

That a record does not come is shown by a later one that does. Delay is klamm's own; everything else holds on Apache Kafka, too.
Java now and then fetches once more than it is asked to, in either acquire mode: no case may count on the next record being free."""

import base64
import contextlib
import json
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from harness import CODECS, Book, World, expect, expect_in, wait_until
from queues import (
    ACCEPT,
    CLIENTS,
    COPY,
    DELAY,
    LETTERS_TO,
    NOT_BEFORE,
    PATIENCE,
    REJECT,
    RELEASE,
    RENEW,
    TAKES_LETTERS,
    Delivery,
    Member,
    Queue,
    arguments,
    counts,
    expect_soon,
    record,
)
from suites.transactional_clients import refused

HOUR_MS = 3_600_000
REJECTED, EXHAUSTED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."
Case = Callable[[Queue], None]


def now_ms() -> int:
    return int(time.time() * 1000)


def values(deliveries: list[Delivery]) -> list[str]:
    return [one.value for one in deliveries]


def first_times(*offsets: int) -> list[tuple[int, int]]:
    return [(offset, 1) for offset in offsets]


# --- acknowledgements ---


def each_once(queue: Queue, explicit: bool, commit: Callable[[Member], Any]) -> None:
    queue.create(partitions=3)
    queue.produce(record(at, partition=at % 3) for at in range(900))
    member = queue.join(explicit=explicit, count=100)
    seen: list[Delivery] = []
    while len(seen) < 900:
        seen += member.take()
        member.acknowledge([ACCEPT] * len(member.held))
        commit(member)
    expect("deliveries", sorted(seen), sorted(Delivery(at % 3, at // 3, 1, str(at)) for at in range(900)))
    expect("one more poll", member.poll(), [])
    member.leave()
    queue.expect_lag(0)
    queue.expect_drained(queue.join())


COMMITS: dict[str, Callable[[Member], Any]] = {
    "the next poll": lambda _: None, "a commit that waits": Member.commit, "a commit that does not wait": lambda it: it.commit(waits=False)}


def released_records_come_again_and_rejected_ones_do_not(queue: Queue) -> None:
    queue.create()
    queue.fill(30)
    member = queue.join()
    seen = member.work(40, lambda it: (ACCEPT, RELEASE, REJECT)[it.offset % 3] if it.delivery_count == 1 else ACCEPT)
    expect("offsets and counts", counts(seen), sorted(first_times(*range(30)) + [(at, 2) for at in range(1, 30, 3)]))
    queue.expect_drained(member)


def deliveries_end_at_their_limit(queue: Queue) -> None:
    queue.create({"share.delivery.count.limit": 3})
    queue.fill(2)
    member = queue.join()
    expect("offsets and counts", counts(member.work(6, lambda _: RELEASE)), [(at, count) for at in (0, 1) for count in (1, 2, 3)])
    queue.expect_drained(member)
    queue.expect_lag(0)


def a_member_that_leaves_gives_back_what_it_has(queue: Queue) -> None:
    queue.create()
    queue.fill(5)
    member = queue.join()
    member.take()
    member.acknowledge([ACCEPT, REJECT])
    member.leave()
    expect("what the next one gets", counts(queue.join().work(3)), [(2, 2), (3, 2), (4, 2)])


def a_member_that_is_killed_gives_back_what_it_has(queue: Queue) -> None:
    queue.create()
    queue.fill(3)
    with contextlib.closing(queue.world.make_client(queue.client, queue.bootstrap)) as driver:
        queue.join(driver).take()
    expect("what the next one gets", counts(queue.join().work(3)), [(0, 2), (1, 2), (2, 2)])


def members_have_one_partition_together(queue: Queue) -> None:
    queue.create()
    queue.fill(100)
    members = [queue.join(count=7, strict=True) for _ in range(3)]
    hands = [counts(member.take()) for member in members]
    expect("how many each has in hand", [len(hand) for hand in hands], [7, 7, 7])
    expect("different records, each for the first time", len({offset for hand in hands for offset, count in hand if count == 1}), 21)
    for member in reversed(members):
        member.settle()
    queue.expect_lag(79)


def batches_come_whole(queue: Queue) -> None:
    queue.create()
    queue.fill(30)
    expect("what a member gets that asks for 7", counts(queue.join(count=7).take()), first_times(*range(30)))


def a_lock_ends(queue: Queue) -> None:
    queue.create({"share.record.lock.duration.ms": 1000})
    queue.fill(3)
    slow = queue.join(strict=True)
    slow.take()
    expect("what the next one gets", [it.offset for it in queue.join(strict=True).take() if it.delivery_count > 1], [0, 1, 2])
    slow.acknowledge([ACCEPT] * 3)
    expect_in("what the slow one hears", "invalidrecordstate", slow.commit()[0].lower().replace("_", ""))


def a_lock_is_renewed(queue: Queue) -> None:
    queue.create({"share.record.lock.duration.ms": 4000})
    queue.fill(1)
    member = queue.join(strict=True)
    member.take()
    beyond_its_end = time.monotonic() + 5
    while time.monotonic() < beyond_its_end:
        member.settle(lambda _: RENEW)
        # Java returns a renewed record from the next poll; franz-go would accept it then.
        if queue.client == "java-share":
            expect("in hand after a renewal", counts(member.take()), [(0, 1)])
        time.sleep(0.2)
    member.settle()
    queue.expect_lag(0)


# --- what logs have ---


def compressed_batches(queue: Queue) -> None:
    queue.create()
    written = {codec: [f"{codec} {at} " * 20 for at in range(20)] for codec in CODECS}
    for codec, texts in written.items():
        queue.produce(map(record, texts), codec=codec)
    member = queue.join(count=13, strict=queue.client != "confluent")
    seen = member.work(110, lambda it: RELEASE if (it.offset % 10, it.delivery_count) == (5, 1) else ACCEPT)
    expect("offsets and counts", counts(seen), sorted(first_times(*range(100)) + [(at, 2) for at in range(5, 100, 10)]))
    expect("values", {(it.offset, it.value) for it in seen}, set(enumerate(text for texts in written.values() for text in texts)))


def a_compacted_topic(queue: Queue) -> None:
    queue.create(topic={"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": HOUR_MS})
    # Holes at both ends of a batch and within it, and a batch that goes altogether. The last record begins a new segment.
    for keys in ("xaxbx", "xxx", "cx"):
        queue.produce(record(key, key=key, timestamp=now_ms() - 2 * HOUR_MS) for key in keys)
    queue.produce([record("d", key="d")])
    left = [1, 3, 8, 9, 10]
    expect_soon("compacted", lambda: [it["offset"] for it in queue.plain().consume(topic=queue.name, partition=0, count=5)["records"]], left)
    member = queue.join()
    expect("offsets and counts", counts(member.work(5)), first_times(*left))
    member.leave()
    queue.expect_lag(0)


def with_transactions(queue: Queue, level: str) -> Member:
    queue.create({"share.isolation.level": level})
    producer, name = queue.plain(), queue.name
    producer.open(name=name, id=name, timeout=10 * PATIENCE * 1000)
    for value in ("committed", "aborted", "committed too", "open"):
        producer.write(name=name, topics=[name], values=[value])
        if value != "open":
            producer.end(name=name, commit=value != "aborted")
    queue.produce([record("behind")])
    return queue.join()


def read_committed(queue: Queue) -> None:
    member = with_transactions(queue, "read_committed")
    expect("while one is open", values(member.work(2) + member.poll()), ["committed", "committed too"])
    queue.plain().end(name=queue.name, commit=False)
    queue.plain().drop(name=queue.name)
    expect("when it is aborted", values(member.work(1)), ["behind"])
    queue.expect_drained(member)
    member.leave()
    queue.expect_lag(0)


def read_uncommitted(queue: Queue) -> None:
    member = with_transactions(queue, "read_uncommitted")
    expect("values", values(member.work(5)), ["committed", "aborted", "committed too", "open", "behind"])
    queue.plain().drop(name=queue.name)


def a_group_begins_at_the_end(queue: Queue) -> None:
    queue.admin.create(name=queue.name, partitions=1, configs={})
    queue.fill(5)
    member = queue.join()

    def gets_a_new_one() -> bool:
        queue.produce([record("new")])
        return bool(member.poll())

    wait_until("a record", gets_a_new_one, PATIENCE)
    expect("values", set(values(member.held)), {"new"})


def a_group_begins_some_time_ago(queue: Queue) -> None:
    queue.create({"share.auto.offset.reset": "by_duration:PT2H30M"})
    queue.produce(record(hours, timestamp=now_ms() - hours * HOUR_MS) for hours in (4, 3, 2, 1))
    expect("hours ago", values(queue.join().work(2)), ["2", "1"])


def records_are_deleted_under_the_group(queue: Queue) -> None:
    queue.create()
    for _ in range(3):
        queue.fill(5)
    first = queue.join(queue.admin, count=5, strict=True)
    first.take()
    file = queue.world.folder / f"{queue.name}.json"
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": queue.name, "partition": 0, "offset": 10}]}))
    queue.tool("delete-records", "--offset-json-file", file)
    first.settle(lambda _: RELEASE)
    first.leave()
    expect("offsets and counts", counts(queue.join().work(5)), first_times(*range(10, 15)))
    queue.expect_lag(0)


def a_topic_is_deleted_and_made_again(queue: Queue) -> None:
    queue.create()
    queue.fill(10)
    member = queue.join()
    member.work(10)
    queue.tool("topics", "--delete", "--topic", queue.name)
    queue.create()
    queue.fill(3)
    expect("offsets and counts", counts(member.work(3)), first_times(0, 1, 2))
    queue.expect_lag(0)


def a_topic_grows(queue: Queue) -> None:
    queue.create()
    member = queue.join()
    queue.expect_drained(member)
    queue.tool("topics", "--alter", "--topic", queue.name, "--partitions", 2)
    wait_until("the new partition", lambda: f"{queue.name}:1:0" in queue.tool("get-offsets", "--topic", queue.name), PATIENCE)
    queue.fill(1, partition=1)
    expect("what comes", member.work(1), [Delivery(1, 0, 1, "x")])


# --- dead letters ---


def letters(queue: Queue, topic: str, partition: int, count: int) -> list[dict[str, Any]]:
    """Key, value and headers as `record` makes them, in the order of the offsets that they name."""
    found = queue.plain().consume(topic=topic, partition=partition, count=count)["records"]
    expect("letters with their records' old times", [it for it in found if it["timestamp"] < now_ms() - HOUR_MS], [])
    found.sort(key=lambda it: int(base64.b64decode(dict(it["headers"])["__dlq.errors.offset"])))
    return [record(None) | {field: it[field] for field in ("key", "value", "headers")} for it in found]


def letter(queue: Queue, partition: int, offset: int, count: int, why: str, key: str | None = None, value: str | None = None) -> dict[str, Any]:
    headers = {"topic": queue.name, "partition": partition, "offset": offset, "group": queue.name, "delivery.count": count, "message": why}
    return record(value, key, {f"__dlq.errors.{name}": text for name, text in headers.items()})


def dead_letters_have_copies(queue: Queue) -> None:
    topic = f"dlq.{queue.name}"
    queue.admin.create(name=topic, partitions=2, configs={TAKES_LETTERS: True})
    queue.create({LETTERS_TO: topic, COPY: True, "share.delivery.count.limit": 2}, partitions=4)
    queue.produce((record(f"value {at}" * 50, f"key {at}", {"own": "header"}, 3, now_ms() - 2 * HOUR_MS) for at in range(3)), codec="zstd")
    queue.join().work(4, lambda it: (ACCEPT, REJECT, RELEASE)[it.offset])
    expect("letters", letters(queue, topic, 1, 2),
           [letter(queue, 3, 1, 1, REJECTED, "key 1", "value 1" * 50), letter(queue, 3, 2, 2, EXHAUSTED, "key 2", "value 2" * 50)])


def the_topic_of_dead_letters_is_made(queue: Queue) -> None:
    topic = f"dlq.{queue.name}"
    queue.create({LETTERS_TO: topic})
    queue.produce([record("value", "key")])
    queue.join().work(1, lambda _: REJECT)
    queue.expect_lag(0)
    expect_in("its configuration", f"{TAKES_LETTERS}=true", queue.tool("topics", "--describe", "--topic", topic))
    expect("letters", letters(queue, topic, 0, 1), [letter(queue, 0, 0, 1, REJECTED)])


def a_dead_letter_has_no_copy_that_is_too_large(queue: Queue) -> None:
    topic = f"dlq.{queue.name}"
    queue.admin.create(name=topic, partitions=1, configs={TAKES_LETTERS: True, "max.message.bytes": 2000})
    queue.create({LETTERS_TO: topic, COPY: True})
    queue.produce(record("x" * size) for size in (5000, 1000, 1000))
    queue.join().work(3, lambda _: REJECT)
    expect("letters", letters(queue, topic, 0, 3), [letter(queue, 0, at, 1, REJECTED, value="x" * 1000 if at else None) for at in range(3)])


def no_dead_letters(queue: Queue, prefix: str, takes_them: bool) -> None:
    topic = prefix + queue.name
    queue.admin.create(name=topic, partitions=1, configs={TAKES_LETTERS: takes_them})
    queue.create({LETTERS_TO: topic})
    queue.fill(2)
    queue.join().work(2, lambda _: REJECT)
    queue.expect_lag(0)
    expect("the end of that topic", queue.tool("get-offsets", "--topic", topic).strip(), f"{topic}:0:0")


# --- delay ---


def delayed_records_wait_and_hold_nothing_up(queue: Queue) -> None:
    # More of them wait than may be locked.
    queue.create({"share.partition.max.record.locks": 100}, {DELAY: True})
    queue.produce((record("tomorrow", headers={NOT_BEFORE: now_ms() + 24 * HOUR_MS}) for _ in range(500)), codec="lz4")
    member = queue.join()
    queue.expect_drained(member)
    due = {"later": now_ms() + 1500, "as a date": now_ms() + 1000, "soon": now_ms() + 500, "overdue": now_ms() - HOUR_MS}
    headers = due | {"as a date": datetime.fromtimestamp(due["as a date"] / 1000, UTC).isoformat(timespec="milliseconds")}
    queue.produce(record(value, headers={NOT_BEFORE: when}) for value, when in headers.items())
    seen: list[Delivery] = []
    while len(seen) < len(headers):
        seen += member.take()
        expect("records before their time", [it for it in member.held if due.get(it.value, 0) > now_ms()], [])
        member.settle()
    expect("offsets and counts", counts(seen), first_times(*range(501, 505)))
    expect_in("a header that is no time", "INVALID_RECORD", refused(queue.produce, records=[record("never", headers={NOT_BEFORE: "?"})]))
    queue.expect_drained(member)


def other_topics_delay_nothing(queue: Queue) -> None:
    queue.create()
    queue.produce([record("at once", headers={NOT_BEFORE: now_ms() + HOUR_MS})])
    expect("values", values(queue.join().work(1)), ["at once"])


# --- tools ---


def kafka_console_share_consumer(queue: Queue) -> None:
    def read(count: int, *args: str) -> list[str]:
        shown = [word for what in ("offset", "delivery") for word in ("--formatter-property", f"print.{what}=true")]
        return queue.tool("console-share-consumer", "--topic", queue.name, "--group", queue.name, "--max-messages", count, *shown, *args).split()

    queue.create()
    queue.fill(1)
    expect("released", read(1, "--release"), ["Offset:0", "Delivery:1", "x"])
    expect("rejected", read(1, "--reject")[0], "Offset:0")
    queue.fill(2)
    expect("accepted", read(2), ["Offset:1", "Delivery:1", "x", "Offset:2", "Delivery:1", "x"])
    queue.expect_lag(0)


def kafka_share_groups(queue: Queue) -> None:
    name = queue.name

    def table(*args: Any) -> dict[str, str]:
        head, row = (line.split() for line in queue.tool("share-groups", "--group", name, *args).strip().splitlines()[-2:])
        return dict(zip(head, row))

    queue.create()
    queue.fill(10)
    member = queue.join(count=4, strict=True)
    member.work(4)
    expect_in("kafka-groups", f"{name} Share share", " ".join(queue.tool("groups", "--list").split()))
    expect_in("--list --state", f"{name} Stable", " ".join(queue.tool("share-groups", "--list", "--state").split()))
    expect("among consumer groups", name in queue.tool("consumer-groups", "--list").split(), False)
    expect("lag", table("--describe")["LAG"], "6")
    found = table("--describe", "--members")
    expect("its member", (found["CLIENT-ID"], found["ASSIGNMENT"]), (member.name, f"{name}:0"))
    member.leave()
    expect_soon("its state", lambda: table("--describe", "--state")["STATE"], "Empty")
    for where, offset in (("--to-latest", 10), ("--to-earliest", 0)):
        expect(where, table("--reset-offsets", "--topic", name, where, "--execute")["NEW-OFFSET"], str(offset))
        expect(f"start offset and lag after {where}", queue.offsets(), [(offset, 10 - offset)])
    for again in (("--delete-offsets", "--topic", name), ("--delete",), ("--delete",)):
        member = queue.join()
        expect(f"everything anew, before {again[0]}", counts(member.work(10)), first_times(*range(10)))
        member.leave()
        expect_in(again[0], "successful", queue.tool("share-groups", "--group", name, *again).lower())
    expect("listed at the end", name in queue.tool("share-groups", "--list").split(), False)


ALL, JAVA = list(CLIENTS), ["Java"]
# librdkafka's preview has neither the acquire mode record_limit nor renewal.
COMPLETE = ["Java", "franz-go"]
CASES: list[tuple[Case, list[str]]] = [
    (released_records_come_again_and_rejected_ones_do_not, ALL),
    (deliveries_end_at_their_limit, ALL),
    (a_member_that_leaves_gives_back_what_it_has, ALL),
    (a_member_that_is_killed_gives_back_what_it_has, ALL),
    (members_have_one_partition_together, COMPLETE),
    (batches_come_whole, JAVA),
    (a_lock_ends, COMPLETE),
    (a_lock_is_renewed, COMPLETE),
    (compressed_batches, ALL),
    (a_compacted_topic, ALL),
    (read_committed, ALL),
    (read_uncommitted, ALL),
    (a_group_begins_at_the_end, ALL),
    (a_group_begins_some_time_ago, ALL),
    (records_are_deleted_under_the_group, ALL),
    # A member of franz-go gets nothing of the new topic, from Apache Kafka either.
    (a_topic_is_deleted_and_made_again, ["Java", "librdkafka"]),
    (a_topic_grows, ALL),
    (dead_letters_have_copies, ALL),
    (the_topic_of_dead_letters_is_made, JAVA),
    (a_dead_letter_has_no_copy_that_is_too_large, JAVA),
    (other_topics_delay_nothing, JAVA),
    (kafka_console_share_consumer, JAVA),
    (kafka_share_groups, JAVA),
]


def cases(world: World, book: Book) -> None:
    broker = world.broker(args=arguments("errors.deadletterqueue.auto.create.topics.enable=true", "auto.create.topics.enable=false"))
    present = [name for name, client in CLIENTS.items() if world.has(client)]

    def on_a_queue(client: str, call: Callable[..., None], *args: Any) -> None:
        with Queue(world, broker.bootstrap, client) as queue:
            call(queue, *args)

    def case(title: str, clients: list[str], *call: Any) -> None:
        for name in world.some([name for name in clients if name in present], 1):
            book.case(f"{name}: {title}", on_a_queue, CLIENTS[name], *call)

    for mode in ("implicit", "explicit"):
        for way, commit in COMMITS.items():
            case(f"{mode} acknowledgement by {way}", ALL, each_once, mode == "explicit", commit)
    for call, clients in CASES:
        case(call.__name__.replace("_", " "), clients, call)
    case("no dead letters to a topic that does not take them", JAVA, no_dead_letters, "dlq.", False)
    case("no dead letters to a topic without the prefix", JAVA, no_dead_letters, "other.", True)
    if world.target == "klamm":
        case("delayed records wait and hold nothing up", ALL, delayed_records_wait_and_hold_nothing_up)
    broker.kill()
