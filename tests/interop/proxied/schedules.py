"""Interceptors that decide which requests of a trial get a fault."""

import random
import threading
import time

from proxied.faults import Demand, Fault, brief_faults
from proxied.proxy import Exchange
from proxied.trial import Trial

SILENCE_SECONDS_MAX = 30
# For a busy machine, and for a command that speaks exactly at the limit.
SLACK_SECONDS = 4


class OneFault:
    """Strikes the request of this kind with this number, from 1, among those that the fault fits; or else the next that it can."""

    def __init__(self, trial: Trial, kind: str, number: int, fault: Fault) -> None:
        self.trial = trial
        self.kind = kind
        self.to_pass = number - 1
        self.fault = fault
        self.lock = threading.Lock()
        self.strikes_left = fault.times
        self.silence: threading.Thread | None = None

    def __call__(self, exchange: Exchange) -> bytes:
        if exchange.kind != self.kind or not self.fault.fits(exchange) or not self.takes_turn():
            return exchange.forward()
        response = self.trial.strike(self.fault, exchange)
        if not any(hit.exchange is exchange for hit in self.trial.hits):
            with self.lock:
                self.strikes_left += 1
        return response

    def takes_turn(self) -> bool:
        with self.lock:
            if self.to_pass > 0:
                self.to_pass -= 1
                return False
            if self.fault.is_lasting:
                if self.silence is None:
                    self.silence = threading.Thread(target=self.await_message, daemon=True)
                    self.silence.start()
                return self.silence.is_alive()
            if self.strikes_left == 0:
                return False
            self.strikes_left -= 1
            return True

    def await_message(self) -> None:
        """A lasting fault ends with this thread."""
        run, began = self.trial.latest_run(), time.monotonic()
        limit = SILENCE_SECONDS_MAX + SLACK_SECONDS
        run.excuse(limit)
        while run.last_message_time < began and not run.has_ended():
            if time.monotonic() > began + limit:
                self.trial.problems.append(f"it waits over {SILENCE_SECONDS_MAX} s for the broker without a message")
                break
            if self.trial.proxy.closed.wait(0.1):
                return
        self.trial.proxy.close_connections()


class ManyFaults:
    """Strikes requests at random. Unless `has_final_errors`, only with faults that Kafka's client outlasts."""

    CHANCE = 0.25
    FAULTS_MAX = 6

    def __init__(self, trial: Trial, seed: str, has_final_errors: bool) -> None:
        self.trial = trial
        self.random = random.Random(seed)
        self.has_final_errors = has_final_errors

    def __call__(self, exchange: Exchange) -> bytes:
        # Each dropped connection is followed by ApiVersions, which would otherwise get most of the faults.
        if exchange.api == "ApiVersions" or len(self.trial.hits) >= self.FAULTS_MAX or self.random.random() > self.CHANCE:
            return exchange.forward()
        faults = brief_faults(exchange, self.trial.command.clients)
        if not self.has_final_errors or not exchange.is_at_or_after(*self.trial.command.under_way):
            faults = [fault for fault in faults if fault.demand is Demand.FINISH]
        return self.trial.strike(self.random.choice(faults), exchange)
