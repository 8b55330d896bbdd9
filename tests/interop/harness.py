"""What the suites share: the broker under test, drivers of clients, Kafka's tools, and the book of results."""

import base64
import contextlib
import functools
import json
import os
import queue
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO, Any, TypeVar

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
KAFKA = HERE / "peers/kafka"
PEERS_HOME = Path(os.environ.get("PEERS_HOME", Path.home() / ".cache/klamm-peers"))
sys.path.insert(0, str(HERE / "drivers"))

T = TypeVar("T")
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
SMALL_JVM = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
# Kafka's default, and what `klamm serve --no-sync` sets. As a setting, it also suits Kafka and earlier releases of klamm.
NO_SYNC = "log.flush.interval.messages=9223372036854775807"
SET_NO_SYNC = ("--set", NO_SYNC)
# A process claims a block of TCP ports by holding the UDP port of its first number, as tests/it/support/ports.rs does.
PORT_BLOCK = 10
PORT_CLAIMS: list[contextlib.ExitStack] = []


class Mismatch(Exception):
    pass


class Skipped(Exception):
    """The case has tested nothing, and counts neither as passed nor as failed."""


def expect(what: str, got: Any, expected: Any) -> None:
    if got != expected:
        raise Mismatch(f"{what}\n    expected {shorten(expected)}\n    got      {shorten(got)}")


def expect_in(what: str, part: Any, whole: Any) -> None:
    if part not in whole:
        raise Mismatch(f"{what}\n    expected it to contain {part!r}\n    got {shorten(whole)}")


def shorten(value: Any, length: int = 1200) -> str:
    text = value if isinstance(value, str) else repr(value)
    return text if len(text) <= length else f"{text[:length // 2]} … {text[-length // 2:]}"


class Book:
    """Runs cases and counts them. A suite that cannot run is a failed case with its reason. Threads may share it."""

    def __init__(self, only: list[str]) -> None:
        self.only = only
        self.passed = self.skipped = 0
        self.failures: list[str] = []
        self.suite = ""
        self.lock = threading.Lock()

    def selects(self, name: str) -> bool:
        patterns = [re.escape(word).replace(r"\*", ".*") for word in self.only]
        return not patterns or any(re.search(pattern, f"{self.suite}: {name}") for pattern in patterns)

    def case(self, name: str, call: Callable[..., Any], *args: Any, **named: Any) -> Any:
        full = f"{self.suite}: {name}"
        if not self.selects(name):
            return None
        began = time.monotonic()
        try:
            result = call(*args, **named)
        except Skipped as reason:
            self.skip(name, reason)
            return None
        except Exception as error:  # noqa: BLE001 a case fails by raising anything
            where = "" if isinstance(error, (Mismatch, DriverError)) else traceback.format_exc(limit=-3)
            self.fail(full, f"{error}\n{where}".rstrip())
            return None
        with self.lock:
            self.passed += 1
            print(f"ok      {full} ({time.monotonic() - began:.1f} s)", flush=True)
        return result if result is not None else True

    def skip(self, name: str, reason: Skipped) -> None:
        with self.lock:
            self.skipped += 1
            print(f"SKIPPED  {self.suite}: {name}: {reason}", flush=True)

    def fail(self, full: str, why: str) -> None:
        with self.lock:
            self.failures.append(full)
            print(f"FAILED  {full}\n    {why}", flush=True)


class DriverError(Exception):
    pass


class LineProcess:
    """A process that answers each line of JSON with a line of JSON."""

    def __init__(self, command: Sequence[str | Path], **options: Any) -> None:
        self.command = [str(word) for word in command]
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                        text=True, start_new_session=True, **options)
        self.answers: queue.Queue[str] = queue.Queue()
        self.talk: list[str] = []
        threading.Thread(target=self.pump, args=(self.process.stdout, self.answers.put), daemon=True).start()
        threading.Thread(target=self.pump, args=(self.process.stderr, self.talk.append), daemon=True).start()

    @staticmethod
    def pump(stream: IO[str], put: Callable[[str], None]) -> None:
        for line in stream:
            put(line)

    def call(self, request: dict[str, Any], seconds: float = 60) -> dict[str, Any]:
        requests = self.process.stdin
        assert requests, "stdin is a pipe"
        try:
            requests.write(json.dumps(request) + "\n")
            requests.flush()
            deadline = time.monotonic() + seconds
            while True:
                try:
                    line = self.answers.get(timeout=0.2)
                except queue.Empty:
                    if self.process.poll() is not None:
                        raise DriverError(f"{self.command[0]} ended ({self.process.returncode}): {''.join(self.talk[-8:])}") from None
                    if time.monotonic() > deadline:
                        self.close()
                        raise DriverError(f"no answer within {seconds} s; it said: {''.join(self.talk[-8:])}") from None
                    continue
                if line.startswith("{"):
                    return json.loads(line)
        except BrokenPipeError:
            raise DriverError(f"{' '.join(self.command)} has ended: {''.join(self.talk[-8:])}") from None

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Driver:
    """A client library in its own process: produce, consume and admin, each one line there and one line back."""

    def __init__(self, command: Sequence[str | Path], **options: Any) -> None:
        self.process = LineProcess(command, **options)

    def __getattr__(self, op: str) -> Callable[..., dict[str, Any]]:
        def call(**request: Any) -> dict[str, Any]:
            answer = self.process.call({"op": op, **request}, seconds=120)
            if "error" in answer:
                raise DriverError(answer["error"])
            return answer
        return call

    def has_ended(self) -> bool:
        return self.process.process.poll() is not None

    def close(self) -> None:
        self.process.close()


