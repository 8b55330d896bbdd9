"""Power failures of real nodes: a kill, after which each file loses none, some or all of what was appended since its last sync.

Segments and journals can also lose single blocks of that, and keep later ones. Each block of a journal that was overwritten since its
last sync can return to an earlier content. The library in power.c notes the syncs and those contents. Names, truncations and other
writes within a file's synced length always survive; the faulty disk of the storage tests loses those too."""

import collections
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
from segments import HEADER, batches

BLOCK_BYTES = 4096
# Device, inode, length, and whether the file was synced or truncated.
NOTE = struct.Struct("4Q")
# Position and former content.
SAVED_BLOCK = struct.Struct(f"Q{BLOCK_BYTES}s")
STALL_SECONDS_MAX = 10
# Longer than two rolls of a topic that is written.
STALL_SECONDS_WITHOUT_ROLL = 2.5
# Long enough for several slow syncs, so that the last write has several blocks.
SLOW_SECONDS = 0.3


@dataclass(frozen=True)
class Loss:
    """A segment has lost bytes. That is a hole if a later one has kept some. `is_journaled`: a journal had synced some of them."""

    topic: str
    is_hole: bool
    is_journaled: bool


def topic_of(segment: Path) -> str:
    return segment.parent.name.rpartition("-")[0]


def header_at(segment: Path, position: int) -> bytes | None:
    """Of the batch that has this byte. Its checksum makes it unique, so it can be found in a journal of any format."""
    start = 0
    for batch in batches(segment):
        end = start + HEADER.size + len(batch.body)
        if position < end:
            return segment.read_bytes()[start:start + HEADER.size]
        start = end
    return None


def overwrite(path: Path, position: int, content: bytes) -> None:
    """Keeps the file's length."""
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), content[:max(0, path.stat().st_size - position)], position)


class Disk:
    def __init__(self, node: Node, library: Path, rng: random.Random, reorder_chance: float) -> None:
        self.place: Path = node.place
        self.rng, self.reorder_chance = rng, reorder_chance
        self.notes, self.stall, self.slow, self.undo = (node.out.with_suffix(suffix) for suffix in (".syncs", ".stall", ".slow", ".undo"))
        self.effects: collections.Counter[str] = collections.Counter()
        self.undo.mkdir()
        self.write_back()
        node.klamm_env = {"LD_PRELOAD": str(library), "POWER_NOTES": str(self.notes), "POWER_STALL": str(self.stall),
                          "POWER_SLOW": str(self.slow), "POWER_UNDO": str(self.undo)}

    def files(self) -> dict[Path, os.stat_result]:
        return {path: path.stat() for path in sorted(self.place.rglob("*")) if path.is_file()}

    def write_back(self) -> None:
        """Makes everything durable that a stopped node has."""
        self.notes.write_bytes(b"".join(NOTE.pack(file.st_dev, file.st_ino, file.st_size, True) for file in self.files().values()))
        for saved in self.undo.iterdir():
            saved.unlink()

    def durable_lengths(self) -> dict[Path, int]:
        lengths: dict[tuple[int, int], int] = {}
        for device, inode, length, is_sync in NOTE.iter_unpack(self.notes.read_bytes()):
            before = lengths.get((device, inode), 0)
            lengths[device, inode] = max(before, length) if is_sync else min(before, length)
        return {path: min(lengths.get((file.st_dev, file.st_ino), 0), file.st_size) for path, file in self.files().items()}

    def segments(self, topic: str) -> set[Path]:
        return set(self.place.glob(f"*/{topic}-?/*.log"))

    def earlier_blocks(self, journal: Path) -> dict[int, list[bytes]]:
        """The contents that each block has had since the last sync, oldest first."""
        file = journal.stat()
        path = self.undo / f"{file.st_dev}-{file.st_ino}"
        saved = path.read_bytes() if path.exists() else b""
        found = collections.defaultdict(list)
        # If the kill has torn the last one, its write has not begun.
        for position, content in SAVED_BLOCK.iter_unpack(saved[:len(saved) - len(saved) % SAVED_BLOCK.size]):
            found[position].append(content)
        return found

    def synced_content(self, journal: Path, durable: int) -> bytearray:
        content = bytearray(journal.read_bytes())
        for position, earlier in self.earlier_blocks(journal).items():
            content[position:position + BLOCK_BYTES] = earlier[0]
        return content[:durable]

    def lose_overwrites(self, journal: Path) -> None:
        is_lost = {}
        for position, earlier in sorted(self.earlier_blocks(journal).items()):
            is_lost[position] = self.rng.random() < 0.5
            if is_lost[position]:
                overwrite(journal, position, self.rng.choice(earlier))
        lost, kept = ([position for position in is_lost if is_lost[position] == wanted] for wanted in (True, False))
        self.effects["journals lost overwritten blocks"] += bool(lost)
        self.effects["journals kept a block after a lost one"] += bool(lost and kept and lost[0] < kept[-1])

    def unsynced_losses(self, path: Path, durable: int) -> list[range]:
        """The bytes that do not reach the disk, in order."""
        size = path.stat().st_size
        if path.suffix in (".log", ".journal") and size > durable and self.rng.random() < self.reorder_chance:
            starts = range(durable - durable % BLOCK_BYTES, size, BLOCK_BYTES)
            return [range(max(start, durable), min(start + BLOCK_BYTES, size)) for start in starts if self.rng.random() < 0.5]
        length = self.rng.choice([durable, durable, self.rng.randint(durable, size), size])
        return [range(length, size)] if length < size else []

    def lose(self, path: Path, losses: list[range]) -> None:
        size = path.stat().st_size
        for lost in losses:
            if lost.stop < size:
                overwrite(path, lost.start, bytes(len(lost)))
                continue
            os.truncate(path, lost.start)
            if self.rng.random() < 0.2:
                # The new length has reached the disk, but the data has not.
                os.truncate(path, size)
        if path.suffix == ".log":
            self.effects["segments kept a block after a lost one"] += sum(map(len, losses)) < size - losses[0].start

    def lose_unsynced(self) -> list[Loss]:
        lengths = self.durable_lengths()
        journals = [path for path in lengths if path.suffix == ".journal"]
        journaled = [self.synced_content(journal, lengths[journal]) for journal in journals]
        for journal in journals:
            self.lose_overwrites(journal)
        is_journaled, last_kept = {}, {}
        for path, durable in lengths.items():
            size, losses = path.stat().st_size, self.unsynced_losses(path, durable)
            if path.suffix == ".log" and sum(map(len, losses)) < size:
                last_kept[path.parent] = path
            if path.suffix == ".log" and losses:
                header = header_at(path, losses[0].start)
                is_journaled[path] = header is not None and any(header in content for content in journaled)
            if losses:
                self.lose(path, losses)
        self.write_back()
        self.effects["nodes had acknowledged bytes only in a journal"] += any(is_journaled.values())
        return [Loss(topic_of(path), path < last_kept.get(path.parent, path), is_journaled[path]) for path in is_journaled]


