"""confluent-kafka's serializers for the messages of protobuf_samples.py. See harness.py, class Driver.

    protobuf_values.py URL

    generate   a file from a seed: its source, the name of a message, and values of it as klamm prints them
    serialize  those values as records of a topic; the serializer registers the file's descriptor
    compare    checks that the deserializer reads those values from records
"""

import base64
import json
import sys
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from protobuf_samples import Sample


def answer(url: str, op: str, seed: int, topic: str = "", records: tuple[str, ...] = ()) -> dict[str, Any]:
    sample, context = Sample(seed), SerializationContext(topic, MessageField.VALUE)
    if op == "generate":
        return {"source": sample.source, "message": sample.name[1:], "lines": [json.dumps(value) for value in sample.values]}
    client = SchemaRegistryClient({"url": url})
    if op == "serialize":
        serializer = ProtobufSerializer(sample.type, client)
        return {"records": [base64.b64encode(serializer(message, context)).decode() for message in sample.messages()]}
    deserializer = ProtobufDeserializer(sample.type, {}, client)
    for record, message in zip(records, sample.messages(), strict=True):
        read = deserializer(base64.b64decode(record), context)
        if read.SerializeToString(deterministic=True) != message.SerializeToString(deterministic=True):
            raise ValueError(f"read {read}, not {message}")
    return {}


def main() -> None:
    for line in sys.stdin:
        try:
            result = answer(sys.argv[1], **json.loads(line))
        except Exception as error:  # noqa: BLE001 whatever a client raises is its answer
            result = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(result), flush=True)


main()
