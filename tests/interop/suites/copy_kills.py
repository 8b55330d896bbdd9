"""kill -9 of a following backup, a mirror, a restore, and nodes of the source and target clusters, while librdkafka writes with and
without transactions: in the end every copy equals the source, and has each acknowledged record at its offset.

A run has 200 kills, or 12 in a sample.
"""

import os
import random
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from harness import HERE, PEERS_HOME, Book, Mismatch, World, expect, klamm, klamm_out, run_klamm, tail, wait_until
from nodes import Cluster

KILLS, SAMPLED_KILLS = 200, 12
# The share of the kills that hit the restore, which runs after the load has ended.
RESTORE_SHARE = 0.15
PARTITIONS = 3
SETTINGS = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "min.insync.replicas=2", "default.replication.factor=3",
            "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0"]
PYTHON = PEERS_HOME / "python/bin/python"


class Process:
    """A command that is started again after each kill, and must not end by itself."""

    def __init__(self, log: Path, words: Sequence[object], env: dict[str, str] | None = None) -> None:
        self.log, self.errors, self.words = log, log.with_suffix(".err"), [str(word) for word in words]
        self.env = env
        self.start()

    def start(self) -> None:
        with open(self.log, "ab") as log, open(self.errors, "ab") as errors:
            self.process = subprocess.Popen(self.words, stdin=subprocess.PIPE, stdout=log, stderr=errors, env=self.env)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def must_run(self) -> None:
        if self.process.poll() is not None:
            raise Mismatch(f"{self.log.name} ended by itself ({self.process.returncode}): {tail(self.errors)}")

    def kill_and_start(self) -> None:
        self.must_run()
        self.kill()
        self.start()

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(120)


class Load:
    """One client writes to `plain`, and another copies that to `transacted` in transactions."""

    def __init__(self, folder: Path, source: Cluster) -> None:
        self.source, drivers = source, HERE / "drivers"
        self.producer = Process(folder / "acknowledged", [PYTHON, drivers / "steady_producer.py", source.bootstrap, "plain", PARTITIONS])
        self.copier = Process(folder / "transactions.out", [PYTHON, drivers / "copier.py", source.bootstrap, "plain", "transacted",
                                                            "copying", "copier", "session.timeout.ms=6000"])

    def sometimes_abort(self, rng: random.Random) -> None:
        """The copier's next life aborts the transaction that it leaves open."""
        if self.copier.process.poll() is not None or rng.random() < 0.1:
            self.copier.kill()
            self.copier.start()

    def finish(self) -> None:
        self.producer.process.communicate(b"end\n", timeout=150)
        wait_until("a transaction is committed", lambda: b" copied " in self.copier.log.read_bytes(), 120)
        self.copier.stop()
        wait_until("no transaction is open", lambda: all(row["state"].startswith(("Complete", "Empty"))
                                                         for row in self.source.ask("transactions", "list") or [{"state": ""}]), 120)

    def kill(self) -> None:
        self.producer.kill()
        self.copier.kill()


def seed_of(world: World) -> int:
    return world.sample.randrange(10**6) if world.sample else int(os.environ.get("SEED", time.time_ns() % 10**6))


def kill_node(cluster: Cluster, rng: random.Random) -> None:
    """One node at a time, so that the cluster itself loses nothing."""
    cluster.await_ready()
    cluster.await_whole()
    node = rng.choice(list(cluster.nodes.values()))
    node.kill()
    time.sleep(rng.uniform(0, 1))
    node.start()


