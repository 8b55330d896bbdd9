"""A log directory with a share group in use goes from Apache Kafka to klamm and back, and the other way round.

Each broker is killed while the group has records accepted, rejected, released and in hand. The next one hands out what was not
settled and nothing else, and goes on counting deliveries. A member of a second group stays through it all."""

from harness import Book, World, expect, expect_in, run_klamm
from queues import ACCEPT, LETTERS_TO, REJECT, RELEASE, SETTINGS, TAKES_LETTERS, Queue, expect_soon
from suites.handovers import Directory
from suites.share_answers import Asker, Script

LETTERS = "dlq.handed"
# The state is read from a snapshot and from updates behind it.
SNAPSHOTS = "share.coordinator.snapshot.update.records.per.snapshot=3"
VERDICTS = (ACCEPT, RELEASE, REJECT, ACCEPT, None, RELEASE)


def leave_in_use(queue: Queue, turn: int, unsettled: dict[int, int]) -> dict[int, int]:
    """Takes and returns the offsets that are not settled, each with the count of its next delivery."""
    queue.fill(len(VERDICTS))
    due = unsettled | {turn * len(VERDICTS) + at: 1 for at in range(len(VERDICTS))}
    # No stock client keeps some records in hand and is sure to fetch no others.
    script = Script(queue)
    member = Asker(script).joined()
    got: list[tuple[int, int]] = []

    def fetched() -> list[tuple[int, int]]:
        parts = [part for topic in member.fetch("", count=100, finds=False)["responses"] for part in topic["partitions"]]
        ranges = [it for part in parts for it in part["acquiredRecords"]]
        got.extend((at, it["deliveryCount"]) for it in ranges for at in range(it["firstOffset"], it["lastOffset"] + 1))
        return sorted(got)

    expect_soon("offsets and counts", fetched, sorted(due.items()))
    verdicts = {offset: VERDICTS[offset % len(VERDICTS)] for offset in due}
    for offset, verdict in verdicts.items():
        if verdict is not None:
            member.acknowledge("acknowledged", (offset, offset, verdict))
            expect(f"the answer for offset {offset}", script.heard[-1][1], [(0, 0)])
    # No broker writes down that a record is in somebody's hand, so that delivery is not counted.
    left = {offset: due[offset] + (verdict == RELEASE) for offset, verdict in verdicts.items() if verdict in (None, RELEASE)}
    queue.expect_lag(len(left))
    expect("dead letters", queue.tool("get-offsets", "--topic", LETTERS).strip(), f"{LETTERS}:0:{turn + 1}")
    return left


def hand_over(world: World, kinds: tuple[str, ...]) -> None:
    directory = Directory(world, f"shares-{'-'.join(kinds)}")
    bootstrap = directory.serve(kinds[0], *SETTINGS, SNAPSHOTS)
    with Queue(world, bootstrap) as queue, Queue(world, bootstrap) as second:
        queue.admin.create(name=LETTERS, partitions=1, configs={TAKES_LETTERS: True})
        queue.create({LETTERS_TO: LETTERS})
        second.create()
        stayer = second.join()
        unsettled: dict[int, int] = {}
        for turn, kind in enumerate(kinds):
            if turn:
                directory.broker.kill()
                directory.serve(kind, *SETTINGS, SNAPSHOTS)
                queue.expect_lag(len(unsettled))
                expect_in("members", stayer.name, second.tool("share-groups", "--describe", "--members", "--group", second.name))
            second.expect_drained(stayer)
            unsettled = leave_in_use(queue, turn, unsettled)
    directory.broker.stop()
    code, out, err = run_klamm("verify", directory.logs)
    expect(f"klamm verify: {(out + err).decode()}", code, 0)


def cases(world: World, book: Book) -> None:
    ways = list(dict.fromkeys([("kafka", world.target, "kafka"), (world.target, "kafka", world.target)]))
    for kinds in world.some(ways, 1):
        book.case(f"a share group in use, from {' to '.join(kinds)}", hand_over, world, kinds)
