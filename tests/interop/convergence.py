"""The phase after a fault, in which all work must complete without a restart or a further election.

The same processes run through all faults: a shipper, and a reader, a group, a queue, a backup and a mirror of what it ships."""

import json
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import Mismatch, free_ports, klamm, run_klamm, tail, wait_until
from nodes import CLIENTS, PATIENCE, Cluster

TOPIC = "shipped"


class Convergence:
    topic_flags: tuple[str, ...] = ()

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.folder: Path = cluster.folder / "convergence"
        self.folder.mkdir()
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        # Processes that may end by themselves.
        self.others: list[subprocess.Popen[bytes]] = []
        self.written = 0
        self.over = threading.Event()

    def start(self, *shipper_flags: str) -> None:
        cluster, standby = self.cluster, f"127.0.0.1:{free_ports(1)}"
        cluster.must("topics", "create", TOPIC, "-p", len(cluster.nodes), "-r", 3, *self.topic_flags)
        threading.Thread(target=self.write, daemon=True).start()
        source = ["-b", cluster.bootstrap]
        self.spawn("standby", "serve", "-d", "mirrored", "--listen", standby)
        self.spawn("shipper", "produce", TOPIC, "--follow", "app.log", *shipper_flags, "--partitioner", "round-robin", *source)
        self.spawn("reader", "consume", TOPIC, "-u", *source)
        self.spawn("group", "consume", TOPIC, "-g", "converging", "-u", *source)
        self.spawn("queue", "work", TOPIC, "-g", "queue", "--batch", 500, *source, "--", "cat")
        self.spawn("backup", "backup", "backed-up", TOPIC, "--follow", *source)
        wait_until("the standby is ready", lambda: "ready" in self.printed("standby"), PATIENCE)
        self.spawn("mirror", "mirror", "run", TOPIC, "--from", cluster.bootstrap, "-b", standby)
        self.await_all()

    def spawn(self, title: str, *words: object) -> None:
        with open(self.folder / title, "wb") as out, open(self.folder / f"{title}.err", "wb") as err:
            self.running[title] = subprocess.Popen([*self.cluster.network.inside(CLIENTS), klamm(), *map(str, words)], cwd=self.folder,
                                                   stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True)

    def write(self) -> None:
        with open(self.folder / "app.log", "w", buffering=1) as log:
            while not self.over.wait(0.2):
                print(self.written, file=log)
                self.written += 1

    def printed(self, title: str) -> list[str]:
        return (self.folder / title).read_text().split()

    def stored(self, directory: str) -> list[str]:
        return run_klamm("consume", TOPIC, "-e", "-d", self.folder / directory)[1].decode().split()

    def until(self, what: str, holds: Callable[[], Any]) -> None:
        def holds_with_all_running() -> Any:
            if ended := [title for title, process in self.running.items() if process.poll() is not None]:
                raise Mismatch(f"{what}: {ended} ended")
            return holds()
        try:
            wait_until(what, holds_with_all_running, PATIENCE)
        except Mismatch as error:
            # The process that is awaited comes first, since CI shows only the beginning.
            titles = sorted(self.running, key=lambda title: title not in what)
            raise Mismatch("\n    ".join([str(error), *(f"{title}: {tail(self.folder / f'{title}.err')}" for title in titles)])) from None

    def until_gone(self, what: str, fields: list[str], *command: str) -> None:
        """Waits until each row that `command` prints now has been absent once."""
        left: set[str] | None = None

        def are_gone() -> bool:
            nonlocal left
            if (rows := self.cluster.ask(*command)) is not None:
                now = {json.dumps([row[field] for field in fields]) for row in rows}
                left = now if left is None else left & now
            return left == set()
        self.until(what, are_gone)

    def await_clients(self) -> None:
        """Each has all lines so far, and a later one in every partition."""
        lines = {str(number) for number in range(self.written + len(self.cluster.nodes))}
        self.until("the reader has every line", lambda: lines <= set(self.printed("reader")))
        self.until("the group has every line", lambda: lines <= set(self.printed("group")))
        self.until("the queue has delivered every line", lambda: lines <= set(self.printed("queue")))
        self.until("the backup has every line", lambda: lines <= set(self.stored("backed-up")))
        self.until("the mirror has every line", lambda: lines <= set(self.stored("mirrored")))
        read = self.printed("reader")[:-1]
        if len(read) != len(set(read)):
            raise Mismatch("a line was shipped or read twice")

    def await_all(self) -> None:
        self.cluster.await_ready()
        self.cluster.await_whole()
        self.until_gone("the transactions complete", ["id"], "transactions", "list", "--state=PrepareCommit", "--state=PrepareAbort")
        self.until_gone("the reassignments complete", ["topic", "partition", "replicas"], "reassign", "status")
        self.await_clients()

    def close(self) -> None:
        self.over.set()
        for process in [*self.others, *reversed(self.running.values())]:
            process.terminate()
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
