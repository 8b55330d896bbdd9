"""Client quotas: clients that are not ours keep to their rates and hear of it, and Kafka's own tool sets and shows them.
The same holds for klamm and Apache Kafka."""

import contextlib
import json
import re
import socket
import struct
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from harness import HERE, PEERS_HOME, Book, World, expect, expect_in, klamm_out, wait_until

# Short windows, so that a client is held back soon: one second's worth is free.
WINDOWS = ("--set", "quota.window.num=2", "--set", "quota.window.size.seconds=1", "--set", "controller.quota.window.num=2")
RATE = 400_000
SIZE = 2_000_000
# What comes after the free first second takes its time. A busy machine takes longer.
LEAST_SECONDS = (SIZE - 2 * RATE) / RATE

# Kafka's words for who has quotas, and klamm's.
ENTITIES = {
    "client:app": ("--entity-type", "clients", "--entity-name", "app"),
    "client": ("--entity-type", "clients", "--entity-default"),
    "user:anna": ("--entity-type", "users", "--entity-name", "anna"),
    "user": ("--entity-type", "users", "--entity-default"),
    "user:anna/client:app": ("--entity-type", "users", "--entity-name", "anna", "--entity-type", "clients", "--entity-name", "app"),
    "user:anna/client": ("--entity-type", "users", "--entity-name", "anna", "--entity-type", "clients", "--entity-default"),
    "user/client:app": ("--entity-type", "users", "--entity-default", "--entity-type", "clients", "--entity-name", "app"),
    "user/client": ("--entity-type", "users", "--entity-default", "--entity-type", "clients", "--entity-default"),
    "ip:10.0.0.1": ("--entity-type", "ips", "--entity-name", "10.0.0.1"),
    "ip": ("--entity-type", "ips", "--entity-default"),
}


def configs(world: World, broker: Any, *args: Any) -> str:
    return world.tools().out("configs", "--bootstrap-server", broker.bootstrap, *args)


def described(world: World, broker: Any, words: Sequence[str]) -> str:
    """What the tool shows. Of a user it asks for SCRAM credentials next, which the broker may not know."""
    return world.tools().run("configs", "--bootstrap-server", broker.bootstrap, "--describe", *words)[1]


def limit(world: World, broker: Any, client_id: str, **quotas: float) -> None:
    wanted = ",".join(f"{key}={value}" for key, value in quotas.items())
    configs(world, broker, "--alter", *client(client_id), "--add-config", wanted)
    # Kafka's brokers follow the controller a moment later.
    wait_until("the quota is shown", lambda: "=" in described(world, broker, client(client_id)))


def client(client_id: str) -> tuple[str, ...]:
    return "--entity-type", "clients", "--entity-name", client_id


def metric(out: str, name: str) -> float:
    """The highest value among the metrics of this name."""
    found = re.findall(rf"^\S*:{name}:.*: (\S+)$", out, re.MULTILINE)
    return max((float(value) for value in found if value != "NaN"), default=0)


def system_quota_test_java(world: World, broker: Any) -> None:
    limit(world, broker, "java", producer_byte_rate=RATE, consumer_byte_rate=RATE)
    tools, to = world.tools(), ("--bootstrap-server", broker.bootstrap)
    tools.out("topics", *to, "--create", "--topic", "java", "--partitions", 1)
    began = time.monotonic()
    written = tools.out("producer-perf-test", *to, "--topic", "java", "--num-records", SIZE // 1000, "--record-size", 1000, "--throughput", -1,
                        "--command-property", "client.id=java", "--print-metrics")
    held(time.monotonic() - began, metric(written, "produce-throttle-time-max"))
    began = time.monotonic()
    read = tools.out("consumer-perf-test", *to, "--topic", "java", "--num-records", SIZE // 1000, "--print-metrics",
                     "--command-property", "client.id=java", "--command-property", "max.partition.fetch.bytes=100000")
    held(time.monotonic() - began, metric(read, "fetch-throttle-time-max"))


def system_quota_test_librdkafka(world: World, broker: Any) -> None:
    limit(world, broker, "librdkafka", producer_byte_rate=RATE, consumer_byte_rate=RATE)
    for action in ("produce", "consume"):
        done = subprocess.run([PEERS_HOME / "python/bin/python", HERE / "drivers/throttled_client.py", action, broker.bootstrap,
                               "librdkafka", "librdkafka", str(SIZE)], capture_output=True, text=True, timeout=120)
        expect(f"{action}: {done.stderr}", done.returncode, 0)
        said = json.loads(done.stdout)
        held(said["seconds"], said["throttled_ms"])


def held(seconds: float, throttled_ms: float) -> None:
    expect(f"{seconds:.1f} s are at least {LEAST_SECONDS}", seconds >= LEAST_SECONDS, True)
    expect(f"the client was told of a throttle time: {throttled_ms} ms", throttled_ms > 0, True)


def processor_time(world: World, broker: Any) -> None:
    limit(world, broker, "busy", request_percentage=0.01)
    out = world.tools().out("producer-perf-test", "--bootstrap-server", broker.bootstrap, "--topic", "busy", "--num-records", 60,
                            "--record-size", 1000, "--throughput", -1, "--command-property", "client.id=busy", "--print-metrics")
    throttled_ms = metric(out, "produce-throttle-time-max")
    expect(f"no more than one sample: {throttled_ms} ms", 0 < throttled_ms <= 1000, True)


