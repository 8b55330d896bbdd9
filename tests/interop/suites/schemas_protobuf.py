"""Generated Protobuf files and values: `produce` and `consume` return each value exactly, and agree with confluent-kafka on its bytes."""

import json
import subprocess
from pathlib import Path

from harness import HERE, Book, Driver, Mismatch, World, expect, klamm_out
from registries import Registry, start


def exactly(lines: list[str]) -> list[str]:
    """Tells 1 from 1.0, and 0.0 from -0.0."""
    return [json.dumps(json.loads(line), sort_keys=True) for line in lines]


def agree(world: World, bootstrap: str, registry: Registry, driver: Driver, seed: int) -> None:
    sample, topic = driver.generate(seed=seed), f"protobuf-{seed}"
    where, client, count = ("-b", bootstrap, "--schemas", registry.url), world.client("confluent", bootstrap), len(sample["lines"])
    registry.register(f"source-{seed}", sample["source"], "PROTOBUF")
    klamm_out("produce", topic, *where, "--schema", f"source-{seed}", "--message", sample["message"], given="\n".join(sample["lines"]))
    written = client.consume(topic=topic, partition=0, count=count)["records"]
    driver.compare(seed=seed, topic=topic, records=[record["value"] for record in written])
    theirs = [{"partition": 0, "timestamp": None, "key": None, "headers": [], "value": value}
              for value in driver.serialize(seed=seed, topic=topic)["records"]]
    client.produce(topic=topic, records=theirs, codec="none", idempotent=False)
    printed = klamm_out("consume", topic, "-e", *where).decode().split("\n")[:-1]
    expect("the values of klamm's records, then of Python's", exactly(printed), exactly(sample["lines"]) * 2)


def cases(world: World, book: Book) -> None:
    installed = subprocess.run([HERE / "peers/clients", "schemas"], capture_output=True, text=True)
    if installed.returncode != 0:
        raise Mismatch(f"peers/clients schemas: {installed.stderr}")
    bootstrap = world.shared().bootstrap
    registry = start(world, "protobuf", "-b", bootstrap)
    command = [Path(installed.stdout.strip()) / "python/bin/python", "-B", HERE / "drivers/schemas/protobuf_values.py", registry.url]
    driver = world.once("Protobuf values", lambda: Driver(command))
    for seed in world.some(range(60), 10):
        book.case(f"the values of file {seed}", agree, world, bootstrap, registry, driver, seed)
