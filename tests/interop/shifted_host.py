"""A folder and its klamm processes, whose wall clock a test sets with libfaketime. The monotonic clock runs as usual."""

import contextlib
import json
import os
import shlex
import subprocess
import time
from pathlib import Path
from typing import Any, Self

from harness import KlammBroker, Mismatch, klamm, shorten, wait_until
from suites.shell import peer

DAY_SECONDS = 86_400
# These are the periods of the checks, which go by the monotonic clock.
CHECKS = ["log.retention.check.interval.ms", "offsets.retention.check.interval.ms", "producer.id.expiration.check.interval.ms",
          "transaction.remove.expired.transaction.cleanup.interval.ms", "log.cleaner.backoff.ms", "log.initial.task.delay.ms",
          "log.segment.delete.delay.ms", "share.coordinator.state.topic.prune.interval.ms",
          "share.coordinator.cold.partition.snapshot.interval.ms"]
SESSION_MS = 6000
BROKER_SETTINGS = {
    **dict.fromkeys(CHECKS, 200),
    **dict.fromkeys(["offsets.topic.num.partitions", "transaction.state.log.num.partitions",
                     "share.coordinator.state.topic.num.partitions"], 1),
    **{f"group.{kind}.{bound}heartbeat.interval.ms": 200 for kind in ("consumer", "share") for bound in ("", "min.")},
    **{f"group.{kind}.assignment.interval.ms": 0 for kind in ("consumer", "share")},
    "group.consumer.min.session.timeout.ms": SESSION_MS,
    "group.consumer.session.timeout.ms": SESSION_MS,
    "group.initial.rebalance.delay.ms": 0,
}


class Host:
    """Commands are the words after `klamm`, quoted as in a shell. Their stderr is collected for `messages`."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.env = {**os.environ, "LD_PRELOAD": peer("faketime"), "FAKETIME_TIMESTAMP_FILE": str(folder / "clock"),
                    "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
        self.processes: list[subprocess.Popen[str]] = []
        self.brokers: list[KlammBroker] = []
        self.bytes_read: dict[Path, int] = {}
        self.at(0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in [*self.processes, *(broker.process for broker in self.brokers)]:
            process.kill()
            process.wait()

    def at(self, day: float) -> None:
        """Sets the clock to this many days after the real time."""
        self.shift_seconds = round(day * DAY_SECONDS)
        (self.folder / "clock.next").write_text(f"{self.shift_seconds:+}\n")
        (self.folder / "clock.next").rename(self.folder / "clock")

    def now(self) -> float:
        return time.time() + self.shift_seconds

    def append(self, name: str, lines: list[str]) -> None:
        """Appends to a file and gives it the host's time, which the kernel does not know."""
        if lines:
            with open(self.folder / name, "a") as file:
                file.writelines(f"{line}\n" for line in lines)
            os.utime(self.folder / name, (self.now(), self.now()))

    def serve(self, name: str, *args: str) -> KlammBroker:
        """A broker on which only topics have a retention, and offsets expire as in Kafka."""
        return self.serve_with_defaults(name, "--set=log.retention.ms=-1", "--set=offsets.retention.minutes=10080", *args)

    def serve_with_defaults(self, name: str, *args: str) -> KlammBroker:
        settings = [f"--set={key}={value}" for key, value in BROKER_SETTINGS.items()]
        self.brokers.append(KlammBroker(self.folder / name, *settings, *args, env=self.env))
        return self.brokers[-1]

    def start(self, command: str, output: str = os.devnull, **variables: str) -> subprocess.Popen[str]:
        """Starts a command whose stdin is a pipe, and whose stdout is appended to a file."""
        with open(self.folder / output, "a") as out, open(self.folder / "commands.out", "a") as err:
            self.processes.append(subprocess.Popen([klamm(), *shlex.split(command)], stdin=subprocess.PIPE, stdout=out, stderr=err,
                                                   text=True, bufsize=1, cwd=self.folder, env=self.env | variables))
        return self.processes[-1]

    def run(self, command: str, lines: list[str] | None = None, codes: tuple[int, ...] = (0,)) -> list[str]:
        """The lines of a command's stdout."""
        done = subprocess.run([klamm(), *shlex.split(command)], input="".join(f"{line}\n" for line in lines or []),
                              capture_output=True, text=True, timeout=120, cwd=self.folder, env=self.env)
        self.append("commands.out", done.stderr.splitlines())
        if done.returncode not in codes:
            raise Mismatch(f"klamm {command}: exit {done.returncode}\n    {shorten(done.stderr)}")
        return done.stdout.splitlines()

    def objects(self, command: str) -> list[Any]:
        return [json.loads(line) for line in self.run(f"{command} --json")]

    def group_states(self, to: str) -> dict[str, str]:
        return {row["group"]: row["state"] for row in self.objects(f"groups list {to}")}

    def await_members(self, to: str, *groups: str) -> None:
        """Waits until resumed members have rejoined. One that reads records before that cannot commit, and reads them again."""
        wait_until("the members rejoin", lambda: all(self.group_states(to).get(group) == "Stable" for group in groups))

    def await_transactions(self, to: str) -> None:
        """Waits for the markers, which follow a commit's response. If the clock moved first, they would count as a recent use."""
        wait_until("the transactions complete",
                   lambda: not any(row["state"].startswith("Prepare") for row in self.objects(f"transactions list {to}")))

    def let_state_expire(self, day: float, topic: str, to: str) -> None:
        """Sets the clock more than a week ahead, and waits until a broker has removed an unused group and transactional ID."""
        self.run(f"groups reset unused {topic} --to earliest --execute {to}")
        self.run(f"produce unused --transactional-id unused {to}", ["unused"])
        self.await_transactions(to)
        self.at(day)
        wait_until("a group expires", lambda: "unused" not in self.group_states(to))
        wait_until("a transactional ID expires", lambda: all(row["id"] != "unused" for row in self.objects(f"transactions list {to}")))

    def new_lines(self, name: str | Path) -> list[str]:
        """The whole lines that a file has gained since the last call."""
        path = self.folder / name
        with contextlib.suppress(FileNotFoundError):
            new = path.read_bytes()[self.bytes_read.setdefault(path, 0):]
            whole = new[:new.rfind(b"\n") + 1]
            self.bytes_read[path] += len(whole)
            return whole.decode().splitlines()
        return []

    def messages(self) -> str:
        """What commands and brokers have printed on stderr since the last call."""
        return "".join(f"{line}\n" for log in self.folder.glob("*.out") for line in self.new_lines(log))


def feed(process: subprocess.Popen[str], lines: list[str]) -> None:
    assert process.stdin, "stdin is a pipe"
    process.stdin.writelines(f"{line}\n" for line in lines)


def kcat(broker: KlammBroker, topic: str, *args: str) -> list[str]:
    """The committed records of a topic."""
    command = ["kcat", "-Ceq", "-b", broker.bootstrap, "-t", topic, "-Xfetch.wait.max.ms=5", "-Xauto.offset.reset=earliest", *args]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.splitlines()
