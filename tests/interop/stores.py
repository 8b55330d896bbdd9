"""Object stores on loopback, the environment of their clients, and a proxy that delays, counts and breaks requests."""

import base64
import contextlib
import fcntl
import functools
import itertools
import json
import os
import re
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, ClassVar

from harness import HERE, Mismatch, free_ports, klamm_out, run_klamm, shorten, tail, wait_until

BUCKET = "backups"
ACCOUNT = "test"
# Azure's keys are in Base64.
SECRET = base64.b64encode(b"the secret of the test account").decode()
START_SECONDS = 180


@functools.cache
def installed(name: str) -> Path:
    done = subprocess.run([HERE / "peers/clients", name], capture_output=True, text=True)
    if done.returncode != 0:
        raise Mismatch(f"peers/clients {name}: {shorten(done.stderr)}")
    return Path(done.stdout.strip())


class Machine:
    """A client with a home, a working and a temporary directory of its own. It inherits only PATH, so that no credential,
    proxy or certificate of the caller is used."""

    def __init__(self, folder: Path, variables: dict[str, str]) -> None:
        self.folder = folder
        for name in ("home", "tmp"):
            (folder / name).mkdir(parents=True, exist_ok=True)
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder / "home"), "TMPDIR": str(folder / "tmp"),
                    "AWS_EC2_METADATA_DISABLED": "true", **variables}

    def run(self, *args: Any) -> tuple[int, bytes, bytes]:
        return run_klamm(*args, cwd=self.folder, env=self.env, seconds=600)

    def out(self, *args: Any) -> str:
        return klamm_out(*args, cwd=self.folder, env=self.env, seconds=600).decode()

    def rclone(self, *args: Any, given: bytes = b"") -> bytes:
        """The store is the remote `store:`."""
        words = [str(word) for word in (installed("stores") / "rclone", *args)]
        done = subprocess.run(words, input=given, capture_output=True, cwd=self.folder, env=self.env, timeout=600)
        if done.returncode != 0:
            raise Mismatch(f"rclone {' '.join(words[1:])}: exit {done.returncode}\n    {shorten(done.stderr.decode())}")
        return done.stdout


def remote(**options: str) -> dict[str, str]:
    return {f"RCLONE_CONFIG_STORE_{name.upper()}": value for name, value in options.items()}


