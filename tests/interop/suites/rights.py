"""Rights as clients that are not ours notice them: Kafka's own tools give them and take them away, Java's client and librdkafka name
what they lack, and nobody is shown what they may not describe. The same holds for klamm and Apache Kafka."""

import re
from functools import partial
from pathlib import Path
from typing import Any

from harness import Book, DriverError, Mismatch, World, expect, expect_in, shorten, wait_until
from secured import Secured, make_client

AUTHORIZER = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
VALUES = ["one", "two"]
MECHANISM = "SCRAM-SHA-512"

# What each calls a missing right to a topic, and to a group.
CLIENTS = {
    "java": ("TopicAuthorizationException", "GroupAuthorizationException"),
    "confluent": ("TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED"),
}

# What somebody without rights asks Kafka's tools for, and what they say. {topic} and {group} are there.
REFUSED = [
    (("topics", "--create", "--topic", "new", "--partitions", "1"), "Authorization failed|not authorized to CREATE"),
    (("topics", "--describe", "--topic", "{topic}"), "does not exist as expected"),
    (("configs", "--alter", "--entity-type", "topics", "--entity-name", "{topic}", "--add-config", "retention.ms=1"),
     "TopicAuthorizationException"),
    (("configs", "--alter", "--entity-type", "users", "--entity-name", "bert", "--add-config", "SCRAM-SHA-256=[password=new]"),
     "ClusterAuthorizationException"),
    (("acls", "--list"), "ClusterAuthorizationException"),
    (("acls", "--add", "--force", "--allow-principal", "User:bert", "--operation", "All", "--topic", "*"), "ClusterAuthorizationException"),
    (("consumer-groups", "--describe", "--group", "{group}"), "GroupAuthorizationException"),
]


class Guard:
    """Who may everything: whoever comes without a login."""

    def __init__(self, world: World) -> None:
        self.tools = world.tools()
        users = {name: f"{name}s" for name in ("anna", "bert", *CLIENTS)}
        self.broker = Secured(world, world.target, "rights", *AUTHORIZER, users=users)

    def run(self, tool: str, *args: str) -> str:
        return str(self.tools.out(tool, "--bootstrap-server", self.broker.open, *args))

    def run_as(self, folder: Path, tool: str, *args: str) -> str:
        """What the tool prints, or why it cannot."""
        to = ("--bootstrap-server", self.broker.plain, "--command-config", folder / "client.properties")
        code, out, err = self.tools.run(tool, *to, *args)
        return out if code == 0 else out + err

    def allow(self, user: str, *what: str) -> None:
        self.change("--add", user, what)

    def revoke(self, user: str, *what: str) -> None:
        self.change("--remove", user, what)

    def change(self, how: str, user: str, what: tuple[str, ...]) -> None:
        before = self.rights(user)
        self.run("acls", how, "--force", "--allow-principal", f"User:{user}", *what)
        # Kafka's brokers follow the controller a moment later.
        wait_until("the broker knows", lambda: self.rights(user) != before)

    def rights(self, user: str) -> str:
        return self.run("acls", "--list", "--principal", f"User:{user}")


def lacks(error_name: str, call: Any, **request: Any) -> None:
    try:
        call(**request)
    except DriverError as error:
        expect_in("the client's error", error_name, str(error))
        return
    raise Mismatch(f"no {error_name}")


def needs_rights(world: World, guard: Guard, name: str) -> None:
    """Step by step, from none to all that a reader and writer needs, and back."""
    one = world.once(f"{name} with rights", lambda: make_client(world, name))
    of_topic, of_group = CLIENTS[name]
    topic, folder = f"of-{name}", str(guard.broker.login(name, MECHANISM))
    write = {"folder": folder, "topic": topic, "values": VALUES}
    read = {"folder": folder, "topic": topic, "count": len(VALUES)}
    guard.run("topics", "--create", "--topic", topic, "--partitions", "1")
    # Whoever may write nowhere gets no producer id, which Java's client wants first.
    guard.allow(name, "--producer", "--topic", "another")
    lacks(of_topic, one.produce, **write)
    guard.allow(name, "--producer", "--topic", topic)
    one.produce(**write)
    lacks(of_group, one.consume, **read)
    guard.allow(name, "--operation", "Read", "--group", f"{topic}-readers")
    lacks(of_topic, one.consume, **read)
    guard.allow(name, "--operation", "Read", "--topic", topic)
    expect("values", one.consume(**read)["values"], VALUES)
    guard.revoke(name, "--producer", "--topic", topic)
    lacks(of_topic, one.produce, **write)


