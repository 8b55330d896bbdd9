"""What `measure --only idle` measures: what a node costs while nobody asks it for anything."""

import re
import time
from collections.abc import Iterator
from pathlib import Path

from harness import World
from measured_cluster import NODES, KlammNodes

SETTLING_SECONDS, IDLE_SECONDS = 12, 10


def of_status(folder: Path, word: str) -> int:
    return int(re.findall(rf"\n{word}:\s+(\d+)", (folder / "status").read_text())[0])


def sleeps(process: Path) -> dict[str, int]:
    """How often each thread has gone to sleep."""
    return {thread.name: of_status(thread, "voluntary_ctxt_switches") for thread in (process / "task").iterdir()}


def rows(world: World) -> Iterator[str]:
    """The table, as lines."""
    nodes = KlammNodes(world.folder / "nodes")
    try:
        pids = {"alone": world.broker("klamm").pid()} | {f"node {node} of three": nodes.pid(node) for node in NODES}
        processes = {title: Path(f"/proc/{pid}") for title, pid in pids.items()}
        time.sleep(SETTLING_SECONDS)
        before = {title: sleeps(process) for title, process in processes.items()}
        time.sleep(IDLE_SECONDS)
        yield "| an idle node | resident | of that its own | wake-ups a second |\n|---|---|---|---|"
        for title, process in processes.items():
            resident, own = (of_status(process, word) / 1024 for word in ("VmRSS", "RssAnon"))
            woken = sum(count - before[title].get(thread, 0) for thread, count in sleeps(process).items())
            yield f"| {title} | {resident:.1f} MiB | {own:.1f} MiB | {woken / IDLE_SECONDS:.1f} |"
    finally:
        nodes.close()