def kafka_environment(version: str | None) -> dict[str, str]:
    """The environment in which peers/kafka runs this release; without one, its default."""
    return {**os.environ, "KAFKA_VERSION": version} if version else dict(os.environ)


@functools.cache
def class_of(tool: str, version: str | None = None) -> str:
    """The main class of a tool."""
    return subprocess.run([KAFKA, "class", tool], capture_output=True, text=True, check=True, env=kafka_environment(version)).stdout.strip()


@functools.cache
def build_java(driver: str, jars: Path | None = None) -> str:
    """Compiles a driver against a folder of jars, by default Kafka's; returns the class path to run it with."""
    done = subprocess.run([KAFKA, "compile", HERE / f"drivers/{driver}.java", jars or ""], capture_output=True, text=True)
    if done.returncode != 0:
        raise DriverError(f"javac: {shorten(done.stderr)}")
    return done.stdout.strip()


class KafkaTools:
    """Kafka's own command-line tools, many in one JVM."""

    def __init__(self, cwd: Path = ROOT, version: str | None = None) -> None:
        self.version = version
        self.process = LineProcess([KAFKA, "tools"], cwd=cwd, env=kafka_environment(version))

    def run(self, tool: str, *args: Any, given: str = "", seconds: float = 60) -> tuple[int, str, str]:
        """Exit code, stdout, stderr."""
        request = {"class": class_of(tool, self.version), "args": [str(arg) for arg in args], "stdin": given, "seconds": seconds}
        answer = self.process.call(request, seconds + 10)
        out, err = (base64.b64decode(answer[part]).decode(errors="replace") for part in ("out", "err"))
        return answer["code"], out, err

    def out(self, tool: str, *args: Any, **options: Any) -> str:
        code, out, err = self.run(tool, *args, **options)
        if code != 0:
            raise Mismatch(f"kafka-{tool} {' '.join(map(str, args))}: exit {code}\n    {shorten(out + err)}")
        return out

    def listed_of_snapshot(self, snapshot: Path, path: str) -> str:
        """What Kafka's metadata shell lists. It reads on a thread that it does not wait for, so that it may list nothing, or
        never end: then it is asked again."""
        for _ in range(10):
            code, out, err = self.run("metadata-shell", "--snapshot", snapshot, "ls", path, seconds=30)
            if code == 0 and out.strip():
                return out
        raise Mismatch(f"kafka-metadata-shell --snapshot {snapshot} ls {path}: exit {code}\n    {shorten(out + err)}")

    def close(self) -> None:
        self.process.close()


class KlammBroker:
    """`klamm serve` on a directory."""

    name = "klamm"
    seconds_max = 20

    def __init__(self, directory: str | Path, *args: Any, port: int = 0, env: dict[str, str] | None = None, binary: str = "") -> None:
        self.directory = Path(directory)
        with open(f"{directory}.out", "ab") as log:
            self.process = subprocess.Popen(
                [binary or klamm(), "serve", "-d", self.directory, "--listen", f"127.0.0.1:{port}", *args],
                stdout=subprocess.PIPE, stderr=log, start_new_session=True, text=True, env=env)
        line = read_line(self.process, self.seconds_max)
        if not line.startswith("ready "):
            self.kill()
            raise Mismatch(f"klamm serve: no ready line but {line!r}; {tail(f'{directory}.out')}")
        fields = dict(word.split("=", 1) for word in line.split()[1:])
        self.bootstrap = fields["listener"].split(",")[0]
        self.metrics = fields.get("metrics", "")
        self.log_dir = self.directory

    def pid(self) -> int:
        return self.process.pid

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(self.seconds_max)
        except subprocess.TimeoutExpired:
            self.kill()
            raise Mismatch(f"klamm serve did not end within {self.seconds_max} s of SIGTERM") from None
        expect("exit code after SIGTERM", code, 0)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.process.kill()
        self.process.wait()


