"""The set-ups of `setups.py` through 400 days with libfaketime: a program's pipe, shippers, `backup --keep`, daily and running groups
of both protocols, a queue and a mirror.

The seeded steps are one to seven days long, and include quiet weeks, two suspensions of more than a week, and one wrong clock. Expiries
keep their defaults, but brokers check them more often. The monotonic clock and the times of klamm's files stay real.

- Each line arrives once, as seen by kcat or in a plain file. After more than a week without a run, a warning excuses a repetition.
- A line stays for the topic's retention, and in a backup for `--keep`.
- The files and bytes of each log, the transactional IDs, and the bytes that a command reads level off.

A sample runs two set-ups. SEED repeats a run that is not a sample.
"""

import os
import random
import re
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise

import setups
from harness import Book, Mismatch, World, expect, shorten
from setups import KEEP_DAYS, RETENTION_DAYS, Setup
from shifted_host import Host

DAYS = 400
# The errors of a clock, in days: local time taken for UTC, a wrong year, and garbage.
CLOCK_ERRORS = [2 / 24, -2 / 24, 365, 14 * 365]
# A name, the set-up, whether it has a broker, and the group protocol.
YEARS: list[tuple[str, type[Setup], bool, str]] = [
    ("a program's pipe into a directory", setups.ProgramLog, False, "classic"),
    ("a program's pipe into a broker", setups.ProgramLog, True, "classic"),
    ("a following shipper into a broker", setups.FollowingShipper, True, "classic"),
    ("a shipper and a backup of a directory", setups.BackedUpShipper, False, "classic"),
    ("a shipper and a backup of a broker", setups.BackedUpShipper, True, "classic"),
    ("daily classic groups in a directory", setups.DailyGroups, False, "classic"),
    ("daily consumer groups in a directory", setups.DailyGroups, False, "consumer"),
    ("daily classic groups on a broker", setups.DailyGroups, True, "classic"),
    ("daily consumer groups on a broker", setups.DailyGroups, True, "consumer"),
    ("running classic groups", setups.RunningGroups, True, "classic"),
    ("running consumer groups", setups.RunningGroups, True, "consumer"),
    ("a queue in a directory", setups.Queue, False, "classic"),
    ("a queue on a broker", setups.Queue, True, "classic"),
    ("a mirror", setups.Mirror, True, "consumer"),
]
# The only accepted reason for a repetition, and only after more than a week without a run.
EXPIRED_GROUP = re.compile(r"warning: .*?group (\w+) .*expired")
ADVICE_TO_TRIM = re.compile(r"'klamm (offsets trim \S+=\d+ --execute)[^']*'")


@dataclass
class Step:
    day: float
    lines: list[str]
    # Partition 1 gets lines only every few weeks.
    partition: int
    ends_suspension: bool = False
    clock_error: float = 0


def steps_of(rng: random.Random) -> list[Step]:
    suspensions = sorted(rng.uniform(30, DAYS - 30) for _ in range(2))
    quiet_starts = [rng.uniform(10, DAYS) for _ in range(4)]
    steps = [Step(0, ["the first line"], 1)]
    while steps[-1].day < DAYS:
        is_suspended = bool(suspensions) and steps[-1].day > suspensions[0]
        if is_suspended:
            suspensions.pop(0)
        day = steps[-1].day + (rng.uniform(8, 14) if is_suspended else rng.choice([1, 3, 5, 6, 6.5]))
        is_quiet = any(0 < day - start < 16 for start in quiet_starts)
        lines = [] if is_quiet else [f"day {day:.1f} line {number}" for number in range(rng.randint(3, 5))]
        steps.append(Step(day, lines, int(len(steps) % 5 == 0), is_suspended))
    ordinary = [step for step, following in pairwise(steps) if not (step.ends_suspension or following.ends_suspension)]
    rng.choice([step for step in ordinary if 60 < step.day < 150]).clock_error = rng.choice(CLOCK_ERRORS)
    return steps


def check_arrivals(step: Step, arrivals: setups.Arrivals, messages: str) -> None:
    expired = EXPIRED_GROUP.findall(messages) if step.ends_suspension or step.clock_error > 7 else []
    for reader, arrived in arrivals.items():
        may_repeat = setups.GROUP_OF_READER.get(reader) in expired
        counted = [line for line in arrived if line in step.lines] if may_repeat else arrived
        expect(f"the new lines of {reader}", sorted(counted), step.lines)


def check_retention(setup: Setup, past: list[Step]) -> None:
    """A clock that is ahead shortens the retention of the source, as in Kafka, but not that of its backup."""
    stored, backed_up = setup.read("app"), setup.backed_up()
    latest_clock = 0.0
    for step in reversed(past):
        latest_clock = max(latest_clock, step.day + step.clock_error)
        if latest_clock - step.day < RETENTION_DAYS - 1:
            expect("the lines that the topic has lost early", set(step.lines) - set(stored), set())
        if backed_up is not None and past[-1].day - step.day < KEEP_DAYS - 1:
            expect("the lines that the backup has lost early", set(step.lines) - set(backed_up), set())


def check_levels(history: list[tuple[float, Counter[str]]]) -> None:
    """A figure that grows steadily is at least 1.6 times as high in the last fifth of the year as anywhere in its first half."""
    growing = []
    for name in history[0][1]:
        early = max(sizes[name] for day, sizes in history if day <= DAYS / 2)
        late = min(sizes[name] for day, sizes in history if day >= DAYS * 0.8)
        # A small log may wait for its compaction.
        allowance = 4096 if name.startswith("bytes") else 4
        if late > early * 1.25 + allowance:
            growing.append(f"{name}: {[sizes[name] for _, sizes in history][1::2]}")
    expect("the figures that do not level off", "\n".join(growing), "")


def lives_through_a_year(host: Host, setup: Setup, steps: list[Step]) -> None:
    history = []
    advice: set[str] = set()
    for number, step in enumerate(steps):
        messages = ""
        try:
            if step.ends_suspension:
                setup.suspend_until(step.day)
            host.at(step.day + step.clock_error)
            arrivals = setup.run_day(step.lines, step.partition)
            if number % 4 == 0:
                check_retention(setup, steps[:number + 1])
                history.append((step.day, setup.sizes()))
            messages = host.messages()
            check_arrivals(step, arrivals, messages)
            # The operator reads the log late, when the records from the future are due by their real age.
            advice.update(ADVICE_TO_TRIM.findall(messages))
            if any(earlier.clock_error and step.day - earlier.day > RETENTION_DAYS for earlier in steps):
                while advice:
                    host.run(f"{advice.pop()} {setup.to}")
        except Mismatch as error:
            raise Mismatch(f"{step}: {error}\n    klamm said: {shorten(messages + host.messages())}") from None
    setup.finish()
    check_levels(history)


def cases(world: World, book: Book) -> None:
    seed = world.sample.randrange(10**6) if world.sample else os.environ.get("SEED", random.randrange(10**6))

    def year(name: str, kind: type[Setup], is_served: bool, protocol: str) -> None:
        with Host(world.folder / re.sub(r"\W", "-", name)) as host:
            lives_through_a_year(host, kind(host, is_served, protocol), steps_of(random.Random(f"{seed} {name}")))

    for row in world.some(YEARS, 2):
        book.case(f"{row[0]}, seed {seed}", year, *row)
