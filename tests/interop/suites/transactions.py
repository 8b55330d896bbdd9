"""Our transactions, against Apache Kafka and against klamm: `produce --transactional-id`, `pipe` and `transactions`.

What holds: of an input that is one transaction readers see all or nothing; what goes through `pipe` comes out once and in its
order, whoever is killed; a transaction that nobody ends is found, named and ended."""

import collections
import contextlib
import json
import random
import signal
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

from harness import Book, Mismatch, World, expect, expect_in, klamm, klamm_out, run_klamm, wait_until
from suites.bad_input import Connection, crc32c

Process = subprocess.Popen[bytes]
TRANSACTIONAL = 0x10
UNVERIFIED = ("--set", "transaction.partition.verification.enable=false")


def read(topic: str, to: tuple[str, ...], *args: str) -> list[str]:
    """What a reader of committed records sees, in the order of partitions and offsets."""
    lines = klamm_out("consume", topic, "-e", "--json", *args, *to).splitlines()
    records = sorted((json.loads(line) for line in lines), key=lambda one: (one["partition"], one["offset"]))
    return [one["value"] for one in records]


def read_settled(topic: str, to: tuple[str, ...], count: int) -> list[str]:
    """The same once `count` records are there: Kafka says that a transaction is committed before its partitions know."""
    wait_until(f"{count} committed records", lambda: len(read(topic, to)) >= count)
    return read(topic, to)


def numbers(count: int) -> bytes:
    return b"".join(b"%d\n" % i for i in range(count))


