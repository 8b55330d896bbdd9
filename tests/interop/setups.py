"""The manual's set-ups that run unattended, each on a directory or on a broker. `suites/year.py` takes them through a year."""

import os
import signal
import subprocess
from collections import Counter, defaultdict
from pathlib import Path

from harness import Mismatch, expect, wait_until
from shifted_host import DAY_SECONDS, SESSION_MS, Host, feed, kcat

RETENTION_DAYS = 21
KEEP_DAYS = 42
# The lines that each reader or topic has gained.
Arrivals = dict[str, list[str]]
GROUP_OF_READER = {"out": "piping", "mailed": "piping", "printed": "printing"}


class Setup:
    """The lines of each day go to the topic `app`."""

    def __init__(self, host: Host, is_served: bool, protocol: str) -> None:
        self.host = host
        self.broker = host.serve("data") if is_served else None
        self.to = f"-b {self.broker.bootstrap}" if self.broker else "-d data"
        self.member = f"-X group.protocol={protocol} {self.to}"
        if protocol == "classic":
            self.member += f" -X session.timeout.ms={SESSION_MS} -X heartbeat.interval.ms=500"
        self.services: list[subprocess.Popen[str]] = []
        self.seen: dict[str, set[str]] = defaultdict(set)
        for topic in "app", "out":
            host.run(f"topics create {topic} -p 2 --config retention.ms={RETENTION_DAYS}d --config segment.ms=1d {self.to}")
        self.start()

    def start(self) -> None:
        pass

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        raise NotImplementedError

    def finish(self) -> None:
        pass

    def suspend_until(self, day: float) -> None:
        """Suspends the services, but not the broker."""
        for service in self.services:
            service.send_signal(signal.SIGSTOP)
        if self.broker:
            wait_until("the sessions expire", lambda: set(self.host.group_states(self.to).values()) <= {"Empty"})
            self.host.let_state_expire(day, "app", self.to)
        self.host.at(day)
        for service in self.services:
            service.send_signal(signal.SIGCONT)

    def produce(self, lines: list[str], partition: int) -> None:
        if lines:
            self.host.run(f"produce app -p {partition} {self.to}", lines)

    def read(self, topic: str, form: str = r"%s\n") -> list[str]:
        if self.broker:
            return kcat(self.broker, topic, "-f", form)
        return self.host.run(f"consume {topic} -e -f '{form}' {self.to}")

    def gained(self, topic: str) -> list[str]:
        return self.unseen(topic, self.read(topic, r"%p:%o %s\n"))

    def unseen(self, reader: str, records: list[str]) -> list[str]:
        """The values of the records, given as `POSITION VALUE`, that this reader has not had before."""
        new = [record for record in records if record not in self.seen[reader]]
        self.seen[reader].update(new)
        return [record.split(" ", 1)[1] for record in new]

    def awaited(self, lines: list[str], topic: str, *files: str) -> Arrivals:
        """Waits until the services have passed the lines on to a topic and to files."""
        arrivals: Arrivals = defaultdict(list)

        def have_arrived() -> bool:
            expect("the exit codes of the services", {service.poll() for service in self.services}, {None})
            arrivals[topic] += self.gained(topic)
            for file in files:
                arrivals[file] += self.host.new_lines(file)
            return all(set(lines) <= set(arrived) for arrived in arrivals.values())

        wait_until("the day's lines arrive", have_arrived, 90)
        return arrivals

    def backed_up(self) -> list[str] | None:
        return None

    def sizes(self) -> Counter[str]:
        """The figures that must level off."""
        sizes: Counter[str] = Counter()
        for meta in self.host.folder.glob("*/meta.properties"):
            for folder, _, found in os.walk(meta.parent):
                # A journal lasts for 30 real seconds, whatever the calendar does meanwhile.
                names = [name for name in found if not name.endswith(".journal")]
                place = str(Path(folder).relative_to(self.host.folder)).rsplit("-", 1)[0]
                sizes[f"files in {place}"] += len(names)
                sizes[f"bytes in {place}"] += sum(size_of(Path(folder, name)) for name in names)
        sizes["transactional IDs"] = len(self.host.objects(f"transactions list {self.to}"))
        sizes["bytes that a command reads"] = self.bytes_read_by(f"produce app {self.to}")
        return sizes

    def bytes_read_by(self, command: str) -> int:
        # Without this, libfaketime reads its file for each look at the clock.
        process = self.host.start(command, FAKETIME=f"{self.host.shift_seconds:+}")
        assert process.stdin, "stdin is a pipe"
        process.stdin.close()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        counters = dict(line.split(": ") for line in Path(f"/proc/{process.pid}/io").read_text().splitlines())
        expect(f"the exit code of {command}", process.wait(), 0)
        return int(counters["rchar"])


def size_of(file: Path) -> int:
    """The bytes of a file without its holes, or 0 if it has just been deleted."""
    try:
        status = file.stat()
    except FileNotFoundError:
        return 0
    return min(status.st_size, status.st_blocks * 512)


class ProgramLog(Setup):
    """A program's pipe, which is restarted once in a while."""

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        if partition == 1:
            self.finish()
        if not self.services:
            self.services = [self.host.start(f"produce app --wait -z zstd --linger 50ms {self.to}")]
        feed(self.services[0], lines)
        return self.awaited(lines, "app")

    def finish(self) -> None:
        while self.services:
            pipe = self.services.pop()
            pipe.communicate(timeout=60)
            expect("the exit code of produce", pipe.returncode, 0)


