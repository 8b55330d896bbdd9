"""Several registries before one cluster: one writes, the others hand changes to it. While clients register without a break the writer is
killed, and stopped, and another one takes over: no schema that a client heard of is lost, and no id means two schemas."""

import contextlib
import json
import re
import signal
import socket
import threading
import time
from functools import partial
from pathlib import Path

from harness import Book, Mismatch, World, expect, free_ports, wait_until
from registries import LANGUAGES, Registry, start

# A registry that ends without a word is missed after a session of 10 s.
TAKEOVER_SECONDS = 30


def writer(registries: list[Registry]) -> Registry | None:
    """Who says that it writes, by the last election in its log."""
    for registry in registries:
        said = re.findall(r"the schema registry leader is (.+)", Path(registry.log).read_text())
        if said and said[-1] == "this process" and registry.process.poll() is None:
            return registry
    return None


class Clients:
    """Each registers one schema after the other, at any registry that answers, and keeps what it was told."""

    def __init__(self, registries: list[Registry], count: int = 4) -> None:
        self.registries = registries
        self.told: dict[str, int] = {}
        self.refused: list[str] = []
        self.longest = 0.0
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(number,), daemon=True) for number in range(count)]
        for thread in self.threads:
            thread.start()

    def run(self, client: int) -> None:
        number = 0
        while not self.is_over.is_set():
            number += 1
            schema = json.dumps({"type": "fixed", "name": f"F{client}_{number}", "size": 1})
            began = time.monotonic()
            while not self.register(f"client-{client}-{number}", schema, self.registries[(client + number) % len(self.registries)]):
                if self.is_over.wait(0.1):
                    return
            self.longest = max(self.longest, time.monotonic() - began)

    def register(self, subject: str, schema: str, first: Registry) -> bool:
        for registry in [first, *(other for other in self.registries if other is not first)]:
            try:
                status, answer = registry.ask("POST", f"/subjects/{subject}/versions", {"schema": schema}, seconds=TAKEOVER_SECONDS)
            except OSError:
                continue
            if status == 200:
                self.told[schema] = answer["id"]
                return True
            # Nobody writes just now: that may be said, and nothing else.
            if answer["error_code"] not in (50001, 50002, 50003, 50004):
                self.refused.append(f"{status} {answer}")
                return True
        return False

    def stop(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join(TAKEOVER_SECONDS * 2)


def forwarded(registries: list[Registry]) -> None:
    """Whoever is asked: the same ids, and all know of a change."""
    ids = {registry.register("forwarded", LANGUAGES["AVRO"][0]) for registry in registries}
    expect("ids", len(ids), 1)
    for registry in registries:
        registry.must("PUT", "/config/forwarded", {"compatibility": "FULL"})
        registry.refuses(409, "POST", "/subjects/forwarded/versions", {"schema": LANGUAGES["AVRO"][2]})
        registry.refuses(40401, "DELETE", "/subjects/unknown")
    for registry in registries:
        wait_until("the change is known", partial(knows, registry, {"compatibilityLevel": "FULL"}))


def knows(registry: Registry, config: dict[str, str]) -> bool:
    return registry.ask("GET", "/config/forwarded") == (200, config)


def apart(world: World, bootstrap: str, registries: list[Registry]) -> None:
    """Another topic in the same cluster is another registry."""
    other = start(world, "of-another-topic", "-b", bootstrap, "--topic", "other-schemas")
    try:
        other.register("other", '"int"')
        expect("subjects of the other", other.get("/subjects"), ["other"])
        registries[0].refuses(40401, "GET", "/subjects/other/versions")
    finally:
        other.stop()


def at_once(registries: list[Registry]) -> None:
    """Many clients register the same schema in the same moment: one version, one id."""
    schema = '{"type":"fixed","name":"AtOnce","size":1}'
    ids: list[int] = []
    threads = [threading.Thread(target=lambda one: ids.append(one.register("at-once", schema)), args=(one,)) for one in registries * 8]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    expect("answers", len(ids), len(threads))
    expect("ids", len(set(ids)), 1)
    expect("versions", registries[0].get("/subjects/at-once/versions"), [1])


def impatient(world: World) -> None:
    """Clients hang up while their schemas wait for the broker: no id is given out twice."""
    broker = world.broker("klamm", "of-impatient")
    registry = start(world, "impatient", "-b", broker.bootstrap)
    registry.register("first", '"int"')
    host, port = registry.address.split(":")
    broker.process.send_signal(signal.SIGSTOP)
    try:
        for number in range(3):
            body = json.dumps({"schema": f'{{"type":"fixed","name":"F{number}","size":1}}'})
            with socket.create_connection((host, int(port)), timeout=0.5) as client, contextlib.suppress(TimeoutError):
                client.sendall(f"POST /subjects/s{number}/versions HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
                client.recv(1)
    finally:
        broker.process.send_signal(signal.SIGCONT)
    registry.register("last", '"long"')
    ids = sorted(version["id"] for version in registry.get("/schemas"))
    expect("ids", ids, sorted(set(ids)))
    registry.stop()


def another_takes_over(registries: list[Registry], way: str) -> None:
    """`way` is how the writer ends: kill, or stop."""
    living = [registry for registry in registries if registry.process.poll() is None]
    clients = Clients(living)
    try:
        wait_until("clients register", lambda: len(clients.told) > 20)
        before = writer(living)
        if not before:
            raise Mismatch("no registry says that it writes")
        getattr(before, way)()
        ended = time.monotonic()
        left = [registry for registry in living if registry is not before]
        wait_until("another one writes", lambda: writer(left), TAKEOVER_SECONDS)
        heard = len(clients.told)
        wait_until("clients register again", lambda: len(clients.told) > heard + 20, TAKEOVER_SECONDS)
        print(f"        the next one wrote after {time.monotonic() - ended:.1f} s; a client waited at most {clients.longest:.1f} s", flush=True)
    finally:
        clients.stop()
    expect("refusals", clients.refused, [])
    expect("ids that mean one schema", len(set(clients.told.values())), len(clients.told))
    for registry in left:
        registry.register("last", LANGUAGES["AVRO"][0])
        all_schemas = registry.get("/schemas?subjectPrefix=client-")
        kept = {one["schema"]: one["id"] for one in all_schemas}
        lost = {schema: number for schema, number in clients.told.items() if kept.get(json.dumps(json.loads(schema), separators=(",", ":"))) != number}
        expect("schemas that a client heard of and that are lost or have another id", lost, {})
        expect("versions of each subject", {one["version"] for one in all_schemas}, {1})


def sleeper(registries: list[Registry]) -> None:
    """The writer is suspended until another one writes. Requests wait for it; it answers them when it wakes, and must not write as if
    nothing had happened."""
    living = [registry for registry in registries if registry.process.poll() is None]
    asleep = writer(living)
    if not asleep:
        raise Mismatch("no registry says that it writes")
    others = [registry for registry in living if registry is not asleep]
    ids: dict[str, int] = {}

    def register(registry: Registry, label: str) -> None:
        schema = json.dumps({"type": "fixed", "name": label, "size": 1})
        status, answer = registry.ask("POST", f"/subjects/{label}/versions", {"schema": schema}, seconds=TAKEOVER_SECONDS * 2)
        if status == 200:
            ids[label] = answer["id"]

    asleep.process.send_signal(signal.SIGSTOP)
    try:
        waiting = [threading.Thread(target=register, args=(asleep, f"Asleep{number}")) for number in range(10)]
        for thread in waiting:
            thread.start()
        wait_until("another one writes", lambda: writer(others), TAKEOVER_SECONDS)
        for number in range(50):
            register(others[0], f"Awake{number}")
    finally:
        asleep.process.send_signal(signal.SIGCONT)
    for number in range(50, 100):
        register(others[0], f"Awake{number}")
    for thread in waiting:
        thread.join(TAKEOVER_SECONDS * 2)
    expect("schemas by the new writer", sum(label.startswith("Awake") for label in ids), 100)
    expect("ids that mean one schema", len(set(ids.values())), len(ids))
    for registry in living:
        found = {label: registry.ask("GET", f"/subjects/{label}/versions/1")[1].get("id") for label in ids}
        expect("ids as they were told", found, ids)


def without_brokers(world: World) -> None:
    """Schemas can still be read, changes are refused soon, and all goes on when the cluster is back."""
    broker = world.broker(name="away", port=free_ports(2))
    registry = start(world, "without-brokers", "-b", broker.bootstrap)
    number = registry.register("away", LANGUAGES["AVRO"][0])
    broker.stop()
    expect("schema", registry.get("/subjects/away/versions/1")["id"], number)
    expect("the same schema again", registry.register("away", LANGUAGES["AVRO"][0]), number)
    status, answer = registry.ask("POST", "/subjects/away/versions", {"schema": LANGUAGES["AVRO"][1]}, seconds=TAKEOVER_SECONDS * 2)
    expect(f"status: {answer}", status, 500)
    world.broker(name="away", port=int(broker.bootstrap.rpartition(":")[2]))
    body = {"schema": LANGUAGES["AVRO"][1]}
    wait_until("schemas can be registered again", lambda: registry.ask("POST", "/subjects/away/versions", body)[0] == 200, TAKEOVER_SECONDS * 2)
    expect("versions", registry.get("/subjects/away/versions"), [1, 2])
    registry.stop()


def cases(world: World, book: Book) -> None:
    bootstrap = world.broker(name="of-registries", args=["--set", "group.initial.rebalance.delay.ms=0"]).bootstrap
    registries = [start(world, f"writer-{number}", "-b", bootstrap) for number in range(3)]
    book.case("the others hand changes to the writer", forwarded, registries)
    book.case("one schema at once from everywhere", at_once, registries)
    book.case("registries with different topics are apart", apart, world, bootstrap, registries)
    book.case("a writer that was suspended wakes up", sleeper, registries)
    for way, name in (("kill", "killed"), ("stop", "stopped")):
        book.case(f"the writer is {name}, and another one takes over", partial(another_takes_over, registries, way))
    book.case("clients hang up while their schemas are written", impatient, world)
    book.case("the brokers are away for a while", without_brokers, world)