class KafkaBroker:
    """Apache Kafka on a directory: its logs are in DIR/1. `java` has options of the virtual machine, `plugins` a class path."""

    name = "kafka"

    def __init__(self, directory: str | Path, *args: Any, port: int = 0, java: str = "", plugins: str = "") -> None:
        self.directory = Path(directory)
        self.log_dir = self.directory / "1"
        env = {"KAFKA_HEAP": "-Xmx512m -Xms256m", "KAFKA_WAIT": "90", "KAFKA_PLUGINS": plugins, **os.environ}
        if java:
            env["JDK_JAVA_OPTIONS"] = java
        done = subprocess.run([KAFKA, "start", self.directory, "--port", str(port or free_ports(2)), *args],
                              capture_output=True, text=True, env=env)
        if done.returncode != 0:
            raise Mismatch(f"Apache Kafka did not start: {shorten(done.stderr)}")
        self.bootstrap = done.stdout.strip()

    def pid(self) -> int:
        return int((self.directory / "1.pid").read_text())

    def stop(self) -> None:
        subprocess.run([KAFKA, "stop", self.directory], check=True, capture_output=True)

    def kill(self) -> None:
        subprocess.run([KAFKA, "kill", self.directory], check=True, capture_output=True)


BROKERS = {"klamm": KlammBroker, "kafka": KafkaBroker}


def klamm() -> str:
    return os.environ.get("KLAMM", str(ROOT / "target/release/klamm"))


def stripped_klamm(folder: Path) -> Path:
    """A copy of the binary without symbols, as packages have it."""
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["strip", "-o", folder / "stripped-klamm", klamm()], check=True)
    return folder / "stripped-klamm"


def run_klamm(*args: Any, given: str | bytes = b"", seconds: float = 60, cwd: Path = ROOT,
              env: dict[str, str] | None = None) -> tuple[int, bytes, bytes]:
    """Exit code, stdout, stderr: as bytes."""
    given = given.encode() if isinstance(given, str) else given
    done = subprocess.run([klamm(), *map(str, args)], input=given, capture_output=True, timeout=seconds, cwd=cwd, env=env)
    return done.returncode, done.stdout, done.stderr


def klamm_out(*args: Any, **options: Any) -> bytes:
    code, out, err = run_klamm(*args, **options)
    if code != 0:
        raise Mismatch(f"klamm {' '.join(map(str, args))}: exit {code}\n    {shorten(err.decode(errors='replace'))}")
    return out


def read_line(process: subprocess.Popen[str], seconds: float) -> str:
    stdout = process.stdout
    assert stdout, "stdout is a pipe"
    lines: queue.Queue[str] = queue.Queue()
    threading.Thread(target=lambda: lines.put(stdout.readline()), daemon=True).start()
    try:
        return lines.get(timeout=seconds)
    except queue.Empty:
        return ""


def tail(path: str | Path, size: int = 600) -> str:
    with contextlib.suppress(OSError):
        return Path(path).read_text(errors="replace")[-size:]
    return ""


def free_ports(count: int = 1) -> int:
    """The first of `count` neighbouring ports that no other test gets. They lie below those that the kernel gives to
    outgoing connections: one of those could take it before a JVM has started."""
    while True:
        first = random.randrange(15_000, 32_000, PORT_BLOCK)
        with contextlib.ExitStack() as probes, contextlib.ExitStack() as claims:
            try:
                for port in range(first, first + count, PORT_BLOCK):
                    claims.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
                for port in range(first, first + count):
                    probes.enter_context(socket.socket()).bind(("127.0.0.1", port))
            except OSError:
                continue
            PORT_CLAIMS.append(claims.pop_all())
            return first


def wait_until(what: str, holds: Callable[[], Any], seconds: float = 30) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise Mismatch(f"{what}: not within {seconds} s")
        time.sleep(0.05)


