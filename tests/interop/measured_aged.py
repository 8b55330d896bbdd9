"""What `measure --only aged` measures: logs that are old, large or slowly written. The real commands build each directory, at two sizes.
Bytes and system calls are counted, so a busy machine changes only the row about CPU time."""

import contextlib
import json
import os
import random
import shutil
import statistics
import subprocess
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from harness import World, klamm, wait_until

FIRST_SECOND = 1_767_225_600
DAY_SECONDS = 86_400
LINES_A_DAY = 100_000
SLOW_SECONDS = 20
# The larger size. The smaller is a tenth of it.
DAYS, COMMITS, SEGMENTS, PARTITIONS = 100, 20_000, 3_000, 5_000
FIELDS = "--timestamp-field .ts --key-field .request_id"
MESSAGES = ["request received", "cache lookup", "query finished", "response sent"]


@dataclass(frozen=True)
class Cost:
    output: bytes
    read_bytes: int
    cpu_seconds: float

    def __str__(self) -> str:
        return f"{self.read_bytes / 1e6:,.1f} MB"


def stamp(second: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second)) + f".{int(second % 1 * 1000):03}Z"


def service_log(start: float, interval: float, count: int) -> Iterator[str]:
    """JSON lines of about 190 bytes, four for each request."""
    rng = random.Random(start)
    request = ""
    for number in range(count):
        if number % len(MESSAGES) == 0:
            request = f'"request_id":"{uuid.UUID(int=rng.getrandbits(128))}","path":"/api/orders/{rng.randrange(100_000)}"'
        level = "error" if rng.random() < 0.01 else "info"
        yield (f'{{"ts":"{stamp(start + number * interval)}","level":"{level}","service":"checkout",{request},'
               f'"msg":"{MESSAGES[number % len(MESSAGES)]}","ms":{int(rng.expovariate(0.02))}}}\n')


