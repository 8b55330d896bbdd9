"""Generated schemas and values: `produce` and then `consume` returns each value exactly, and confluent-kafka and the apache-avro
crate read the same value from the same bytes. KLAMM_SEED repeats a run."""

import json
import os
import subprocess
from dataclasses import dataclass
from decimal import Decimal
from random import Random
from typing import Any

from generated_values import Generator, Type, Value
from harness import HERE, PEERS_HOME, Book, Driver, DriverError, World, expect, klamm_out
from registries import Registry, start

SCHEMAS = 40
SAMPLED_SCHEMAS = 8
FIELDS = 20
RECORDS = 25


@dataclass
class Peers:
    bootstrap: str
    registry: Registry
    python: Driver
    rust: Driver

    def produce(self, topic: str, subject: str, lines: list[str], *more: str) -> None:
        klamm_out("produce", topic, "-b", self.bootstrap, "-p", "0", "--schemas", self.registry.url, "--schema", subject, *more,
                  given="\n".join(lines))

    def consume(self, topic: str, *more: str) -> list[str]:
        return klamm_out("consume", topic, "-e", "-b", self.bootstrap, "--schemas", self.registry.url, *more).decode().split("\n")[:-1]

    def records(self, topic: str) -> list[list[int]]:
        lines = klamm_out("consume", topic, "-e", "-b", self.bootstrap, "-f", "%s{hex}\n").split()
        return [list(bytes.fromhex(line.decode())) for line in lines]


def exact(line: str) -> Any:
    return json.loads(line, parse_float=Decimal)


def unquoted(got: Any, expected: Any) -> Any:
    """A number that a union's float cannot hold exactly goes to its decimal, which is printed as a string. In a record that
    thus becomes a map of decimals, so do the integers."""
    match got, expected:
        case str(), Decimal() | int():
            return Decimal(got)
        case list(), list() if len(got) == len(expected):
            return [*map(unquoted, got, expected)]
        case dict(), dict():
            return {name: unquoted(part, expected.get(name)) for name, part in got.items()}
    return got


def expect_each(what: str, got: list[Any], expected: list[Any]) -> None:
    """Compares field by field, which keeps the message short."""
    expect(f"{what}: the number of records", len(got), len(expected))
    for at, (one, other) in enumerate(zip(got, expected, strict=True)):
        for name in one.keys() | other.keys():
            expect(f"{what}: record {at}, {name}", one.get(name, "missing"), other.get(name, "missing"))


def prepared(peers: Peers, topic: str, language: str, kind: Type) -> list[Value]:
    peers.registry.register(f"{topic}-value", json.dumps(kind.schema), language)
    return [kind.make() for _ in range(RECORDS)]


def avro(peers: Peers, seed: int) -> None:
    generator, topic = Generator(Random(seed)), f"avro-{seed}"
    kind = generator.avro_record([generator.avro(3) for _ in range(FIELDS)])
    values = prepared(peers, topic, "AVRO", kind)
    named, plain = [it.named for it in values], [it.plain for it in values]
    peers.produce(topic, f"{topic}-value", named, "--union-branches")
    expect_each("with branches", [*map(exact, peers.consume(topic, "--union-branches"))], [*map(exact, named)])
    expect_each("without branches", [*map(exact, peers.consume(topic))], [*map(exact, plain)])
    records = peers.records(topic)
    expect_each("confluent-kafka", peers.python.decode(topic=topic, language="AVRO", records=records)["values"], [it.read for it in values])
    expect_each("apache-avro", peers.rust.decode(schema=kind.schema, records=records)["values"], [it.indexed for it in values])
    peers.produce(f"{topic}-plain", f"{topic}-value", plain)
    expected = [*map(exact, plain)]
    expect_each("with chosen branches", [*map(unquoted, map(exact, peers.consume(f"{topic}-plain")), expected)], expected)


def json_schema(peers: Peers, seed: int) -> None:
    generator, topic = Generator(Random(seed)), f"json-{seed}"
    values = prepared(peers, topic, "JSON", generator.json_object([generator.json_schema(3) for _ in range(FIELDS)]))
    lines = [it.plain for it in values]
    peers.produce(topic, f"{topic}-value", lines)
    got, expected = ([json.loads(line, parse_float=lambda digits: ("number", digits)) for line in all] for all in (peers.consume(topic), lines))
    expect_each("consume", got, expected)
    read = peers.python.decode(topic=topic, language="JSON", records=peers.records(topic))["values"]
    expect_each("confluent-kafka", read, [it.read for it in values])


def bare_bytes(peers: Peers) -> None:
    peers.registry.register("bytes-value", '"bytes"')
    peers.produce("bytes", "bytes-value", ['"\\u0004AB"'])
    expect("confluent-kafka", peers.python.decode(topic="bytes", language="AVRO", records=peers.records("bytes"))["values"], [[4, 65, 66]])


def output_of(*command: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        raise DriverError(f"{command}: {done.stderr}")
    return done.stdout.strip()


def cases(world: World, book: Book) -> None:
    drivers, target = HERE / "drivers/schemas", PEERS_HOME / "apache-avro"
    installed = output_of(HERE / "peers/clients", "schemas")
    output_of("cargo", "build", "--locked", "--examples", "--manifest-path", drivers / "apache-avro/Cargo.toml", "--target-dir", target)
    bootstrap = world.shared().bootstrap
    registry = start(world, "values", "-b", bootstrap)
    python = world.once("values by confluent-kafka", lambda: Driver([f"{installed}/python/bin/python", "-B", drivers / "values.py", registry.url]))
    rust = world.once("values by apache-avro", lambda: Driver([target / "debug/examples/apache-avro-driver"]))
    peers = Peers(bootstrap, registry, python, rust)
    first = int(os.environ.get("KLAMM_SEED") or (world.sample or Random(os.environ.get("SEED"))).randrange(1 << 32))
    for seed in range(first, first + (SAMPLED_SCHEMAS if world.sample else SCHEMAS)):
        book.case(f"Avro values of seed {seed}", avro, peers, seed)
        book.case(f"JSON values of seed {seed}", json_schema, peers, seed)
    book.case("the schema bytes has no length", bare_bytes, peers)
