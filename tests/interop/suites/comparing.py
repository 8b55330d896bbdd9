"""`klamm verify --against --records` on a migration: librdkafka copies Apache Kafka's topics into klamm.

The source has a compressed, a compacted, a transactional and a trimmed topic. The copy has other codecs, batches and offsets.
"""

import json
from typing import Any

from harness import Book, World, expect, expect_in, klamm_out, run_klamm, wait_until
from suites.backup import FLAGS, dump, librdkafka


def compare(source: str, target: Any, *more: str) -> tuple[int, list[Any]]:
    code, out, _ = run_klamm("verify", "-b", source, "--against", target, "--records", "--json", "--timeout", "60s", *more)
    return code, [json.loads(line) for line in out.splitlines()]


def migrate(world: World) -> tuple[str, str]:
    source, target = world.broker("kafka", "migrated", FLAGS).bootstrap, world.broker("klamm", "migration").bootstrap
    librdkafka("fill", source)
    librdkafka("copy", source, target, "plain", "compacted", "transactions", "trimmed")
    code, rows = compare(source, target, "plain", "trimmed")
    expect("the compared records", (code, sorted(row["records"] for row in rows)), (0, [13, 100, 100]))
    code, _, err = run_klamm("verify", "plain", "-b", source, "--against", target, "--timeout", "1s")
    expect("the exit code without the flag", code, 3)
    expect_in("the advice", b"'--records'", err)
    return source, target


def compacted(source: str, target: str) -> None:
    copied = len(dump("compacted", "-b", target))
    klamm_out("produce", "compacted", "-K", ":", "-b", source, given="0:newer\n")
    wait_until("Kafka has removed records that the copy has", lambda: len(dump("compacted", "-b", source)) < min(copied, 10), 120)
    expect("the exit code of a copy that is behind", compare(source, target, "compacted")[0], 3)
    expect("the exit code with --overlap", compare(source, target, "compacted", "--overlap")[0], 0)
    newest = klamm_out("tail", "compacted", "-n", "1", "-e", "--json", "-b", source)
    klamm_out("produce", "compacted", "--json", "-b", target, given=newest)
    expect("the exit code once it has caught up", compare(source, target, "compacted")[0], 0)


def transactions(world: World, source: str, target: str) -> None:
    code, rows = compare(source, target, "transactions")
    expect("an open transaction", (code, rows[0]["severity"], rows[1]["records"]), (1, "not compared", 3))
    # A new producer with the same ID aborts it.
    librdkafka("write", source, "transactions", "last", "till")
    rest = klamm_out("consume", "transactions", "-e", "--json", "-b", source).splitlines(keepends=True)[3:]
    klamm_out("produce", "transactions", "--json", "-b", target, given=b"".join(rest))
    klamm_out("backup", "-b", target, world.folder / "migration-backup", "transactions")
    for other in (target, world.folder / "migration-backup"):
        code, rows = compare(source, other, "transactions")
        expect(f"the committed records in {other}", (code, rows[0]["records"]), (0, 9))


def difference(source: str, target: str) -> None:
    for bootstrap, header in ((source, "h=1"), (target, "h=2")):
        klamm_out("produce", "trimmed", "-H", header, "-b", bootstrap, given="same\n")
    offsets = [int(klamm_out("tail", "trimmed", "-n", "1", "-e", "-f", "%o", "-b", bootstrap)) for bootstrap in (source, target)]
    code, rows = compare(source, target, "trimmed")
    expect("the difference", (code, rows[0]["field"], rows[0]["offsets"]), (3, "headers", offsets))


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    if sides := book.case("a copy by librdkafka has the source's records", migrate, world):
        book.case("the source may compact what the copy keeps", compacted, *sides)
        book.case("only committed records count", transactions, world, *sides)
        book.case("another header is named with both offsets", difference, *sides)
