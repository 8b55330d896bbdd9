"""`klamm tail` and `klamm get` against Apache Kafka and its directory, on records that Java's client and kcat have written."""

import queue
import subprocess
from pathlib import Path

from harness import Book, KafkaBroker, LineProcess, Mismatch, World, expect, klamm, klamm_out, run_klamm

KEYS = ["anna", "bert", "ключ", "0", "a longer key"]
PATIENCE_SECONDS = 60


def kcat(broker: KafkaBroker, *args: object, given: str = "") -> str:
    command = ["kcat", "-b", broker.bootstrap, *map(str, args)]
    return subprocess.run(command, input=given, text=True, capture_output=True, check=True, timeout=PATIENCE_SECONDS).stdout


def targets(broker: KafkaBroker) -> list[tuple[str, str | Path]]:
    return [("-b", broker.bootstrap), ("-d", broker.log_dir)]


def create(broker: KafkaBroker, topic: str, partitions: int) -> None:
    """Waits until each leader answers. Otherwise kcat may have to send its first batch again, behind the later ones."""
    klamm_out("topics", "create", topic, "-p", partitions, "-b", broker.bootstrap)
    klamm_out("count", topic, "-b", broker.bootstrap)


def history(broker: KafkaBroker, topic: str) -> str:
    """Creates a topic, and returns three values for each key."""
    create(broker, topic, 5)
    return "".join(f"{key}:{key} {version}\n" for version in range(3) for key in KEYS)


def expect_newest(broker: KafkaBroker, topic: str, *flags: str) -> None:
    for target in targets(broker):
        for key in KEYS:
            expect(f"{key} with {target[0]}", klamm_out("get", topic, key, *target, *flags).decode(), f"{key} 2\n")
        expect("history", klamm_out("get", topic, "anna", "--all", *target, *flags), b"anna 0\nanna 1\nanna 2\n")
        expect("exit code for another key", run_klamm("get", topic, "nobody", *target, *flags)[0], 4)


def keys_of_java(world: World, broker: KafkaBroker) -> None:
    world.tools().out("console-producer", "--bootstrap-server", broker.bootstrap, "--topic", "got-java", "--reader-property",
                      "parse.key=true", "--reader-property", "key.separator=:", given=history(broker, "got-java"))
    expect_newest(broker, "got-java")


def keys_of_kcat(broker: KafkaBroker) -> None:
    kcat(broker, "-P", "-t", "got-kcat", "-K", ":", "-z", "zstd", given=history(broker, "got-kcat"))
    expect_newest(broker, "got-kcat", "--partitioner", "crc32")
    expect_newest(broker, "got-kcat")


def keys_of_two_clients(broker: KafkaBroker) -> None:
    create(broker, "got-both", 3)
    klamm_out("produce", "got-both", "-K", ":", "-b", broker.bootstrap, given="".join(f"{key}:old\n" for key in KEYS))
    klamm_out("topics", "alter", "got-both", "-p", "7", "-b", broker.bootstrap)
    kcat(broker, "-P", "-t", "got-both", "-K", ":", given="".join(f"{key}:new\n" for key in KEYS))
    for target in targets(broker):
        expect(f"the values with {target[0]}", {klamm_out("get", "got-both", key, *target) for key in KEYS}, {b"new\n"})


def last_records(broker: KafkaBroker) -> None:
    create(broker, "tailed", 3)
    for turn in range(6):
        kcat(broker, "-P", "-t", "tailed", "-p", turn % 3, given="".join(f"{turn * 100 + line}\n" for line in range(100)))
    for target in targets(broker):
        for flags, numbers in [(["-n", "250"], range(350, 600)), (["--since", "1h"], range(600)), (["--grep", "00$", "-3"], [300, 400, 500])]:
            expect(f"{flags} with {target[0]}", [int(line) for line in klamm_out("tail", "tailed", "-e", *flags, *target).split()], list(numbers))


def next_line(tail: LineProcess) -> str:
    try:
        return tail.answers.get(timeout=PATIENCE_SECONDS).strip()
    except queue.Empty:
        raise Mismatch(f"{' '.join(tail.command)} printed nothing; it said: {''.join(tail.talk)}") from None


def following(broker: KafkaBroker) -> None:
    to = ("-b", broker.bootstrap)
    tails = [LineProcess([klamm(), "tail", "-f", "^followed-", *target]) for target in targets(broker)]
    steps: list[tuple[str, int, list[tuple[object, ...]]]] = [
        ("a new topic", 1, [("create", "followed-a", "-p", 2)]),
        ("a new partition", 3, [("alter", "followed-a", "--partitions", 4)]),
        ("a recreated topic", 0, [("delete", "followed-a", "--execute"), ("create", "followed-a", "-p", 1)]),
    ]
    try:
        for value, partition, changes in steps:
            for change in changes:
                klamm_out("topics", *change, *to)
            kcat(broker, "-P", "-t", "followed-a", "-p", partition, given=value)
            expect("the next lines with -b and -d", [next_line(tail) for tail in tails], [value, value])
    finally:
        for tail in tails:
            tail.close()


def cases(world: World, book: Book) -> None:
    broker = world.shared("kafka")
    book.case("get finds the keys of Java's producer", keys_of_java, world, broker)
    book.case("get finds the keys of kcat", keys_of_kcat, broker)
    book.case("get finds keys that another client has updated in a grown topic", keys_of_two_clients, broker)
    book.case("tail merges the last records of three partitions", last_records, broker)
    book.case("tail follows new and recreated topics and partitions", following, broker)
