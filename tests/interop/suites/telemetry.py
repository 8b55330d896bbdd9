"""Client metrics (KIP-714): Kafka's own tool subscribes to them, stock clients push them, and the broker's page shows them."""

import re
import subprocess
import urllib.request
from typing import Any

from harness import KAFKA, PEERS_HOME, Book, World, expect, expect_in, free_ports, wait_until

PREFIX = "org.apache.kafka.producer."
CREATED = "org_apache_kafka_producer_connection_creation_total"


def subscribe(world: World, broker: Any) -> None:
    def tool(*args: Any) -> str:
        return world.tools().out("client-metrics", "--bootstrap-server", broker.bootstrap, *args)

    tool("--alter", "--name", "producers", "--metrics", PREFIX, "--interval", 100, "--match", "client_id=told-.*")
    expect("subscriptions", tool("--list").split(), ["producers"])
    expect_in("the interval", "interval.ms=100", tool("--describe", "--name", "producers"))
    code, out, err = world.tools().run("client-metrics", "--bootstrap-server", broker.bootstrap, "--alter", "--name", "wrong",
                                       "--match", "user=anna")
    expect("a wrong subscription is refused", code != 0 and "selected by one of" in out + err, True)


def pushers(address: str) -> set[str]:
    """The clients whose connections the page counts."""
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
        page = answer.read().decode()
    return set(re.findall(rf'^{CREATED}\{{client_id="([^"]*)",client_instance_id="[^"]+".*\}} [1-9]', page, re.MULTILINE))


def java(world: World, broker: Any, address: str) -> None:
    """Java's producer does not wait for its subscription or for a push when it closes, so its input stays open until one is seen."""
    args = ["console-producer", "--bootstrap-server", broker.bootstrap, "--topic", "orders", "--command-property"]
    world.tools().out(*args, "client.id=not-told", given="one\ntwo\n")
    with subprocess.Popen([KAFKA, "tool", *args, "client.id=told-java"], stdin=subprocess.PIPE, bufsize=0) as producer:
        assert producer.stdin, "stdin is a pipe"
        producer.stdin.write(b"one\ntwo\n")
        wait_until("the producer's metrics are shown", lambda: "told-java" in pushers(address), 90)
    expect("the producer's exit code", producer.returncode, 0)
    expect_in("the metrics outlast the producer", "told-java", pushers(address))
    expect("nobody else was asked", "not-told" in pushers(address), False)


# It lives until its metrics are seen.
PRODUCER = """
import sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "client.id": "told-librdkafka"})
producer.produce("orders", "one")
producer.flush()
sys.stdin.read()
"""


def librdkafka(broker: Any, address: str) -> None:
    command = [str(PEERS_HOME / "python/bin/python"), "-c", PRODUCER, broker.bootstrap]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as producer:
        try:
            wait_until("the producer's metrics are shown", lambda: "told-librdkafka" in pushers(address))
        finally:
            producer.kill()


def cases(world: World, book: Book) -> None:
    address = f"127.0.0.1:{free_ports()}"
    broker = world.broker("klamm", "telemetry", ["--metrics", address])
    book.case("Kafka's tool subscribes", subscribe, world, broker)
    book.case("Java's producer pushes what it is asked for", java, world, broker, address)
    book.case("librdkafka's producer pushes what it is asked for", librdkafka, broker, address)