@contextlib.contextmanager
def running(*args: Any, stdin: Any = subprocess.PIPE) -> Iterator[Process]:
    """A klamm in the background; what it says is kept."""
    process = subprocess.Popen([klamm(), *map(str, args)], stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    try:
        yield process
    finally:
        if process.poll() is None:
            process.kill()
        process.communicate()


def give(process: Process, data: bytes) -> None:
    assert process.stdin, "stdin is a pipe"
    process.stdin.write(data)
    process.stdin.flush()


def ended(process: Process, seconds: float = 60) -> tuple[int, str]:
    """Exit code and talk."""
    _, err = process.communicate(timeout=seconds)
    return process.returncode, err.decode()


# --- produce ---


def all_or_nothing(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, "-p", 3, *to)
    produce = ("produce", topic, "--transactional-id", topic, *to)
    report = klamm_out(*produce, "--report", given=numbers(5000))
    expect("reported", len(report.splitlines()), 5000)
    expect("committed", sorted(map(int, read_settled(topic, to, 5000))), list(range(5000)))
    code, out, err = run_klamm(*produce, "--report", "--json", given=b'{"value":"x"}\n' * 3000 + b"no json\n")
    expect("exit code of broken input", (code, out), (1, b""))
    expect_in("what it says", b"transaction aborted: no records were committed", err)
    expect("after broken input", len(read(topic, to)), 5000)
    # The transactional id goes on as if nothing had been.
    klamm_out(*produce, given=b"last\n")
    expect("after another one", len(read_settled(topic, to, 5001)), 5001)


def in_parts(topic: str, to: tuple[str, ...]) -> None:
    given = b"".join(b'{"value":"%d"}\n' % i for i in range(2500)) + b"no json\n"
    code, _, err = run_klamm("produce", topic, "--transactional-id", topic, "--commit-every", 1000, "--json", *to, given=given)
    expect("exit code", code, 1)
    expect_in("what it says", b"the records after stdin:2000 were not committed", err)
    expect("committed", len(read_settled(topic, to, 2000)), 2000)


def wait_for_uncommitted(topic: str, to: tuple[str, ...], count: int) -> None:
    wait_until("records on their way", lambda: len(read(topic, to, "--uncommitted")) == count)


def interrupted(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, *to)
    for turn, asked in enumerate((signal.SIGINT, signal.SIGTERM), 1):
        with running("produce", topic, "--transactional-id", topic, *to) as producer:
            give(producer, numbers(1000))
            wait_for_uncommitted(topic, to, 1000 * turn)
            producer.send_signal(asked)
            producer.wait(60)  # Its input stays open until then: an end of the input would be a commit.
            expect(f"exit code after {asked.name}", ended(producer)[0], 130)
        expect("committed", read(topic, to), [])
    # What is committed in parts ends with its last part.
    with running("produce", topic, "--transactional-id", topic, "--commit-every", "1h", *to) as producer:
        give(producer, numbers(1000))
        wait_for_uncommitted(topic, to, 3000)
        producer.send_signal(signal.SIGTERM)
        producer.wait(60)
        expect("exit code in parts", ended(producer)[0], 0)
    expect("committed in parts", len(read(topic, to)), 1000)


def outlasted(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("topics", "create", topic, *to)
    timeout = ("-X", "transaction.timeout.ms=1500")
    with running("produce", topic, "--transactional-id", topic, *timeout, *to) as producer:
        give(producer, b"early\n")
        assert producer.stderr, "stderr is a pipe"
        expect("exit code", producer.wait(30), 1)
        expect_in("what it says", b"--commit-every", producer.stderr.read())
    expect("committed", read(topic, to), [])
    # In parts a pause is no harm.
    with running("produce", topic, "--transactional-id", topic, "--commit-every", 100, *timeout, *to) as producer:
        give(producer, b"early\n")
        wait_until("the early one", lambda: read(topic, to) == ["early"])
        give(producer, b"late\n")
        expect("exit code in parts", ended(producer)[0], 0)
    expect("committed in parts", read(topic, to), ["early", "late"])


# --- pipe ---


def keeps_order(topic: str, to: tuple[str, ...]) -> None:
    source, target = f"{topic}-in", f"{topic}-out"
    for name in (source, target):
        klamm_out("topics", "create", name, "-p", 3, *to)
    klamm_out("produce", source, "--partitioner", "round-robin", *to, given=b"".join(b"line %d\n" % i for i in range(3000)))
    klamm_out("pipe", source, target, "-g", topic, "-e", "--batch", 700, *to, "--", "tr", "a-z", "A-Z")
    expect("upper case, in order", read(target, to), [line.upper() for line in read(source, to)])
    lag = json.loads(klamm_out("groups", "lag", topic, "--total", "--json", *to))
    expect("lag", lag["lag"], 0)
    klamm_out("pipe", source, target, "-g", topic, "-e", *to, "--", "tr", "a-z", "A-Z")
    expect("nothing comes twice", len(read(target, to)), 3000)


def keeps_keys(topic: str, to: tuple[str, ...]) -> None:
    source, target = f"{topic}-in", f"{topic}-out"
    for name in (source, target):
        klamm_out("topics", "create", name, "-p", 4, *to)
    klamm_out("produce", source, "-K", ":", "-H", "h=1", *to, given=b"".join(b"k%d:v%d\n" % (i, i) for i in range(100)))
    klamm_out("pipe", source, target, "-g", topic, "-e", "--json", *to, "--", "jq", "-c", '.value |= "new " + .')
    form = ("consume", "-e", "-f", "%p %k %h %s\\n", *to)
    ours = sorted(klamm_out(*form, target).splitlines())
    theirs = sorted(line.replace(b" v", b" new v") for line in klamm_out(*form, source).splitlines())
    expect("partitions, keys, headers, values", ours, theirs)


def fails(topic: str, to: tuple[str, ...]) -> None:
    source, target = f"{topic}-in", f"{topic}-out"
    klamm_out("produce", source, *to, given=numbers(100))
    klamm_out("topics", "create", target, *to)
    pipe = ("pipe", source, target, "-g", topic, "-e", *to)
    for script, why in (("cat; exit 3", "exited with code 3"), ("head -5; kill -9 $$", "was killed by SIGKILL")):
        code, _, err = run_klamm(*pipe, "--", "sh", "-c", script)
        expect(f"exit code of {script!r}", code, 1)
        expect_in(f"what is said of {script!r}", why, err.decode())
    expect("nothing of that counts", read(target, to), [])
    code, _, err = run_klamm(*pipe, "--stdout", "json", "--", "echo", "no json")
    expect("exit code of what is no record", code, 1)
    code, _, err = run_klamm(*pipe, "--", "/no/such/command")
    expect("exit code of no command", code, 1)
    expect_in("what is said of no command", b"/no/such/command", err)
    # The second attempt finds what the first one left.
    once = "test -e $0 && exec cat; touch $0; exit 1"
    with tempfile.TemporaryDirectory() as folder:
        klamm_out(*pipe, "--on-error", "retry", "--", "sh", "-c", once, f"{folder}/tried")
    expect("tried again", read(target, to), [str(i) for i in range(100)])


def killed(topic: str, to: tuple[str, ...], seconds: float, seed: int) -> None:
    """Instances come and are killed while records come; at the end each has come out once, in the order of its partition."""
    source, target, count, partitions = f"{topic}-in", f"{topic}-out", 20_000, 4
    for name in (source, target):
        klamm_out("topics", "create", name, "-p", partitions, *to)
    rng = random.Random(seed)
    pipe = [klamm(), "pipe", source, target, "-g", topic, "--batch", "200", "--on-error", "retry",
            "-X", "session.timeout.ms=6000", "-X", "transaction.timeout.ms=5000", *to, "--", "sh", "-c", "sleep 0.02; cat"]

    def produce() -> None:
        for first in range(0, count, 1000):
            lines = b"".join(b"%d\n" % i for i in range(first, first + 1000))
            klamm_out("produce", source, "--partitioner", "round-robin", *to, given=lines)
            time.sleep(seconds / (count / 1000) / 2)

    start = lambda: subprocess.Popen(pipe, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    producer = threading.Thread(target=produce)
    producer.start()
    running_now, kills, until = [start(), start()], 0, time.monotonic() + seconds
    try:
        while time.monotonic() < until:
            time.sleep(rng.uniform(0.5, 4))
            victim = running_now.pop(rng.randrange(len(running_now)))
            victim.send_signal(rng.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM]))
            victim.wait(30)
            kills += 1
            running_now.append(start())
        producer.join()
        wait_until(f"{count} records after {kills} kills (seed {seed})", lambda: len(read(target, to)) >= count, 180)
    finally:
        for process in running_now:
            process.kill()
            process.wait()
        producer.join()
    came = read(target, to)
    twice = [value for value, times in collections.Counter(came).items() if times > 1]
    expect(f"doubles after {kills} kills (seed {seed})", twice[:10], [])
    expect(f"output after {kills} kills (seed {seed})", came, read(source, to))


# --- transactions ---


def named_and_terminated(topic: str, to: tuple[str, ...]) -> None:
    klamm_out("produce", topic, *to, given=b"before\n")
    with running("produce", topic, "--transactional-id", f"{topic}-id", *to) as producer:
        give(producer, b"open\n")
        wait_until("a record on its way", lambda: len(read(topic, to, "--uncommitted")) == 2)
        klamm_out("consume", topic, "-g", topic, "-e", *to)
        listed = [json.loads(line) for line in klamm_out("transactions", "list", "--state", "ongoing", "--json", *to).splitlines()]
        expect_in("listed", f"{topic}-id", [one["id"] for one in listed])
        described = json.loads(klamm_out("transactions", "describe", f"{topic}-id", "--json", *to))
        expect("described", (described["state"], described["partitions"]), ("Ongoing", {topic: [0]}))
        active = json.loads(klamm_out("transactions", "producers", f"{topic}:0", "--open", "--json", *to))
        expect("its producer", (active["producer_id"], active["start_offset"]), (described["producer_id"], 1))
        time.sleep(1)
        code, out, err = run_klamm("groups", "lag", topic, "--json", *to)
        expect("lag", (code, json.loads(out)["lag"], json.loads(out).get("transaction")), (0, 1, f"{topic}-id"))
        expect_in("who holds readers back", f"{topic}-id".encode(), err)
        code, _, err = run_klamm("transactions", "abort", f"{topic}:0=1", "--execute", *to)
        expect("abort leaves to the coordinator what is its own", code, 1)
        klamm_out("transactions", "terminate", f"{topic}-id", *to)
        expect("without --execute", len(read(topic, to)), 1)
        klamm_out("transactions", "terminate", f"{topic}-id", "--execute", *to)
        klamm_out("produce", topic, *to, given=b"after\n")
        expect("readers go on", read(topic, to), ["before", "after"])
        code, err_text = ended(producer)
        expect("the producer that was shut out", code, 1)
        expect_in("what it says", "taken over", err_text)


def transactional_batch(producer_id: int, value: bytes) -> bytes:
    """A batch of one record in a transaction that no coordinator has heard of."""
    now = int(time.time() * 1000)
    body = b"\0\0\0\1" + bytes([len(value) * 2]) + value + b"\0"
    record = bytes([len(body) * 2]) + body
    rest = struct.pack(">hiqqqhii", TRANSACTIONAL, 0, now, now, producer_id, 0, 0, 1) + record
    return struct.pack(">qiibI", 0, 9 + len(rest), -1, 2, crc32c(rest)) + rest


def leave_hanging(topic: str, bootstrap: str) -> None:
    """A topic with records before and after one whose transaction never ends. Its broker must not verify transactions."""
    to = ("-b", bootstrap)
    klamm_out("produce", topic, *to, given=b"before\n")
    batch, name = transactional_batch(987_654, b"lost"), topic.encode()
    body = struct.pack(">hhih", 0, 8, 1, -1) + struct.pack(">h", 4) + b"gone" + struct.pack(">hi", -1, 10_000)
    body += struct.pack(">ih", 1, len(name)) + name + struct.pack(">iii", 1, 0, len(batch)) + batch
    with Connection(bootstrap) as connection:
        connection.send(struct.pack(">i", len(body)) + body)
        answer = connection.answer()
        (error,) = struct.unpack_from(">h", answer, 4 + 4 + 2 + len(name) + 4 + 4)
        expect("the broker takes it", error, 0)
    klamm_out("produce", topic, *to, given=b"after\n")


def hanging(world: World, kind: str, topic: str) -> None:
    broker = world.broker(kind, f"hanging-{kind}", UNVERIFIED)
    to = ("-b", broker.bootstrap)
    leave_hanging(topic, broker.bootstrap)
    expect("readers wait", read(topic, to), ["before"])
    expect("none is as old as that", run_klamm("transactions", "find-hanging", *to)[0], 0)
    code, out, err = run_klamm("transactions", "find-hanging", topic, "--longer-than", "0s", "--json", *to)
    found = json.loads(out)
    expect("found", (code, found["producer_id"], found["start_offset"]), (3, 987_654, 1))
    expect_in("how to end it", f"klamm transactions abort {topic}:0=1 --execute", err.decode())
    # In the words of Kafka's own tool.
    klamm_out("transactions", "abort", "--topic", topic, "--partition", 0, "--start-offset", 1, "--execute", *to)
    expect("readers go on", read(topic, to), ["before", "after"])
    expect("none is left", run_klamm("transactions", "find-hanging", "--longer-than", "0s", *to)[0], 0)


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        raise Mismatch("there is no klamm to run: cargo build --release")
    for kind in dict.fromkeys(("kafka", world.target)):
        to = ("-b", world.shared(kind).bootstrap)
        for call in (all_or_nothing, in_parts, interrupted, outlasted, keeps_order, keeps_keys, fails, named_and_terminated):
            name = call.__name__.replace("_", " ")
            book.case(f"against {kind}: {name}", call, call.__name__.replace("_", "-"), to)
        book.case(f"against {kind}: a transaction that hangs", hanging, world, kind, "hanging")
        seed = random.randrange(1 << 30)
        book.case(f"against {kind}: pipes are killed", killed, "killed", to, 20 if world.sample else 60, seed)
