"""What `measure --only lines` measures: piping lines into and out of a log directory, beside the Unix tools for each job."""

import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import World, klamm

SHAPES = ["flat", "nested", "access"]
LINES = 1_500_000
FOLLOWED_LINES = 60
CONDITION = '.level == "error" and .ms > 2900'
SQL = "SELECT * FROM read_ndjson('lines') WHERE level = 'error' AND ms > 2900"
GROUPING_SQL = "SELECT level, count(*) FROM read_ndjson('lines') GROUP BY 1"
USERS_SQL = "SELECT user, count(*) FROM read_ndjson('lines') GROUP BY 1 ORDER BY 2 DESC LIMIT 10"
SINGLE_RUNS = 200
# What separates a key from its value in each shape: the first member of an object, or the client's address.
KEY_ENDS = {"flat": ",", "nested": ",", "access": " "}
LITERALS = {"flat": "u4711", "nested": "u4711", "access": "192.0.2.47"}


@dataclass(frozen=True)
class Job:
    title: str
    ours: str
    peer: str
    theirs: str
    # Run before each turn, and not timed.
    before: str = ""
    # Whether both print the same number of lines.
    is_compared: bool = True


def jobs(shape: str) -> Iterator[Job]:
    fresh, synced = "rm -rf new copy; sync", "cat > copy < lines && sync copy"
    keyed = f"klamm produce t -d new -K '{KEY_ENDS[shape]}' < lines"
    yield Job("stdin to a topic", "klamm produce t -d new < lines", "`cat`, synced", synced, fresh)
    yield Job("with keys, 24 partitions", keyed, "`cat`, synced", synced, f"{fresh}; klamm topics create t -p 24 -d new >&2")
    yield Job("with `-z zstd`", "klamm produce t -d new -z zstd < lines", "`zstd -T0 -3`, synced",
              "zstd -q -T0 -3 > copy < lines && sync copy", fresh)
    yield Job("`produce --resume`", "klamm produce t -d new --resume lines", "`cat`, synced", synced, fresh)
    if shape == "flat":
        yield Job("`produce --csv`", "klamm produce t -d new --csv rows.csv", "`mlr --icsv --ojsonl`, synced",
                  "mlr --icsv --ojsonl cat rows.csv > copy && sync copy", fresh)
    yield Job("a topic to stdout", "klamm consume plain -d data -e", "`cat`", "cat lines")
    yield Job("`count`", "klamm count plain -d data", "`wc -l`", "wc -l lines")
    yield Job("a zstd topic to stdout", "klamm consume packed -d data -e", "`zstd -dc`", "zstd -dc lines.zst")
    yield Job("`consume --json`", "klamm consume plain -d data -e --json", "`cat`", "cat lines")
    literal = LITERALS[shape]
    yield Job("`--grep` for a literal", f"klamm consume plain -d data -e --grep '{literal.replace('.', '[.]')}'", "`grep -c`",
              f"grep -c -F {literal} lines", is_compared=False)
    search = f"klamm consume plain -d data -e --fixed-strings --grep {literal}"
    yield Job("`--grep -i`", f"{search} -i", "`grep -i`", f"grep -F -i {literal} lines")
    yield Job("`--grep --context 3`", f"{search} --context 3", "`grep -C 3`", f"grep -F -C 3 --no-group-separator {literal} lines")
    yield Job("`--reverse`", "klamm consume plain -d data -r", "`tac`", "tac lines")
    if shape == "access":
        yield Job("`count --parse combined --by`", "klamm count plain -d data --parse combined --by .status", "mawk",
                  "mawk '{n[$9]++} END {for (status in n) print status, n[status]}' lines")
    else:
        where = f"klamm consume plain -d data -e --where '{CONDITION}'"
        yield Job("`--where`", where, "jq", f"jq -c 'select({CONDITION})' lines")
        yield Job("`--where`", where, "DuckDB", f'duckdb -jsonlines -c "{SQL}"')
        yield Job("`-f '%s{.id}\\n'`", "klamm consume plain -d data -e -f '%s{.id}\\n'", "jq", "jq .id lines")
        yield Job("`count --by`", "klamm count plain -d data --by .level", "DuckDB", f'duckdb -jsonlines -c "{GROUPING_SQL}"')
        yield Job("`count --by`, 50,000 groups", "klamm count plain -d data --by .user --top 10", "DuckDB",
                  f'duckdb -jsonlines -c "{USERS_SQL}"')
        one_user = f'.user == "{literal}"'
        yield Job("`--where` for one string", f"klamm consume plain -d data -e --where '{one_user}'", "`rg`, then jq",
                  f"rg -F {literal} lines | jq -c 'select({one_user})'")


