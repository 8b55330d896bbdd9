"""Delays the disk operations of running brokers, through the preloaded library in slow_disk.c."""

import contextlib
import ctypes
import dataclasses
import mmap
import os
import subprocess
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness import HERE, wait_until

NONE, SYNC, WRITE, COLD_READ = range(4)
QUIET_SECONDS = 0.3


class Control(ctypes.Structure):
    _fields_ = (*((name, ctypes.c_int64) for name in ("kind", "delay_us", "calls_left", "begun", "ended")),
                ("within", ctypes.c_char * 128), ("outside", ctypes.c_char * 128))


@dataclasses.dataclass(frozen=True)
class Delay:
    """It applies to the first `calls_max` calls on paths that contain `within` and do not contain `outside`."""

    kind: int = NONE
    seconds: float = 0
    within: str = ""
    outside: str = "__cluster_metadata"
    calls_max: int = 1 << 62


class SlowDisk:
    """One switch and one count for all processes that were started with `env`."""

    def __init__(self, folder: Path) -> None:
        library, shared = folder / "slow_disk.so", folder / "slow_disk.control"
        subprocess.run(["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, HERE / "slow_disk.c", "-ldl"], check=True)
        shared.write_bytes(bytes(Control()))
        with open(shared, "r+b") as file:
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        self.env = {**os.environ, "LD_PRELOAD": str(library), "SLOW_DISK": str(shared)}

    @contextlib.contextmanager
    def delaying(self, delay: Delay) -> Iterator[None]:
        """Fails unless a call was delayed."""
        control = self.control
        control.within, control.outside = delay.within.encode(), delay.outside.encode()
        control.delay_us, control.calls_left, control.begun, control.ended = round(delay.seconds * 1e6), delay.calls_max, 0, 0
        control.kind = delay.kind
        try:
            yield
            wait_until(f"a call meets {delay}", lambda: delay.kind == NONE or self.calls() > 0, 10)
        finally:
            control.kind = NONE
        self.await_quiet(delay.seconds)

    def calls(self) -> int:
        """How many the latest delay has met."""
        return self.control.begun

    def await_quiet(self, seconds_max: float) -> None:
        """Until no call has been under way for a moment, or the time is over."""
        deadline, ended = time.monotonic() + seconds_max, -1
        while ended != self.calls() and time.monotonic() < deadline:
            ended = self.control.ended
            time.sleep(QUIET_SECONDS)


def evict(paths: Iterable[Path]) -> None:
    """Takes files out of the page cache, except for pages that a process has mapped."""
    for path in paths:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
