"""Measures the same rows on klamm, on an earlier klamm and on Apache Kafka."""

import dataclasses
import itertools
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any, Self

from exact_requests import Connection, Partition
from harness import HERE, PEERS_HOME, Driver, build_java, klamm_out, wait_until
from measured_cluster import PATIENCE, KafkaNodes, KlammNodes, cpu_seconds, note

# By the title of their column.
Figures = dict[str, float]


@dataclasses.dataclass
class Plan:
    """What the command line asks for, and what has been found, by row and broker."""

    folder: Path
    brokers: list[str]
    earlier: str
    rows: list[str]
    runs: int
    seconds: float
    warm_up: float
    partitions: int
    found: dict[tuple[str, str], list[Figures]] = dataclasses.field(default_factory=dict)

    def chosen(self, rows: Iterable[str]) -> list[str]:
        return [row for row in rows if row in self.rows]

    def table(self, heading: str, titles: dict[str, str]) -> Iterator[str]:
        """The medians of rows that have the same columns. A title may contain `{partitions}`."""
        keys = [key for key in itertools.product(titles, self.brokers) if key in self.found]
        if not keys:
            return
        columns = list(self.found[keys[0]][0])
        yield f"\n| {heading} | broker | {' | '.join(columns)} |\n|---|---|{'--:|' * len(columns)}"
        for row, broker in keys:
            cells = (shown(median(figures[column] for figures in self.found[row, broker])) for column in columns)
            yield f"| {titles[row].format(partitions=f'{self.partitions:,}')} | {broker} | {' | '.join(cells)} |"


def shown(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


class Subject:
    """The running nodes of one kind of broker. Every topic has a replica on each. `directories` are empty ones for their logs."""

    def __init__(self, plan: Plan, name: str, count: int, settings: Sequence[str] = (), env: dict[str, str] | None = None,
                 directories: Sequence[Path] = ()) -> None:
        self.plan, self.name, self.row = plan, name, "warm-up"
        note(f"starting {name}, nodes: {count}")
        self.folder = plan.folder / f"{name}-{count}"
        args = self.folder, count, settings, env
        binary = plan.earlier if name == "earlier" else ""
        self.nodes = KafkaNodes(*args, directories) if name == "kafka" else KlammNodes(*args, binary, directories)
        self.bootstrap: str = self.nodes.bootstrap
        self.addresses = dict(enumerate(self.bootstrap.split(","), 1))
        self.topic_numbers = itertools.count()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.nodes.close()
        note(f"removing the files of {self.name}")
        # A file system that is mounted with `discard` may wait for the disk at each file.
        with ThreadPoolExecutor(32) as pool:
            pool.map(shutil.rmtree, filter(Path.is_dir, self.files("*")))
        shutil.rmtree(self.folder)

    def command(self, *words: Any) -> bytes:
        return klamm_out(*words, "--timeout", "120s", "-b", self.bootstrap, seconds=PATIENCE)

    def connect(self, node: int = 1) -> Connection:
        return Connection(self.addresses[node])

    def create(self, count: int, *configs: str, leaders: Sequence[int] = (1,)) -> list[Partition]:
        """A new topic. The leaders take turns, and so do their successors."""
        topic = f"topic{next(self.topic_numbers)}"
        orders = [":".join(map(str, order)) for order in itertools.permutations(self.addresses) if order[0] in leaders]
        assignment = ",".join(itertools.islice(itertools.cycle(orders), count))
        flags = [f"--config={config}" for config in (f"min.insync.replicas={min(2, len(self.addresses))}", *configs)]
        self.command("topics", "create", topic, "--replica-assignment", assignment, *flags)
        return [(topic, number) for number in range(count)]

    def fill(self, partitions: Iterable[Partition], records: bytes, nodes: Sequence[int] = ()) -> None:
        """Waits until each partition has taken the records on one of the nodes, by default on any."""
        left = set(partitions)

        def offer(node: int) -> bool:
            with self.connect(node) as connection:
                left.difference_update(connection.offer(left, records))
            return not left

        wait_until("every partition takes a record", lambda: any(map(offer, nodes or self.addresses)), PATIENCE)

    def files(self, pattern: str) -> list[Path]:
        return [path for node in self.addresses for path in self.nodes.log_dir(node).glob(pattern)]

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(self.nodes.pid(node)) for node in self.addresses)

    def announce(self, part: str = "measuring") -> float:
        """Tells whoever attaches a profiler that an interval begins, and returns the time."""
        note(f"{part} {self.row}, {self.name}: pids {','.join(str(self.nodes.pid(node)) for node in self.addresses)}")
        return time.monotonic()

    def measure(self, row: str, run: Callable[..., Figures], *args: Any) -> None:
        for _ in range(self.plan.runs):
            self.measure_once(row, run, *args)

    def measure_once(self, row: str, run: Callable[..., Figures], *args: Any) -> None:
        self.row = row
        figures = run(*args)
        self.plan.found.setdefault((row, self.name), []).append(figures)
        note(f"result {row}, {self.name}: {'; '.join(f'{column} {shown(value)}' for column, value in figures.items())}")


def topic_of(partitions: Sequence[Partition]) -> str:
    return partitions[0][0]


def light_client(subject: Subject, leader: int = 1) -> Driver:
    """drivers/light_client.py, on a topic of its own."""
    topic = topic_of(subject.create(1, leaders=[leader]))
    return Driver([PEERS_HOME / "python/bin/python", HERE / "drivers/light_client.py", subject.bootstrap, topic])


def java_client(subject: Subject, driver: str, options: Sequence[str]) -> Driver:
    return Driver(["java", *options, "-cp", build_java(driver), driver, subject.bootstrap])
