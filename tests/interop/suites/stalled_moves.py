"""What `reassign` says of slow and stalled moves, and other commands of a full disk, on three nodes of klamm or Apache Kafka.

The cases are a healthy throttled move, a throttle below the inflow, and, as root, a move that fills a disk.
"""

import base64
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness import Book, Skipped, World, expect, expect_in, klamm, klamm_out, run_klamm, wait_until
from suites.cluster_commands import Kafka, Klamm


def lines(kib: int) -> bytes:
    """Records of 1 KiB that compress little."""
    return b"".join(base64.b64encode(os.urandom(765)) + b"\n" for _ in range(kib))


def said(cluster: Any, *args: str, code: int = 0, given: bytes = b"") -> str:
    got, _, err = run_klamm(*args, *cluster.to(1), given=given, seconds=180)
    expect(f"{' '.join(args)}: exit code, after {err.decode()}", got, code)
    return err.decode()


def create(cluster: Any, topic: str, assignment: str, kib: int) -> None:
    cluster.create(topic, "--replica-assignment", assignment, "--config", "file.delete.delay.ms=0")
    said(cluster, "produce", topic, "--partitioner", "round-robin", given=lines(kib))


def said_until(cluster: Any, words: str, *args: str) -> str:
    """The messages of a `reassign run`, up to the one with `words`. The move continues."""
    command = [klamm(), "reassign", "run", *args, "--give-up-after", "90s", *cluster.to(1)]
    messages = ""
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as run:
        for line in run.stderr or ():
            messages += line
            if words in line:
                break
        run.terminate()
    expect_in("reassign run", words, messages)
    return messages


def healthy(cluster: Any) -> None:
    create(cluster, "healthy", ",".join("1" * 24), 24 * 2048)
    messages = said(cluster, "reassign", "run", "healthy:0-23=2", "--throttle", "2MiB")
    expect("complaints", [line for line in messages.splitlines() if "warning" in line or "corrupt" in line], [])


def low_throttle(cluster: Any) -> None:
    create(cluster, "busy", "1", 4096)
    is_over = threading.Event()

    def write() -> None:
        while not is_over.wait(0.5):
            said(cluster, "produce", "busy", given=lines(300))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        messages = said_until(cluster, "higher --throttle", "busy:0=2", "--throttle", "100KiB")
        expect("messages", len(messages.splitlines()), 1)
        said(cluster, "reassign", "run", "busy:0=2", "--throttle", "50MiB")
    finally:
        is_over.set()
        writer.join()


@contextmanager
def small_disk(cluster: Any) -> Iterator[None]:
    """Puts node 3 on a disk of 32 MiB, and stops it at the end."""
    directory, disk = cluster.directory / "3", cluster.directory / "small"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "klamm-moves", disk], capture_output=True).returncode != 0:
        raise Skipped("mounting a disk needs root")
    try:
        cluster.stop(3)
        shutil.move(directory, disk / "3")
        directory.symlink_to(disk / "3")
        cluster.start(3)
        yield
    finally:
        cluster.close()
        subprocess.run(["umount", "--lazy", disk], check=True)


def full_disk(cluster: Any) -> None:
    with small_disk(cluster):
        create(cluster, "large", "1", 48 * 1024)
        expect_in("plan", "broker 3 is to receive", said(cluster, "reassign", "plan", "large", "--brokers", "3"))
        # Apache Kafka exits when its only disk is full.
        is_ours = cluster.name == "klamm"
        messages = said_until(cluster, "reassign cancel" if is_ours else "making no progress", "large:0=3")
        expect_in("run", "broker 3 is to receive", messages)
        expect("it suspects corruption", "corrupt" in messages + said(cluster, "reassign", "status"), False)
        if is_ours:
            status = json.loads(klamm_out("reassign", "status", "--json", *cluster.to(1)))
            expect("needs_help", status["needs_help"], True)
            expect_in("check", "broker 3: the disk of", said(cluster, "check"))
            expect_in("describe", "broker 3: the disk of", said(cluster, "topics", "describe", "large"))
            expect_in("wait", "see to the disk of broker 3", said(cluster, "cluster", "wait", "--timeout", "0", code=4))
            said(cluster, "reassign", "cancel", "large", "--execute")
            wait_until("the disk has room", lambda: "the disk of" not in said(cluster, "check"), 90)


def cases(world: World, book: Book) -> None:
    cluster = Klamm(world) if world.target == "klamm" else Kafka(world)
    book.case("a healthy throttled move is quiet", healthy, cluster)
    book.case("a throttle below the inflow is named", low_throttle, cluster)
    book.case("a move that fills a disk is warned of, and names the disk", full_disk, cluster)
    cluster.close()
