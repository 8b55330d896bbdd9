"""The packages that hold the finished binary: each is made from the release build, installed somewhere else, and used there as its
readers would."""

import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import HERE, ROOT, Book, Mismatch, World, expect, expect_in, klamm, shorten, stripped_klamm, wait_until

PYTEST = """
import multiprocessing
import signal

import klamm
import pytest
from confluent_kafka import Consumer, Producer

def exchange(bootstrap):
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce("orders", "one")
    assert producer.flush(20) == 0
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(30).value() == b"one"
    consumer.close()

@pytest.mark.parametrize("turn", range(4))
def test_fixture(klamm_bootstrap, turn):
    exchange(klamm_bootstrap)

def test_broker_of_its_own():
    with klamm.Broker(topics={"orders": 3}, settings={"auto.create.topics.enable": False}) as broker:
        exchange(broker.bootstrap)

def test_a_forked_worker_does_not_hold_up_the_stop():
    with klamm.Broker():
        multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True).start()

def test_a_forked_worker_does_not_stop_the_broker():
    with klamm.Broker() as broker:
        worker = multiprocessing.get_context("fork").Process(target=broker.stop)
        worker.start()
        worker.join()
        exchange(broker.bootstrap)

def test_mistake(capfd):
    with pytest.raises(klamm.BrokerError):
        klamm.Broker(settings={"log.retention.hour": 1})
    assert "log.retention.hours" in capfd.readouterr().err
"""

NODE = """
const { after, before, test } = require("node:test");
const assert = require("node:assert");
const { Kafka } = require("kafkajs");
const { startBroker } = require("klamm");

let broker;
before(async () => { broker = await startBroker({ topics: { orders: 3 }, settings: { "log.retention.hours": 1 } }); });
after(() => broker.stop());

test("a record goes there and back", async () => {
  const kafka = new Kafka({ brokers: [broker.bootstrap], logLevel: 0 });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: "g" })];
  await Promise.all([producer.connect(), consumer.connect()]);
  await producer.send({ topic: "orders", messages: [{ value: "one" }] });
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const value = await new Promise((resolve) => consumer.run({ eachMessage: async ({ message }) => resolve(`${message.value}`) }));
  assert.equal(value, "one");
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
});
test("a mistake is an error", () => assert.rejects(startBroker({ topics: { "a/b": 1 } }), /illegal/));
test("a child process does not hold up the stop", async () => {
  const own = await startBroker();
  const child = require("node:child_process").spawn("cat");
  await own.stop();
  child.kill();
});
test("one that is forgotten holds up no test", async () => { await startBroker(); });
"""

# One who works with another cluster: brokers for tests do not ask that.
OF_A_USER = {**os.environ, "KLAMM_CLIENT_CONFIG": "/another/cluster.properties", "KLAMM_BOOTSTRAP": "klamm.invalid:9092",
             "KAFKAJS_NO_PARTITIONER_WARNING": "1"}

# Each starts a broker, prints its address, and waits.
HOLDERS = {
    "python": "import klamm, time; broker = klamm.Broker(); print(broker.bootstrap, flush=True); time.sleep(60)",
    "node": "import('klamm').then(async ({ startBroker }) => { console.log((await startBroker()).bootstrap); setTimeout(() => {}, 60000); })",
}


def run(*command: Any, **options: Any) -> str:
    """What a command that must succeed prints."""
    done = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
    if done.returncode != 0:
        raise Mismatch(f"{' '.join(map(str, command))}: exit {done.returncode}\n    {shorten(done.stdout, 3000)}")
    return done.stdout


def make(kind: str, folder: Path) -> Path:
    """One script makes one package, and prints its path."""
    command: list[str | Path] = [ROOT / "packages" / kind, "--binary", stripped_klamm(folder / "binary"), folder]
    package = Path(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip())
    print(f"        {package.name}: {package.stat().st_size / 1e6:.1f} MB", flush=True)
    return package


