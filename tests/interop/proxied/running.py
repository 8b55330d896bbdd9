"""A klamm command in the background, with all that it has printed so far."""

import contextlib
import math
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO

from harness import Mismatch, klamm

# Once a fault is over, no command needs so many seconds for its next step.
PATIENCE = 40


class Running:
    def __init__(self, args: Sequence[object], cwd: Path) -> None:
        self.args = [str(arg) for arg in args]
        self.process = subprocess.Popen([klamm(), *self.args], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                        cwd=cwd, text=True, errors="replace", start_new_session=True)
        self.lines: list[str] = []
        self.messages: list[str] = []
        self.last_message_time = 0.0
        self.excused_until = 0.0
        self.success_code = 0
        self.signal_time = math.inf
        self.changed = threading.Event()
        self.readers = [threading.Thread(target=self.read, args=pair, daemon=True)
                        for pair in ((self.process.stdout, self.lines.append), (self.process.stderr, self.note_message))]
        for reader in self.readers:
            reader.start()

    def read(self, stream: IO[str], keep: Callable[[str], None]) -> None:
        with stream:
            for line in stream:
                keep(line.removesuffix("\n"))
                self.changed.set()
        self.changed.set()

    def note_message(self, line: str) -> None:
        self.messages.append(line)
        self.last_message_time = time.monotonic()

    @property
    def said(self) -> str:
        return "\n".join(self.messages)

    @property
    def has_succeeded(self) -> bool:
        is_stopped = self.signal_time < math.inf and self.process.returncode in (130, -signal.SIGTERM)
        return self.process.returncode == self.success_code or is_stopped

    def has_reported_error(self) -> bool:
        return any(message.startswith("error") for message in self.messages)

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def excuse(self, seconds: float) -> None:
        """A fault lasts so long, which does not count as hanging."""
        self.excused_until = time.monotonic() + seconds

    def feed(self, lines: Sequence[str]) -> None:
        assert self.process.stdin, "stdin is a pipe"
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write("".join(f"{line}\n" for line in lines))
            self.process.stdin.flush()

    def end_input(self) -> None:
        assert self.process.stdin, "stdin is a pipe"
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()

    def wait_for(self, what: str, holds: Callable[[], object]) -> None:
        """Also returns if the command ends."""
        began = time.monotonic()
        while not holds() and not self.has_ended():
            if time.monotonic() > max(began, self.excused_until) + PATIENCE:
                raise Mismatch(f"it hangs: it still runs, but has not {what}")
            self.changed.wait(0.05)
            self.changed.clear()

    def terminate(self) -> None:
        if not self.has_ended():
            self.signal_time = time.monotonic()
            self.process.terminate()

    def finish(self) -> None:
        self.end_input()
        self.wait_for("ended", self.has_ended)
        for reader in self.readers:
            reader.join(PATIENCE)

    def kill(self) -> None:
        if not self.has_ended():
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.end_input()
