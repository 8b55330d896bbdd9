"""klamm under the names of Kafka's scripts, beside those scripts: the same command lines have the same effects."""

import json
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from harness import Book, World, expect, expect_in, klamm, klamm_out, wait_until


class Scripts:
    """Runs a script's command line with either program, on one broker."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.to = ("--bootstrap-server", world.shared().bootstrap)

    def kafka(self, script: str, *args: object, given: str = "") -> str:
        return self.world.tools().out(script, *self.to, *args, given=given)

    def klamm(self, script: str, *args: object, given: str = "") -> str:
        line = [f"kafka-{script}.sh", *self.to, *map(str, args)]
        done = subprocess.run(line, executable=klamm(), input=given, capture_output=True, text=True, timeout=60, check=False)
        expect(f"{line}: {done.stderr}", done.returncode, 0)
        return done.stdout

    def each(self, name: str) -> Iterator[tuple[Callable[..., str], str]]:
        """Both programs, each with a new topic."""
        for run in (self.kafka, self.klamm):
            topic = f"script-{name}-{run.__name__}"
            run("topics", "--create", "--topic", topic, "--partitions", 1)
            yield run, topic

    def file(self, **content: object) -> Path:
        path = self.world.folder / "script.json"
        path.write_text(json.dumps({"version": 1, **content}))
        return path


def repeated(flag: str, values: Sequence[str]) -> list[str]:
    return [word for value in values for word in (flag, value)]


def console(scripts: Scripts) -> None:
    for run, topic in scripts.each("console"):
        for properties, text in ((["parse.key=true"], "a\tb\tc"), (["parse.key=true", "key.separator=\\t"], "d\\te"),
                                 (["key.separator=:"], "f:g")):
            run("console-producer", "--topic", topic, *repeated("--reader-property", properties), given=text + "\n")
        expect(topic, klamm_out("consume", topic, "-eZ", "-K=|", *scripts.to), b"a|b\tc\nd|e\nNULL|f:g\n")
    klamm_out("produce", topic, "-Z", "-k", "gone", "-H", "x=1", "-H", "y", *scripts.to, given="\n")
    everything = [f"print.{field}=true" for field in ("key", "headers", "offset", "partition", "timestamp")]
    for properties in (["print.key=true"], ["print.key=TRUE", "print.value=false"], everything,
                       [*everything, "key.separator={%", "line.separator=;", "headers.separator=}", "null.literal=a["]):
        line = ("console-consumer", "--topic", topic, "--partition", 0, "--offset", "earliest", "--max-messages", 4, "--timeout-ms", 30000)
        theirs = scripts.kafka(*line, *repeated("--formatter-property", properties))
        for flag in ("--formatter-property", "--property"):
            expect(f"{flag} {properties}", scripts.klamm(*line, *repeated(flag, properties)), theirs)


def configs(scripts: Scripts) -> None:
    def changes(run: Callable[..., str], entity: Sequence[str], change: Sequence[str], present: str, absent: str) -> None:
        def is_shown() -> bool:
            shown = [it("configs", "--describe", *entity) for it in (scripts.kafka, scripts.klamm)]
            return all(present in text and absent not in text for text in shown)

        run("configs", "--alter", *entity, *change)
        wait_until(f"{entity} {change}", is_shown)

    for run, topic in scripts.each("configs"):
        entity: Sequence[str] = ("--entity-type", "topics", "--entity-name", topic)
        changes(run, entity, ("--add-config", "retention.ms=98765,cleanup.policy=[compact,delete]"), "compact,delete", "87654")
        changes(run, entity, ("--add-config", "segment.ms=87654", "--delete-config", "retention.ms"), "87654", "98765")
        for entity, key in ((("--entity-type", "brokers", "--entity-default"), "message.max.bytes"),
                            (("--client", "c", "--user", topic), "producer_byte_rate")):
            changes(run, entity, ("--add-config", f"{key}=3200000"), "3200000", "87654")
            changes(run, entity, ("--delete-config", key), "", "3200000")


def offsets(scripts: Scripts) -> None:
    for run, topic in scripts.each("offsets"):
        klamm_out("produce", topic, *scripts.to, given="a\nb\nc\n")
        for offset, start in ((1, 1), (-1, 3)):
            run("delete-records", "--offset-json-file", scripts.file(partitions=[{"topic": topic, "partition": 0, "offset": offset}]))
            times = [(-2, start), ("earliest", start), (-1, 3)] + ([(1700000000000, 1)] if start == 1 else [])
            for time, expected in times:
                line = ("get-offsets", "--topic", topic, "--partitions", 0, "--time", time)
                expect(f"Kafka's {line}", scripts.kafka(*line), f"{topic}:0:{expected}\n")
                expect(f"klamm's {line}", json.loads(scripts.klamm(*line, "--json"))["offset"], expected)


def reassignments(scripts: Scripts) -> None:
    for run, topic in scripts.each("moves"):
        topics = scripts.file(topics=[{"topic": topic}])
        plan = run("reassign-partitions", "--generate", "--topics-to-move-json-file", topics, "--broker-list", 1)
        expect_in("the plan", "partitions", json.loads(plan.strip().splitlines()[-1]))
        file = ("--reassignment-json-file", scripts.file(partitions=[{"topic": topic, "partition": 0, "replicas": [1]}]))
        run("reassign-partitions", "--execute", "--additional", *file)
        expect_in("--verify", topic, run("reassign-partitions", *file, "--verify", "--preserve-throttles"))
        run("reassign-partitions", "--cancel", "--preserve-throttles", *file)


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    scripts = Scripts(world)
    book.case("the properties of the console tools", console, scripts)
    book.case("kafka-configs", configs, scripts)
    book.case("kafka-delete-records and kafka-get-offsets", offsets, scripts)
    book.case("the files of kafka-reassign-partitions", reassignments, scripts)