def made_again(package: Path, folder: Path) -> None:
    expect("the same binary gives the same bytes", make("tarball", folder / "again").read_bytes() == package.read_bytes(), True)


def first_message(program: Path, folder: Path) -> None:
    """An installed klamm takes a record and gives it back, with nothing in its environment."""
    run("sh", "-c", 'echo one | "$0" produce orders -d "$1"', program, folder, env={})
    expect("the first message", run(program, "consume", "orders", "-d", folder, "-e", env={}), "one\n")


def wheel(package: Path, folder: Path) -> None:
    home = folder / "python"
    run("python3", "-m", "venv", home)
    run(home / "bin/pip", "-q", "--disable-pip-version-check", "install", package)
    first_message(home / "bin/klamm", folder / "python-logs")
    run(home / "bin/python", "-c", "import klamm; klamm.Broker().stop()")  # without pytest
    run(home / "bin/pip", "-q", "--disable-pip-version-check", "install", "pytest", "pytest-xdist", "confluent-kafka", "mypy")
    (home / "test_orders.py").write_text(PYTEST)
    run(home / "bin/pytest", "-q", "test_orders.py", cwd=home, env=OF_A_USER, timeout=600)
    run(home / "bin/pytest", "-q", "-n", "2", "test_orders.py", cwd=home, env=OF_A_USER)
    run(home / "bin/mypy", "--strict", "-c", "import klamm\nwith klamm.Broker() as broker: print(broker.bootstrap.upper())", cwd=home)
    ends_with_its_process([home / "bin/python", "-c", HOLDERS["python"]], home)


def npm(package: Path, folder: Path) -> None:
    home = folder / "node"
    home.mkdir()
    run("npm", "init", "-y", cwd=home)
    run("npm", "install", "--no-fund", "--no-audit", "--ignore-scripts", package, "kafkajs@2.2.4", cwd=home)
    first_message(home / "node_modules/.bin/klamm", folder / "node-logs")
    expect_in("npx", "klamm ", run("npx", "--no", "--", "klamm", "--version", cwd=home))
    (home / "orders.test.cjs").write_text(NODE)
    run("node", "--test", "orders.test.cjs", cwd=home, env=OF_A_USER, timeout=600)
    ends_with_its_process(["node", "-e", HOLDERS["node"]], home)


def ends_with_its_process(command: list[Any], cwd: Path) -> None:
    """A test that is killed leaves neither a broker nor files."""
    temporary = cwd / "temporary"
    temporary.mkdir()
    holder = subprocess.Popen([str(word) for word in command], cwd=cwd, stdout=subprocess.PIPE, text=True,
                              env={**os.environ, "TMPDIR": str(temporary)})
    assert holder.stdout, "stdout is a pipe"
    bootstrap = holder.stdout.readline().strip()
    expect("a record reaches its broker", run("sh", "-c", 'echo one | "$0" produce orders -b "$1"', klamm(), bootstrap), "")
    expect("the broker's directory", len(list(temporary.iterdir())), 1)
    holder.kill()
    holder.wait()
    wait_until("a killed test leaves no files of its broker", lambda: not list(temporary.iterdir()))


def tarball(package: Path, folder: Path) -> None:
    prefix = folder / "local"
    prefix.mkdir()
    run("tar", "xzf", package, "--strip-components=1", "-C", prefix)
    first_message(prefix / "bin/klamm", folder / "tarball-logs")
    expect_in("the manual", "klamm serve", run("man", "-l", prefix / "share/man/man1/klamm-serve.1"))
    completed = 'source "$0" && COMP_WORDS=(klamm top) COMP_CWORD=1 && _klamm klamm top klamm && echo "${COMPREPLY[@]}"'
    expect_in("completions", "topics", run("bash", "-c", completed, prefix / "share/bash-completion/completions/klamm"))
    expect_in("licences", "zstd", (prefix / "share/doc/klamm/LICENSES-OF-PARTS").read_text())


