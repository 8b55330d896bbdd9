"""What `measure --only waits` measures beside Apache Kafka: the wait for a group's first record, and a start after SIGKILL."""

import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from harness import BROKERS, SET_NO_SYNC, KlammBroker, World, klamm, klamm_out, wait_until

PARTITIONS = 50
STORED_BYTES = 8_000_000_000
QUIET_SECONDS = 120
# What a broker does later in the background also belongs to its start.
SETTLING_SECONDS = 5


def read_in_group(bootstrap: str, group: str, protocol: str) -> float:
    klamm_out("produce", "t", "-b", bootstrap, given="x\n")
    began = time.perf_counter()
    klamm_out("consume", "t", "-g", group, "-e", "-X", f"group.protocol={protocol}", "-b", bootstrap)
    return time.perf_counter() - began


def groups(world: World, runs: int) -> Iterator[str]:
    # The script that starts Kafka sets the delay to 0.
    brokers = [world.broker("klamm", args=SET_NO_SYNC),
               world.broker("kafka", args=["--set", "group.initial.rebalance.delay.ms=3000"])]
    yield "| `consume -g -e` of one record | klamm | Kafka |\n|---|--:|--:|"
    for protocol, title in (("classic", "In a classic group"), ("consumer", "In a KIP-848 group that was just left")):
        turns = []
        for _ in range(runs + 1):
            turn = []
            for broker in brokers:
                read_in_group(broker.bootstrap, protocol, protocol)
                turn.append(read_in_group(broker.bootstrap, protocol, protocol))
            turns.append(turn)
        ours, theirs = (statistics.median(column) for column in zip(*turns[1:], strict=True))
        yield f"| {title} | {ours:.2f} s | {theirs:.2f} s |"
    for broker in brokers:
        broker.stop()
        world.running.remove(broker)


def stored_bytes(log_dir: Path) -> int:
    return sum(path.stat().st_size for path in log_dir.glob("t-*/*.log"))


def has_served(bootstrap: str) -> bool:
    return subprocess.run([klamm(), "offsets", "get", "t", "-b", bootstrap], capture_output=True, check=False).returncode == 0


def restart(folder: Path, kind: str, is_quiet: bool) -> tuple[float, int, int]:
    """The seconds until a killed broker serves again, and the bytes that it has read and written."""
    broker = BROKERS[kind](folder, *SET_NO_SYNC)
    try:
        klamm_out("topics", "create", "t", "-p", PARTITIONS, "-b", broker.bootstrap)
        wait_until("all partitions have leaders", lambda: has_served(broker.bootstrap), 60)
        load = [klamm(), "bench", "produce", "t", "--batch", "100", "-s", "1000", "-t", "1h", "-b", broker.bootstrap]
        with subprocess.Popen(load, stdout=subprocess.DEVNULL) as producer:
            try:
                wait_until("the logs are full", lambda: producer.poll() is not None or stored_bytes(broker.log_dir) >= STORED_BYTES, 1800)
                if producer.returncode is not None:
                    raise SystemExit(f"the load on {kind} has failed")
                if is_quiet:
                    producer.kill()
                    time.sleep(QUIET_SECONDS)
            finally:
                broker.kill()
                producer.kill()
        began = time.perf_counter()
        broker = BROKERS[kind](folder, *SET_NO_SYNC)
        wait_until("the broker serves", lambda: has_served(broker.bootstrap), 600)
        took = time.perf_counter() - began
        time.sleep(SETTLING_SECONDS)
        counters = dict(line.split(": ") for line in Path(f"/proc/{broker.pid()}/io").read_text().splitlines())
        return took, int(counters["rchar"]), int(counters["wchar"])
    finally:
        broker.kill()
        shutil.rmtree(folder)


def restarts(world: World) -> Iterator[str]:
    os.environ["KAFKA_WAIT"] = "600"
    KlammBroker.seconds_max = 600
    yield "| Killed | Broker | Serves after | Reads | Writes |\n|---|---|--:|--:|--:|"
    for title, is_quiet in (("Under load", False), ("After two quiet minutes", True)):
        for kind in ("klamm", "kafka"):
            took, read, written = restart(world.folder / f"killed-{kind}", kind, is_quiet)
            yield f"| {title} | {kind} | {took:.1f} s | {read / 1e6:,.0f} MB | {written / 1e6:,.0f} MB |"


def rows(world: World, runs: int, only: list[str]) -> Iterator[str]:
    """The tables, as lines."""
    if not only or "groups" in only:
        yield from groups(world, runs)
        yield ""
    if not only or "restarts" in only:
        yield from restarts(world)
