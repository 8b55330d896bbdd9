"""Random Avro and JSON schemas, and random values of them.

Drivers report what they read in a neutral form: a floating-point number as the bytes of its double, bytes as a list, a decimal as
the digits of its unscaled value, a date in days, and a time in microseconds.
"""

import itertools
import json
import math
import struct
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from random import Random
from typing import Any

DAY = 86_400
# Python's dates lie between the years 1 and 9999.
DAYS = (-719_000, 2_932_000)
# By logical type: the underlying type, the range, and the factor to the neutral form.
TIMES = {
    "date": ("int", DAYS, 1),
    "time-millis": ("int", (0, DAY * 10**3 - 1), 1000),
    "time-micros": ("long", (0, DAY * 10**6 - 1), 1),
    **{f"{local}timestamp-{unit}": ("long", (DAYS[0] * DAY * count, DAYS[1] * DAY * count), 10**6 // count)
       for local in ("", "local-") for unit, count in (("millis", 10**3), ("micros", 10**6))},
}


@dataclass
class Value:
    plain: str  # As `consume` prints it.
    named: str  # As `consume --union-branches` prints it.
    read: Any  # The neutral form.
    indexed: Any  # The neutral form, with the index of each union's branch.


@dataclass
class Type:
    schema: Any
    name: str
    make: Callable[[], Value]


def leaf(text: str, read: Any) -> Value:
    return Value(text, text, read, read)


def same(value: Any) -> Value:
    return leaf(json.dumps(value), value)


def array(items: list[Value]) -> Value:
    return Value(f"[{','.join(it.plain for it in items)}]", f"[{','.join(it.named for it in items)}]",
                 [it.read for it in items], [it.indexed for it in items])


def members(parts: dict[str, Value]) -> Value:
    plain, named = ("{" + ",".join(f"{json.dumps(name)}:{getattr(it, form)}" for name, it in parts.items()) + "}" for form in ("plain", "named"))
    return Value(plain, named, {name: it.read for name, it in parts.items()}, {name: it.indexed for name, it in parts.items()})


def bits(number: float) -> list[int]:
    return list(struct.pack(">d", number))


def point(unscaled: int, scale: int) -> str:
    return f"{Decimal(f'{unscaled}e-{scale}'):f}"


class Generator:
    def __init__(self, random: Random) -> None:
        self.random = random
        self.numbers = itertools.count()

    def between(self, low: int, high: int) -> int:
        """Often at an end of the range, or small."""
        return self.random.choice([low, high, max(low, min(high, self.random.randint(-130, 130))), *[self.random.randint(low, high)] * 2])

    def text(self) -> str:
        words = ["", "string", "NaN", "1.50", "a\"\\\n\0\x1f", "ü🦀\u2028"]
        return self.random.choice(words) + self.random.choice(["", *words])

    def some(self, make: Callable[[], Value]) -> list[Value]:
        return [make() for _ in range(self.random.randrange(4))]

    def binary(self, size: int) -> Value:
        data = self.random.randbytes(size)
        return leaf(json.dumps(data.decode("latin-1")), list(data))

    def floating(self, is_double: bool) -> Value:
        if self.random.random() < 0.1:
            word = self.random.choice(["NaN", "Infinity", "-Infinity"])
            return leaf(f'"{word}"', word if word == "NaN" else bits(float(word)))
        if not is_double:
            # A float keeps any six digits.
            text = f"{self.between(-999_999, 999_999)}e{self.random.randint(-37, 32)}"
            return leaf(text, bits(struct.unpack("f", struct.pack("f", float(text)))[0]))
        number = self.random.choice([-0.0, 0.1, 5e-324, *struct.unpack("3d", self.random.randbytes(24))])
        return leaf(repr(number), bits(number)) if math.isfinite(number) else self.floating(True)

    def decimal(self, base: dict[str, Any], name: str, digits_max: int) -> Type:
        precision = self.random.randint(1, digits_max)
        scale = self.random.randint(0, precision)

        def make() -> Value:
            unscaled = self.between(1 - 10**precision, 10**precision - 1)
            return leaf(f'"{point(unscaled, scale)}"', str(unscaled))
        return Type({**base, "logicalType": "decimal", "precision": precision, "scale": scale}, name, make)

    def time(self) -> Type:
        logical, (base, limits, factor) = self.random.choice(list(TIMES.items()))

        def make() -> Value:
            count = self.between(*limits)
            return leaf(str(count), count * factor)
        return Type({"type": base, "logicalType": logical}, base, make)

    def avro_leaf(self) -> Type:
        random, name = self.random, f"space.T{next(self.numbers)}"
        primitives: dict[str, Callable[[], Value]] = {
            "null": lambda: same(None),
            "boolean": lambda: same(random.random() < 0.5),
            "int": lambda: same(self.between(-2**31, 2**31 - 1)),
            "long": lambda: same(self.between(-2**63, 2**63 - 1)),
            "float": lambda: self.floating(False),
            "double": lambda: self.floating(True),
            "string": lambda: same(self.text()),
            "bytes": lambda: self.binary(random.randrange(5)),
        }
        return random.choice([
            *(Type(word, word, make) for word, make in primitives.items()),
            Type({"type": "enum", "name": name, "symbols": ["A", "NaN"]}, name, lambda: same(random.choice(["A", "NaN"]))),
            Type({"type": "fixed", "name": name, "size": 3}, name, lambda: self.binary(3)),
            Type({"type": "string", "logicalType": "uuid"}, "string", lambda: same(str(uuid.UUID(int=random.getrandbits(128))))),
            self.decimal({"type": "bytes"}, "bytes", 100),
            self.decimal({"type": "fixed", "name": name, "size": 32}, name, 76),
            self.time(),
        ])

    def avro_record(self, fields: list[Type]) -> Type:
        name = f"space.T{next(self.numbers)}"
        schema = {"type": "record", "name": name, "fields": [{"name": f"f{at}", "type": it.schema} for at, it in enumerate(fields)]}
        return Type(schema, name, lambda: members({f"f{at}": it.make() for at, it in enumerate(fields)}))

    def avro_union(self, depth: int) -> Type:
        candidates = [self.avro(depth - 1) for _ in range(self.random.randint(2, 6))]
        branches = list({it.name: it for it in candidates if it.name != "union"}.values()) or [self.avro_leaf()]

        def make() -> Value:
            index = self.random.randrange(len(branches))
            name, value = branches[index].name, branches[index].make()
            named = value.named if name == "null" else f'{{"{name}":{value.named}}}'
            return Value(value.plain, named, value.read, {"branch": index, "value": value.indexed})
        return Type([it.schema for it in branches], "union", make)

    def avro(self, depth: int) -> Type:
        kind = self.random.choice(["leaf", "leaf", "leaf", "array", "map", "record", "union", "union"]) if depth else "leaf"
        if kind == "leaf":
            return self.avro_leaf()
        if kind == "union":
            return self.avro_union(depth)
        if kind == "record":
            return self.avro_record([self.avro(depth - 1) for _ in range(self.random.randint(1, 2))])
        inner = self.avro(depth - 1)
        if kind == "array":
            return Type({"type": kind, "items": inner.schema}, kind, lambda: array(self.some(inner.make)))
        return Type({"type": kind, "values": inner.schema}, kind, lambda: members({self.text(): it for it in self.some(inner.make)}))

    def json_number(self) -> Value:
        text = point(self.between(-10**30, 10**30), self.random.randint(1, 30)) + self.random.choice(["", "e-7", "E+20"])
        return leaf(text, bits(float(text)))

    def json_object(self, fields: list[Type]) -> Type:
        schema = {"type": "object", "properties": {f"f{at}": it.schema for at, it in enumerate(fields)}, "additionalProperties": False}
        return Type(schema, "object", lambda: members({f"f{at}": it.make() for at, it in enumerate(fields) if self.random.random() < 0.9}))

    def json_schema(self, depth: int) -> Type:
        leaves: dict[str, Callable[[], Value]] = {
            "null": lambda: same(None),
            "boolean": lambda: same(self.random.random() < 0.5),
            "integer": lambda: same(self.between(-2**63, 2**64 - 1)),
            "number": self.json_number,
            "string": lambda: same(self.text()),
        }
        kind = self.random.choice([*leaves, *(["array", "object", "anyOf"] if depth else [])])
        if kind in leaves:
            return Type({"type": kind}, kind, leaves[kind])
        parts = [self.json_schema(depth - 1) for _ in range(3)]
        if kind == "array":
            return Type({"type": kind, "items": parts[0].schema}, kind, lambda: array(self.some(parts[0].make)))
        if kind == "anyOf":
            return Type({kind: [it.schema for it in parts]}, kind, lambda: self.random.choice(parts).make())
        return self.json_object(parts)
