"""What `measure --only scale` measures: one node of klamm with a tenth of everything that grows, and with all of it."""

import atexit
import itertools
import os
import re
import resource
import shutil
import struct
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import group_load

from harness import SET_NO_SYNC, KlammBroker, World, klamm, klamm_out
from measured_idle import of_status

PARTITIONS, GROUPS, CONNECTIONS, GIGABYTES = 100_000, 10_000, 18_000, 100
PARTITIONS_PER_TOPIC = 100
# Keys and versions of requests.
FETCH, METADATA, API_VERSIONS = (1, 4), (3, 8), (18, 0)
RECORD_BYTES = 1_000_000

Measured = dict[str, tuple[float, str]]


class Node(KlammBroker):
    """A broker that may take its time, and tells what it uses."""

    seconds_max = 1_800

    def __init__(self, directory: Path) -> None:
        began = time.monotonic()
        super().__init__(directory, "--metrics", "127.0.0.1:0", "--set", f"max.connections={2 * CONNECTIONS}", *SET_NO_SYNC)
        self.started = time.monotonic() - began
        atexit.register(self.kill)

    def memory(self) -> float:
        """MiB that are its own."""
        return of_status(Path(f"/proc/{self.pid()}"), "RssAnon") / 1024

    def cpu(self) -> float:
        fields = Path(f"/proc/{self.pid()}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def command(self, *words: Any) -> float:
        """How long a command takes."""
        return seconds(lambda: klamm_out(*words, "--timeout", "60s", "-b", self.bootstrap, seconds=self.seconds_max))

    def scrape(self) -> int:
        with urllib.request.urlopen(f"http://{self.metrics}/metrics") as page:
            return len(page.read())


def seconds(act: Callable[[], Any]) -> float:
    began = time.monotonic()
    act()
    return time.monotonic() - began


def median_ms(act: Callable[[], Any], turns: int) -> float:
    return sorted(seconds(act) for _ in range(turns))[turns // 2] * 1000


def fetch_frame(topic: str, offset: int) -> bytes:
    partition = struct.pack(">iqi", 0, offset, 1)
    topics = struct.pack(">i", 1) + group_load.text(topic.encode()) + struct.pack(">i", 1) + partition
    return group_load.frame(*FETCH, struct.pack(">iiiib", -1, 0, 0, 1, 0) + topics)


def latencies(node: Node, topic: str) -> Measured:
    bench = klamm_out("bench", "latency", topic, "-t", "2s", "--warm-up", "500ms", "--json", "-b", node.bootstrap)
    connection = group_load.Connection(node.bootstrap)
    everything = group_load.frame(*METADATA, struct.pack(">ibbb", -1, 0, 0, 0))
    one = group_load.frame(*METADATA, struct.pack(">i", 1) + group_load.text(topic.encode()) + bytes(3))
    found = fetch_frame(topic, 0)
    return {
        "produce of a record, median": (float(re.findall(rb'"p50":\s*([\d.]+)', bench)[0]), "µs"),
        "fetch of a record, median": (median_ms(lambda: connection.ask(found), 1_000) * 1000, "µs"),
        "metadata of one topic, median": (median_ms(lambda: connection.ask(one), 1_000) * 1000, "µs"),
        "metadata of all topics": (median_ms(lambda: connection.ask(everything), 9), "ms"),
    }


def starts(node: Node, is_verified: bool = True) -> tuple[Node, Measured]:
    """Stops it, verifies what it has left, starts it, kills it, starts it."""
    topic = "many-0"
    measured = {"stop": (seconds(node.stop), "s")}
    verify = [klamm(), "verify", str(node.directory)]
    if is_verified:
        measured["`klamm verify`"] = (seconds(lambda: subprocess.run(verify, check=True, capture_output=True)), "s")
    for title in ("start after a stop", "start after `kill -9`"):
        node = Node(node.directory)
        measured[title] = (node.started, "s")
        measured[f"{title}, processor time"] = (node.cpu(), "s")
        measured[f"{title}, memory"] = (node.memory(), "MiB")
        klamm_out("bench", "latency", topic, "-t", "100ms", "-b", node.bootstrap)
        if title == "start after a stop":
            node.kill()
    return node, measured


def partitions(folder: Path, count: int) -> Measured:
    node = Node(folder)
    empty = node.memory()
    topics = [f"many-{number}" for number in range(count // PARTITIONS_PER_TOPIC)]
    began, used = time.monotonic(), node.cpu()
    for first in range(0, len(topics), 10):
        node.command("topics", "create", *topics[first:first + 10], "-p", PARTITIONS_PER_TOPIC)
    measured = {
        "topics made": (time.monotonic() - began, "s"),
        "topics made, processor time": (node.cpu() - used, "s"),
        "memory": (node.memory(), "MiB"),
        "memory of a partition": ((node.memory() - empty) * 1024 / count, "KiB"),
    }
    measured |= latencies(node, topics[0])
    measured["`/metrics`"] = (seconds(node.scrape), "s")
    measured["`klamm topics list`"] = (node.command("topics", "list"), "s")
    measured["`klamm top -c 1`"] = (node.command("top", "-c", 1), "s")
    measured["memory after that"] = (node.memory(), "MiB")
    used = node.cpu()
    time.sleep(60)
    measured["processor time of an idle minute"] = (node.cpu() - used, "s")
    measured["another topic"] = (node.command("topics", "create", "another"), "s")
    node, started = starts(node)
    node.kill()
    return measured | started


def groups(folder: Path, count: int) -> Measured:
    node = Node(folder)
    node.command("topics", "create", group_load.TOPIC, "-p", group_load.PARTITIONS)
    group_load.coordinator(node.bootstrap, b"any")
    connection = group_load.Connection(node.bootstrap)
    empty = node.memory()
    ids = [b"group-%d" % number for number in range(count)]

    def commit() -> None:
        for group in ids:
            while connection.ask(group_load.commit_frame(group, 7))[-2:] != b"\0\0":
                time.sleep(0.05)

    measured = {
        "a commit of each": (seconds(commit), "s"),
        "memory of a group": ((node.memory() - empty) * 1024 / count, "KiB"),
        "`/metrics`": (seconds(node.scrape), "s"),
        "`klamm groups list`": (node.command("groups", "list"), "s"),
        "`klamm groups lag`": (node.command("groups", "lag"), "s"),
        "`klamm top -c 1`": (node.command("top", "-c", 1), "s"),
    }
    node.kill()
    node = Node(folder)
    connection = group_load.Connection(node.bootstrap)
    measured["start after `kill -9`, until all can commit"] = (node.started + seconds(commit), "s")
    node.kill()
    return measured


def connections(folder: Path, count: int) -> Measured:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    node = Node(folder)
    node.command("topics", "create", "many-0")
    empty, used, began = node.memory(), node.cpu(), time.monotonic()
    greeting = group_load.frame(*API_VERSIONS, b"")
    opened = []
    for _ in range(count):
        # At once: the broker closes a connection that asks nothing, and the kernel lets only 50 wait to be accepted.
        opened.append(group_load.Connection(node.bootstrap))
        opened[-1].ask(greeting)
    measured = {
        "connected and greeted": (time.monotonic() - began, "s"),
        "processor time of a connection": ((node.cpu() - used) * 1e6 / count, "µs"),
        "memory of a connection": ((node.memory() - empty) * 1024 / count, "KiB"),
    }
    measured |= latencies(node, "many-0")
    used = node.cpu()
    time.sleep(5)
    measured["processor time of five idle seconds"] = (node.cpu() - used, "s")
    measured["`/metrics`"] = (seconds(node.scrape), "s")
    measured["stop"] = (seconds(node.stop), "s")
    for connection in opened:
        connection.socket.close()
    return measured


def fill(node: Node, gigabytes: int) -> None:
    """Gives partition 0 of `many-0` so many segments of a gigabyte. Their records are zeros, and take no room on the disk."""
    zeros = node.directory.with_suffix(".zeros")
    zeros.write_bytes(bytes(RECORD_BYTES))
    node.command("topics", "create", "many-0", "--config", "retention.ms=-1")
    node.command("produce", "many-0", "-X", "enable.idempotence=false", "-D", "", zeros)
    node.stop()
    folder = node.directory / "many-0-0"
    batch = (folder / f"{0:020}.log").read_bytes()
    head, timestamp = batch[8:batch.index(bytes(1_000))], struct.unpack_from(">q", batch, 35)[0]
    for first in range(0, gigabytes * 1_000, 1_000):
        with open(folder / f"{first:020}.log", "wb") as log:
            for number in range(1_000):
                log.seek(number * len(batch))
                log.write(struct.pack(">q", first + number) + head)
            log.truncate(1_000 * len(batch))
        entries = (struct.pack(">ii", number, number * len(batch)) for number in range(1, 1_000))
        (folder / f"{first:020}.index").write_bytes(b"".join(entries))
        (folder / f"{first:020}.timeindex").write_bytes(struct.pack(">qi", timestamp, 0))
        # Each roll leaves one. Without them a start reads all headers, to learn of producers.
        shutil.copy(folder / f"{1:020}.snapshot", folder / f"{first + 1_000:020}.snapshot")


def size(folder: Path, gigabytes: int) -> Measured:
    node = Node(folder)
    fill(node, gigabytes)
    node = Node(folder)
    connection = group_load.Connection(node.bootstrap)
    offsets = itertools.count(gigabytes * 500)
    # Each record has a megabyte: this is the time to send that.
    measured = {"fetch from the middle": (median_ms(lambda: connection.ask(fetch_frame("many-0", next(offsets))), 100), "ms")}
    # To verify holes would measure how fast the kernel makes zeros.
    node, started = starts(node, is_verified=False)
    node.kill()
    return measured | started


TABLES: list[tuple[str, Callable[[Path, int], Measured], int]] = [
    ("partitions", partitions, PARTITIONS),
    ("groups", groups, GROUPS),
    ("connections", connections, CONNECTIONS),
    ("gigabytes in a partition", size, GIGABYTES),
]


def rows(world: World, words: list[str]) -> Iterator[str]:
    """A table for each thing that grows, or for those that `words` name."""
    for title, measure, most in TABLES:
        if words and title.split()[0] not in words:
            continue
        # The directories go at the end: to remove them may take longer than all else.
        found = [measure(world.folder / f"{title}-{count}", count) for count in (most // 10, most)]
        yield f"\n| {title} | {most // 10:,} | {most:,} | ratio |\n|---|---|---|---|"
        for what, (few, unit) in found[0].items():
            many = found[1][what][0]
            yield f"| {what} | {few:,.2f} {unit} | {many:,.2f} {unit} | {many / few if few else 0:.1f}× |"
