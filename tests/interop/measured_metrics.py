"""What `measure --only metrics` measures: what a broker's metrics cost requests.

One broker serves no metrics, and one is scraped every second. Both do the same work at the same time, so that whatever else the
machine does costs both alike. The ratios are medians of the turns' own."""

import json
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any

from harness import SET_NO_SYNC, KlammBroker, World, free_ports, klamm_out

# Title, what `klamm bench` does, and what processor time is counted for, with its size.
LOADS: list[tuple[str, list[Any], str, str, float]] = [
    ("produce, batches of 128 × 100 B", ["produce", "--batch", 128, "-s", 100, "-n", 3_000_000], "bytes", "s/GB", 1e9),
    ("produce, one record a request", ["produce", "--batch", 1, "-s", 100, "-n", 60_000], "requests", "µs a request", 1e6),
    ("fetch of cached data, 1 MiB a request", ["consume", "--repeat", "-t", "2s"], "bytes", "s/GB", 1e9),
]
# Each measurement has a topic of its own, which is gone soon: else they fill the disk.
DELETE_SOON = ["--set", "log.segment.delete.delay.ms=100", "--set", "log.retention.check.interval.ms=1000"]


def scrape(address: str, is_over: threading.Event) -> None:
    while not is_over.wait(1):
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
            answer.read()


def measure(broker: KlammBroker, load: list[Any], counted: str) -> float:
    """The broker's processor time for one unit."""
    topic, to = f"measured-{time.monotonic_ns()}", ["-b", broker.bootstrap]
    klamm_out("topics", "create", topic, *to)
    if load[0] == "consume":
        klamm_out("bench", "produce", topic, "--batch", 900, "-s", 1000, "-n", 200_000, *to, seconds=120)
    out = klamm_out("bench", load[0], topic, *load[1:], "--warm-memory", "400MiB", "--pid", broker.pid(), "--json", *to, seconds=300)
    klamm_out("topics", "delete", topic, "--execute", *to)
    time.sleep(0.5)
    report = json.loads(out)
    return float(report["processes"][0]["cpu_seconds"] / report[counted])


def rows(world: World, runs: int) -> Iterator[str]:
    """The table, as lines."""
    address, is_over = f"127.0.0.1:{free_ports()}", threading.Event()
    brokers = [world.broker("klamm", "without", [*SET_NO_SYNC, *DELETE_SOON]),
               world.broker("klamm", "with", ["--metrics", address, *SET_NO_SYNC, *DELETE_SOON])]
    threading.Thread(target=scrape, args=(address, is_over), daemon=True).start()
    yield "| load | processor time without metrics | with metrics | ratio: median, and half of the turns |"
    yield "|---|---|---|---|"
    for title, load, counted, unit, size in LOADS:
        turns = []
        for _ in range(runs):
            with ThreadPoolExecutor(len(brokers)) as pool:
                turns.append(list(pool.map(lambda broker, load=load, counted=counted: measure(broker, load, counted), brokers)))
            print(f"    {title}: {turns[-1][0] * size:.3f} and {turns[-1][1] * size:.3f} {unit}", file=sys.stderr, flush=True)
        ratios = sorted(after / before for before, after in turns)
        before, after = (median(turn[at] for turn in turns) * size for at in range(2))
        middle = f"{ratios[len(ratios) // 4]:.3f} to {ratios[-1 - len(ratios) // 4]:.3f}"
        yield f"| {title} | {before:.2f} {unit} | {after:.2f} {unit} | {median(ratios):.3f}, {middle} |"
    is_over.set()
