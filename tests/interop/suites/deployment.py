"""The Debian package, the manual's units and the compose file under real systemd and Docker, in a virtual machine.

Commands and units are taken from the pages. Each of the three groups of cases has a new machine, and a case builds on those before
it; `--only service:`, `--only hosts:` and `--only compose:` select a group. Needs root and x86-64.

The machine is Debian under qemu, without a network card. The cases include upgrades from the last release, reboots and power cuts. A
sample leaves the suite out.
"""

import contextlib
import json
import os
import platform
import re
import shlex
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import ROOT, Book, Mismatch, World, expect, expect_in
from machine import Host, Machine, Shell
from suites.packages import make, run
from suites.platforms import printed_path
from suites.replacing import released_binary

LOCAL = "-b 127.0.0.1:9092"
OF_HOSTS = "-b kafka1:9092,kafka2:9092,kafka3:9092 -F /var/lib/klamm-tls/client.properties"
OF_CONTAINERS = "-b 127.0.0.1:19092,127.0.0.1:29092,127.0.0.1:39092 -F /root/client.properties"
CLUSTER, UPGRADE = "Three nodes with TLS", "Rolling upgrade"

# Python's logging survives a broken pipe. SIGUSR1 is a crash, SIGUSR2 one that leaves a child behind, and a stop is slow and wordy.
APP = """\
#!/usr/bin/python3
import logging, os, signal, subprocess, time
logging.basicConfig(level=logging.INFO, format=f"{os.getpid()} %(message)s")
signals = {signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
logging.info("started")
received = signal.sigwait(signals)
signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)
if received == signal.SIGUSR2:
    subprocess.Popen(["sleep", "infinity"])
if received == signal.SIGTERM:
    time.sleep(6)
    logging.info("closing a connection\\n" * 5000)
logging.info("ended")
raise SystemExit(7)
"""


def blocks(page: str, heading: str) -> list[str]:
    """The fenced blocks between a heading and the next."""
    section = (ROOT / "docs" / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)


def packages(folder: Path) -> dict[str, Path]:
    """The machine's files. The old packages have the binary of the last release. The Debian packages are not compressed, which
    saves the emulator minutes."""
    tree = folder / "tree"
    run("dpkg-deb", "--raw-extract", make("debian", folder), tree)
    run("dpkg-deb", "-Znone", "--build", tree, folder / "new.deb")
    (tree / "usr/bin/klamm").rename(folder / "klamm")
    run("strip", "-o", tree / "usr/bin/klamm", released_binary())
    run("sed", "-i", "s/^Version: .*/&~old/", tree / "DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", tree, folder / "old.deb")
    old_image = printed_path(ROOT / "packages/image", "--binary", tree / "usr/bin/klamm", folder / "old")
    return {"old.tar": old_image, "new.tar": make("image", folder), "compose.yaml": ROOT / "packages/compose.yaml",
            **{name: folder / name for name in ("old.deb", "new.deb", "klamm")}}


def install(shell: Shell, package: str) -> None:
    shell.run(f"ln -sf {package} klamm_package.deb\n" + blocks("servers/systemd.md", "Running klamm as a service")[0])


def shown(shell: Shell, unit: str, name: str) -> str:
    return shell.run(f"systemctl show -P {name} {unit}")


def expect_numbers(shell: Shell, topic: str, to: str, count: int) -> None:
    """Waits for as many records, which must be the numbers from 1."""
    read = shell.run(f"klamm consume {topic} -c {count} --timeout 5m {to}")
    expect(f"the records of {topic}", sorted(map(int, read.split())), list(range(1, count + 1)))


@contextlib.contextmanager
def writing(shell: Shell, to: str) -> Iterator[None]:
    """One producer writes all the while, and loses and repeats nothing."""
    numbers = "n=0; until [ -e enough ]; do echo $((++n)); sleep 0.5; done"
    job = f"{{ {numbers}; }} | tee sent | klamm produce load {to} 2> complaints; echo $? > code"
    shell.run(f"klamm topics create load -p 3 {to}; setsid -f bash -c {shlex.quote(job)}; klamm consume load -c 1 {to}")
    try:
        yield
    finally:
        shell.run("touch enough")
    shell.until("[ -s code ]")
    expect(f"the exit code of the producer, which said {shell.run('cat complaints')!r}", shell.run("cat code"), "0")
    sent = shell.run("wc -l < sent")
    expect_numbers(shell, "load", to, int(sent))
    expect("the number of records", shell.run(f"klamm count load {to}"), sent)