class World:
    """Where suites live: a temporary folder, the broker under test, drivers that are started once."""

    def __init__(self, target: str, parent: Path | None = None) -> None:
        self.target = target
        self.sample: random.Random | None = None
        self.folder = Path(tempfile.mkdtemp(prefix="klamm-interop-", dir=parent))
        self.running: list[Any] = []
        self.kept: dict[str, Any] = {}

    def broker(self, kind: str | None = None, name: str | None = None, args: Sequence[Any] = (), port: int = 0) -> Any:
        """A broker of its own, stopped at the end of the run."""
        kind = kind or self.target
        name = name or f"{kind}-{len(self.running)}"
        broker = BROKERS[kind](self.folder / name, *args, port=port)
        self.running.append(broker)
        return broker

    def some(self, table: Sequence[T], count: int) -> list[T]:
        """All of a long table; in a sampled run so many of its rows, in their order."""
        if self.sample is None:
            return list(table)
        chosen = self.sample.sample(range(len(table)), min(count, len(table)))
        return [table[at] for at in sorted(chosen)]

    def once(self, name: str, make: Callable[[], Any]) -> Any:
        if name not in self.kept:
            self.kept[name] = make()
        return self.kept[name]

    def shared(self, kind: str | None = None) -> Any:
        """One broker for all suites that do not mind others."""
        kind = kind or self.target
        return self.once(f"shared {kind}", lambda: self.broker(kind, f"shared-{kind}-{len(self.running)}"))

    def end_shared(self, kind: str) -> None:
        """Stops that broker, for a suite that needs its directory at rest; the next to ask for it gets a new one."""
        broker = self.shared(kind)
        del self.kept[f"shared {kind}"]
        broker.stop()

    def has(self, client: str) -> bool:
        """Whether this machine can run the client at all. Only Go's are not fetched, and klamm may not be built
        while the suites test themselves against Kafka."""
        found: object
        if client in ("franz", "sarama", "sarama-old", "kafka-go"):
            found = shutil.which("go")
        elif client == "klamm":
            found = self.target == "klamm" or os.access(klamm(), os.X_OK)
        else:
            found = True
        if not found:
            print(f"SKIPPED  {client}: not on this machine", flush=True)
        return bool(found)

    def tools(self) -> KafkaTools:
        return self.once("tools", KafkaTools)

    def client(self, name: str, bootstrap: str) -> Any:
        key = f"client {name} {bootstrap}"
        if isinstance(self.kept.get(key), Driver) and self.kept[key].has_ended():
            del self.kept[key]
        return self.once(key, lambda: self.make_client(name, bootstrap))

    def make_client(self, name: str, bootstrap: str, release: Path | None = None) -> Any:
        """A client of its own; of a release that `peers/clients release` fetched into this folder, or of the newest."""
        import command_clients

        drivers = HERE / "drivers"
        if name in ("confluent", "kafka-python", "aiokafka"):
            env = {**os.environ, "PYTHONPATH": str(release or "")}
            return Driver([PEERS_HOME / "python/bin/python", drivers / "python_clients.py", name, bootstrap], env=env)
        if name in ("kafkajs", "platformatic"):
            env = {**os.environ, "NODE_HOME": str(PEERS_HOME / "node"), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
            if release:
                env["KAFKAJS"] = str(release / "node_modules/kafkajs")
            return Driver(["node", drivers / "node_clients.mjs", name, bootstrap], env=env)
        if name in ("franz", "sarama", "sarama-old", "kafka-go"):
            return Driver([self.once(f"go {release}", lambda: self.build_go(release)), name, bootstrap])
        if name == "java" and release:
            return Driver(["java", *SMALL_JVM, "-cp", build_java("JavaClient", release), "JavaClient", bootstrap])
        if name == "java":
            return Driver([KAFKA, "java", drivers / "JavaClient.java", bootstrap])
        if name == "java-share":
            return Driver(["java", *SMALL_JVM, "-cp", build_java("ShareClient"), "ShareClient", bootstrap])
        if name == "kcat":
            return command_clients.Kcat(bootstrap)
        if name == "klamm":
            return command_clients.Klamm(bootstrap, klamm())
        raise ValueError(name)

    def build_go(self, release: Path | None) -> Path:
        binary = (release or PEERS_HOME) / "go-clients"
        modules = [f"-modfile={release}/go.mod"] if release else []
        done = subprocess.run(["go", "build", *modules, "-o", binary, "."], cwd=HERE / "drivers/go", capture_output=True, text=True)
        if done.returncode != 0:
            raise DriverError(f"go build: {shorten(done.stderr)}")
        return binary

    def close(self) -> None:
        for kept in self.kept.values():
            if isinstance(kept, (Driver, KafkaTools)):
                kept.close()
        for broker in self.running:
            with contextlib.suppress(Exception):
                broker.kill()
        shutil.rmtree(self.folder, ignore_errors=True)
