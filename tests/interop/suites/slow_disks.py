"""What a node does about a disk that stalls, and about files that nobody uses.

A preloaded library stalls a write, and idle logs must close their files.
"""

import contextlib
import os
import re
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Book, KlammBroker, World, expect, expect_in, klamm, klamm_out, wait_until
from slow_disk import WRITE, Delay, SlowDisk


def log_of(broker: KlammBroker) -> str:
    return Path(f"{broker.directory}.out").read_text()


def stall(world: World) -> None:
    disk = SlowDisk(world.folder)
    broker = KlammBroker(world.folder / "stall", "--metrics", "127.0.0.1:0", env=disk.env)
    world.running.append(broker)
    segment = f"/slow-0/{0:020}.log"
    with disk.delaying(Delay(WRITE, 1.2, segment, calls_max=1)):
        klamm_out("produce", "slow", "-b", broker.bootstrap, given="line\n")
    expect_in("the log", f"the disk has stalled: write {broker.directory}{segment} took", log_of(broker))
    with urllib.request.urlopen(f"http://{broker.metrics}/metrics", timeout=10) as response:
        raised = re.findall(r"^(klamm_disk_stall\w+) [1-9]", response.read().decode(), re.MULTILINE)
    expect("the metrics", raised, ["klamm_disk_stalls_total", "klamm_disk_stall_seconds_total"])


def page(broker: KlammBroker, path: str) -> str:
    try:
        with urllib.request.urlopen(f"http://{broker.metrics}{path}", timeout=10) as response:
            return str(response.read().decode())
    except urllib.error.HTTPError as error:
        return error.read().decode()


def hang(world: World) -> None:
    disk = SlowDisk(world.folder)
    broker = KlammBroker(world.folder / "hang", "--metrics", "127.0.0.1:0", "--set", "broker.session.timeout.ms=3000", env=disk.env)
    world.running.append(broker)
    segment = f"/slow-0/{0:020}.log"
    with disk.delaying(Delay(WRITE, 15, segment, calls_max=1)), ThreadPoolExecutor() as pool:
        produced = pool.submit(klamm_out, "produce", "slow", "-b", broker.bootstrap, given="line\n")
        wait_until("it is logged", lambda: f"write {broker.directory}{segment} has not finished" in log_of(broker))
        expect_in("the metrics", "\nklamm_disk_stalls_total 1\n", page(broker, "/metrics"))
        wait_until("the probe fails", lambda: "a disk operation has been hanging" in page(broker, "/in-sync"))
        expect("the write has ended", produced.done(), False)
    expect("the probe", page(broker, "/in-sync"), "in sync\n")
    expect_in("the metrics", "\nklamm_disk_stalls_total 1\n", page(broker, "/metrics"))


def open_files(broker: KlammBroker, topic: str) -> int:
    count = 0
    for descriptor in Path(f"/proc/{broker.pid()}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += f"/{topic}-" in os.readlink(descriptor)
    return count


def idle_files(world: World) -> None:
    limited = world.folder / "limited-klamm"
    limited.write_text(f'#!/bin/sh\nulimit -n 256\nexec "{klamm()}" "$@"\n')
    limited.chmod(0o755)
    broker = KlammBroker(world.folder / "files", binary=str(limited))
    world.running.append(broker)
    target = ["-b", broker.bootstrap]
    klamm_out("topics", "create", "idle", "-p", 60, *target)
    for _ in range(2):
        klamm_out("produce", "idle", "-K:", *target, given="".join(f"{key}:line\n" for key in range(1_000)))
    expect("the idle topic has most of the files", open_files(broker, "idle") > 100, True)
    wait_until("it has closed them", lambda: open_files(broker, "idle") < 64, 60)
    klamm_out("produce", "busy", *target, given="line\n")
    # The new directory is open too, until it has been synced in the background.
    wait_until("the busy topic has its segment's three files open", lambda: open_files(broker, "busy") == 3, 10)
    expect("an index was rebuilt", "rebuilding the index" in log_of(broker), False)


def cases(world: World, book: Book) -> None:
    if world.target == "klamm":
        book.case("a write that stalls is logged and counted", stall, world)
        book.case("a write that hangs is reported while it lasts", hang, world)
        book.case("near the limit of open files, idle logs close theirs", idle_files, world)
