"""Python's protobuf, protoc and fastavro on records without a schema ID. See harness.py, class Driver. Records are in hex.

    protobuf_sample    a file from a seed: its source, the name of a message, values of it as klamm prints them, and their records
    protobuf_compare   checks that records have those values
    compile            runs protoc
    protobuf_convert   by a descriptor set, the records of JSON values, and the JSON values of records
    avro_rewrite       reads records, and writes their values again
    avro_impossible_times   the positions of the records with a time of day that lies outside a day
"""

import io
import json
import sys
from importlib.resources import files
from pathlib import Path
from typing import Any
from unittest.mock import patch

import fastavro
from google.protobuf import json_format
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from grpc_tools import protoc
from neutral_values import neutral
from protobuf_samples import Sample


def protobuf_sample(seed: int) -> dict[str, Any]:
    sample = Sample(seed)
    return {"source": sample.source, "message": sample.name[1:], "lines": [json.dumps(value) for value in sample.values],
            "records": [message.SerializeToString().hex() for message in sample.messages()]}


def protobuf_compare(seed: int, records: list[str]) -> dict[str, Any]:
    sample = Sample(seed)
    for record, message in zip(records, sample.messages(), strict=True):
        read = sample.type.FromString(bytes.fromhex(record))
        if read.SerializeToString(deterministic=True) != message.SerializeToString(deterministic=True):
            raise ValueError(f"read {read}, not {message}")
    return {}


def compile_files(arguments: list[str]) -> dict[str, Any]:
    if protoc.main(["protoc", f"-I{files('grpc_tools') / '_proto'}", *arguments]) != 0:
        raise ValueError(f"protoc {arguments} has failed")
    return {}


def protobuf_convert(descriptors: str, message: str, values: list[Any], records: list[str]) -> dict[str, Any]:
    pool = DescriptorPool()
    for file in FileDescriptorSet.FromString(Path(descriptors).read_bytes()).file:
        pool.Add(file)
    kind = GetMessageClass(pool.FindMessageTypeByName(message))
    read = [kind.FromString(bytes.fromhex(record)) for record in records]
    return {"records": [json_format.ParseDict(value, kind(), descriptor_pool=pool).SerializeToString().hex() for value in values],
            "values": [json_format.MessageToDict(one, descriptor_pool=pool) for one in read]}


def avro_rewrite(schema: Any, records: list[str]) -> dict[str, Any]:
    parsed = fastavro.parse_schema(schema)
    values, written = [], []
    for record in records:
        values.append(neutral(fastavro.schemaless_reader(io.BytesIO(bytes.fromhex(record)), parsed, None)))
        out = io.BytesIO()
        named = fastavro.schemaless_reader(io.BytesIO(bytes.fromhex(record)), parsed, None, return_named_type=True)
        fastavro.schemaless_writer(out, parsed, named)
        written.append(out.getvalue().hex())
    return {"values": values, "records": written}


def avro_impossible_times(schema: Any, records: list[str]) -> dict[str, Any]:
    parsed = fastavro.parse_schema(schema)

    def is_impossible(record: str) -> bool:
        days: list[int] = []
        readers = {"int-time-millis": lambda count, *_: days.append(count // 86_400_000),
                   "long-time-micros": lambda count, *_: days.append(count // 86_400_000_000)}
        with patch.dict(fastavro.read.LOGICAL_READERS, readers, clear=True):
            fastavro.schemaless_reader(io.BytesIO(bytes.fromhex(record)), parsed, None)
        return any(days)
    return {"positions": [at for at, record in enumerate(records) if is_impossible(record)]}


OPERATIONS: dict[str, Any] = {"protobuf_sample": protobuf_sample, "protobuf_compare": protobuf_compare, "compile": compile_files,
                              "protobuf_convert": protobuf_convert, "avro_rewrite": avro_rewrite,
                              "avro_impossible_times": avro_impossible_times}


def main() -> None:
    for line in sys.stdin:
        request = json.loads(line)
        try:
            answer = OPERATIONS[request.pop("op")](**request)
        except Exception as error:  # noqa: BLE001 whatever a library raises is its answer
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


main()