class Power:
    """Made before the cluster starts. What its directories have by then is durable. With `reorder_chance`, a segment or a journal loses
    single blocks of what was appended, instead of an end."""

    def __init__(self, cluster: Cluster, seed: int, reorder_chance: float = 0.3) -> None:
        library = cluster.folder / "power.so"
        subprocess.run(["cc", "-std=gnu23", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, HERE / "power.c", "-ldl"], check=True)
        # The number of files differs between runs, and must not change the other faults of a seed.
        rng = random.Random(seed)
        self.disks = {node: Disk(node, library, rng, reorder_chance) for node in cluster.nodes.values()}

    def stall(self, nodes: Sequence[Node], topic: str, rolls: int) -> None:
        """Holds the syncs of segments until `cut`. Returns when each log of the topic has rolled about so often, or writes have
        stalled too. Without this, a rolled segment is flushed too soon for a power failure to meet it. A node that syncs goes on
        acknowledging through its journal, until a log rolls."""
        disks = [self.disks[node] for node in nodes]
        for disk in disks:
            disk.stall.touch()
        before = {path for disk in disks for path in disk.segments(topic)}
        wanted = rolls * len({path.parent for path in before})
        began = last_roll = time.monotonic()
        rolled = 0
        while rolled < wanted and time.monotonic() < min(began + STALL_SECONDS_MAX, last_roll + STALL_SECONDS_WITHOUT_ROLL):
            time.sleep(0.2)
            if (count := sum(len(disk.segments(topic) - before) for disk in disks)) > rolled:
                rolled, last_roll = count, time.monotonic()

    def cut(self, nodes: Sequence[Node]) -> list[Loss]:
        # On a fast disk, a kill would hardly ever meet a write of a journal before its sync.
        for node in nodes:
            self.disks[node].slow.touch()
        time.sleep(SLOW_SECONDS)
        # None may see another one fail.
        for node in nodes:
            node.pause()
        for node in nodes:
            node.process.kill()
        for node in nodes:
            node.kill()
            self.disks[node].stall.unlink(missing_ok=True)
            self.disks[node].slow.unlink()
        return [loss for node in nodes for loss in self.disks[node].lose_unsynced()]

    def tally(self) -> str:
        effects = sum((disk.effects for disk in self.disks.values()), collections.Counter())
        return f"in power failures: {', '.join(f'{count} {what}' for what, count in sorted(effects.items())) or 'no block was lost'}"
