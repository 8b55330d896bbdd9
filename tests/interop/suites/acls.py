"""ACLs: what `klamm acls` writes, Kafka's own tool lists in the same words, and the other way round. The same holds for klamm and
Apache Kafka."""

import json
import re
from typing import Any

from harness import Book, World, expect, expect_in, klamm_out, run_klamm, wait_until

AUTHORIZER = ("--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS")

# What an entry says: type, name and pattern of the resource, principal, host, operation, permission.
Entry = tuple[str, ...]

# klamm's words, and those of Kafka's tool for the same entries.
SAME = [
    (("anna", "read", "topic:orders"), ("--allow-principal", "User:anna", "--operation", "Read", "--topic", "orders")),
    (("anna", "all", "topic:orders-*"),
     ("--allow-principal", "User:anna", "--operation", "All", "--topic", "orders-", "--resource-pattern-type", "prefixed")),
    (("*", "describe-configs", "topic:*"), ("--allow-principal", "User:*", "--operation", "DescribeConfigs", "--topic", "*")),
    (("bert", "produce", "topic:bills", "transactional-id:import"),
     ("--allow-principal", "User:bert", "--producer", "--topic", "bills", "--transactional-id", "import")),
    (("bert", "consume", "topic:bills", "group:billing"),
     ("--allow-principal", "User:bert", "--consumer", "--topic", "bills", "--group", "billing")),
    (("carl", "alter,create", "cluster"), ("--allow-principal", "User:carl", "--operation", "Alter", "--operation", "Create", "--cluster")),
    (("carl", "describe", "delegation-token:t"),
     ("--allow-principal", "User:carl", "--operation", "Describe", "--delegation-token", "t")),
    (("carl", "create-tokens", "user:anna"),
     ("--allow-principal", "User:carl", "--operation", "CreateTokens", "--user-principal", "User:anna")),
    (("dora", "write", "topic:orders", "--host", "10.0.0.1"),
     ("--allow-principal", "User:dora", "--operation", "Write", "--topic", "orders", "--allow-host", "10.0.0.1")),
]


def by_klamm(broker: Any, *words: str) -> set[Entry]:
    keys = ("resource_type", "resource_name", "pattern_type", "principal", "host", "operation", "permission")
    rows = map(json.loads, klamm_out("acls", "list", *words, "--json", "-b", broker.bootstrap).splitlines())
    return {tuple(row[key] for key in keys) for row in rows}


def by_kafka(world: World, broker: Any) -> set[Entry]:
    entries = set()
    resource: Entry = ()
    for line in world.tools().out("acls", "--bootstrap-server", broker.bootstrap, "--list").splitlines():
        if found := re.search(r"resourceType=(\w+), name=(.*), patternType=(\w+)\)`", line):
            resource = found.groups()
        elif found := re.search(r"principal=(.*), host=(.*), operation=(\w+), permissionType=(\w+)\)", line):
            entries.add((*resource, *found.groups()))
    return entries


def listed_alike(world: World, broker: Any, expected: set[Entry]) -> None:
    """Kafka's brokers follow the controller a moment later."""
    wait_until(f"klamm lists {len(expected)} entries", lambda: by_klamm(broker) == expected)
    expect("Kafka's tool lists", by_kafka(world, broker), expected)


def the_same_words(world: World, broker: Any) -> None:
    for ours, theirs in SAME:
        klamm_out("acls", "allow", *ours, "-b", broker.bootstrap)
        wait_until(f"{ours} is there", lambda: by_klamm(broker))
        entries = by_kafka(world, broker)
        world.tools().out("acls", "--bootstrap-server", broker.bootstrap, "--remove", "--force", *theirs)
        listed_alike(world, broker, set())
        world.tools().out("acls", "--bootstrap-server", broker.bootstrap, "--add", *theirs)
        listed_alike(world, broker, entries)
        code, _, err = run_klamm("acls", "allow", *ours, "-b", broker.bootstrap)
        expect("a second time: exit code", code, 0)
        expect("a second time: entries that are there", err.count(b"already exists: "), len(entries))
        klamm_out("acls", "revoke", *ours, "-b", broker.bootstrap)
        listed_alike(world, broker, set())


def denied_and_explained(world: World, broker: Any) -> None:
    to = ("-b", broker.bootstrap)
    klamm_out("acls", "allow", "*", "read", "topic:*", *to)
    klamm_out("acls", "deny", "anna", "read", "topic:salaries", *to)
    wait_until("both are there", lambda: len(by_klamm(broker, "topic:salaries")) == 2)
    for words, code, why in [
        (("anna", "read", "topic:salaries"), 4, b"deny User:anna read topic:salaries"),
        (("bert", "read", "topic:salaries"), 0, b"allow User:* read topic:*"),
        (("anna", "describe", "topic:orders"), 0, b"read implies describe"),
        (("anna", "write", "topic:orders"), 4, b"no ACL allows it"),
    ]:
        got, out, err = run_klamm("acls", "can", *words, *to)
        expect(f"{words}: exit code ({err.decode()})", got, code)
        expect_in(f"{words}", why, out)
    klamm_out("acls", "revoke", "topic", "--denials", "--execute", *to)
    listed_alike(world, broker, set())


def without_authorizer(world: World) -> None:
    code, _, err = run_klamm("acls", "list", "-b", world.shared().bootstrap)
    expect("exit code", code, 1)
    expect_in("the remedy", b"authorizer.class.name=", err)


def cases(world: World, book: Book) -> None:
    broker = world.broker(args=AUTHORIZER)
    book.case("klamm acls and kafka-acls say the same", the_same_words, world, broker)
    book.case("klamm acls tells what is denied, and why", denied_and_explained, world, broker)
    book.case("a cluster without an authorizer is told apart", without_authorizer, world)
    broker.stop()
