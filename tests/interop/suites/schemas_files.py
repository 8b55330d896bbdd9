"""`--schema FILE` agrees with Python's protobuf and fastavro in both directions: by a source, by a folder, and by the descriptor sets
of protoc. KLAMM_SEED repeats a run."""

import base64
import json
import os
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from generated_values import Generator
from harness import HERE, Book, Driver, World, expect, expect_in, klamm_out, run_klamm
from suites.schemas_protobuf import exactly
from suites.schemas_values import exact, expect_each, output_of

PROJECT = {
    "shop/v1/order.proto": """syntax = "proto3"; package shop.v1;
        import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
        import "shop/options.proto"; import "common/money.proto";
        message Order {
          string who = 1 [(shop.secret) = true]; common.Money price = 2; google.protobuf.Timestamp at = 3;
          google.protobuf.Any detail = 4; map<string, common.Money> fees = 5;
        }
        message OrderKey { string id = 1; }""",
    "shop/options.proto": """syntax = "proto3"; package shop; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { bool secret = 50000; }""",
    "common/money.proto": """syntax = "proto2"; package common;
        message Money { optional sint32 cents = 1; optional group Rate = 2 { optional string source = 3; } }""",
    "gifts/gift.proto": 'syntax = "proto3"; package gifts; message Gift { string card = 1; }',
}
ORDER = {"who": "änna", "price": {"cents": -5, "rate": {"source": "ecb"}}, "at": "2026-01-01T09:30:00Z", "fees": {"post": {"cents": 3}}}
GIFT_ORDER = {**ORDER, "detail": {"@type": "type.googleapis.com/gifts.Gift", "card": "x"}}
EDITION = """edition = "2023"; package e;
    message Part { int32 n = 1; }
    message Whole { Part part = 1 [features.message_encoding = DELIMITED]; int32 zero = 2; repeated int32 list = 3; }"""


@dataclass
class Place:
    folder: Path
    python: Driver

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def klamm(self, *words: Any, given: str = "") -> list[str]:
        return klamm_out(*words, "-d", self.folder / "data", given=given).decode().split("\n")[:-1]

    def encoded(self, topic: str, lines: list[str], *flags: Any) -> list[str]:
        """The records that klamm makes of `lines`."""
        self.klamm("produce", topic, *flags, given="\n".join(lines))
        return self.klamm("consume", topic, "-e", "-f", "%s{hex}\n")

    def decoded(self, topic: str, records: list[str], *flags: Any) -> list[str]:
        lines = [json.dumps({"value_base64": base64.b64encode(bytes.fromhex(record)).decode()}) for record in records]
        self.klamm("produce", topic, "--json", given="\n".join(lines))
        return self.klamm("consume", topic, "-e", *flags)

    def compiled(self, name: str, root: Path, *arguments: str) -> Path:
        self.python.compile(arguments=[f"-I{root}", f"-o{self.folder / name}", *arguments])
        return self.folder / name


def generated_protobuf(place: Place, seed: int) -> None:
    sample = place.python.protobuf_sample(seed=seed)
    source = place.write(f"protobuf-{seed}/shop.proto", sample["source"])
    descriptors = place.compiled(f"{seed}.binpb", source.parent, "--include_imports", "--include_source_info", source.name)
    for form, schema in {"source": source, "folder": source.parent, "set": descriptors}.items():
        flags = ("--schema", schema, "--message", sample["message"])
        place.python.protobuf_compare(seed=seed, records=place.encoded(f"ours-{form}-{seed}", sample["lines"], *flags))
        printed = place.decoded(f"theirs-{form}-{seed}", sample["records"], *flags)
        expect(f"Python's records by the {form}", exactly(printed), exactly(sample["lines"]))


def agree(place: Place, topic: str, value: Any, descriptors: Path, message: str, schema: Path) -> None:
    flags = ("--schema", schema, "--message", message)
    ours = place.encoded(f"ours-{topic}", [json.dumps(value)], *flags)
    theirs = place.python.protobuf_convert(descriptors=str(descriptors), message=message, values=[value], records=ours)
    expect(f"{topic}: what Python reads", theirs["values"], [value])
    expect(f"{topic}: what klamm reads", [*map(json.loads, place.decoded(f"theirs-{topic}", theirs["records"], *flags))], [value])