class Site:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir()
        (folder / "klamm").symlink_to(Path(klamm()).resolve())
        self.env = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"}

    def run(self, command: str) -> Cost:
        """The counts include the command's children."""
        with subprocess.Popen(["sh", "-ec", command], cwd=self.folder, env=self.env, stdout=subprocess.PIPE) as process:
            assert process.stdout
            output = process.stdout.read()
            os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
            read_bytes = int(Path(f"/proc/{process.pid}/io").read_text().split()[1])
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise SystemExit(f"failed: {command}")
        return Cost(output, read_bytes, usage.ru_utime + usage.ru_stime)

    def calls(self, command: str) -> str:
        self.run(f"echo x | strace -f -c -o calls {command}")
        return f"{int((self.folder / 'calls').read_text().splitlines()[-1].split()[3]):,}"

    def size(self, pattern: str) -> int:
        return sum(path.stat().st_size for path in self.folder.glob(pattern))

    @contextlib.contextmanager
    def writer(self, command: str) -> Iterator[IO[bytes]]:
        with subprocess.Popen(command.split(), cwd=self.folder, env=self.env, stdin=subprocess.PIPE, bufsize=0) as process:
            assert process.stdin
            try:
                yield process.stdin
            finally:
                if "--follow" in command:
                    process.terminate()

    def await_count(self, flags: str, count: int) -> None:
        wait_until("the lines have arrived", lambda: int(self.run(f"klamm count {flags} 2> /dev/null || echo 0").output) == count, 120)

    def slow_input(self, rate: int) -> Iterator[str]:
        with (open(self.folder / "app.log", "wb", buffering=0) as file, self.writer("klamm produce t -z zstd -d piped") as pipe,
              self.writer("klamm produce t -z zstd --follow app.log -d followed")):
            began = time.monotonic()
            for number, line in enumerate(service_log(FIRST_SECOND, 1 / rate, SLOW_SECONDS * rate)):
                time.sleep(max(0, began + number / rate - time.monotonic()))
                file.write(line.encode())
                pipe.write(line.encode())
            self.await_count("t -d followed", SLOW_SECONDS * rate)
        self.run("gzip -k app.log")
        piped, followed, packed = (self.size(it) / self.size("app.log") for it in ("piped/t-0/*", "followed/t-0/*", "app.log.gz"))
        yield f"| Size by the text's, `-z zstd` | {rate:,} lines/s | pipe {piped:.2f}, `--follow` {followed:.2f} | gzip {packed:.2f} |"

    def months(self, days: int) -> Iterator[str]:
        """The files are imported in a random order."""
        for place, day in enumerate(random.Random(0).sample(range(days), days)):
            with open(self.folder / f"day{place:03}.json", "w") as file:
                file.writelines(service_log(FIRST_SECOND + day * DAY_SECONDS, DAY_SECONDS / LINES_A_DAY, LINES_A_DAY))
        self.run(f"klamm produce t {FIELDS} -d data day*.json; klamm produce shipped {FIELDS} -d data --resume day*.json")
        self.run("""cat day*.json | sqlite3 t.db 'CREATE TABLE t(line)' '.mode ascii' '.separator "\\t" "\\n"' '.import /dev/stdin t' """
                 "'CREATE INDEX time ON t(substr(line, 8, 24))'; gzip day*.json")
        size = f"{self.size('data/t-0/*') / 1e6:,.0f} MB"
        since, until = (stamp(FIRST_SECOND + DAY_SECONDS + hour * 3600) for hour in (3, 4))
        costs = [self.run(command) for command in (
            *(f"klamm consume {topic} --since {since} --until {until} -d data" for topic in ("t", "shipped")),
            f"""sqlite3 t.db "SELECT line FROM t WHERE substr(line, 8, 24) >= '{since}' AND substr(line, 8, 24) < '{until}'" """,
            f"rg -z -I {since[:13]} day*.gz")]
        if any(cost.output != costs[0].output for cost in costs):
            raise SystemExit("the programs find different lines")
        packed = f"`rg -z` {self.size('day*.gz') / 1e6:,.0f} MB"
        yield f"| Read for one early hour | {size} | {costs[0]}; shipped {costs[1]} | SQLite {costs[2]}, {packed} |"
        search = self.run("klamm count shipped --grep timeout -d data").read_bytes / self.size("data/shipped-0/*.log")
        yield f"| Read for `--grep` in a shipped topic | {size} | {search:.2f} of the topic | |"
        lines = list(service_log(FIRST_SECOND, 1, days * LINES_A_DAY // 10))
        with self.writer("klamm produce live --key-field .request_id -X batch.size=2000 -d data") as pipe:
            pipe.writelines(line.encode() for line in lines)
            self.await_count("live -d data", len(lines))
            last = self.run("klamm tail live -n 10 -e -d data")
            newest = self.run(f"klamm get live {json.loads(lines[-1])['request_id']} -d data")
        yield f"| Read beside a writer of small batches | {self.size('data/live-0/*') / 1e6:.0f} MB | `tail` {last}, `get` {newest} | |"

    def after_commits(self, commits: int) -> Iterator[str]:
        self.run(f"seq {commits} > app.log; klamm produce t --resume app.log --commit-every 1 -d old")
        turns = [[self.run(f"echo x | klamm produce other -d {name}") for name in ("old", "new")] for _ in range(31)]
        ratio = statistics.median(old.cpu_seconds / new.cpu_seconds for old, new in turns)
        yield f"| One line after a shipper | {commits:,} commits | reads {turns[0][0]}; {ratio:.1f} of a new directory's CPU time | |"

    def segments(self, count: int) -> Iterator[str]:
        """Each has an hour."""
        (self.folder / "lines").write_text("".join(service_log(FIRST_SECOND, 18, count * 200)))
        self.run("klamm topics create t --config segment.ms=1 -d data")
        self.run(f"klamm produce t {FIELDS} -X batch.num.messages=200 -X linger.ms=9000 -d data lines")
        calls = self.calls(f"klamm count t --since {stamp(FIRST_SECOND + count * 3600 - DAY_SECONDS)} -d data")
        yield f"| System calls for the last day | {len(list(self.folder.glob('data/t-0/*.log'))):,} segments | {calls} | |"

    def partitions(self, count: int) -> Iterator[str]:
        self.run(f"klamm topics create t -p {count} -d data; seq {count} | klamm produce t --partitioner round-robin -d data")
        self.run("echo x | klamm produce other -d data")
        yield f"| System calls for one line | {count:,} other partitions | {self.calls('klamm produce other -d data')} | |"


def rows(world: World, sizes: list[str]) -> Iterator[str]:
    """The table, as lines."""
    if missing := [tool for tool in ("gzip", "rg", "sqlite3", "strace") if not shutil.which(tool)]:
        raise SystemExit(f"not found: {', '.join(missing)}; rg is in the package ripgrep")
    yield "| Case | Size | klamm | Peers |\n|---|---|---|---|"
    scaled = [(Site.months, DAYS), (Site.after_commits, COMMITS), (Site.segments, SEGMENTS), (Site.partitions, PARTITIONS)]
    divisors = [divisor for name, divisor in (("small", 10), ("large", 1)) if name in sizes or not sizes]
    for case, size in [(Site.slow_input, 20), (Site.slow_input, 1000), *((case, size // it) for case, size in scaled for it in divisors)]:
        yield from case(Site(world.folder / "aged"), size)
        shutil.rmtree(world.folder / "aged")
