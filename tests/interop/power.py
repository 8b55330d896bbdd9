"""Power failures of real nodes: a kill, after which each file loses none, some or all of what was appended since its last sync.

The library in power.c notes the syncs. Names, truncations and writes within a file's synced length always survive; the faulty disk
of the storage tests loses those too."""

import os
import random
import struct
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import HERE
from nodes import Cluster, Node

# Device, inode, length, and whether the file was synced or truncated.
NOTE = struct.Struct("4Q")
STALL_SECONDS_MAX = 10


@dataclass(frozen=True)
class Loss:
    """A segment has lost bytes. That is a hole if a later one has kept some."""

    topic: str
    is_hole: bool


def topic_of(segment: Path) -> str:
    return segment.parent.name.rpartition("-")[0]


class Disk:
    def __init__(self, node: Node, library: Path) -> None:
        self.place: Path = node.place
        self.notes, self.stall = (node.out.with_suffix(suffix) for suffix in (".syncs", ".stall"))
        self.write_back()
        node.klamm_env = {"LD_PRELOAD": str(library), "POWER_NOTES": str(self.notes), "POWER_STALL": str(self.stall)}

    def files(self) -> dict[Path, os.stat_result]:
        return {path: path.stat() for path in sorted(self.place.rglob("*")) if path.is_file()}

    def write_back(self) -> None:
        """Makes everything durable that a stopped node has."""
        self.notes.write_bytes(b"".join(NOTE.pack(file.st_dev, file.st_ino, file.st_size, True) for file in self.files().values()))

    def durable_lengths(self) -> dict[tuple[int, int], int]:
        lengths: dict[tuple[int, int], int] = {}
        for device, inode, length, is_sync in NOTE.iter_unpack(self.notes.read_bytes()):
            before = lengths.get((device, inode), 0)
            lengths[device, inode] = max(before, length) if is_sync else min(before, length)
        return lengths

    def segments(self, topic: str) -> set[Path]:
        return set(self.place.glob(f"*/{topic}-?/*.log"))

    def lose_unsynced(self, rng: random.Random) -> list[Loss]:
        lengths, lost, kept = self.durable_lengths(), [], []
        for path, file in self.files().items():
            durable = min(lengths.get((file.st_dev, file.st_ino), 0), file.st_size)
            length = rng.choice([durable, durable, rng.randint(durable, file.st_size), file.st_size])
            if length > 0 and path.suffix == ".log":
                kept.append(path)
            if length == file.st_size:
                continue
            os.truncate(path, length)
            if rng.random() < 0.2:
                # The new length has reached the disk, but the data has not.
                os.truncate(path, file.st_size)
            if path.suffix == ".log":
                lost.append(path)
        self.write_back()
        last_kept = {path.parent: path for path in kept}
        return [Loss(topic_of(path), path < last_kept.get(path.parent, path)) for path in lost]


class Power:
    """Made before the cluster starts. What its directories have by then is durable."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        library = cluster.folder / "power.so"
        subprocess.run(["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, HERE / "power.c", "-ldl"], check=True)
        self.disks = {node: Disk(node, library) for node in cluster.nodes.values()}
        # The number of files differs between runs, and must not change the other faults of a seed.
        self.rng = random.Random(seed)

    def stall(self, nodes: Sequence[Node], topic: str, rolls: int) -> None:
        """Holds the syncs of segments until `cut`. Returns when each log of the topic has rolled about so often, or writes have
        stalled too. Without this, a rolled segment is flushed too soon for a power failure to meet it."""
        disks = [self.disks[node] for node in nodes]
        for disk in disks:
            disk.stall.touch()
        before = {path for disk in disks for path in disk.segments(topic)}
        wanted = rolls * len({path.parent for path in before})
        deadline = time.monotonic() + STALL_SECONDS_MAX
        while time.monotonic() < deadline and sum(len(disk.segments(topic) - before) for disk in disks) < wanted:
            time.sleep(0.2)

    def cut(self, nodes: Sequence[Node]) -> list[Loss]:
        # None may see another one fail.
        for node in nodes:
            node.pause()
        for node in nodes:
            node.process.kill()
        for node in nodes:
            node.kill()
            self.disks[node].stall.unlink(missing_ok=True)
        return [loss for node in nodes for loss in self.disks[node].lose_unsynced(self.rng)]
