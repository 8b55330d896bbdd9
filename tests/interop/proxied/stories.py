"""Cases that need several things to happen in a certain order."""

import contextlib
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from harness import Mismatch, Skipped, wait_until
from proxied.faults import REPLY_DROPPED, REQUEST_DROPPED, Demand, Fault, error_fault
from proxied.filled import FilledTopic, check_delivered
from proxied.proxy import Exchange
from proxied.readers import CLASSIC, NEW_PROTOCOL, await_printed
from proxied.running import Running
from proxied.trial import Command, Trial
from proxied.writers import ONE_LINE_EACH, check_reported, check_stored, check_transactions, feed_one, numbered

# Brokers forget a producer at their next check if its records are so old.
FORGETTABLE = ("--timestamp", "2020-01-01")


def restarted_static_member(protocol: Sequence[str], trial: Trial) -> None:
    """The leader that returns gets no request to assign, but must still watch the topics (KIP-814)."""
    topic = FilledTopic(trial.witness, trial.name, batches=1)
    member = ("consume", topic.name, "-g", trial.name, *protocol, "-X", "group.instance.id=one", "-X", "metadata.max.age.ms=500")
    first = trial.start(*member)
    await_printed(first, topic.values())
    first.terminate()
    trial.finish(first)
    second = trial.start(*member)
    topic.append()
    await_printed(second, topic.values(topic.end - 1))
    trial.witness.add_partitions(topic.name, 3)
    trial.witness.write(topic.name, 2, [("key", "in the new partition")])
    second.wait_for("printed the record of the new partition", lambda: "in the new partition" in second.lines)
    second.terminate()
    trial.finish(second)
    check_delivered(trial, second, first.lines + second.lines, [*topic.values(), "in the new partition"])


def strike_in_turn(trial: Trial, *steps: tuple[Callable[[Exchange], bool], Fault]) -> None:
    """Each fault strikes the next request that its condition accepts."""
    waiting, lock = list(steps), threading.Lock()

    def intercept(exchange: Exchange) -> bytes:
        with lock:
            is_due = bool(waiting) and waiting[0][0](exchange)
            fault = waiting.pop(0)[1] if is_due else None
        return trial.strike(fault, exchange) if fault else exchange.forward()

    trial.proxy.intercept = intercept


def expect_hits(trial: Trial, count: int) -> None:
    """A client may avoid the rest of a story, as by having only one batch in flight."""
    if len(trial.hits) < count and not trial.problems:
        raise Skipped(f"only {len(trial.hits)} of {count} faults have taken effect")


def has_line(number: int) -> Callable[[Exchange], bool]:
    return lambda exchange: exchange.api == "Produce" and f"{number}-line".encode() in exchange.request


def commit_then_fenced(flags: Sequence[object], first_answer: Fault, trial: Trial) -> None:
    """Another producer takes the transactional ID before the commit is repeated."""
    def commit_and_fence(exchange: Exchange) -> bytes | None:
        exchange.forward()
        trial.witness.take_transactional_id(trial.name)
        return first_answer.apply(exchange)

    fault = Fault(f"{first_answer.name}, and the ID is taken", commit_and_fence, Demand.NOTHING, error=first_answer.error)
    trial.true_errors += ["PRODUCER_FENCED", "INVALID_TXN_STATE"]
    trial.witness.create_topic(trial.name)
    strike_in_turn(trial, (lambda exchange: exchange.api == "EndTxn", fault))
    run = trial.start("produce", trial.name, "--transactional-id", trial.name, *flags)
    run.feed(numbered(1, 4))
    trial.finish(run)
    check_transactions(trial, run, 4, 4)
    expect_hits(trial, 1)


def start_with_first_line(trial: Trial, *flags: str) -> Running:
    trial.witness.create_topic(trial.name, settings={"retention.ms": "-1"})
    trial.true_errors += ["MESSAGE_TOO_LARGE", "OUT_OF_ORDER_SEQUENCE_NUMBER"]
    run = trial.start("produce", trial.name, "--report", *flags)
    feed_one(run, "1-line")
    return run


def finish_lines(trial: Trial, run: Running, count: int, hits: int) -> None:
    trial.finish(run)
    check_reported(trial, run, check_stored(trial, run, count))
    expect_hits(trial, hits)


def await_forgotten(trial: Trial) -> None:
    wait_until("the broker forgets the producer", lambda: not trial.witness.producers(trial.name))


def with_line_behind(number: int, fault: Fault) -> Fault:
    """First gives the client a moment to send that line too."""
    def apply(exchange: Exchange) -> bytes | None:
        with contextlib.suppress(Mismatch):
            wait_until("the line is sent", lambda: f"{number}-line".encode() in exchange.request + exchange.requests_behind(), 2)
        return fault.apply(exchange)

    return replace(fault, apply=apply, demand=Demand.NOTHING)


