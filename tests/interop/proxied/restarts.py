"""Commands that run, without a proxy, while a real broker restarts."""

import signal
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial

from harness import wait_until
from old_kafka import OldKafka
from proxied import wording
from proxied.copies import backed_up, check_copy, fill_source
from proxied.filled import PARTITIONS, FilledTopic, check_delivered
from proxied.readers import await_printed
from proxied.running import Running
from proxied.stages import Stage
from proxied.trial import Trial
from proxied.witness import PATIENCE, Witness
from proxied.writers import check_reported, check_stored, check_transactions, feed_one, numbered, stored_lines

# With the time that the broker needs to start, this is well beyond the five seconds of a command's `--timeout`.
DOWN_SECONDS = 4


class Restart:
    """Several cases share it. The broker stops when all have called `stop`, and starts when all have called `start`."""

    def __init__(self, kafka: OldKafka, witness: Witness, cases: int) -> None:
        self.kafka = kafka
        self.witness = witness
        self.stopping = threading.Barrier(cases, kafka.stop_broker)
        self.starting = threading.Barrier(cases, self.start_broker)
        self.have_stopped: set[threading.Thread] = set()
        self.have_started: set[threading.Thread] = set()

    def start_broker(self) -> None:
        time.sleep(DOWN_SECONDS)
        self.kafka.launch()
        wait_until("the broker accepts connections", self.kafka.accepts, PATIENCE)
        self.witness.start_coordinators()

    def stop(self) -> None:
        if threading.current_thread() not in self.have_stopped:
            self.have_stopped.add(threading.current_thread())
            self.stopping.wait()

    def start(self) -> None:
        """A case must call this even if it has failed."""
        self.stop()
        if threading.current_thread() not in self.have_started:
            self.have_started.add(threading.current_thread())
            self.starting.wait()


def check_same_topic(trial: Trial, run: Running) -> None:
    trial.check(not wording.calls_topic_new(run.said), "it takes the restart for a new topic")


def follower(words: Sequence[str], restart: Restart, trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.start(*(word.replace("NAME", trial.name) for word in words), topic.name)
    await_printed(run, topic.values())
    if "-g" in words:
        run.wait_for("committed", lambda: trial.witness.committed(trial.name, topic.name) == topic.ends())
    restart.start()
    topic.append()
    await_printed(run, topic.values())
    run.terminate()
    trial.finish(run)
    check_delivered(trial, run, run.lines, topic.values())
    check_same_topic(trial, run)


def truncated_log(restart: Restart, trial: Trial) -> None:
    """The log loses its last 10 records and gains 15 others, while the member that has read them is suspended."""
    def write(values: Sequence[str]) -> None:
        trial.witness.write(trial.name, 0, [("key", value) for value in values])

    old, lost, new = ([f"{word}-{number}" for number in range(count)] for word, count in (("old", 10), ("lost", 10), ("new", 15)))
    folder = restart.kafka.log_dir / f"{trial.name}-0"
    segment = folder / f"{0:020}.log"
    trial.witness.create_topic(trial.name)
    write(old)
    kept_bytes = segment.stat().st_size
    write(lost)
    run = trial.start("consume", trial.name, "-g", trial.name)
    await_printed(run, old + lost)
    run.process.send_signal(signal.SIGSTOP)
    restart.stop()
    segment.write_bytes(segment.read_bytes()[:kept_bytes])
    for derived in (*folder.glob("*index"), *folder.glob("*.snapshot")):
        derived.unlink()
    restart.start()
    write(new)
    run.process.send_signal(signal.SIGCONT)
    await_printed(run, new[-1:])
    run.terminate()
    run.finish()
    printed = [value for value in new if value in run.lines]
    trial.check(printed == new or wording.tells_of_truncation(run.said), f"it prints {len(printed)} of 15 new records, without a warning")


def produce(restart: Restart, trial: Trial) -> None:
    trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, "--report")
    feed_one(run, "1-line")
    restart.stop()
    run.feed(numbered(2, 3))
    restart.start()
    run.feed(numbered(4, 5))
    trial.finish(run)
    check_reported(trial, run, check_stored(trial, run, 5))
    check_same_topic(trial, run)