def listings_leave_out(guard: Guard) -> None:
    """Topics and groups that anna may not describe."""
    anna = guard.broker.login("anna", MECHANISM)
    for topic in ("seen-1", "seen-2", "hidden"):
        guard.run("topics", "--create", "--topic", topic, "--partitions", "1")
    for group in ("seen-readers", "hidden-readers"):
        guard.run("consumer-groups", "--reset-offsets", "--execute", "--to-earliest", "--group", group, "--topic", "seen-1")
    guard.allow("anna", "--operation", "Describe", "--topic", "seen-", "--group", "seen-", "--resource-pattern-type", "prefixed")
    expect("topics", guard.run_as(anna, "topics", "--list").split(), ["seen-1", "seen-2"])
    expect("groups", guard.run_as(anna, "consumer-groups", "--list").split(), ["seen-readers"])
    expect_in("what there is", "hidden-readers", guard.run("consumer-groups", "--list"))


def tools_are_refused(guard: Guard) -> None:
    bert = guard.broker.login("bert", MECHANISM)
    guard.run("topics", "--create", "--topic", "secret", "--partitions", "1")
    guard.run("consumer-groups", "--reset-offsets", "--execute", "--to-earliest", "--group", "secrets", "--topic", "secret")
    for words, error in REFUSED:
        tool, *args = (word.format(topic="secret", group="secrets") for word in words)
        said = guard.run_as(bert, tool, *args)
        expect(f"{tool} {args[0]}: {error} in {shorten(said)}", re.search(error, said) is not None, True)


def users_come_and_go(world: World, guard: Guard) -> None:
    """Kafka's tool gives somebody a password, another one, and none."""
    one = world.once("confluent with rights", lambda: make_client(world, "confluent"))
    configs = ("configs", "--entity-type", "users", "--entity-name", "carl")
    topic = "of-carl"
    guard.run("topics", "--create", "--topic", topic, "--partitions", "1")
    guard.allow("carl", "--operation", "All", "--topic", topic, "--group", "*")
    for password in ("first", "second"):
        guard.run(*configs, "--alter", "--add-config", f"{MECHANISM}=[password={password}]")
        folder = guard.broker.login("carl", MECHANISM, secret=password)
        wait_until(f"the {password} password is known", partial(lets_in, one, folder, topic))
    expect_in("carl", f"{MECHANISM}=iterations=4096", guard.run(*configs, "--describe"))
    expect("the first password", lets_in(one, guard.broker.login("carl", MECHANISM, secret="first"), topic), False)
    guard.run(*configs, "--alter", "--delete-config", MECHANISM)
    folder = guard.broker.login("carl", MECHANISM, secret="second")
    wait_until("carl is gone", lambda: not lets_in(one, folder, topic))


def lets_in(one: Any, folder: Path, topic: str) -> bool:
    try:
        one.produce(folder=str(folder), topic=topic, values=VALUES)
    except DriverError as error:
        expect_in("why not", "_AUTHENTICATION", str(error))
        return False
    return True


def cases(world: World, book: Book) -> None:
    guard = Guard(world)
    for name in CLIENTS:
        book.case(f"{name} names the rights that it lacks", needs_rights, world, guard, name)
    book.case("listings leave out what may not be described", listings_leave_out, guard)
    book.case("Kafka's tools are refused without rights", tools_are_refused, guard)
    book.case("kafka-configs adds users, and takes them away", users_come_and_go, world, guard)
    guard.broker.broker.stop()