def shell(command: str, folder: Path) -> tuple[float, int]:
    """Seconds that `command` takes, and the number of lines that it writes into a pipe."""
    began = time.perf_counter()
    done = subprocess.run(["bash", "-o", "pipefail", "-c", f"{{ {command}; }} | wc -l"], cwd=folder, capture_output=True, text=True,
                          env=os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"})
    if done.returncode:
        raise SystemExit(f"{command}: {done.stderr}")
    return time.perf_counter() - began, int(done.stdout)


def prepare(shape: str, folder: Path, count: int = LINES) -> None:
    folder.mkdir()
    (folder / "klamm").symlink_to(Path(klamm()).resolve())
    with open(folder / "lines", "wb") as lines:
        subprocess.run([sys.executable, Path(__file__).parent / "peers/lines", shape, str(count)], stdout=lines, check=True)
    shell("zstd -q -3 lines && klamm produce plain -d data lines && klamm produce packed -d data -z zstd lines && sync", folder)
    if shape == "flat":
        shell("klamm consume plain -d data -e --csv > rows.csv", folder)


def measure(job: Job, folder: Path, runs: int) -> tuple[float, float]:
    """The median times of klamm and its peer. A first turn, which fills the caches, does not count."""
    turns = []
    for _ in range(runs + 1):
        turn = []
        for command in (job.ours, job.theirs):
            if job.before:
                shell(job.before, folder)
            turn.append(shell(command, folder))
        (ours, our_lines), (theirs, their_lines) = turn
        if job.is_compared and our_lines != their_lines:
            raise SystemExit(f"{job.title}: klamm printed {our_lines} lines, and {job.peer} {their_lines}")
        turns.append((ours, theirs))
    return statistics.median(ours for ours, _ in turns[1:]), statistics.median(theirs for _, theirs in turns[1:])


def latencies(folder: Path) -> list[float]:
    """Seconds from writing a line to `produce -d` until a following `consume -d` has printed it."""
    place = ["t", "-d", str(folder)]
    subprocess.run([klamm(), "topics", "create", *place], check=True, capture_output=True)
    times = []
    with (subprocess.Popen([klamm(), "produce", *place], stdin=subprocess.PIPE, bufsize=0) as writer,
          subprocess.Popen([klamm(), "consume", *place, "-c", str(FOLLOWED_LINES)], stdout=subprocess.PIPE) as reader):
        assert writer.stdin and reader.stdout
        for _ in range(FOLLOWED_LINES):
            # At random times, so that a reader that polls cannot be in step with the writer.
            time.sleep(random.uniform(0.02, 0.12))
            began = time.perf_counter()
            writer.stdin.write(b"line\n")
            assert reader.stdout.readline() == b"line\n"
            times.append(time.perf_counter() - began)
    return times


def short_runs(folder: Path) -> Iterator[str]:
    """Compares commands that do little with a run of `sqlite3` for one row. They take turns."""
    folder.mkdir()
    subprocess.run(["sqlite3", "t.db", "CREATE TABLE t(line)"], cwd=folder, check=True)
    (folder / "app.log").write_text("x\n")
    ours = str(Path(klamm()).resolve())
    commands = {
        "`produce -d` of one line": [ours, "produce", "t", "-d", "data"],
        "`produce --resume` with nothing new": [ours, "produce", "t", "--resume", "app.log", "-d", "shipped"],
        "`--version`": [ours, "--version"],
        "sqlite3": ["sqlite3", "t.db", "INSERT INTO t VALUES ('x')"],
    }
    times: dict[str, list[float]] = {name: [] for name in commands}
    for _ in range(SINGLE_RUNS):
        for name, command in commands.items():
            began = time.perf_counter()
            subprocess.run(command, input=b"x\n", cwd=folder, check=True, stdout=subprocess.DEVNULL)
            times[name].append(time.perf_counter() - began)
    theirs = statistics.median(times.pop("sqlite3"))
    for name, own in times.items():
        median = statistics.median(own)
        yield f"| – | {name} | {median * 1000:.1f} ms | One `sqlite3` insert | {theirs * 1000:.1f} ms | {theirs / median:.2f} |"


def rows(world: World, runs: int, shapes: list[str]) -> Iterator[str]:
    """The table, as lines."""
    if missing := [tool for tool in ("zstd", "jq", "duckdb", "mlr", "mawk", "rg", "sqlite3") if not shutil.which(tool)]:
        raise SystemExit(f"not found: {', '.join(missing)}; DuckDB's command is in the Python package duckdb-cli")
    yield "| Lines | Job | klamm | Peer | The peer's time | Ratio |\n|---|---|---|---|---|---|"
    for shape in shapes or SHAPES:
        folder = world.folder / shape
        prepare(shape, folder)
        megabytes = (folder / "lines").stat().st_size / 1e6
        for job in jobs(shape):
            ours, theirs = measure(job, folder, runs)
            yield f"| {shape}, {megabytes:.0f} MB | {job.title} | {ours:.3f} s | {job.peer} | {theirs:.3f} s | {theirs / ours:.2f} |"
        shutil.rmtree(folder)
    yield from short_runs(world.folder / "short")
    followed = statistics.median(latencies(world.folder / "followed"))
    yield f"\nFrom the input of `produce -d` to the output of a following `consume -d`: {followed * 1000:.1f} ms"