def topics_beyond_the_rate(world: World, broker: Any) -> None:
    """Kafka's tool does not wait, and says why; klamm's does."""
    # Its clients number themselves, and each client id would have a quota of its own.
    everybody = ENTITIES["user"]
    configs(world, broker, "--alter", *everybody, "--add-config", "controller_mutation_rate=1")
    wait_until("the quota is shown", lambda: "rate=1" in described(world, broker, everybody))
    tools, to = world.tools(), ("--bootstrap-server", broker.bootstrap)
    tools.out("topics", *to, "--create", "--topic", "many", "--partitions", 200)
    for change in [("--create", "--topic", "more", "--partitions", "1"), ("--delete", "--topic", "many")]:
        code, out, err = tools.run("topics", *to, *change)
        expect(f"{change[0]}: exit code", code, 1)
        expect_in(change[0], "quota", out + err)
    configs(world, broker, "--alter", *everybody, "--delete-config", "controller_mutation_rate")
    limit(world, broker, "klamm", controller_mutation_rate=1)
    began = time.monotonic()
    klamm_out("topics", "create", "first", "second", "third", "-p", 4, "-b", broker.bootstrap)
    seconds = time.monotonic() - began
    # Two at once; the second topic waits for two more, and the third for four.
    expect(f"{seconds:.1f} s are at least 5", seconds >= 5, True)


def answered(address: tuple[str, int], source: str, count: int) -> tuple[int, float]:
    """How many of so many connections at once are answered, and when the last one was answered or closed."""
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection(address, 30, (source, 0))) for _ in range(count)]
        answers = 0
        for connection in connections:
            with contextlib.suppress(ConnectionError):
                # ApiVersions 0 of nobody.
                connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
                answers += connection.recv(4) != b""
        return answers, time.monotonic() - began


def connections_beyond_the_rate(world: World, broker: Any) -> None:
    host, port = broker.bootstrap.rsplit(":", 1)
    address = (host, int(port))
    near = ("--entity-type", "ips", "--entity-name", "127.0.0.2")
    configs(world, broker, "--alter", *near, "--add-config", "connection_creation_rate=5")
    wait_until("the rate is shown", lambda: "=5" in described(world, broker, near))
    answers, _ = answered(address, "127.0.0.2", 40)
    expect(f"of 40 connections {answers} are answered", 5 <= answers <= 15, True)
    expect("of another address", answered(address, "127.0.0.3", 40)[0], 40)
    brokers = ("--entity-type", "brokers", "--entity-default")
    configs(world, broker, "--alter", *brokers, "--add-config", "max.connection.creation.rate=10")
    wait_until("the rate of all is shown", lambda: "rate=10" in described(world, broker, brokers))
    answers, seconds = answered(address, "127.0.0.3", 30)
    expect(f"all are answered, but not at once: {seconds:.1f} s", (answers, seconds >= 1), (30, True))
    configs(world, broker, "--alter", *brokers, "--delete-config", "max.connection.creation.rate")


def kafkas_tool_sets_and_shows(world: World, broker: Any) -> None:
    for who, words in ENTITIES.items():
        key = "connection_creation_rate" if who.startswith("ip") else "request_percentage"
        configs(world, broker, "--alter", *words, "--add-config", f"{key}=1000")

        def shown(words: Sequence[str] = words, wanted: str = f"{key}=1000") -> bool:
            return wanted in described(world, broker, words)

        wait_until(f"{who} has its quota", shown)
    listed = klamm_out("quotas", "list", "--json", "-b", broker.bootstrap).decode()
    ours = {row["entity"]: row["value"] for row in map(json.loads, listed.splitlines()) if row["entity"] in ENTITIES}
    expect("klamm quotas list", ours, dict.fromkeys(ENTITIES, 1000))
    for who, words in ENTITIES.items():
        klamm_out("quotas", "unset", who, "-b", broker.bootstrap)

        def removed(words: Sequence[str] = words) -> bool:
            return "=1000" not in described(world, broker, words)

        wait_until(f"{who} has none left", removed)


def kafkas_tool_is_refused(world: World, broker: Any) -> None:
    for words, setting, why in [
        (client("app"), "producer_byte_rate=0", "greater than 0"),
        (client("app"), "connection_creation_rate=5", "connection_creation_rate"),
        (("--entity-type", "ips", "--entity-name", "10.0.0.1"), "producer_byte_rate=5", "producer_byte_rate"),
    ]:
        code, out, err = world.tools().run("configs", "--bootstrap-server", broker.bootstrap, "--alter", *words, "--add-config", setting)
        expect(f"{setting}: exit code", code, 1)
        expect_in(setting, why, out + err)


def cases(world: World, book: Book) -> None:
    broker = world.broker(args=WINDOWS)
    book.case("kafka-configs sets and shows the quotas of everybody", kafkas_tool_sets_and_shows, world, broker)
    book.case("kafka-configs is refused what is no quota", kafkas_tool_is_refused, world, broker)
    book.case("Java's clients keep to their rates", system_quota_test_java, world, broker)
    book.case("librdkafka's clients keep to their rates", system_quota_test_librdkafka, world, broker)
    book.case("a producer is held back for its processor time", processor_time, world, broker)
    book.case("topics beyond controller_mutation_rate wait", topics_beyond_the_rate, world, broker)
    book.case("connections beyond their rate wait or are closed", connections_beyond_the_rate, world, broker)
    broker.stop()
