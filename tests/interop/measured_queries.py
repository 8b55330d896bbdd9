"""What `measure --only queries` measures: forms of `--where`, and everyday one-liners beside jq 1.8."""

import resource
import shlex
import statistics
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness import HERE, World
from measured_lines import LINES, Job, measure, prepare, shell

SERVICE_LINES = 100_000
# For the lines of `peers/lines service`.
ONE_LINERS = [
    # The forms that klamm evaluates on the text of a value.
    '.message',
    '.http.status',
    'select(.level == "error")',
    'select(.http.status >= 400 and .service == "checkout") | .trace_id',
    'select(.http.path | startswith("/api/a"))',
    '{time, level, path: .http.path}',
    # Other expressions on members that they name.
    r'"\(.time) \(.level) \(.message)"',
    '[.time, .http.method, .http.path, .http.status] | @csv',
    '.error.message // .message',
    '{trace_id, seconds: (.http.ms / 1000)}',
    '.epoch_ms / 1000 | todate',
    '.http.path | split("/") | .[2]',
    '[.items[] | .price * .count] | add // 0',
    r'.user.email | sub("@.*"; "") | ascii_upcase',
    # Programs that change or list a whole value.
    'del(.user.token, .trace_id)',
    '. + {slow: (.http.ms > 500)}',
    '.items[] | select(.price > 100)',
    '.message |= .[0:40]',
    'with_entries(select(.key | IN("time", "level", "message")))',
    r'to_entries | map("\(.key)=\(.value)") | join(" ")',
    # Selections by other conditions than the first group's.
    'select(.time | . >= "2026-12-01T01:00:00Z" and . <= "2026-12-01T02:00:00Z")',
    '. | select(.error != null)',
    'select(.tags | index("beta"))',
    'select(any(.items[]; .price > 450)) | {time, user}',
    'select(.message | ascii_downcase | contains("abc"))',
    # Programs that visit every part of a value.
    '.. | objects | select(has("sku")) | .sku',
    'walk(if type == "object" then with_entries(select(.value != null)) else . end)',
    '[paths(scalars) | map(tostring) | join(".")]',
    '[.. | strings | select(test("@"))]',
    '[paths(scalars) as $path | {key: ($path | join(".")), value: getpath($path)}] | from_entries',
]


def flat_jobs() -> Iterator[Job]:
    consume = "klamm consume plain -d data -e"
    equals = f"{consume} --where '.level == \"error\"'"
    for condition in ('.text | contains("abc")', '.text | test("ab[cd]e")', '.level | IN("error", "fatal")'):
        yield Job(f"`--where '{condition}'`", f"{consume} --where '{condition}'", "`==`", equals, is_compared=False)
    yield Job("`produce --json`", "klamm produce t -d new --json < records", "`--key-field`",
              "klamm produce t -d new --key-field .topic < records", "rm -rf new; sync")


def flat_rows(folder: Path, runs: int) -> Iterator[str]:
    prepare("flat", folder, LINES // 5)
    shell("klamm consume plain -d data -e --json > records", folder)
    yield "| Job | klamm | Peer | The peer's time | Ratio |\n|---|---|---|---|---|"
    for job in flat_jobs():
        ours, theirs = measure(job, folder, runs)
        yield f"| {job.title} | {ours:.3f} s | {job.peer} | {theirs:.3f} s | {theirs / ours:.2f} |"


def cpu_seconds(command: list[str], folder: Path) -> tuple[float, bytes]:
    """The CPU time of all threads of `command`, and what it prints."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    printed = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=True).stdout
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, printed


def one_liner_rows(folder: Path, runs: int) -> Iterator[str]:
    jq = subprocess.run([HERE / "peers/clients", "jq"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    prepare("service", folder, SERVICE_LINES)
    yield "\n| `--jq` | klamm's CPU time | jq's | klamm's divided by jq's |\n|---|---|---|---|"
    ratios = []
    for program in ONE_LINERS:
        our_times, their_times = [], []
        for _ in range(runs):
            our_time, ours = cpu_seconds(["./klamm", "consume", "plain", "-d", "data", "-e", "--jq", program], folder)
            their_time, theirs = cpu_seconds([jq, "-rc", program, "lines"], folder)
            if ours != theirs:
                raise SystemExit(f"klamm and jq print different results for {shlex.quote(program)}")
            our_times.append(our_time)
            their_times.append(their_time)
        our_time, their_time = statistics.median(our_times), statistics.median(their_times)
        ratios.append(our_time / their_time)
        cell = program.replace("|", "\\|")
        yield f"| `{cell}` | {our_time:.2f} s | {their_time:.2f} s | {ratios[-1]:.2f} |"
    megabytes = (folder / "lines").stat().st_size / 1e6
    yield f"\nOn {megabytes:.0f} MB, the median is {statistics.median(ratios):.2f}, and the worst case {max(ratios):.2f}."


def rows(world: World, runs: int) -> Iterator[str]:
    yield from flat_rows(world.folder / "flat", runs)
    yield from one_liner_rows(world.folder / "service", runs)
