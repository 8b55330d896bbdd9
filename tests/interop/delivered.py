"""Judges what the members of a share group saw while they and their brokers were killed.

Clients fetch ahead, so a record may reach a member long after a broker handed it out. A delivery counts as later than an
acknowledgement only if the member had nothing waiting in its client when the acknowledgement was already confirmed."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from queues import ACCEPT, REJECT, RELEASE, Verdict


@dataclass
class Attempt:
    """One delivery of a record. Times are seconds since 1970."""

    member: str
    count: int
    earliest: float
    """The broker has not handed it out before this."""
    received: float
    verdict: Verdict | None = None
    """None where the member died with it in hand."""
    confirmed: float = math.inf
    """When the member heard that the broker took the verdict."""


@dataclass
class Job:
    """A record of the topic and all that happened to it."""

    attempts: list[Attempt] = field(default_factory=list)
    not_before: float = 0
    letters: int = 0
    is_undisturbed: bool = False
    """It was settled before the first kill."""

    def is_settled(self) -> bool:
        return any(one.verdict in (ACCEPT, REJECT) for one in self.attempts)


def faults(job: Job) -> Iterator[str]:
    verdicts = {one.verdict for one in job.attempts}
    if not job.is_settled():
        yield "lost"
    if REJECT in verdicts and ACCEPT not in verdicts and not job.letters:
        yield "rejected without a dead letter"
    if job.letters and REJECT not in verdicts:
        yield "a dead letter though nobody rejected it"
    if any(one.received < job.not_before for one in job.attempts):
        yield "handed out before its time"
    if job.is_undisturbed and sorted(one.count for one in job.attempts) != list(range(1, len(job.attempts) + 1)):
        yield "its deliveries are not counted one by one"
    for first in job.attempts:
        for later in (one for one in job.attempts if one.earliest > first.confirmed):
            if first.verdict != RELEASE:
                yield "handed out again after it was confirmed"
            elif later.count <= first.count:
                yield "its count did not grow with a release"
