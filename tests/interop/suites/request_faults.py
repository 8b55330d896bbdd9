"""Fails each request of each command, through a proxy between the command and the broker.

Each command runs once to learn its requests, and then once for each fault of each request.

- After a fault that Kafka's Java client outlasts, the command finishes with the right result. `proxied/errors.py` names the Java
  class of each error.
- Exit code 0 means that the result is right and whole. Any other says truly what is stored, or that this is unknown, and why.
  `proxied/wording.py` has the patterns for messages.
- No command waits over 30 seconds for a broker's answer without a message.

A case is named `COMMAND / REQUEST / FAULT / NUMBER`, where the number counts the command's requests of that kind. If each word of
`--only` begins with a command's whole name and ` /`, the other commands are not even run without a fault.

    tests/interop/run request_faults --only 'consume -e / Fetch /'
    tests/interop/run request_faults --target kafka --only '/ EndTxn / * after applying'

The faults, and the requests that get them:

- A dropped request or reply, empty and throttled fetches, metadata without brokers, and REBOOTSTRAP_REQUIRED: the first six of a kind,
  and the last.
- Each error of `proxied/errors.py`, also after the broker has applied the request, where Kafka can do that: the first and the last of
  a kind. A sample has 11 commands, with up to 12 cases of this item or the previous one.
- `at random`, up to six of those in one run: any, except those of admin commands. A sample has one for each such command.
- `outage`, 12 seconds without a broker: each kind, once the manual promises that the command waits, and otherwise the last. A sample
  has one for each command.
- `never answered` and `always …`, until the command prints a message: those in `proxied/waits.py`. A sample has one.
- `story /` has fenced commits, forgotten producers and restarted static members. A sample has all.
- `idle /` has no fault, and the command must wait in silence. A sample has none.

kcat and single requests check the result, directly at the broker. Kafka's own classes encode those requests and the proxy's answers.
klamm's private requests can only be dropped. If a fault takes no effect, the case is repeated with earlier requests, and then
reported as skipped.

The checks accept:

- A record that `consume -g` prints twice, if the member may have lost its partitions.
- A last commit that fails, if the member's session has ended during the fault.
- A job that `work` runs twice. It may also exit with 1 for acknowledgements that were lost with its session.
- A part of the work or of a description that is left out, if the broker denied it. A copy or `work` must then warn.
- A partition that is no longer followed, if the error is final and reported, and the command is no group's member.
- Offsets that are passed, if the broker keeps withholding their records, and a warning says that they are skipped.
- A mirrored group with the source's previous offsets, if the mirror has reported an error, and was then stopped without a wait.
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
