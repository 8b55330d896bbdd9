"""Reads records with confluent-kafka's deserializers: a line of JSON in, a line of JSON out. See harness.py, class Driver, and
generated_values.py for the form of the values.

    values.py URL
"""

import json
import sys
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from neutral_values import neutral


def decode(client: Any, topic: str, language: str, records: list[list[int]]) -> list[Any]:
    deserialize = (AvroDeserializer if language == "AVRO" else JSONDeserializer)(schema_registry_client=client, schema_str=None)
    return [neutral(deserialize(bytes(record), SerializationContext(topic, MessageField.VALUE))) for record in records]


def main() -> None:
    client = SchemaRegistryClient({"url": sys.argv[1]})
    for line in sys.stdin:
        request = json.loads(line)
        answer: dict[str, Any]
        try:
            answer = {"values": decode(client, request["topic"], request["language"], request["records"])}
        except Exception as error:  # noqa: BLE001 whatever a client raises is its answer
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


main()
