"""What `measure --only tls` measures: the loads of `measure` over TLS, and clients that connect and log in.

Both brokers have the same certificate and the same user (SCRAM-SHA-512), and one client speaks to both. Ratios are medians
of the turns' own: what else the machine does changes from turn to turn, and hardly within one."""

import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from harness import SET_NO_SYNC, World, free_ports, klamm_out, run_klamm, wait_until

USER = "measured"
SECONDS = "3s"
# Title, what `klamm bench` does, and what is counted.
LOADS: list[tuple[str, list[Any], str]] = [
    ("produce, batches of 128 × 100 B", ["produce", "--batch", 128], "bytes"),
    ("produce, batches of 900 × 1 KB", ["produce", "--batch", 900, "-s", 1000], "bytes"),
    ("fetch of cached data, 1 MiB a request", ["consume", "--repeat"], "bytes"),
    ("connections with TLS and login, 8 at a time", ["connect", "-c", 8], "requests"),
]
FILL = ["produce", "--batch", 900, "-s", 1000, "-n", 200_000]
# Each measurement has a topic of its own, which is gone soon: else they fill the disk.
DELETE_SOON = ["--set", "log.segment.delete.delay.ms=100"]


class Way(NamedTuple):
    """One way to a broker."""

    name: str
    pid: int
    client: list[Any]


def ways(world: World) -> Iterator[Way]:
    """klamm over TLS and in clear, and Apache Kafka over TLS."""
    ours = world.broker("klamm", args=["--tls", "--user", USER, *SET_NO_SYNC, *DELETE_SOON])
    folder = Path(ours.directory)
    yield Way("klamm", ours.pid(), ["-F", folder / "client.properties"])
    plain = world.broker("klamm", args=[*SET_NO_SYNC, *DELETE_SOON])
    yield Way("klamm in clear", plain.pid(), ["-b", plain.bootstrap])
    port = free_ports(3)
    listeners = f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1},SASL_SSL://127.0.0.1:{port + 2}"
    settings = {
        "listeners": listeners,
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port},SASL_SSL://127.0.0.1:{port + 2}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": folder / "node.pem",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    }
    set_all = [word for key, value in settings.items() for word in ("--set", f"{key}={value}")]
    theirs = world.broker("kafka", args=[*set_all, *DELETE_SOON], port=port)
    password = (folder / "client.properties").read_text().split('password="')[1].split('"')[0]
    file = world.folder / "password"
    file.write_text(password)
    klamm_out("users", "add", USER, "--password-file", file, "--mechanism", "SCRAM-SHA-512", "-b", theirs.bootstrap)
    yield Way("kafka", theirs.pid(), ["-F", folder / "client.properties", "-b", f"127.0.0.1:{port + 2}"])


def measure(way: Way, load: list[Any], counted: str) -> tuple[float, float]:
    """Units a second, and units for a second of the broker's processor time."""
    topic = f"measured-{time.monotonic_ns()}"
    klamm_out("topics", "create", topic, *way.client)
    wait_until("the topic is known", lambda: run_klamm("topics", "describe", topic, *way.client)[0] == 0)
    if load[0] == "consume":
        klamm_out("bench", FILL[0], topic, *FILL[1:], *way.client, seconds=120)
    out = klamm_out("bench", load[0], topic, *load[1:], "-t", SECONDS, "--warm-memory", "1GiB", "--pid", way.pid, "--json",
                    *way.client, seconds=120)
    klamm_out("topics", "delete", topic, "--execute", *way.client)
    report = json.loads(out)
    used = report["processes"][0]["cpu_seconds"]
    speed, frugality = report[counted] / report["seconds"], report[counted] / used
    print(f"    {load[0]}, {way.name}: {speed:,.0f} {counted}/s, {frugality:,.0f} for a CPU second", file=sys.stderr, flush=True)
    return speed, frugality


def rows(world: World, runs: int) -> Iterator[str]:
    """The table, as lines."""
    all_ways = list(ways(world))
    for _, load, counted in LOADS:
        measure(all_ways[-1], load, counted)  # Kafka's code is compiled meanwhile.
    yield "| load | klamm | Apache Kafka | ratio | work for a second of processor time, ratio | TLS beside clear, klamm |"
    yield "|---|---|---|---|---|---|"
    for title, load, counted in LOADS:
        turns = [[measure(way, load, counted) for way in all_ways] for _ in range(runs)]
        ours, clear, theirs = (median(turn[at][0] for turn in turns) for at in range(3))
        faster = median(turn[0][0] / turn[2][0] for turn in turns)
        cheaper = median(turn[0][1] / turn[2][1] for turn in turns)
        shown = (lambda speed: f"{speed / 1e6:,.0f} MB/s") if counted == "bytes" else (lambda speed: f"{speed:,.0f}/s")
        yield f"| {title} | {shown(ours)} | {shown(theirs)} | {faster:.1f}× | {cheaper:.1f}× | {ours / clear:.0%} |"
