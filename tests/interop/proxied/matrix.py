"""The cases of a command: each fault for each request that it sends when nothing fails."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from harness import Skipped
from proxied.faults import REPLY_DROPPED, REQUEST_DROPPED, Demand, Fault, brief_faults, outage
from proxied.proxy import Exchange
from proxied.schedules import ManyFaults, OneFault
from proxied.stages import Stages
from proxied.trial import Command, Trial

# Between the first and the last request of a kind, so many get the faults of the connection and one error.
MIDDLE_REQUESTS_MAX = 5
RANDOM_ATTEMPTS = 10


def new_trial(stages: Stages, command: Command) -> Trial:
    return Trial(command, stages[command.stage], stages)


@dataclass(frozen=True)
class Case:
    command: Command
    kind: str
    number: int
    fault: Fault

    @property
    def name(self) -> str:
        return f"{self.command.name} / {self.kind} / {self.fault.name} / {self.number}"

    def run(self, stages: Stages) -> None:
        """How many requests a command sends depends on timing, so a later attempt strikes an earlier one."""
        numbers = (self.number, max(1, self.number - 1), max(1, self.number // 2), 1)
        for number in numbers:
            trial = new_trial(stages, self.command)
            trial.proxy.intercept = OneFault(trial, self.kind, number, self.fault)
            trial.play()
            if trial.hits:
                return
        raise Skipped(f"the fault has not taken effect in {len(numbers)} runs")


@dataclass(frozen=True)
class RandomCase:
    command: Command
    seed: int
    has_final_errors: bool

    @property
    def name(self) -> str:
        return f"{self.command.name} / any request / {'any' if self.has_final_errors else 'passing'} faults at random / {self.seed}"

    def run(self, stages: Stages) -> None:
        for attempt in range(RANDOM_ATTEMPTS):
            trial = new_trial(stages, self.command)
            trial.proxy.intercept = ManyFaults(trial, f"{self.name} {attempt}", self.has_final_errors)
            trial.play()
            if trial.hits:
                return
        raise Skipped("no fault has taken effect")


@dataclass(frozen=True)
class WholeCase:
    """Its command brings its own faults, or needs none."""

    command: Command

    @property
    def name(self) -> str:
        return self.command.name

    def run(self, stages: Stages) -> None:
        new_trial(stages, self.command).play()


def discover(stages: Stages, command: Command) -> list[Exchange]:
    """Runs the command without a fault."""
    trial = new_trial(stages, command)
    trial.play()
    return trial.proxy.seen


def by_kind(exchanges: Sequence[Exchange]) -> dict[str, list[Exchange]]:
    kinds: dict[str, list[Exchange]] = {}
    for exchange in exchanges:
        kinds.setdefault(exchange.kind, []).append(exchange)
    return kinds


def brief_cases(command: Command, exchanges: Sequence[Exchange]) -> Iterator[Case]:
    for kind, requests in by_kind(exchanges).items():
        faults = {fault.name: fault for request in requests for fault in brief_faults(request, command.clients)}
        first_error = next((fault for fault in faults.values() if fault.error), None)
        for fault in faults.values():
            last = sum(map(fault.fits, requests))
            numbers = {1, last}
            if fault in (REQUEST_DROPPED, REPLY_DROPPED, first_error) or not fault.error:
                numbers.update(range(2, min(last, 2 + MIDDLE_REQUESTS_MAX)))
            yield from (Case(command, kind, number, fault) for number in sorted(numbers))


def is_under_way(command: Command, exchange: Exchange) -> bool:
    if command.waits_at and exchange.api not in command.waits_at:
        return False
    return exchange.is_at_or_after(*command.under_way)


def outage_cases(command: Command, exchanges: Sequence[Exchange]) -> Iterator[Case]:
    """A command that promises to outlast a restart gets one at each kind of request. Any other gets one at its last request."""
    if not command.under_way:
        last_kind = exchanges[-1].kind
        demand = Demand.GIVE_UP if command.gives_up_soon else Demand.NOTHING
        yield Case(command, last_kind, len(by_kind(exchanges)[last_kind]), outage(demand))
        return
    fault = outage(Demand.FINISH, partial(is_under_way, command))
    for kind, requests in by_kind([exchange for exchange in exchanges if fault.fits(exchange)]).items():
        if kind != "ApiVersions":
            # The last request of an awaited kind may come after the wait.
            numbers = {1} if command.waits_at else {1, len(requests)}
            yield from (Case(command, kind, number, fault) for number in sorted(numbers))