def kill_under_load(folder: Path, source: Cluster, target: Cluster, kills: int, rng: random.Random) -> Counter[str]:
    load = Load(folder, source)
    backup = Process(folder / "backup.out", [klamm(), "backup", "-b", source.bootstrap, folder / "backup", "--follow"])
    mirror = Process(folder / "mirror.out", [klamm(), "mirror", "run", "--from", source.bootstrap, "-b", target.bootstrap])
    victims = {"backup": backup.kill_and_start, "mirror": mirror.kill_and_start, "source node": lambda: kill_node(source, rng),
               "target node": lambda: kill_node(target, rng)}
    done: Counter[str] = Counter()
    try:
        for victim in [*victims, *rng.choices(list(victims), [2, 2, 1, 1], k=kills - len(victims))]:
            time.sleep(rng.uniform(0.1, 1.2))
            victims[victim]()
            done[victim] += 1
            load.sometimes_abort(rng)
        for cluster in (source, target):
            cluster.await_ready()
            cluster.await_whole()
        load.finish()
        is_equal(source, target.bootstrap, "--timeout", "60s")
        expect("exit codes of the backup and the mirror after SIGTERM", (backup.stop(), mirror.stop()), (0, 0))
    finally:
        for process in (load, backup, mirror):
            process.kill()
    return done


def kill_restore(folder: Path, bootstrap: str, kills: int, rng: random.Random) -> None:
    words = ["restore", folder / "backup", "-b", bootstrap, "--execute"]
    # Slow enough that each life is cut short.
    size = sum(path.stat().st_size for path in (folder / "backup").glob("*/*.log"))
    restore = Process(folder / "restore.out", [klamm(), *words, "--throttle", size // (4 * kills)])
    try:
        for _ in range(kills - 1):
            time.sleep(rng.uniform(0.05, 1))
            restore.kill()
            restore.start()
        time.sleep(rng.uniform(0.05, 1))
    finally:
        restore.kill()
    klamm_out(*words, seconds=300)


def is_equal(source: Cluster, other: object, *more: str) -> None:
    code, out, err = run_klamm("verify", "-b", source.bootstrap, "--against", other, *more, seconds=600)
    if code != 0:
        raise Mismatch(f"verify --against {other}: exit {code}\n{(out + err).decode()}")


def has_acknowledged(folder: Path, bootstrap: str) -> None:
    """Judged by kcat, which shares no code with `verify`."""
    lines = [line for line in (folder / "acknowledged").read_text().splitlines() if line[:1].isdigit()]
    read = subprocess.run(["kcat", "-C", "-q", "-e", "-b", bootstrap, "-t", "plain", "-f", "%p %o %s\n"], capture_output=True, text=True,
                          check=True, timeout=600)
    held = {line.rsplit(" ", 1)[0] for line in read.stdout.splitlines()}
    expect("some records were acknowledged", len(lines) > 500, True)
    expect("acknowledged records that are not at their offsets", [line for line in lines if line not in held][:5], [])


def copies_survive_kills(world: World) -> None:
    seed = seed_of(world)
    rng, folder = random.Random(seed), world.folder / "copy-kills"
    kills = SAMPLED_KILLS if world.sample else KILLS
    restore_kills = max(round(kills * RESTORE_SHARE), 2)
    source, target = (Cluster(folder / name, settings=SETTINGS, is_apart=False) for name in ("source", "target"))
    try:
        source.start()
        target.start()
        source.must("topics", "create", "plain", "transacted", "-p", PARTITIONS)
        done = kill_under_load(folder, source, target, kills - restore_kills, rng)
        print(f"        seed {seed}: kills of {dict(done, restore=restore_kills)}")
        source.must("backup", folder / "backup", seconds=300)
        klamm_out("verify", folder / "backup", seconds=300)
        target.must("mirror", "promote", "--from", source.bootstrap, "--execute", seconds=300)
        target.await_whole()
        target.must("verify", seconds=600)
        restored = world.broker("klamm", "copy-kills-restored")
        kill_restore(folder, restored.bootstrap, restore_kills, rng)
        for other in (folder / "backup", target.bootstrap, restored.bootstrap):
            is_equal(source, other)
        offsets = klamm_out("groups", "export", "copying", "-b", source.bootstrap)
        for bootstrap in (target.bootstrap, restored.bootstrap):
            has_acknowledged(folder, bootstrap)
            expect("the group's offsets", klamm_out("groups", "export", "copying", "-b", bootstrap), offsets)
    finally:
        source.close()
        target.close()


def cases(world: World, book: Book) -> None:
    book.case("backup, mirror and restore equal their source after kills of the copier and of nodes", copies_survive_kills, world)