def expect_replicated(shell: Shell, to: str) -> None:
    """The guides' topic has their defaults."""
    expect_in("the replicas", '"replication_factor":3', shell.run(f"klamm topics list --json {to} | grep orders"))
    expect("min.insync.replicas", json.loads(shell.run(f"klamm configs get topic:orders min.insync.replicas --json {to}"))["value"], "2")


def installs_with_a_shipper_and_a_backup(machine: Machine) -> None:
    install(machine, "old.deb")
    machine.write("/etc/klamm/ship-nginx.conf", blocks("servers/systemd.md", "Backups and log files")[0])
    machine.run("""echo 127.0.0.1 localhost machine kafka1 broker.example.org > /etc/hosts
        mkdir /var/log/nginx; seq 100 > /var/log/nginx/access.log
        systemctl enable --now klamm-ship@nginx klamm-backup.timer""")
    machine.until(f"klamm count nginx {LOCAL} | grep -x 100")
    machine.run("systemctl start klamm-backup")
    expect("the backup", machine.run("klamm count nginx -d /var/lib/klamm-backup/backup"), "100")


def an_upgrade_restarts_broker_and_shipper(machine: Machine) -> None:
    install(machine, "new.deb")
    machine.run("seq 101 200 >> /var/log/nginx/access.log")
    expect_numbers(machine, "nginx", LOCAL, 200)
    for unit in ("klamm", "klamm-ship@nginx"):
        expect(f"the program of {unit}", machine.run(f"readlink /proc/{shown(machine, unit, 'MainPID')}/exe"), "/usr/bin/klamm")


def survives_a_reload_and_returns_after_a_signal(machine: Machine) -> None:
    pid = shown(machine, "klamm", "MainPID")
    machine.run(f"systemctl reload klamm; klamm topics list {LOCAL}")
    expect("the process after a reload", shown(machine, "klamm", "MainPID"), pid)
    machine.run(f"kill {pid}")
    machine.until(f"[ ! -e /proc/{pid} ] && systemctl is-active klamm")


def waits_for_a_late_address(machine: Machine) -> None:
    machine.write("/etc/default/klamm", 'ARGUMENTS="--set listeners=PLAINTEXT://127.0.0.1:9092,LATE://192.0.2.9:9094 '
                  '--set listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LATE:PLAINTEXT"\n')
    machine.run("! systemctl restart klamm")
    machine.until("[ $(systemctl show -P NRestarts klamm) -gt 5 ]")
    machine.run("ip address add 192.0.2.9/32 dev lo")
    machine.until("systemctl is-active klamm")
    expect_in("the journal's warnings", "192.0.2.9:9094", machine.run("journalctl -u klamm -p warning"))


def accepts_other_machines(machine: Machine) -> None:
    machine.write("/etc/default/klamm", blocks("servers/systemd.md", "Running klamm as a service")[1])
    try:
        machine.run("systemctl restart klamm")
        expect_numbers(machine, "nginx", "-b 192.0.2.9:9092 -F /var/lib/klamm/client.properties", 200)
    finally:
        machine.run("echo ARGUMENTS= > /etc/default/klamm; : > /var/lib/klamm/secured-by; systemctl restart klamm")


def started_app(machine: Machine, after: str = "none") -> str:
    """The ID of the program's process, once the one called `after` is gone and the new one's first line is stored."""
    last = "klamm consume app -e -d /var/log/app | tail -n 1"
    machine.until(f'[ ! -e /proc/{after} ] && pid=$(pgrep -x app) && {last} | grep -x "$pid started"')
    return machine.run("pgrep -x app")


def a_programs_unit_ends_with_either_side(machine: Machine) -> None:
    machine.write("/usr/local/bin/app", APP, 0o755)
    machine.write("/etc/systemd/system/app.service", blocks("shell/program-log.md", "Run it as a service")[0])
    machine.run("useradd --system app; systemctl enable --now app")
    app = started_app(machine)
    machine.run("kill -KILL $(pgrep -u app -x klamm)")
    app = started_app(machine, app)
    for crash in ("USR1", "USR2"):
        machine.run(f"kill -{crash} {app}")
        crashed, app = app, started_app(machine, app)
        expect_in("the last words", f"{crashed} ended", machine.run("klamm consume app -e -d /var/log/app"))
    expect_in("the journal", "app exited with 7", machine.run("journalctl -u app"))


