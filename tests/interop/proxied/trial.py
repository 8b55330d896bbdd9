"""One run of a command behind a proxy, and the checks that hold for every command."""

import itertools
import os
import shutil
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness import Mismatch, klamm_out, shorten
from proxied import wording
from proxied.errors import Client
from proxied.faults import Demand, Fault
from proxied.proxy import Disconnect, Exchange, Proxy
from proxied.running import Running
from proxied.stages import Stage, Stages
from proxied.witness import Witness

NUMBERS = itertools.count()
FAILURE_CODES = (1, 3, 4)
# Whoever commits offsets for a group that has members gets UNKNOWN_MEMBER_ID.
DENIALS = ("AUTHORIZATION_FAILED", "POLICY_VIOLATION", "UNKNOWN_MEMBER_ID")


@dataclass(frozen=True)
class Command:
    name: str
    # Prepares the cluster, runs the command, and checks the result.
    play: Callable[[Trial], None]
    # The Java clients that would do its work. For a request that several of them send, the first counts.
    clients: tuple[Client, ...] = (Client.ADMIN,)
    # From its first request of these APIs on, the manual promises that it outlasts a broker's restart.
    under_way: tuple[str, ...] = ()
    stage: Stage = Stage.BROKER
    # If any are given, that promise holds only for these APIs.
    waits_at: tuple[str, ...] = ()
    needs_klamm: bool = False
    # It changes what its other trials depend on, so they run one after the other.
    runs_alone: bool = False
    # The manual promises that it fails within five seconds if its broker is away.
    gives_up_soon: bool = False


@dataclass(frozen=True)
class Hit:
    """A fault that has taken effect."""

    fault: Fault
    exchange: Exchange
    time: float