def commit_every(lines_before: int, restart: Restart, trial: Trial) -> None:
    """After one line, the restart falls into a transaction; after two, between two transactions."""
    trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, "--transactional-id", trial.name, "--commit-every", 2)
    run.feed(numbered(1, lines_before))
    run.wait_for("written", lambda: trial.witness.offset(trial.name, 0) >= lines_before + lines_before // 2)
    restart.stop()
    run.feed(numbered(lines_before + 1, 4))
    restart.start()
    run.feed(numbered(5, 6))
    trial.finish(run)
    check_transactions(trial, run, 6, 2)


def commit_at_the_end(restart: Restart, trial: Trial) -> None:
    """The input ends while the broker is away."""
    trial.witness.create_topic(trial.name)
    run = trial.start("produce", trial.name, "--transactional-id", trial.name, "--commit-every", "1m")
    run.feed(numbered(1, 1))
    run.wait_for("written", lambda: trial.witness.offset(trial.name, 0) > 0)
    restart.stop()
    run.end_input()
    restart.start()
    trial.finish(run)
    check_transactions(trial, run, 1, 1)


def ship(restart: Restart, trial: Trial) -> None:
    def append(first: int, last: int) -> None:
        with log.open("a") as file:
            file.writelines(f"{line}\n" for line in numbered(first, last))

    def await_committed(count: int) -> None:
        run.wait_for("committed all lines", lambda: trial.witness.offset(trial.name, 0) > count and len(stored_lines(trial)) >= count)

    log = trial.folder / "program.log"
    trial.witness.create_topic(trial.name)
    append(1, 2)
    run = trial.start("produce", trial.name, log, "--follow", "--shipper", trial.name)
    await_committed(2)
    restart.stop()
    append(3, 4)
    restart.start()
    await_committed(4)
    run.terminate()
    trial.finish(run)
    check_transactions(trial, run, 4, 1)


def backup(restart: Restart, trial: Trial) -> None:
    topic = FilledTopic(trial.witness, trial.name)
    run = trial.start("backup", "backup", topic.name, "--follow", "--interval", "500ms")
    run.wait_for("copied all records", lambda: backed_up(trial) == topic.values())
    restart.start()
    topic.append()
    run.wait_for("copied all records", lambda: backed_up(trial) == topic.values())
    run.terminate()
    trial.finish(run)
    check_same_topic(trial, run)
    trial.check(not list(trial.folder.glob("backup/old.*")), "it sets the copy aside, as for a new topic")


def mirror(restart: Restart, trial: Trial) -> None:
    def has_all() -> bool:
        is_begun = bool(target.committed(trial.name, topic.name))
        return is_begun and all(target.offset(topic.name, partition) == topic.end for partition in PARTITIONS)

    target = trial.other_cluster(Stage.COPY_TARGET)
    topic = fill_source(trial, trial.witness)
    run = trial.start("mirror", "run", topic.name, "--interval", "500ms", "-b", target.bootstrap, flag="--from")
    run.wait_for("copied all records", has_all)
    restart.start()
    topic.append()
    run.wait_for("copied all records", has_all)
    run.terminate()
    trial.finish(run)
    check_copy(trial, run, topic, target)


RESTARTED: dict[str, Callable[[Restart, Trial], None]] = {
    "consume": partial(follower, ("consume",)),
    "consume -g": partial(follower, ("consume", "-g", "NAME", "-X", "auto.commit.interval.ms=200")),
    "tail": partial(follower, ("tail", "-n", "100")),
    "consume -g notices a truncated log": truncated_log,
    "produce": produce,
    "produce --commit-every, within a transaction": partial(commit_every, 1),
    "produce --commit-every, between transactions": partial(commit_every, 2),
    "produce --commit-every, at the commit": commit_at_the_end,
    "produce --follow": ship,
    "backup --follow": backup,
    "mirror run": mirror,
}