def a_programs_unit_drains_at_a_stop(machine: Machine) -> None:
    app = started_app(machine)
    log = machine.run("systemctl stop app; klamm consume app -e -d /var/log/app")
    expect("the lines after the signal", (log.count("closing"), log.splitlines()[-1]), (5000, f"{app} ended"))
    expect("the unit's result", shown(machine, "app", "Result"), "success")


def units_return(machine: Machine, topic: str, interrupt: Callable[[], None]) -> None:
    lines = int(machine.run("wc -l < /var/log/nginx/access.log"))
    machine.run(f"seq {lines + 1} {lines + 100} >> /var/log/nginx/access.log; sync; seq 1000 | klamm produce {topic} {LOCAL}")
    interrupt()
    for unit in ("klamm", "klamm-ship@nginx", "klamm-backup.timer"):
        machine.until(f"systemctl is-active {unit}")
    started_app(machine)
    expect_numbers(machine, topic, LOCAL, 1000)
    machine.run(f"echo {lines + 101} >> /var/log/nginx/access.log")
    expect_numbers(machine, "nginx", LOCAL, lines + 101)


def units_return_after_a_reboot(machine: Machine) -> None:
    units_return(machine, "reboot", machine.reboot)


def units_return_after_a_power_cut(machine: Machine) -> None:
    units_return(machine, "power", machine.cut_power)


def the_guide_empties_no_used_directory(machine: Machine) -> None:
    expect_in("the topics that it lists", "nginx", machine.run(blocks("servers/systemd.md", CLUSTER)[0] + "true"))
    expect_numbers(machine, "power", "-d /var/lib/klamm", 1000)


def a_purge_leaves_only_a_mount_point(machine: Machine) -> None:
    machine.run("mount --bind /var/lib/klamm /var/lib/klamm; dpkg --purge klamm")
    expect("what is left", machine.run("find /etc/systemd /var/lib/systemd -name '*klamm*'; ls -A /var/lib/klamm"), "")


def three_hosts(machine: Machine) -> list[Host]:
    return [Host(machine, number) for number in (1, 2, 3)]


def start_hosts(hosts: list[Host], more_flags: str = "") -> None:
    empty, configure, start_first, start_others, use = blocks("servers/systemd.md", CLUSTER)
    first, *others = hosts
    for host in hosts:
        host.run(empty)
        host.run(configure.replace("node=1", f"node={host.number}").replace("--user anna", f"--user anna {more_flags}"))
    first.run(start_first)
    first.run("cp /var/lib/klamm-tls/{authority.pem,cluster.secret} /mnt")
    for host in others:
        host.run("cp /mnt/{authority.pem,cluster.secret} /var/lib/klamm-tls\n" + start_others)
    expect_in("the guide's record", "hello", first.run(use))
    expect_replicated(first, OF_HOSTS)


def hosts_of_the_last_release_form_a_cluster(machine: Machine) -> None:
    hosts = three_hosts(machine)
    for host in hosts:
        host.boot()
        install(host, "/mnt/old.deb")
    # That release has Kafka's defaults, so its guide gives these.
    start_hosts(hosts, "--set default.replication.factor=3 --set min.insync.replicas=2")


def hosts_are_upgraded_under_load(machine: Machine) -> None:
    in_sync = "exec 3<> /dev/tcp/127.0.0.1/9404; printf 'GET /in-sync HTTP/1.0\\r\\n\\r\\n' >&3; head -n 1 <&3"
    with writing(Host(machine, 1), OF_HOSTS):
        for host in three_hosts(machine):
            host.run("ln -sf /mnt/new.deb klamm_package.deb\n" + blocks("servers/systemd.md", UPGRADE)[0])
            host.until(f"({in_sync}) | grep -w 200")


def new_hosts_form_a_cluster(machine: Machine) -> None:
    hosts = three_hosts(machine)
    for host in hosts:
        host.run("systemctl stop --no-block klamm")
    # Back to the state after an installation.
    for host in hosts:
        host.run("""systemctl stop klamm; find /var/lib/klamm /var/lib/klamm-tls -mindepth 1 -delete
            echo ARGUMENTS= > /etc/default/klamm; systemctl start klamm""")
    start_hosts(hosts)