class Trial:
    """All its topics, groups and other names begin with `name`."""

    def __init__(self, command: Command, witness: Witness, stages: Stages) -> None:
        self.command = command
        self.witness = witness
        self.stages = stages
        self.name = f"t{next(NUMBERS):05}x"
        self.folder: Path = stages.world.folder / self.name
        self.proxy = Proxy(witness.codec, witness.brokers)
        self.bootstrap = self.proxy.bootstrap
        self.witnesses = [witness]
        self.runs: list[Running] = []
        self.starting = threading.Lock()
        self.hits: list[Hit] = []
        # Errors that the broker gives by itself, and that a command may name as the cause of its failure.
        self.true_errors: list[str] = []
        self.problems: list[str] = []

    def play(self) -> None:
        """Raises a Mismatch with all that was wrong."""
        self.folder.mkdir()
        try:
            with self.proxy:
                self.command.play(self)
        except Mismatch as mismatch:
            self.problems.append(str(mismatch))
        finally:
            for run in self.runs:
                run.kill()
            for witness in self.witnesses:
                witness.remove(self.name)
            shutil.rmtree(self.folder)
        if self.problems or self.proxy.crashes:
            raise Mismatch(self.account())

    def other_cluster(self, stage: Stage) -> Witness:
        self.witnesses.append(self.stages[stage])
        return self.witnesses[-1]

    def start(self, *args: object, flag: str = "-b", program: tuple[object, ...] = ()) -> Running:
        """`flag` gives the command its bootstrap broker."""
        after = ("--", *program) if program else ()
        with self.starting:
            self.runs.append(Running([*args, flag, self.bootstrap, *after], self.folder))
        return self.latest_run()

    def latest_run(self) -> Running:
        """A command's first request can arrive before `start` has returned."""
        with self.starting:
            return self.runs[-1]

    def run(self, *args: object, flag: str = "-b", program: tuple[object, ...] = ()) -> Running:
        run = self.start(*args, flag=flag, program=program)
        self.finish(run)
        return run

    def run_directly(self, *args: object, given: str = "", on: Witness | None = None) -> list[str]:
        """Runs a command that must succeed, without the proxy; returns the lines that it prints."""
        environment = {**os.environ, "KLAMM_BOOTSTRAP": (on or self.witness).bootstrap}
        return klamm_out(*args, given=given, cwd=self.folder, env=environment).decode().splitlines()

    def strike(self, fault: Fault, exchange: Exchange) -> bytes:
        """Applies the fault, and notes it if it takes effect."""
        if fault.is_lasting:
            self.note(fault, exchange)
            return fault.apply(exchange) or exchange.forward()
        try:
            response = fault.apply(exchange)
        except Disconnect:
            self.note(fault, exchange)
            raise
        if response is None:
            return exchange.forward()
        self.note(fault, exchange)
        return response

    def note(self, fault: Fault, exchange: Exchange) -> None:
        run = self.latest_run()
        if not run.has_ended():
            if fault.seconds and not self.hits:
                run.excuse(fault.seconds)
            self.hits.append(Hit(fault, exchange, time.monotonic()))

    def demand_of(self, hit: Hit) -> Demand:
        # A command that is told to stop need not wait for the end of an outage.
        if hit.fault.seconds and self.latest_run().signal_time < hit.time + hit.fault.seconds:
            return Demand.NOTHING
        if hit.fault.demand is Demand.FINISH_ONCE_UNDER_WAY:
            return Demand.FINISH if hit.exchange.is_at_or_after(*self.command.under_way) else Demand.NOTHING
        return hit.fault.demand

    def demands(self) -> set[Demand]:
        return set(map(self.demand_of, self.hits))

    @property
    def must_finish(self) -> bool:
        return self.demands() <= {Demand.FINISH}

    @property
    def may_repeat(self) -> bool:
        """The manual promises a member that has lost its partitions each record at least once."""
        return any(hit.fault.may_evict for hit in self.hits)

    def was_denied(self, run: Running) -> bool:
        """The manual lets some commands go on without a part of their work that they may not do, if they warn."""
        return bool(run.messages) and any(hit.fault.error.endswith(DENIALS) for hit in self.hits)

    def check(self, holds: object, problem: str) -> None:
        if not holds:
            self.problems.append(problem)

    def finish(self, run: Running) -> None:
        """Waits for the command, and judges how it has ended."""
        run.finish()
        if Demand.GIVE_UP in self.demands():
            self.check(time.monotonic() < self.hits[0].time + self.hits[0].fault.seconds, "it waits beyond its timeout")
        if run.has_succeeded:
            return
        if run.process.returncode not in FAILURE_CODES:
            self.problems.append(f"its exit code is {run.process.returncode}")
        elif not self.hits:
            self.problems.append("it fails")
        elif self.may_repeat and "failed to commit" in run.said and "UNKNOWN_MEMBER_ID" in run.said:
            # The session has ended during the fault. Java's commitSync fails then too.
            return
        elif self.must_finish:
            self.problems.append("it gives up, where Kafka's client goes on")
        else:
            said = "\n".join(run.messages + run.lines)
            errors = [hit.fault.error for hit in self.hits] + self.true_errors
            self.check(any(wording.names_cause(said, error) for error in errors), "it fails without saying why")

    def account(self) -> str:
        lines = [*self.problems, *self.proxy.crashes]
        for run in self.runs:
            lines.append(f"$ klamm {' '.join(run.args)}: exit {run.process.returncode}")
            lines += [f"stdout: {shorten(' | '.join(run.lines), 500)}", f"stderr: {shorten(' | '.join(run.messages), 1000)}"]
        faults = {hit.exchange: f" [{hit.fault.name}]" for hit in self.hits}
        requests = [exchange.api + faults.get(exchange, "") for exchange in self.proxy.seen
                    if exchange.api != "ApiVersions" or exchange in faults]
        counts = [(request, len(list(equal))) for request, equal in itertools.groupby(requests)]
        trace = ", ".join(request if count == 1 else f"{count} × {request}" for request, count in counts)
        return "\n    ".join([*lines, f"requests: {shorten(trace, 700)}"])
