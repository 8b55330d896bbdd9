"""What `measure --only registry` measures: klamm's registry of schemas, with its directory and no broker, beside Apicurio's.

Each subject has one version, each of them a schema of its own, and one client asks on one connection."""

import contextlib
import http.client
import json
import os
import re
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

import registries
from harness import World, expect

SCHEMAS = 10_000
STARTS = 3


def own_mib(registry: registries.Registry) -> float:
    """Memory of its own, without the program's file."""
    found = re.search(r"^RssAnon:\s+(\d+) kB", Path(f"/proc/{registry.process.pid}/status").read_text(), re.MULTILINE)
    assert found, "Linux says so of every process"
    return int(found[1]) / 1024


def processor_seconds(registry: registries.Registry) -> float:
    fields = Path(f"/proc/{registry.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rate(registry: registries.Registry, request: Callable[[int], tuple[str, str, str | None]]) -> str:
    """Answers a second, and a second of the registry's processor time, to one request for each schema, given its number from 1 on."""
    connection = http.client.HTTPConnection(registry.address, timeout=30)
    with contextlib.closing(connection):
        began, used = time.monotonic(), processor_seconds(registry)
        for number in range(1, SCHEMAS + 1):
            method, path, body = request(number)
            connection.request(method, registry.base + path, body, {"Content-Type": "application/vnd.schemaregistry.v1+json"})
            answer = connection.getresponse()
            expect(f"{method} {path}: {answer.read()!r}", answer.status, 200)
        return f"{SCHEMAS / (time.monotonic() - began):,.0f} ({SCHEMAS / (processor_seconds(registry) - used):,.0f})"


def register(number: int) -> tuple[str, str, str]:
    schema = registries.AVRO % f',{{"name":"field_{number}","type":"long"}}'
    return "POST", f"/subjects/orders-{number}-value/versions", json.dumps({"schema": schema})


def ready_after(start: Callable[[], registries.Registry]) -> str:
    """Milliseconds until it says that it is ready, and those of processor time."""
    turns = []
    for _ in range(STARTS):
        began = time.monotonic()
        registry = start()
        turns.append((time.monotonic() - began, processor_seconds(registry)))
        registry.stop()
    seconds, used = (median(column) for column in zip(*turns, strict=True))
    return f"{seconds * 1000:,.0f} ({used * 1000:,.0f})"


def figures(start: Callable[[], registries.Registry]) -> dict[str, str]:
    """Those of a registry that begins empty, by their rows."""
    found = {"ms until ready, empty": ready_after(start)}
    registry = start()
    try:
        found["MiB of its own, empty"] = f"{own_mib(registry):.1f}"
        found["registrations a second"] = rate(registry, register)
        found["schemas a second by their ids"] = rate(registry, lambda number: ("GET", f"/schemas/ids/{number}", None))
        found[f"MiB of its own, {SCHEMAS:,} schemas"] = f"{own_mib(registry):.1f}"
    finally:
        registry.stop()
    return found


def rows(world: World) -> Iterator[str]:
    """The table, as lines."""
    klamm = partial(registries.start, world, "measured")
    ours, theirs = figures(klamm), figures(partial(registries.Apicurio, world.folder))
    yield "| one client; in brackets by the registry's processor time | klamm | Apicurio |"
    yield "|---|---|---|"
    for name, figure in ours.items():
        yield f"| {name} | {figure} | {theirs[name]} |"
    yield f"| ms until ready, {SCHEMAS:,} schemas | {ready_after(klamm)} | keeps none |"
