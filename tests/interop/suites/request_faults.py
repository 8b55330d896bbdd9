"""Fails each request of each command, through a proxy between the command and the broker.

- After a fault that Kafka's Java client outlasts, the command finishes with the right result.
- Exit code 0 means that the result is right and whole. Any other says truly what is stored, or that this is unknown, and why.
- No command waits over 30 seconds for a broker's answer without a message.

A case is named `COMMAND / REQUEST / FAULT / NUMBER`, where the number counts the command's requests of that kind. If each word of
`--only` begins with a command's whole name and ` /`, the other commands are not even run without a fault.
"""

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from harness import Book, DriverError, Mismatch, World
from proxied.admin import ADMINS
from proxied.copies import COPIES
from proxied.matrix import RandomCase, WholeCase, brief_cases, discover, outage_cases
from proxied.readers import READERS
from proxied.stages import Stages
from proxied.stories import STORIES
from proxied.trial import Command
from proxied.waits import IDLERS, lasting_cases
from proxied.writers import WRITERS

RANDOM_SEEDS = 5
# Brief cases wait for backoffs, and slow ones do little else.
BRIEF_AT_ONCE = 6 * min(os.cpu_count() or 1, 3)
SLOW_AT_ONCE = 24


class Runnable(Protocol):
    @property
    def name(self) -> str: ...

    def run(self, stages: Stages) -> None: ...


class Schedule:
    """Runs the cases that are selected, many at once."""

    def __init__(self, world: World, book: Book) -> None:
        self.world = world
        self.book = book
        self.stages = Stages(world)
        self.brief = ThreadPoolExecutor(BRIEF_AT_ONCE)
        self.slow = ThreadPoolExecutor(SLOW_AT_ONCE)
        self.alone = ThreadPoolExecutor(1)
        # Such a case can take 30 seconds, so a sample has only one, which starts early, and none of those that take longer.
        self.has_lasting_case = False

    def add(self, pool: ThreadPoolExecutor, cases: Sequence[Runnable], sampled: int) -> None:
        for case in self.world.some([case for case in cases if self.book.selects(case.name)], sampled):
            pool.submit(self.book.case, case.name, case.run, self.stages)

    def add_command(self, command: Command) -> None:
        name = f"{command.name} / no fault"
        try:
            exchanges = discover(self.stages, command)
        except (Mismatch, DriverError) as mismatch:
            self.book.fail(f"{self.book.suite}: {name}", str(mismatch))
            return
        self.book.case(name, lambda: None)
        brief, slow = (self.alone, self.alone) if command.runs_alone else (self.brief, self.slow)
        lasting = [case for case in lasting_cases(command, exchanges) if self.world.sample is None or not case.fault.seconds]
        self.add(slow, lasting, 0 if self.has_lasting_case or command.runs_alone else 1)
        self.has_lasting_case |= bool(lasting)
        self.add(slow, list(outage_cases(command, exchanges)), 1)
        self.add(brief, list(brief_cases(command, exchanges)), 4 if command.runs_alone else 12)
        if command not in ADMINS:
            seeds = range(RANDOM_SEEDS)
            self.add(brief, [RandomCase(command, seed, is_harsh) for is_harsh in (False, True) for seed in seeds], 1)

    def finish(self, cancels: bool) -> None:
        for pool in (self.brief, self.slow, self.alone):
            pool.shutdown(cancel_futures=cancels)


def wanted(world: World, book: Book, commands: Sequence[Command], sampled: int) -> list[Command]:
    known = {command.name for command in (*WRITERS, *READERS, *COPIES, *ADMINS)} | {"story", "idle"}
    named = {word.removeprefix(f"{book.suite}: ").split(" /")[0] for word in book.only if " /" in word}
    possible = [command for command in commands if world.target == "klamm" or not command.needs_klamm]
    if book.only and all(" /" in word for word in book.only) and named <= known:
        return [command for command in possible if command.name in named]
    return world.some(possible, sampled)


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    schedule = Schedule(world, book)
    try:
        schedule.add(schedule.slow, [WholeCase(command) for command in IDLERS], 0)
        for commands, sampled in ((READERS, 4), (WRITERS, 2), (COPIES, 1), (ADMINS, 4)):
            for command in wanted(world, book, commands, sampled):
                schedule.add_command(command)
        schedule.add(schedule.brief, [WholeCase(command) for command in STORIES], len(STORIES))
        schedule.finish(cancels=False)
    finally:
        schedule.finish(cancels=True)