def start_containers(machine: Machine) -> None:
    expect_in("the guide's record", "hello", machine.run("".join(blocks("servers/containers.md", CLUSTER))))
    expect_replicated(machine, OF_CONTAINERS)


def containers_of_the_last_release_form_a_cluster(machine: Machine) -> None:
    machine.run("systemctl enable --now containerd docker; mv klamm /usr/local/bin; mv old.tar klamm-image.oci.tar")
    start_containers(machine)


def ports_are_only_on_the_loopback(machine: Machine) -> None:
    published = re.findall(r"(\S+)->", machine.run("docker ps --format '{{.Ports}}'"))
    expect("the published ports", sorted(published), [f"127.0.0.1:{number}9092" for number in (1, 2, 3)])


def containers_are_upgraded_under_load(machine: Machine) -> None:
    with writing(machine, OF_CONTAINERS):
        machine.run("mv new.tar klamm-image.oci.tar\n" + blocks("servers/containers.md", UPGRADE)[0])
    images = machine.run("docker inspect -f '{{.Image}}' $(docker ps -q)").split()
    expect("the containers' images", images, [machine.run("docker image inspect -f '{{.Id}}' klamm")] * 3)


def new_containers_form_a_cluster(machine: Machine) -> None:
    machine.run("docker compose down -v")
    start_containers(machine)


def containers_return(machine: Machine, topic: str, interrupt: Callable[[], None]) -> None:
    machine.run(f"sync; klamm topics create {topic} -p 3 {OF_CONTAINERS}; seq 1000 | klamm produce {topic} {OF_CONTAINERS}")
    interrupt()
    machine.run(f"klamm cluster wait {OF_CONTAINERS}; echo 1001 | klamm produce {topic} {OF_CONTAINERS}")
    machine.until("docker ps -q -f health=healthy | wc -l | grep -x 3")
    expect_numbers(machine, topic, OF_CONTAINERS, 1001)


def containers_return_after_a_reboot(machine: Machine) -> None:
    containers_return(machine, "reboot", machine.reboot)


def containers_return_after_a_power_cut(machine: Machine) -> None:
    containers_return(machine, "power", machine.cut_power)


def compose_1_reads_the_file_and_the_image_can_be_tagged(machine: Machine) -> None:
    machine.run("docker-compose -f compose.yaml config -q\n" + blocks("servers/containers.md", "Testcontainers")[0])


GROUPS: dict[str, list[Callable[[Machine], None]]] = {
    "service": [installs_with_a_shipper_and_a_backup, an_upgrade_restarts_broker_and_shipper,
                survives_a_reload_and_returns_after_a_signal, waits_for_a_late_address, accepts_other_machines,
                a_programs_unit_ends_with_either_side, a_programs_unit_drains_at_a_stop, units_return_after_a_reboot,
                units_return_after_a_power_cut, the_guide_empties_no_used_directory, a_purge_leaves_only_a_mount_point],
    "hosts": [hosts_of_the_last_release_form_a_cluster, hosts_are_upgraded_under_load, new_hosts_form_a_cluster],
    "compose": [containers_of_the_last_release_form_a_cluster, ports_are_only_on_the_loopback, containers_are_upgraded_under_load,
                new_containers_form_a_cluster, containers_return_after_a_reboot, containers_return_after_a_power_cut,
                compose_1_reads_the_file_and_the_image_can_be_tagged],
}


def with_logs(case: Callable[[Machine], None], machine: Machine) -> None:
    """Adds what the units and containers have logged to a failure."""
    try:
        case(machine)
    except Mismatch as failure:
        logs = machine.run("""set +e; journalctl -q -n 30 -u 'klamm*' -u app
            for root in /srv/*/root; do journalctl -q -n 20 -u klamm --root $root; done
            systemctl -q is-active docker && docker compose logs --tail 20; true""")
        raise Mismatch(f"{failure}\n{logs}") from None


def new_machine(world: World, group: str) -> Machine:
    return Machine(world.folder / f"machine-{group}", world.once("deployed files", lambda: packages(world.folder / "deployed")))


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        return
    expect("the user and the processor", (os.geteuid(), platform.machine()), (0, "x86_64"))
    for group, members in GROUPS.items():
        if machine := book.case(f"{group}: the machine is prepared", new_machine, world, group):
            with contextlib.closing(machine):
                for case in members:
                    book.case(f"{group}: {case.__name__.replace('_', ' ')}", with_logs, case, machine)
            shutil.rmtree(machine.folder)