class FollowingShipper(Setup):
    """`produce --follow` on a file that is rotated."""

    def start(self) -> None:
        (self.host.folder / "app.log").touch()
        self.services = [self.host.start(f"produce app --follow app.log {self.to}")]

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        log_and_rotate(self.host, lines, partition)
        return self.awaited(lines, "app")


def log_and_rotate(host: Host, lines: list[str], partition: int) -> None:
    log = host.folder / "app.log"
    if partition == 1 and log.stat().st_size:
        log.rename(log.with_suffix(".log.1"))
        log.touch()
    host.append("app.log", lines)


class BackedUpShipper(Setup):
    """A daily `produce --resume` and `backup --keep`, beside a shipper whose file never grows."""

    def start(self) -> None:
        (self.host.folder / "app.log").touch()
        self.host.append("quiet.log", ["the only line"])
        self.host.run(f"produce out --resume quiet.log {self.to}")

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        log_and_rotate(self.host, lines, partition)
        self.host.run(f"produce app --resume app.log {self.to}")
        self.host.run(f"backup safe --keep {KEEP_DAYS}d {self.to}")
        copied = self.host.run(r"consume app -e -f '%p:%o %s\n' -d safe")
        return {"app": self.gained("app"), "the backup": self.unseen("safe", copied)}

    def backed_up(self) -> list[str]:
        return self.host.run("consume app -e -d safe")

    def finish(self) -> None:
        self.host.run("restore safe --execute --config retention.ms=-1 -d restored")
        for topic, file in ("app", "app.log"), ("out", "quiet.log"):
            kept = self.host.run(f"consume {topic} -e -d safe")
            self.host.append(file, ["after the restore"])
            self.host.run(f"produce {topic} --resume {file} -d restored")
            expect(f"the restored {topic}", sorted(self.host.run(f"consume {topic} -e -d restored")), sorted([*kept, "after the restore"]))


class DailyGroups(Setup):
    """`pipe -e` and `consume -g -e` from cron. If the pipe's offsets have expired, its owner says where it has ended."""

    def start(self) -> None:
        self.piped_at = self.host.now()

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        ends = self.host.objects(f"offsets get app {self.to}")
        self.produce(lines, partition)
        pipe = f"pipe app out -g piping -e {self.member} -- tee -a mailed"
        may_have_expired = self.host.now() - self.piped_at > 7 * DAY_SECONDS
        self.piped_at = self.host.now()
        try:
            self.host.run(pipe)
        except Mismatch as refusal:
            if not (may_have_expired and "groups reset piping" in str(refusal)):
                raise
            for end in ends:
                self.host.run(f"groups reset piping app:{end['partition']} --to {end['offset']} --execute {self.to}")
            self.host.run(pipe)
        printed = self.host.run(f"consume app -g printing -e {self.member}")
        return {"out": self.gained("out"), "mailed": self.host.new_lines("mailed"), "printed": printed}


class RunningGroups(Setup):
    """`pipe` and `consume -g` as services."""

    def start(self) -> None:
        self.services = [self.host.start(f"pipe app out -g piping --every 10ms {self.member} -- tee -a mailed"),
                         self.host.start(f"consume app -g printing -X auto.commit.interval.ms=50 {self.member}", "printed")]

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        self.produce(lines, partition)
        return self.awaited(lines, "out", "mailed", "printed")

    def suspend_until(self, day: float) -> None:
        wait_until("the printed lines are committed", lambda: not any(row["lag"] for row in self.host.objects(f"groups lag printing {self.to}")))
        super().suspend_until(day)
        self.host.await_members(self.to, "piping", "printing")


class Queue(Setup):
    """`work -e` from cron."""

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        self.produce(lines, partition)
        return {"jobs": self.host.run(f"work app -g workers -e {self.to} -- awk 1")}


class Mirror(Setup):
    """A daily `consume -g` and `mirror run --once`. At the end, the source is lost."""

    def start(self) -> None:
        self.standby = self.host.serve("standby")
        self.to_standby = f"-b {self.standby.bootstrap}"
        self.copied_offsets: list[str] = []
        self.copied_at = self.host.now()

    def run_day(self, lines: list[str], partition: int) -> Arrivals:
        assert self.broker, "a mirror's source is a broker"
        self.produce(lines, partition)
        printed = self.host.run(f"consume app -g printing -e {self.member}")
        if 0 < self.host.now() - self.copied_at < 7 * DAY_SECONDS:
            expect("the standby's offsets since the last run", self.standby_offsets(), self.copied_offsets)
        self.host.run(f"mirror run --once --from {self.broker.bootstrap} {self.to_standby}")
        self.copied_offsets, self.copied_at = self.standby_offsets(), self.host.now()
        return {"printed": printed, "the standby": self.unseen("standby", kcat(self.standby, "app", "-f", r"%p:%o %s\n"))}

    def standby_offsets(self) -> list[str]:
        return self.host.run(f"groups export printing {self.to_standby}", codes=(0, 1))

    def finish(self) -> None:
        assert self.broker, "a mirror's source is a broker"
        self.broker.kill()
        self.host.run(f"mirror promote --force --execute {self.to_standby}")
        self.host.run(f"produce app {self.to_standby}", ["after the promotion"])
        expect("the group on the standby", self.host.run(f"consume app -g printing -e {self.to_standby}"), ["after the promotion"])
