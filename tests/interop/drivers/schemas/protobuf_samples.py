"""Random Protobuf files, and random messages of them."""

import base64
import json
import math
import random
import struct
from typing import Any

from google.protobuf import duration_pb2, json_format, struct_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

INTEGERS = {"int32": (-2**31, 2**31), "sint32": (-2**31, 2**31), "sfixed32": (-2**31, 2**31), "uint32": (0, 2**32), "fixed32": (0, 2**32),
            "int64": (-2**63, 2**63), "sint64": (-2**63, 2**63), "sfixed64": (-2**63, 2**63), "uint64": (0, 2**64), "fixed64": (0, 2**64)}
KEYS = [*INTEGERS, "bool", "string"]
SCALARS = [*KEYS, "bytes", "float", "double"]
WELL_KNOWN = [f".google.protobuf.{name}" for name in ("Timestamp", "Duration", "Struct", "Int64Value", "FloatValue")]
IMPORTS = [duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2]
ENUM = ".shop.Color"
MESSAGES = [".shop.A", ".shop.A.B", ".shop.A.C", ".shop.A.C.D", ".shop.E"]


class Sample:
    """A file, both as a source and as the descriptor that protoc would make of it."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.is_proto3 = self.random.random() < 0.7
        # By message: the name, the label, the type of the keys and the type of each field.
        self.fields: dict[str, list[tuple[str, str, str, str]]] = {}
        syntax = "proto3" if self.is_proto3 else "proto2"
        file = FileDescriptorProto(name="shop.proto", package="shop", syntax=syntax, dependency=[one.DESCRIPTOR.name for one in IMPORTS])
        color = file.enum_type.add(name="Color")
        for name, number in (("NONE", 0), ("RED", 1), ("BELOW", -5)):
            color.value.add(name=name, number=number)
        self.source = f'syntax = "{syntax}"; package shop; enum Color {{ NONE = 0; RED = 1; BELOW = -5; }}'
        self.source += "".join(f'import "{name}";' for name in file.dependency) + self.declare(".shop", file.message_type)
        pool = DescriptorPool()
        for one in IMPORTS:
            pool.AddSerializedFile(one.DESCRIPTOR.serialized_pb)
        pool.AddSerializedFile(file.SerializeToString())
        self.name = self.random.choice(MESSAGES)
        self.type = GetMessageClass(pool.FindMessageTypeByName(self.name[1:]))
        self.values = [self.message(self.name, 0) for _ in range(12)]

    def declare(self, scope: str, into: Any) -> str:
        source = ""
        for full in (name for name in MESSAGES if name.rpartition(".")[0] == scope):
            message = into.add(name=full.rpartition(".")[2])
            message.oneof_decl.add(name="choice")
            self.fields[full] = []
            numbers = sorted(self.random.sample([*range(1, 20), 2047, 2048, 2**29 - 1], 8))
            chosen = "".join(self.field(full, message, number, "oneof") for number in numbers[:2])
            labels = ["repeated", "map", "optional", "" if self.is_proto3 else "required"]
            alone = "".join(self.field(full, message, number, self.random.choice(labels)) for number in numbers[2:])
            source += f"message {message.name} {{ oneof choice {{ {chosen} }} {alone} {self.declare(full, message.nested_type)} }}"
        return source

    def field(self, scope: str, message: Any, number: int, label: str) -> str:
        kind = self.random.choice([*SCALARS, ENUM] + ([] if label == "required" else MESSAGES + WELL_KNOWN))
        name, key = f"f_{number}", self.random.choice(KEYS) if label == "map" else ""
        self.fields[scope].append((f"f{number}", label, key, kind))
        if key:
            entry = message.nested_type.add(name=f"F{number}Entry", options={"map_entry": True})
            describe(entry, "key", 1, key)
            describe(entry, "value", 2, kind)
        field = describe(message, name, number, f"{scope}.F{number}Entry" if key else kind)
        if label in ("repeated", "map", "required"):
            field.label = field.LABEL_REQUIRED if label == "required" else field.LABEL_REPEATED
        elif label == "oneof":
            field.oneof_index = 0
        elif label == "optional" and self.is_proto3:
            field.oneof_index, field.proto3_optional = len(message.oneof_decl), True
            message.oneof_decl.add(name=f"_{name}")
        return f"map<{key}, {kind}> {name} = {number};" if key else f"{label.replace('oneof', '')} {kind} {name} = {number};"

    def message(self, name: str, depth: int) -> dict[str, Any]:
        value: dict[str, Any] = {}
        chosen = self.random.randrange(3)
        for at, (field, label, key, kind) in enumerate(self.fields[name]):
            may_nest = depth < 2 or kind not in MESSAGES
            count = self.random.randrange(4) if may_nest else 0
            if label == "map":
                value[field] = {key_text(self.value(key, depth)): self.value(kind, depth) for _ in range(count)}
            elif label == "repeated":
                value[field] = [self.value(kind, depth) for _ in range(count)]
            elif label == "required" or (not label and kind in [*SCALARS, ENUM]) or (count and (label != "oneof" or at == chosen)):
                value[field] = self.value(kind, depth)
        return value

    def value(self, kind: str, depth: int) -> Any:
        choose, kind = self.random.choice, {WELL_KNOWN[3]: "int64", WELL_KNOWN[4]: "float"}.get(kind, kind)
        if kind in INTEGERS:
            low, high = INTEGERS[kind]
            return choose([0, low, high - 1, self.random.randrange(low, high)])
        if kind in ("float", "double"):
            return choose([0.0, 0.1, "NaN", "-Infinity", *[self.float("f" if kind == "float" else "d")] * 4])
        if kind in MESSAGES:
            return self.message(kind, depth + 1)
        text = "".join(choose('a"\\\n\0ü🦀') for _ in range(self.random.randrange(5)))
        nanos = f"{self.random.randrange(10**8):08}1"
        return {"string": text, "bool": choose([True, False]), "bytes": base64.b64encode(self.random.randbytes(len(text))).decode(),
                ENUM: choose(["NONE", "RED", "BELOW", 77 if self.is_proto3 else "RED"]),
                WELL_KNOWN[0]: f"{choose(['0001', '1969', '2026', '9999'])}-12-31T23:59:59.{nanos}Z",
                WELL_KNOWN[1]: f"{choose(['-0', '0', '315576000000', '-7'])}.{nanos}s",
                WELL_KNOWN[2]: {text: [None, True, self.float("d"), {"a": text}]}}[kind]

    def float(self, code: str) -> Any:
        """Any finite number of the type, with the fewest digits that identify it."""
        bits = self.random.randbytes(struct.calcsize(code))
        number = struct.unpack(code, bits)[0]
        if not math.isfinite(number) or (code == "f" and abs(number) > 3e38):
            return -0.0
        return next(short for digits in range(1, 18) if struct.pack(code, short := float(f"{number:.{digits}g}")) == bits)

    def messages(self) -> list[Any]:
        return [json_format.ParseDict(value, self.type()) for value in self.values]


def key_text(key: Any) -> str:
    return key if isinstance(key, str) else json.dumps(key)


def describe(message: Any, name: str, number: int, kind: str) -> Any:
    field = message.field.add(name=name, number=number, label=FieldDescriptorProto.LABEL_OPTIONAL)
    if kind in SCALARS:
        field.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
    else:
        field.type, field.type_name = field.TYPE_ENUM if kind == ENUM else field.TYPE_MESSAGE, kind
    return field
