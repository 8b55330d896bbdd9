"""klamm reads what real serializers write before or in place of Confluent's format: Kafka's numbers, the prefixes of AWS Glue,
Apicurio 2 and KafkaJS, and the length of `writeDelimitedTo`."""

import base64
import json
import struct
from functools import partial
from pathlib import Path
from typing import Any

from harness import HERE, Book, Driver, World, expect, expect_in, run_klamm
from registries import start
from suites.schemas import make
from suites.schemas_files import Place
from suites.schemas_values import output_of

# Neither in the order of their names, nor without a nested message and the entry of a map, which AWS Glue counts too.
EVENTS = """syntax = "proto3"; package shop;
    message Refunded { int32 cents = 1; string why = 2; }
    message Paid { string who = 1; map<string, int32> fees = 2; message Line { string item = 1; } }
    message Cancelled { bool is_late = 1; }"""
MESSAGES: list[tuple[str, Any]] = [("Paid", {"who": "änna", "fees": {"post": 3}}), ("Refunded", {"cents": 40, "why": "late"}),
                                   ("Paid.Line", {"item": "tea"}), ("Cancelled", {"isLate": True})]
# Their lengths and first bytes also pass for tags, and for message indexes.
REFUNDS = [{"cents": cents, "why": "d" * length} for length in range(140) for cents in (0, 2, 300)]
SALE: dict[str, Any] = {"type": "record", "name": "Sale", "fields": [{"name": "id", "type": "long"}, {"name": "who", "type": "string"}]}
SALES = [{"id": 7, "who": "anna"}, {"id": 0, "who": ""}, {"id": -(2**40), "who": "ü" * 100}]
FLOATS = ["0.0", "-0.0", "0.1", "-2.5", "1.0E10", "NaN", "Infinity", "-Infinity"]
NUMBERS = {
    **{name: ["0", "-1", "1234", str(-(2**bits)), str(2**bits - 1)] for name, bits in (("Short", 15), ("Integer", 31), ("Long", 63))},
    "Float": [*FLOATS, "3.4028235E38", "1.4E-45"],
    "Double": [*FLOATS, "1.7976931348623157E308", "4.9E-324"],
}


def values(lines: list[str]) -> list[Any]:
    return [json.loads(line) for line in lines]


def numbers(place: Place, java: Driver, name: str) -> None:
    texts = NUMBERS[name]
    theirs = [java.number(writer=name, text=text)["hex"] for text in texts]
    package = "org.apache.kafka.common.serialization"
    expect("what klamm writes", place.encoded(f"ours-{name}", texts, "--value-serializer", f"{package}.{name}Serializer"), theirs)
    printed = place.decoded(f"theirs-{name}", theirs, "--value-deserializer", f"{package}.{name}Deserializer")
    if name in ("Float", "Double"):
        form = ">f" if name == "Float" else ">d"
        expect("what klamm reads", [struct.pack(form, float(value)).hex() for value in values(printed)], theirs)
    else:
        expect("what klamm reads", printed, texts)


def avro(place: Place, java: Driver, writer: str) -> None:
    records = [java.avro(writer=writer, schema=SALE, value=value)["hex"] for value in SALES]
    schema = place.write("sale.avsc", json.dumps(SALE))
    expect("the records", values(place.decoded(f"avro-{writer}", records, "--schema", schema)), SALES)
    added = {"name": "currency", "type": "string", "default": "EUR"}
    grown = place.write("grown/sale.avsc", json.dumps({**SALE, "fields": [*SALE["fields"], added]}))
    printed = place.klamm("consume", f"avro-{writer}", "-e", "--schema", grown)
    expect("the records by a grown schema", values(printed), [{**sale, "currency": "EUR"} for sale in SALES])


def unsupported(place: Place, java: Driver, writer: str, words: bytes) -> None:
    place.decoded(writer, [java.avro(writer=writer, schema=SALE, value=SALES[0])["hex"]], "-f", "%o\n")
    code, out, err = run_klamm("consume", writer, "-e", "--schema", place.write("sale.avsc", json.dumps(SALE)), "-d", place.folder / "data")
    expect("the exit code and the records", (code, out), (1, b""))
    expect_in("the error", words, err)


def events(place: Place) -> tuple[Path, Path]:
    source = place.write("events.proto", EVENTS)
    return source, place.compiled("events.binpb", source.parent, source.name)


def several_messages(place: Place, java: Driver, writer: str) -> None:
    source, descriptors = events(place)
    records = [java.protobuf(writer=writer, descriptors=str(descriptors), message=name, value=value)["hex"] for name, value in MESSAGES]
    for schema in (source, descriptors):
        printed = place.decoded(f"{writer}-{schema.name}", records, "--schema", schema, "--jq", "[$type, .]")
        expect(f"the records by {schema.name}", values(printed), [[f"shop.{name}", value] for name, value in MESSAGES])


def one_message(place: Place, java: Driver, writer: str) -> None:
    source, descriptors = events(place)
    records = [java.protobuf(writer=writer, descriptors=str(descriptors), message="Refunded", value=value)["hex"] for value in REFUNDS]
    expect("the records", values(place.decoded(f"one-{writer}", records, "--schema", source, "--message", "Refunded")), REFUNDS)


def kafkajs(world: World, place: Place) -> None:
    registry = start(world, "prefixes")
    node = world.once("kafkajs without indexes", partial(make, world, Path(output_of(HERE / "peers/clients", "schemas")), "kafkajs", registry.url))
    # It leaves out a field that is not set.
    given = [{name: part for name, part in value.items() if part} for value in REFUNDS]
    written = node.encode(topic="kafkajs", language="PROTOBUF", schema=EVENTS, values=given)["records"]
    records = [base64.b64decode(record["value"]).hex() for record in written]
    expect("the records by the registry", values(place.decoded("kafkajs", records, "--schemas", registry.url)), REFUNDS)
    printed = place.klamm("consume", "kafkajs", "-e", "--schema", events(place)[0], "--message", "Refunded")
    expect("the records by the file", values(printed), REFUNDS)


def cases(world: World, book: Book) -> None:
    python = output_of(HERE / "peers/clients", "codecs")
    place = Place(world.folder / "prefixes", world.once("plain codecs", lambda: Driver([python, "-B", HERE / "drivers/schemas/plain_codecs.py"])))
    jars = output_of(HERE / "peers/clients", "serializers")
    classes = output_of(HERE / "peers/kafka", "compile", HERE / "drivers/schemas/Serializers.java", jars)
    java = world.once("serializers", lambda: Driver(["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", classes, "Serializers"]))
    for name in NUMBERS:
        book.case(f"Kafka's {name} in both directions", numbers, place, java, name)
    for writer in ("glue", "apicurio"):
        book.case(f"Avro of {writer}", avro, place, java, writer)
        book.case(f"the prefixes of {writer} choose among several messages", several_messages, place, java, writer)
    for writer in ("glue", "apicurio", "delimited"):
        book.case(f"one message of {writer}", one_message, place, java, writer)
    book.case("Protobuf of KafkaJS", kafkajs, world, place)
    book.case("zlib is named", unsupported, place, java, "glue-zlib", b"zlib")
    book.case("a container file is named", unsupported, place, java, "container", b"container file")