def out_of_order_then_forgotten(trial: Trial) -> Fault:
    """Afterward the broker takes any sequence number, and another producer has filled the offset of the rejected batch."""
    def apply(exchange: Exchange) -> bytes:
        await_forgotten(trial)
        trial.witness.write(trial.name, 0, [("key", "of another producer")])
        return exchange.refusal("OUT_OF_ORDER_SEQUENCE_NUMBER")

    return Fault("out of order, then forgotten", apply, Demand.NOTHING, error="OUT_OF_ORDER_SEQUENCE_NUMBER")


def accepted_after_rejections(trial: Trial) -> None:
    """That line 4 is accepted does not prove that line 3 is stored."""
    strike_in_turn(trial, (has_line(2), with_line_behind(4, REQUEST_DROPPED)),
                   (has_line(2), with_line_behind(4, error_fault("Produce", "MESSAGE_TOO_LARGE", Demand.NOTHING))),
                   (has_line(3), out_of_order_then_forgotten(trial)))
    run = start_with_first_line(trial, *FORGETTABLE, *ONE_LINE_EACH)
    run.feed(numbered(2, 4))
    finish_lines(trial, run, 4, hits=3)


def accepted_after_truncation(trial: Trial) -> None:
    """A broker that has lost the producer's last batch calls the next one out of order."""
    strike_in_turn(trial, (has_line(2), with_line_behind(3, REQUEST_DROPPED)),
                   (has_line(2), with_line_behind(3, out_of_order_then_forgotten(trial))))
    run = start_with_first_line(trial, *FORGETTABLE, *ONE_LINE_EACH)
    run.feed(numbered(2, 3))
    finish_lines(trial, run, 3, hits=2)


def sequence_after_unknown_outcome(trial: Trial) -> None:
    """If line 3 got the sequence number of line 2, the broker would take it for a duplicate."""
    strike_in_turn(trial, (has_line(2), error_fault("Produce", "UNKNOWN_SERVER_ERROR", Demand.NOTHING, is_applied=True)))
    run = start_with_first_line(trial)
    for line in numbered(2, 3):
        feed_one(run, line)
    finish_lines(trial, run, 3, hits=1)


def overtaken_when_forgotten(trial: Trial) -> None:
    """A broker that has forgotten the producer accepts line 3 while line 2 waits for its retry."""
    strike_in_turn(trial, (has_line(2), with_line_behind(3, error_fault("Produce", "NOT_ENOUGH_REPLICAS", Demand.NOTHING))))
    run = start_with_first_line(trial, *FORGETTABLE, *ONE_LINE_EACH)
    await_forgotten(trial)
    run.feed(numbered(2, 3))
    finish_lines(trial, run, 3, hits=1)


def lower_limit_at_next_leader(trial: Trial) -> None:
    """The first leader has appended a batch that the next one finds too large. Its parts must not be stored again in silence."""
    def append_and_lower(exchange: Exchange) -> bytes:
        exchange.forward()
        trial.witness.configure(trial.name, "max.message.bytes", "400")
        return exchange.refusal("NOT_LEADER_OR_FOLLOWER")

    strike_in_turn(trial, (has_line(2), Fault("appended, then a lower limit", append_and_lower, Demand.NOTHING)))
    run = start_with_first_line(trial)
    run.feed([line + "x" * 200 for line in numbered(2, 5)])
    finish_lines(trial, run, 5, hits=1)


TIMED_OUT = error_fault("EndTxn", "REQUEST_TIMED_OUT", Demand.NOTHING)
EVERY_FOUR = ("--commit-every", 4)

PLAYS: dict[str, Callable[[Trial], None]] = {
    "a restarted static member sees added partitions": partial(restarted_static_member, CLASSIC),
    "a restarted static member sees added partitions, new protocol": partial(restarted_static_member, NEW_PROTOCOL),
    "a commit loses its reply, and the ID is taken": partial(commit_then_fenced, (), REPLY_DROPPED),
    "a commit times out, and the ID is taken": partial(commit_then_fenced, (), TIMED_OUT),
    "a periodic commit loses its reply, and the ID is taken": partial(commit_then_fenced, EVERY_FOUR, REPLY_DROPPED),
    "a forgotten producer's batch is accepted after two rejections": accepted_after_rejections,
    "a forgotten producer's batch is accepted after a truncation": accepted_after_truncation,
    "a forgotten producer's batch overtakes another": overtaken_when_forgotten,
    "a line follows a batch with an unknown outcome": sequence_after_unknown_outcome,
    "the next leader has a lower size limit": lower_limit_at_next_leader,
}
STORIES = [Command(f"story / {name}", play) for name, play in PLAYS.items()]