def project(place: Place) -> None:
    root = place.folder / "protos"
    for name, text in PROJECT.items():
        place.write(f"protos/{name}", text)
    whole = place.compiled("whole.binpb", root, "--include_imports", *PROJECT)
    agree(place, "source", ORDER, whole, "shop.v1.Order", root / "shop/v1/order.proto")
    agree(place, "folder", GIFT_ORDER, whole, "shop.v1.Order", root)
    agree(place, "set", GIFT_ORDER, whole, "shop.v1.Order", whole)
    part = place.compiled("part.binpb", root, "shop/v1/order.proto")
    code, _, err = run_klamm("consume", "ours-set", "-e", "--schema", part, "--message", "Order", "-d", place.folder / "data")
    expect("the exit code for a set without its imports", code, 2)
    expect_in("its error", b"common/money.proto", err)


def edition(place: Place) -> None:
    source = place.write("edition/whole.proto", EDITION)
    descriptors = place.compiled("edition.binpb", source.parent, source.name)
    agree(place, "edition", {"part": {"n": 1}, "zero": 0, "list": [1, 2]}, descriptors, "e.Whole", descriptors)


def split(schema: Any, parts: list[Any]) -> Any:
    """`schema` with each named type that is the type of a field replaced by its name. The definitions go to `parts`."""
    fields = []
    for field in schema["fields"]:
        kind = field["type"]
        if isinstance(kind, dict) and kind["type"] in ("record", "enum", "fixed"):
            parts.append(split(kind, parts) if kind["type"] == "record" else kind)
            kind = kind["name"]
        fields.append({**field, "type": kind})
    return {**schema, "fields": fields}


def generated_avro(place: Place, seed: int) -> None:
    generator = Generator(Random(seed))
    kind = generator.avro_record([generator.avro(3) for _ in range(20)])
    values = [kind.make() for _ in range(25)]
    parts: list[Any] = []
    flags = ("--schema", place.write(f"avro-{seed}/main.avsc", json.dumps(split(kind.schema, parts))), "--union-branches")
    for number, part in enumerate(parts):
        place.write(f"avro-{seed}/{number}.avsc", json.dumps(part))
    named = [value.named for value in values]
    ours = place.encoded(f"ours-{seed}", named, *flags)
    theirs = place.python.avro_rewrite(schema=kind.schema, records=ours)
    expect_each("what fastavro reads", theirs["values"], [value.read for value in values])
    expect_each("klamm's own records", [*map(exact, place.klamm("consume", f"ours-{seed}", "-e", *flags))], [*map(exact, named)])
    # fastavro chooses the branches of unions itself, so its records are compared by what it reads from them.
    printed = place.decoded(f"theirs-{seed}", theirs["records"], *flags)
    expect("the number of fastavro's records", len(printed), len(values))
    # It may move an integer into a branch for a time of day, which klamm then reads, and rightly refuses to write.
    impossible = place.python.avro_impossible_times(schema=kind.schema, records=theirs["records"])["positions"]
    printed, records = ([it for at, it in enumerate(items) if at not in impossible] for items in (printed, theirs["records"]))
    if not records:
        return
    again = place.python.avro_rewrite(schema=kind.schema, records=place.encoded(f"again-{seed}", printed, *flags))
    expect_each("fastavro's records", again["values"], place.python.avro_rewrite(schema=kind.schema, records=records)["values"])


def primitives(place: Place) -> None:
    for kind, line in {"bytes": '"\\u0000a"', "string": '"ä"', "long": "-1"}.items():
        schema = place.write(f"{kind}.avsc", json.dumps(kind))
        ours = place.encoded(f"ours-{kind}", [line], "--schema", schema)
        expect(f"fastavro's {kind}", place.python.avro_rewrite(schema=kind, records=ours)["records"], ours)
        expect(f"klamm's {kind}", place.klamm("consume", f"ours-{kind}", "-e", "--schema", schema), [line])


def cases(world: World, book: Book) -> None:
    python = output_of(HERE / "peers/clients", "codecs")
    place = Place(world.folder / "schema-files", world.once("plain codecs", lambda: Driver([python, "-B", HERE / "drivers/schemas/plain_codecs.py"])))
    book.case("a project with imports, options, a group and an Any", project, place)
    book.case("an edition in a descriptor set", edition, place)
    book.case("Avro schemas that are one word", primitives, place)
    first = int(os.environ.get("KLAMM_SEED") or (world.sample or Random(os.environ.get("SEED"))).randrange(1 << 32))
    for seed in range(first, first + (4 if world.sample else 40)):
        book.case(f"Protobuf values of seed {seed}", generated_protobuf, place, seed)
        book.case(f"Avro values of seed {seed}", generated_avro, place, seed)