class Store:
    """A server, by default of S3. Several can start at once: `await_bucket` waits for one."""

    name: str
    scheme = "s3"
    environment: ClassVar[dict[str, str]] = {}

    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, free_ports(8)
        self.numbers = itertools.count()
        (folder / "data").mkdir(parents=True)
        self.start()

    def start(self) -> None:
        self.has_bucket = False
        server = Machine(self.folder, self.environment)
        with open(self.folder / "out", "ab") as log:
            self.process = subprocess.Popen([str(word) for word in self.command()], cwd=self.folder, env=server.env,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def command(self) -> Sequence[object]:
        raise NotImplementedError

    def variables(self, port: int, secret: str) -> dict[str, str]:
        endpoint = f"http://127.0.0.1:{port}"
        return {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": ACCOUNT, "AWS_SECRET_ACCESS_KEY": secret,
                **remote(type="s3", provider="Other", endpoint=endpoint, access_key_id=ACCOUNT, secret_access_key=secret)}

    def machine(self, port: int | None = None, secret: str = SECRET) -> Machine:
        """A new one, which finds this store at `port`."""
        return self.machine_with(self.variables(port or self.port, secret))

    def other_machine(self) -> Machine:
        """A new one, with the cloud's other way to give the same settings."""
        machine = self.machine_with({})
        (machine.folder / "home/.aws").mkdir()
        (machine.folder / "home/.aws/config").write_text(f"[default]\nregion = us-east-1\nendpoint_url = http://127.0.0.1:{self.port}\n")
        (machine.folder / "home/.aws/credentials").write_text(f"[default]\naws_access_key_id = {ACCOUNT}\naws_secret_access_key = {SECRET}\n")
        return machine

    def machine_with(self, variables: dict[str, str]) -> Machine:
        return Machine(self.folder / f"machine-{next(self.numbers)}", variables)

    def url(self, prefix: str) -> str:
        return f"{self.scheme}://{BUCKET}/{prefix}"

    def await_bucket(self) -> None:
        """A server may listen before it can store an object."""
        def stores() -> bool:
            if self.process.poll() is not None:
                raise Mismatch(f"{self.name} ended ({self.process.returncode}): {tail(self.folder / 'out')}")
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) != 0:
                    return False
            with contextlib.suppress(Mismatch):
                machine.rclone("mkdir", f"store:{BUCKET}")
                machine.rclone("rcat", f"store:{BUCKET}/ready", given=b"ready")
                return True
            return False

        if not self.has_bucket:
            machine = self.machine()
            wait_until(f"{self.name} stores an object", stores, START_SECONDS)
            self.has_bucket = True

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class SeaweedFs(Store):
    name = "SeaweedFS"

    def command(self) -> Sequence[object]:
        identity = {"name": ACCOUNT, "credentials": [{"accessKey": ACCOUNT, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        ports = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        return [installed("stores") / "weed", "-logtostderr", "server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
                *(f"{flag}={port}" for port, flag in enumerate(ports, self.port)),
                "-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=100",
                "-volume.minFreeSpace=0", "-filer", "-filer.localSocket=filer.sock",
                "-s3", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0", "-s3.iam=false", "-s3.config=s3.json"]


class Minio(Store):
    name = "MinIO"
    environment: ClassVar[dict[str, str]] = {"MINIO_ROOT_USER": ACCOUNT, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off",
                                             "MINIO_UPDATE": "off"}

    def command(self) -> Sequence[object]:
        return [installed("minio"), "server", "--quiet", "--address", f"127.0.0.1:{self.port}", "data"]


class RcloneServer(Store):
    """Accepts a write whose condition does not hold."""

    name = "rclone serve s3"

    def command(self) -> Sequence[object]:
        return [installed("stores") / "rclone", "serve", "s3", "--addr", f"127.0.0.1:{self.port}", "--auth-key", f"{ACCOUNT},{SECRET}", "data"]


class Azurite(Store):
    name = "Azurite"
    scheme = "az"
    environment: ClassVar[dict[str, str]] = {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{SECRET}"}

    def command(self) -> Sequence[object]:
        # rclone asks for a newer version of the API than Azurite knows.
        return [installed("azurite"), "--blobHost", "127.0.0.1", "--blobPort", self.port, "--disableTelemetry", "--inMemoryPersistence",
                "--skipApiVersionCheck", "--silent"]

    def variables(self, port: int, secret: str) -> dict[str, str]:
        endpoint = f"http://127.0.0.1:{port}/{ACCOUNT}"
        return {"AZURE_STORAGE_ENDPOINT": endpoint, "AZURE_STORAGE_ACCOUNT": ACCOUNT, "AZURE_STORAGE_KEY": secret,
                **remote(type="azureblob", endpoint=endpoint, account=ACCOUNT, key=secret)}

    def other_machine(self) -> Machine:
        fields = f"AccountName={ACCOUNT};AccountKey={SECRET};BlobEndpoint=http://127.0.0.1:{self.port}/{ACCOUNT}"
        return self.machine_with({"AZURE_STORAGE_CONNECTION_STRING": f"DefaultEndpointsProtocol=http;{fields};"})


REFUSE, LOSE_RESPONSE, CUT_REQUEST, CUT_RESPONSE = FAULTS = ("503", "503 after the store has acted", "cut request", "cut response")
# So that a client which repeats a request gets through, however slow the machine is.
FAULTS_IN_A_ROW_MAX = 2
UNAVAILABLE_BODY = b"<Error><Code>SlowDown</Code></Error>"
UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: %d\r\n\r\n%s" % (len(UNAVAILABLE_BODY), UNAVAILABLE_BODY)
PIPE_BYTES = 1 << 20


def header(head: bytes, name: bytes) -> bytes:
    found = re.search(rb"\r\n%s: *([^\r]*)" % name, head, re.IGNORECASE)
    return found[1] if found else b""


def length_of(head: bytes) -> int:
    return int(header(head, b"content-length") or 0)


def read_through(source: socket.socket, end: bytes) -> bytes:
    """Leaves what follows `end` in the socket."""
    taken = b""
    while not taken.endswith(end):
        seen = source.recv(4096, socket.MSG_PEEK)
        if not seen:
            raise ConnectionResetError
        at = (taken + seen).find(end)
        taken += source.recv(len(seen) if at < 0 else at + len(end) - len(taken))
    return taken


class Relay:
    """Moves bodies between sockets inside the kernel, so that Python does not limit what is measured."""

    def __init__(self) -> None:
        self.outlet, self.inlet = os.pipe()
        self.nowhere = os.open(os.devnull, os.O_WRONLY)
        with contextlib.suppress(PermissionError):
            fcntl.fcntl(self.inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)

    def move(self, source: socket.socket, target: int, count: int) -> None:
        while count:
            held = os.splice(source.fileno(), self.inlet, min(count, PIPE_BYTES))
            if not held:
                raise ConnectionResetError
            count -= held
            while held:
                held -= os.splice(self.outlet, target, held)

    def body(self, head: bytes, source: socket.socket, target: int) -> None:
        if header(head, b"transfer-encoding") != b"chunked":
            self.move(source, target, length_of(head))
            return
        size = None
        while size != 0:
            line = read_through(source, b"\r\n")
            os.write(target, line)
            size = int(line.split(b";")[0], 16)
            self.move(source, target, size + 2)

    def close(self) -> None:
        for descriptor in (self.outlet, self.inlet, self.nowhere):
            os.close(descriptor)


class Proxy:
    """Passes HTTP/1.1 to one store, whichever host a request names; so it serves as an endpoint and as `http_proxy`.

    Each request waits for `delay_seconds`. If the proxy `is_faulty`, every other one meets the next of FAULTS. What `answer`
    returns for the head of a request is sent in place of the store's response."""

    def __init__(self, store: Store, delay_seconds: float = 0, is_faulty: bool = False) -> None:
        self.store, self.delay_seconds = store, delay_seconds
        self.plan = itertools.cycle([step for fault in FAULTS for step in (None, fault)] if is_faulty else [None])
        self.answer: Callable[[bytes], bytes | None] = lambda _: None
        self.lock = threading.Lock()
        self.requests = 0
        self.faults: Counter[str] = Counter()
        self.in_a_row: Counter[bytes] = Counter()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with (client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.store.port)) as server,
              contextlib.closing(Relay()) as relay):
            for side in (client, server):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while self.exchange(client, server, relay):
                pass

    def fault_for(self, request: bytes) -> str | None:
        identity = request.split(b"\r\n")[0] + header(request, b"range")
        with self.lock:
            self.requests += 1
            fault = next(self.plan) if self.in_a_row[identity] < FAULTS_IN_A_ROW_MAX else None
            self.in_a_row[identity] = self.in_a_row[identity] + 1 if fault else 0
            return fault

    def note(self, fault: str) -> None:
        with self.lock:
            self.faults[fault] += 1

    def exchange(self, client: socket.socket, server: socket.socket, relay: Relay) -> bool:
        """One request and its response. Returns whether the connections can carry another."""
        request = re.sub(rb"^(\w+) http://[^/]*", rb"\1 ", read_through(client, b"\r\n\r\n"))
        fault = self.fault_for(request)
        time.sleep(self.delay_seconds)
        if header(request, b"expect"):
            client.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        if fault == REFUSE:
            self.note(fault)
        with self.lock:
            answer = UNAVAILABLE if fault == REFUSE else self.answer(request)
        if answer:
            relay.body(request, client, relay.nowhere)
            client.sendall(answer)
            return True
        server.sendall(request)
        if fault == CUT_REQUEST and length_of(request):
            self.note(fault)
            relay.move(client, server.fileno(), length_of(request) // 2)
            return False
        relay.body(request, client, server.fileno())
        while (response := read_through(server, b"\r\n\r\n")).startswith(b"HTTP/1.1 100"):
            pass
        if fault == LOSE_RESPONSE:
            self.note(fault)
            client.sendall(UNAVAILABLE.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
            return False
        client.sendall(response)
        if request.startswith(b"HEAD "):
            return True
        if fault == CUT_RESPONSE and length_of(response):
            self.note(fault)
            relay.move(server, client.fileno(), length_of(response) // 2)
            return False
        relay.body(response, server, client.fileno())
        return header(response, b"connection") != b"close"

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
