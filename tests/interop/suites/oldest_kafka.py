"""klamm's commands against the oldest Kafka that they support, 2.4.1, which runs with ZooKeeper.

Each command of `request_faults` works, or refuses at its start because the broker is too old. Readers, writers, a backup, a mirror and
`reassign` outlast a restart of the broker, during which a log is truncated.
A sample runs six commands and the restart, but no second broker.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import Book, World, wait_until
from old_kafka import OldKafka
from proxied import wording
from proxied.admin import ADMINS, replicas
from proxied.copies import COPIES
from proxied.filled import FilledTopic
from proxied.readers import READERS
from proxied.restarts import RESTARTED, Restart
from proxied.stages import Stage, Stages
from proxied.trial import Command, Trial
from proxied.witness import BROKER, PATIENCE, Witness
from proxied.writers import WRITERS

VERSION = "2.4.1"
SETTINGS = ["authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "super.users=User:ANONYMOUS"]
AT_ONCE = 4
# The commands of the suite `request_faults` whose names begin so need a newer Kafka, or check what only that can tell.
TOO_NEW = ("pipe", "work", "users", "quotas", "transactions", "cluster nodes", "cluster features", "cluster quorum", "groups reset --share",
           "groups lag --total")
# A program leaves a file if it is ever run.
REFUSED = {
    "pipe": "pipe NAME NAME-results -g NAME -- touch ran",
    "work": "work NAME -g NAME -- touch ran",
    "consume -g, new protocol": "consume NAME -g NAME -X group.protocol=consumer",
    "offsets get --at max-timestamp": "offsets get NAME --at max-timestamp",
    "groups reset --share": "groups reset NAME NAME --share --to 3 --execute",
    "users list": "users list",
    "quotas list": "quotas list",
    "transactions list": "transactions list",
    "cluster quorum": "cluster quorum",
}


def refusal(line: str, trial: Trial) -> None:
    FilledTopic(trial.witness, trial.name, batches=1)
    words, _, program = line.replace("NAME", trial.name).partition(" -- ")
    run = trial.start(*words.split(), program=tuple(program.split()))
    run.wait_for("ended", (trial.folder / "ran").exists)
    if (trial.folder / "ran").exists():
        trial.problems.append("it runs its program instead of refusing")
        return
    run.finish()
    trial.check(run.process.returncode == 1, f"its exit code is {run.process.returncode}")
    if program:
        trial.check(wording.names_newer_kafka(run.said), "it does not name the Kafka that it needs")
    else:
        trial.check(wording.calls_unsupported(run.said), "it does not say that the broker is too old")


def reassign_over_restart(kafka: OldKafka, trial: Trial) -> None:
    """The partition's new broker stops during the move, which a throttle makes slow."""
    trial.witness.create_topic(trial.name)
    for _ in range(8):
        trial.witness.write(trial.name, 0, [("key", "x" * 500_000)])
    trial.witness.change_setting(BROKER, "1", "leader.replication.throttled.rate", "200000")
    trial.witness.configure(trial.name, "leader.replication.throttled.replicas", "0:1")
    run = trial.start("reassign", "run", f"{trial.name}:0=2")
    run.wait_for("begun the move", lambda: len((replicas(trial) or [[]])[0]) == 2)
    kafka.stop_broker()
    trial.check(not run.has_ended(), "it has ended before the restart")
    kafka.launch()
    trial.finish(run)
    trial.check(replicas(trial) == [[2]], f"the replicas are {replicas(trial)}")
    trial.check(len(trial.witness.read(trial.name)) == 8, "records are missing")


class Oldest:
    def __init__(self, world: World, book: Book) -> None:
        self.book = book
        self.kafka = OldKafka(world.folder / "oldest-kafka", *SETTINGS, version=VERSION)
        world.running.append(self.kafka)
        self.stages = Stages(world)
        self.witness = Witness(self.stages.codec, self.kafka.bootstrap)
        wait_until(f"Kafka {VERSION} accepts connections", self.kafka.accepts, 180)
        self.witness.start_coordinators()

    def play(self, command: Command) -> None:
        self.book.case(command.name, lambda: Trial(command, self.witness, self.stages).play())

    def play_directly(self, name: str, play: Callable[[Trial], None]) -> None:
        """A proxy would accept connections while the broker is down."""
        def without_proxy(trial: Trial) -> None:
            trial.bootstrap = self.kafka.bootstrap
            play(trial)

        self.play(Command(name, without_proxy))

    def play_over_restart(self) -> None:
        def play(name: str) -> None:
            self.play_directly(f"restart / {name}", partial(with_restart, name))

        def with_restart(name: str, trial: Trial) -> None:
            try:
                RESTARTED[name](restart, trial)
            finally:
                restart.start()

        names = [name for name in RESTARTED if self.book.selects(f"restart / {name}")]
        if names:
            restart = Restart(self.kafka, self.witness, len(names))
            with ThreadPoolExecutor(len(names)) as pool:
                list(pool.map(play, names))

    def play_on_two_brokers(self) -> None:
        commands = [command for command in ADMINS if command.stage is Stage.TWO_BROKERS and self.book.selects(command.name)]
        if not commands and not self.book.selects("restart / reassign run"):
            return
        self.kafka.add_broker()
        wait_until("broker 2 has joined", lambda: self.witness.broker_count() == 2, PATIENCE)
        for command in commands:
            self.play(command)
        self.play_directly("restart / reassign run", partial(reassign_over_restart, self.kafka))


def is_supported(command: Command) -> bool:
    is_possible = command.stage is Stage.BROKER and not command.needs_klamm
    return is_possible and "new protocol" not in command.name and not command.name.startswith(TOO_NEW)


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    oldest = Oldest(world, book)
    supported = [command for command in (*WRITERS, *READERS, *COPIES, *ADMINS) if is_supported(command)]
    refused = [Command(f"refused / {name}", partial(refusal, line)) for name, line in REFUSED.items()]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(oldest.play, [*world.some(supported, 6), *refused]))
    oldest.play_over_restart()
    if world.sample is None:
        oldest.play_on_two_brokers()
    oldest.kafka.kill()
