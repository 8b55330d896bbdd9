"""Gives numbered lines to a `klamm produce` at a steady rate."""

import contextlib
import subprocess
import threading
from collections.abc import Callable

from nodes import PATIENCE

WRITES_PER_SECOND = 20


class Feeder:
    def __init__(self, producer: subprocess.Popen[bytes], line: Callable[[int], bytes], lines_per_second: int) -> None:
        assert producer.stdin, "stdin is a pipe"
        self.stdin, self.line, self.at_once = producer.stdin, line, lines_per_second // WRITES_PER_SECOND
        self.count, self.over = 0, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        with contextlib.suppress(OSError), self.stdin:
            while not self.over.wait(1 / WRITES_PER_SECOND):
                lines = b"".join(self.line(number) + b"\n" for number in range(self.count, self.count + self.at_once))
                self.count += self.at_once
                self.stdin.write(lines)
                self.stdin.flush()

    def end(self) -> None:
        self.over.set()
        self.thread.join(PATIENCE)