def debian(package: Path, folder: Path) -> None:
    root = folder / "debian"
    run("mmdebstrap", "--variant=essential", "--include=adduser", release(), root)
    shutil.copy(package, root / "klamm.deb")
    run("chroot", root, "dpkg", "-i", "/klamm.deb")
    expect_in("the service starts with the machine", "klamm.service",
              [path.name for path in (root / "etc/systemd/system/multi-user.target.wants").iterdir()])
    verify_unit(root)
    serve = ["chroot", "--userspec=klamm:klamm", root, "klamm", "serve", "--config", "/etc/klamm/server.properties", "--listen", "127.0.0.1:0"]
    with subprocess.Popen([str(word) for word in serve], stdout=subprocess.PIPE, text=True) as broker:
        assert broker.stdout, "stdout is a pipe"
        expect_in("the broker of the package's configuration", "ready ", broker.stdout.readline())
        broker.terminate()
    expect("its exit code", broker.returncode, 0)
    run("chroot", root, "dpkg", "--remove", "klamm")
    expect("what stays until it is purged", [(root / path).exists() for path in ("etc/klamm", "var/lib/klamm", "usr/bin/klamm")],
           [True, True, False])
    run("chroot", root, "dpkg", "--purge", "klamm")
    expect("what is left then", run("find", root / "etc", root / "usr", root / "var/lib", "-name", "*klamm*"), "")


def release() -> str:
    """This machine's release of Debian."""
    return run("sh", "-c", '. /etc/os-release && printf %s "$VERSION_CODENAME"')


def verify_unit(root: Path) -> None:
    """systemd knows every line of the unit files. It looks for the program where it is in the new system."""
    if shutil.which("systemd-analyze"):
        units = [root / name for name in ("klamm.service", "klamm-backup.service", "klamm-backup.timer", "klamm-ship@.service")]
        for unit in units:
            unit.write_text((root / "usr/lib/systemd/system" / unit.name).read_text().replace("/usr/bin/klamm", f"{root}/usr/bin/klamm"))
        expect("systemd-analyze on the units", run("systemd-analyze", "verify", "--man=no", *units), "")
        for unit in units:
            unit.unlink()


def lint(package: Path) -> None:
    """Its maintainer's address is whoever packs it; no other complaint is left."""
    run("lintian", "--allow-root", "--fail-on=error,warning", "--suppress-tags=bogus-mail-host,bogus-mail-host-in-debian-changelog", package)


def sources(folder: Path) -> None:
    package = run(ROOT / "packages/source", folder).strip()
    run("tar", "xzf", package, "-C", folder)
    unpacked = next(folder.glob("klamm-*/Cargo.toml"))
    run("cargo", "metadata", "--locked", "--no-deps", "--format-version=1", "--manifest-path", unpacked)
    crates = folder / "crates"
    run("cargo", "package", "--workspace", "--no-verify", "--allow-dirty", "--target-dir", crates, cwd=ROOT)
    expect("crates packed", len(list(crates.glob("package/*.crate"))), 1 + len(list(ROOT.glob("src/*/Cargo.toml"))))


def cases(world: World, book: Book) -> None:
    run(HERE / "peers/clients", "packaging")
    kinds: dict[str, Callable[[Path, Path], None]] = {"wheel": wheel, "npm": npm, "tarball": tarball, "debian": debian}
    for kind, use in kinds.items():
        folder = world.folder / f"packages-{kind}"
        package = book.case(f"{kind}: made", make, kind, folder)
        if package:
            book.case(f"{kind}: installed and used", use, package, folder)
        if package and kind == "debian":
            book.case("debian: lintian has nothing to say", lint, package)
        if package and kind == "tarball":
            book.case("tarball: made again, it is the same", made_again, package, folder)
    book.case("sources and crates are packed", sources, world.folder / "packages-sources")
