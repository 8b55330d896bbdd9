"""Clients of schema registries that are not ours: each registers a schema, writes records with it, and goes on with a newer schema.
Then each reads what all others wrote. Records go through the broker by the Kafka client of the same language."""

import itertools
import json
import os
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

from harness import HERE, PEERS_HOME, Book, Driver, DriverError, Mismatch, World, expect, expect_in, klamm_out
from registries import LANGUAGES, Registry, start

# By name: the Kafka clients that write and read for it, the languages that it knows, and its words for a schema that is incompatible.
CLIENTS: dict[str, tuple[str, str, tuple[str, ...], str]] = {
    "confluent-kafka": ("confluent", "confluent", ("AVRO", "PROTOBUF", "JSON"), "409"),
    "schema-registry-client": ("kafka-python", "kafka-python", ("AVRO", "JSON"), "Incompatible"),
    "kafkajs": ("kafkajs", "platformatic", ("AVRO", "PROTOBUF", "JSON"), "incompatible"),
    "confluentinc": ("kafkajs", "platformatic", ("AVRO", "PROTOBUF", "JSON"), "incompatible"),
    "franz": ("franz", "franz", ("AVRO", "PROTOBUF", "JSON"), "incompatible"),
    "spring": ("java", "java", ("AVRO",), "409"),
    "apicurio": ("java", "java", ("AVRO", "PROTOBUF", "JSON"), "incompatible"),
}
# It does not write which message of the schema a record is: only it reads that.
NO_MESSAGE_INDEX = "kafkajs-PROTOBUF"
# With the schema that is refused.
REFUSED = {"AVRO": {"id": 4, "note": "", "price": 1}, "PROTOBUF": {"id": "four", "note": ""}, "JSON": {"id": True, "note": ""}}
# confluent-kafka takes no Avro of less than 6 bytes for what it has written itself.
OLD = [{"id": 1, "note": "the first"}, {"id": 2, "note": "ü 🦀"}]
NEW = [{"id": 3, "note": "three", "currency": "CHF"}]


def make(world: World, peers: Path, client: str, url: str) -> Driver:
    drivers = HERE / "drivers/schemas"
    if client == "franz":
        binary = PEERS_HOME / "go-schemas"
        done = subprocess.run(["go", "build", "-o", binary, "."], cwd=drivers, capture_output=True, text=True)
        if done.returncode != 0:
            raise DriverError(f"go build: {done.stderr}")
        command: list[str | Path] = [binary, url]
    elif client == "spring":
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{peers}/java/*", drivers / "SchemaClient.java", url]
    elif client == "apicurio":
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{peers}/apicurio/*:{world.folder}", drivers / "ApicurioClient.java",
                   url, world.folder]
    elif client in ("kafkajs", "confluentinc"):
        command = ["node", drivers / "clients.mjs", client, url]
    else:
        command = [peers / "python/bin/python", drivers / "clients.py", client, url]
    return Driver(command, env={**os.environ, "NODE_HOME": str(peers / "node")})


def write(world: World, bootstrap: str, client: str, driver: Driver, language: str, **more: Any) -> str:
    """Both schemas, each with its records. The topic has them then, and refuses a third schema."""
    topic = f"{client}-{language}{''.join(f'-{key}' for key in more)}"
    old, new, incompatible = LANGUAGES[language]
    records = []
    for schema, values in ((old, OLD), (new, NEW)):
        records += driver.encode(topic=topic, language=language, schema=schema, values=values, **more)["records"]
    sent = [{"partition": 0, "timestamp": None, "key": None, **record} for record in records]
    world.client(CLIENTS[client][0], bootstrap).produce(topic=topic, records=sent, codec="none", idempotent=False)
    try:
        driver.encode(topic=topic, language=language, schema=incompatible, values=[REFUSED[language]])
    except DriverError as error:
        expect_in("its error", CLIENTS[client][3].lower(), str(error).lower())
        return topic
    raise Mismatch("an incompatible schema was registered")


def read(world: World, bootstrap: str, client: str, driver: Driver, language: str, topics: list[str], **more: Any) -> None:
    for topic in topics:
        arrived = world.client(CLIENTS[client][1], bootstrap).consume(topic=topic, partition=0, count=len(OLD + NEW))["records"]
        values = driver.decode(topic=topic, language=language, schema=LANGUAGES[language][1], records=arrived, **more)["values"]
        # What the writer did not know is left out, or empty.
        known = [{name: part for name, part in value.items() if part != ""} for value in values]
        expect(f"what {topic} has", known, OLD + NEW)


def by_name(world: World, bootstrap: str, driver: Driver, url: str) -> None:
    """Apicurio's own way to say which message a record is."""
    topic = write(world, bootstrap, "apicurio", driver, "PROTOBUF", by_name=True)
    read(world, bootstrap, "apicurio", driver, "PROTOBUF", [topic], by_name=True)
    lines = klamm_out("consume", topic, "-e", "-b", bootstrap, "--schemas", url).splitlines()
    expect("what klamm reads", [json.loads(line) for line in lines], OLD + NEW)


def registered(registry: Registry, topics: list[str]) -> None:
    """The same schemas came from all clients, so that there is one id for each."""
    for language in LANGUAGES:
        for version in (1, 2):
            ids = {registry.get(f"/subjects/{topic}-value/versions/{version}")["id"] for topic in topics if topic.endswith(language)}
            expect(f"ids of version {version} in {language}", len(ids), 1)


def cases(world: World, book: Book) -> None:
    installed = subprocess.run([HERE / "peers/clients", "schemas"], capture_output=True, text=True)
    if installed.returncode != 0:
        raise Mismatch(f"peers/clients schemas: {installed.stderr}")
    bootstrap = world.shared().bootstrap
    registry = start(world, "clients", "-b", bootstrap)
    drivers = {client: world.once(f"schemas by {client}", partial(make, world, Path(installed.stdout.strip()), client, registry.url))
               for client in CLIENTS if world.has(client)}
    written: dict[str, list[str]] = {language: [] for language in LANGUAGES}
    for client, driver in drivers.items():
        for language in CLIENTS[client][2]:
            topic = book.case(f"{client} registers {language} and writes", write, world, bootstrap, client, driver, language)
            written[language] += [topic] if topic else []
    book.case("a schema has one id, whoever registers it", registered, registry, [*itertools.chain(*written.values())])
    for language in ("AVRO", "PROTOBUF", "JSON"):
        if "confluent-kafka" in drivers:
            topic = book.case(f"confluent-kafka writes {language} with ids in headers", write, world, bootstrap, "confluent-kafka",
                              drivers["confluent-kafka"], language, in_headers=True)
            for client in ("confluent-kafka", "confluentinc") if topic else ():
                book.case(f"{client} reads {language} with ids in headers", read, world, bootstrap, client, drivers[client], language, [topic])
    for client, driver in drivers.items():
        for language in CLIENTS[client][2]:
            if (client, language) == ("apicurio", "PROTOBUF"):
                # Its deserializer skips indexes: without a name in the record it needs a generated class.
                book.case("apicurio and klamm read PROTOBUF with names of messages", by_name, world, bootstrap, driver, registry.url)
                continue
            topics = [topic for topic in written[language] if topic != NO_MESSAGE_INDEX or client == "kafkajs"]
            book.case(f"{client} reads {language} of all", read, world, bootstrap, client, driver, language, topics)
