"""A memory cgroup for one node, below that of the test. No setting of any other cgroup changes."""

import contextlib
import itertools
import os
import threading
from pathlib import Path

from harness import klamm, wait_until

MOUNT = Path("/sys/fs/cgroup")
numbers = itertools.count()


def own_cgroup(controller: str) -> tuple[Path, int]:
    """The directory and the version of this process's cgroup."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    for _, controllers, path in lines:
        if controller in controllers.split(","):
            return MOUNT / controller / path.lstrip("/"), 1
    return MOUNT / lines[-1][2].lstrip("/"), 2


def launcher(folder: Path) -> str:
    """A program that runs klamm in the cgroup of `Cgroup.env`."""
    script = folder / "klamm-in-cgroup"
    script.write_text(f'#!/bin/sh\nfor dir in $CGROUP_DIRS; do echo $$ > "$dir/cgroup.procs" || exit; done\nexec "{klamm()}" "$@"\n')
    script.chmod(0o755)
    return str(script)


class Cgroup:
    """Raises OSError where it cannot be made. It samples the memory that cannot be reclaimed."""

    def __init__(self, limit_mib: int, cores: float | None = None) -> None:
        self.name = f"klamm-{os.getpid()}-{next(numbers)}"
        self.dirs: set[Path] = set()
        self.is_closed = threading.Event()
        self.peak_mib = self.peak_heap_mib = self.peak_threads = 0
        try:
            self.dir, self.version = self.make("memory")
            self.limit_memory(limit_mib)
            if cores:
                cpu, version = self.make("cpu")
                (cpu / ("cpu.cfs_quota_us" if version == 1 else "cpu.max")).write_text(str(int(cores * 100_000)))
        except OSError:
            self.close()
            raise
        self.env = {"CGROUP_DIRS": " ".join(map(str, self.dirs))}
        threading.Thread(target=self.sample, daemon=True).start()

    def make(self, controller: str) -> tuple[Path, int]:
        parent, version = own_cgroup(controller)
        (parent / self.name).mkdir(exist_ok=True)
        self.dirs.add(parent / self.name)
        return parent / self.name, version

    def limit_memory(self, mib: int) -> None:
        if self.version == 2:
            (self.dir / "memory.max").write_text(str(mib << 20))
            with contextlib.suppress(OSError):
                (self.dir / "memory.swap.max").write_text("0")
            return
        (self.dir / "memory.limit_in_bytes").write_text(str(mib << 20))
        (self.dir / "memory.swappiness").write_text("0")
        # Version 1 counts socket buffers apart, and only once they have a limit.
        (self.dir / "memory.kmem.tcp.limit_in_bytes").write_text(str(1 << 40))

    def counters(self, name: str) -> dict[str, int]:
        return {key: int(value) for key, value in map(str.split, (self.dir / name).read_text().splitlines())}

    def heap_mib(self) -> int:
        return self.counters("memory.stat")["rss" if self.version == 1 else "anon"] >> 20

    def sockets_mib(self) -> int:
        if self.version == 2:
            return self.counters("memory.stat")["sock"] >> 20
        return int((self.dir / "memory.kmem.tcp.usage_in_bytes").read_text()) >> 20

    def threads(self) -> int:
        return len((self.dir / ("tasks" if self.version == 1 else "cgroup.threads")).read_text().split())

    def kills(self) -> int:
        return self.counters("memory.oom_control" if self.version == 1 else "memory.events")["oom_kill"]

    def sample(self) -> None:
        with contextlib.suppress(OSError):
            while not self.is_closed.wait(0.05):
                heap = self.heap_mib()
                self.peak_heap_mib = max(self.peak_heap_mib, heap)
                self.peak_mib = max(self.peak_mib, heap + self.sockets_mib())
                self.peak_threads = max(self.peak_threads, self.threads())

    def close(self) -> None:
        """After its processes have been killed."""
        def is_removed() -> bool:
            for folder in self.dirs:
                with contextlib.suppress(OSError):
                    folder.rmdir()
            return not any(folder.exists() for folder in self.dirs)

        self.is_closed.set()
        wait_until("the cgroup is removed", is_removed)
