"""Commands reach brokers and a registry through a real `ssh -L` on loopback. The brokers advertise names that do not resolve.

The brokers are klamm and Apache Kafka. Three nodes with TLS are reached through three forwarded ports.
"""

import contextlib
import json
import re
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import HERE, Book, World, expect, expect_in, free_ports, klamm, klamm_out, read_line, run_klamm, wait_until
from suites.schemas_values import output_of

SALE = '{"type":"record","name":"Sale","fields":[{"name":"amount","type":"long"}]}'


def accepts(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def running(command: Sequence[Any], **options: Any) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen([*map(str, command)], stdin=subprocess.DEVNULL, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def forwarded(ports: Sequence[int]) -> Iterator[list[int]]:
    """For each of `ports`, one that ssh forwards to it. The server accepts only a new key, and only for these forwards."""
    first = free_ports(len(ports) + 1)
    own = [*range(first + 1, first + 1 + len(ports))]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        sshd = output_of(HERE / "peers/clients", "ssh")
        for key in ("host", "user"):
            output_of("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key)
        (folder / "known").write_text(f"[127.0.0.1]:{first} {(folder / 'host.pub').read_text()}")
        settings = [f"ListenAddress=127.0.0.1:{first}", f"AuthorizedKeysFile={folder}/user.pub", "PidFile=none", "StrictModes=no",
                    "AuthenticationMethods=publickey", "LogLevel=FATAL", "MaxSessions=0",
                    "PermitOpen=" + " ".join(f"127.0.0.1:{port}" for port in ports)]
        server = [sshd, "-De", "-f", "/dev/null", "-h", folder / "host", *(f"-o{setting}" for setting in settings)]
        client = ["ssh", "-NF", "/dev/null", "-i", folder / "user", "-p", first, f"-oUserKnownHostsFile={folder}/known", "-oBatchMode=yes",
                  "-oExitOnForwardFailure=yes", "-oLogLevel=ERROR", "127.0.0.1",
                  *(f"-L127.0.0.1:{near}:127.0.0.1:{far}" for near, far in zip(own, ports, strict=True))]
        with running(server):
            wait_until("sshd listens", lambda: accepts(first))
            with running(client):
                wait_until("ssh forwards", lambda: all(map(accepts, own)))
                yield own


def advice_of(*words: Any) -> str:
    """The setting in the first line that a command prints on stderr."""
    with running([klamm(), *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        warning = read_line(process, 60)
    expect_in("the first message", "answers, but", warning)
    return re.findall(r"'-X (klamm\.connect\.to=[^']*)'", warning)[0]


def exchange(*where: Any, replicas: int = 1) -> None:
    """Uses the controller, every leader, and the coordinators of a transaction and a group."""
    klamm_out("topics", "create", "orders", "-p", 6, "-r", replicas, *where)
    lines = [f"{number}:line {number}" for number in range(60)]
    klamm_out("produce", "orders", "-K", ":", "--transactional-id", "tunneled", *where, given="\n".join(lines))
    for command in (["consume", "-g", "readers"], ["tail", "-n", 100]):
        expect(f"the records of {command[0]}", sorted(klamm_out(*command, "orders", "-e", "-K", ":", *where).decode().splitlines()), sorted(lines))
    klamm_out("check", "--topic", "orders", "--group", "readers", *where)
    klamm_out("bench", "produce", "orders", "-n", 10, *where)


def one_broker(world: World, kind: str) -> None:
    first = free_ports(3)
    name = f"{kind}.invalid:9092"
    port, arguments = first, ["--advertise", name]
    if kind == "kafka":
        # Kafka must reach itself at the address that its inter-broker listener advertises.
        port, own = first + 2, f"PLAINTEXT://127.0.0.1:{first}"
        arguments = ["--set", f"listeners={own},CONTROLLER://127.0.0.1:{first + 1},OUTSIDE://127.0.0.1:{port}",
                     "--set", f"advertised.listeners={own},OUTSIDE://{name}",
                     "--set", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT"]
    broker = world.broker(kind, f"tunneled-{kind}", arguments, first)
    with forwarded([port]) as [near]:
        bootstrap = f"localhost:{near}"
        setting = advice_of("topics", "create", "unreached", "-b", bootstrap)
        expect("the advice", setting, f"klamm.connect.to={name}={bootstrap}")
        exchange("-b", bootstrap, "-X", setting)
    broker.kill()


def advertised_registry(world: World) -> None:
    port = free_ports(2)
    broker = world.broker("klamm", "tunneled-registry", ["--advertise", "kafka.invalid:9092", "--registry", f"127.0.0.1:{port + 1}",
                                                         "--set", "confluent.schema.registry.url=http://kafka.invalid:8081"], port)
    (world.folder / "sale.avsc").write_text(SALE)
    with forwarded([port, port + 1]) as [near, registry]:
        where = ("-b", f"localhost:{near}", "-X", f"klamm.connect.to=kafka.invalid:9092=localhost:{near},kafka.invalid:8081=localhost:{registry}")
        klamm_out("schemas", "register", "sales-value", world.folder / "sale.avsc", *where)
        klamm_out("produce", "sales", "--schema", "sales-value", *where, given='{"amount":12}')
        expect("the decoded field", klamm_out("tail", "sales", "-e", "--jq", ".amount", *where), b"12\n")
    broker.kill()


@contextlib.contextmanager
def cluster_with_tls(folder: Path, first: int) -> Iterator[None]:
    """Node N listens on the port `first + N`, and advertises k-N.invalid:9093."""
    quorum = ",".join(f"{node}@127.0.0.1:{first + 3 + node}" for node in range(3))
    listeners = "listeners=SSL://127.0.0.1:{},PEERS://127.0.0.1:{},CONTROLLER://127.0.0.1:{}"
    with contextlib.ExitStack() as stack:
        nodes = []
        for node in range(3):
            settings = [listeners.format(first + node, first + 6 + node, first + 3 + node), "inter.broker.listener.name=PEERS",
                        f"advertised.listeners=SSL://k-{node}.invalid:9093,PEERS://127.0.0.1:{first + 6 + node}",
                        "listener.security.protocol.map=SSL:SSL,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
                        "ssl.keystore.type=PEM", f"ssl.keystore.location={certificate(folder, f'k-{node}.invalid')}"]
            command = [klamm(), "serve", "-d", folder / f"node{node}", "--node", node, "--quorum", quorum, *(f"--set={it}" for it in settings)]
            log = stack.enter_context(open(folder / f"node{node}.log", "w"))
            nodes.append(stack.enter_context(running(command, stdout=subprocess.PIPE, stderr=log)))
        for node, process in enumerate(nodes):
            expect_in(f"node {node}: {(folder / f'node{node}.log').read_text()}", "ready", read_line(process, 60))
        yield


def certificate(folder: Path, name: str) -> Path:
    """A file with a key, and a certificate for only this name. The folder's ca.pem has signed it."""
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"]
    if not (folder / "ca.pem").exists():
        output_of(*request, "-subj", "/CN=authority", "-keyout", folder / "ca.key", "-out", folder / "ca.pem")
    both = output_of(*request, "-subj", f"/CN={name}", "-CA", folder / "ca.pem", "-CAkey", folder / "ca.key", "-keyout", "-",
                     "-addext", f"subjectAltName=DNS:{name}", "-addext", "basicConstraints=CA:FALSE")
    (folder / f"{name}.pem").write_text(both + "\n")
    return folder / f"{name}.pem"


def three_brokers(world: World) -> None:
    folder, first = world.folder / "tunneled-cluster", free_ports(9)
    folder.mkdir()
    with cluster_with_tls(folder, first), forwarded([first, first + 1, first + 2]) as near:
        def properties(ports: Sequence[int]) -> Path:
            pairs = ",\\\n  ".join(f"k-{node}.invalid:9093=localhost:{port}" for node, port in enumerate(ports))
            (folder / "stage.properties").write_text(
                f"bootstrap.servers=k-0.invalid:9093\nsecurity.protocol=SSL\nssl.ca.location={folder}/ca.pem\n"
                f"klamm.connect.to={pairs}\n")
            return folder / "stage.properties"

        def failures(*flags: Any) -> list[str]:
            _, out, _ = run_klamm("check", "--json", *flags)
            return [finding["found"] for finding in map(json.loads, out.splitlines()) if not finding["ok"]]

        exchange("-F", properties(near), replicas=3)
        swapped = ("-F", properties([near[0], near[2], near[1]]))
        unverified = ("-X", "ssl.endpoint.identification.algorithm=")
        expect("certificates behind swapped pairs", [found.split(": ")[:2] for found in failures(*swapped)],
               [[f"k-1.invalid:9093 (through localhost:{near[2]})", "tls"], [f"k-2.invalid:9093 (through localhost:{near[1]})", "tls"]])
        expect_in("nodes behind swapped pairs", "leads to node 2, not to node 1", failures(*swapped, *unverified)[0])
        setting = advice_of("tail", "orders", "-F", properties([]), "-b", f"localhost:{near[0]}", *unverified)
        expect("the advice", setting, "klamm.connect.to=" + ",".join(f"k-{node}.invalid:9093=localhost:PORT" for node in range(3)))


def cases(world: World, book: Book) -> None:
    for kind in ("klamm", "kafka"):
        book.case(f"the advised setting reaches one {kind} broker", one_broker, world, kind)
    book.case("an advertised registry", advertised_registry, world)
    book.case("three brokers with TLS", three_brokers, world)
