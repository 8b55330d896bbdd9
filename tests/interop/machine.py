"""A virtual machine with Debian, systemd and Docker. It has no network card, and takes its commands through a serial port.

It needs no KVM. While its processor works, its clock counts instructions, so a slow or busy host trips no timeout inside it."""

import shlex
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

from harness import HERE, DriverError, LineProcess, Mismatch, shorten, tail

AGENT = """\
[Unit]
StartLimitIntervalSec=0
[Service]
User=root
WorkingDirectory=/root
IgnoreSIGPIPE=no
ExecStartPre=modprobe -a virtio_pci virtio_console
ExecStart=python3 /root/machine_agent.py
Restart=always
"""
# Each costs an emulated processor many seconds, or waits for a device.
MASKED = [f"systemd.mask={unit}" for unit in (
    "systemd-udevd.service", "systemd-udev-trigger.service", "getty.target", "systemd-logind.service", "e2scrub_reap.service",
    "apt-daily.timer", "apt-daily-upgrade.timer")]
# These only end what hangs: by the machine's clock, and by the real one.
SECONDS_MAX = 300
REAL_SECONDS_MAX = 3600


class Shell(ABC):
    """Runs scripts as root, in /root. A script ends at its first failure."""

    @abstractmethod
    def run(self, script: str) -> str:
        """The stdout of a script that must succeed."""

    def until(self, condition: str) -> None:
        self.run(f"until {condition}; do sleep 1; done")

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        self.run(f"printf %s {shlex.quote(text)} > {path}; chmod {mode:o} {path}")


class Machine(Shell):
    """`files` appear in /root under their keys."""

    def __init__(self, folder: Path, files: Mapping[str, Path]) -> None:
        fetched = subprocess.run([HERE / "peers/clients", "machine"], stdout=subprocess.PIPE, text=True, check=True)
        self.peer, self.folder = Path(fetched.stdout.strip()), folder
        folder.mkdir(parents=True)
        subprocess.run(["cp", "--sparse=always", self.peer / "disk", folder / "disk"], check=True)
        (folder / "agent.service").write_text(AGENT)
        files = {**files, "machine_agent.py": HERE / "drivers/machine_agent.py"}
        edits = ["cd /root", *(f'write "{path}" {name}' for name, path in files.items()),
                 "cd /etc/systemd/system", f'write "{folder}/agent.service" agent.service',
                 "rm multi-user.target.wants/docker.service", "rm multi-user.target.wants/containerd.service"]
        subprocess.run(["/sbin/debugfs", "-w", "-f", "-", folder / "disk"], input="\n".join(edits), capture_output=True, text=True, check=True)
        self.boot()

    def boot(self) -> None:
        """The second disk is the untouched system, for each `Host`."""
        kernel = ["root=/dev/nvme0n1 rw rootwait console=ttyS0 quiet panic=-1 mitigations=off apparmor=0 systemd.hostname=machine",
                  "systemd.wants=agent.service", *MASKED]
        self.qemu = LineProcess([
            "setpriv", "--pdeathsig", "KILL",
            "qemu-system-x86_64", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-icount", "shift=0",
            "-cpu", "qemu64,+rdrand", "-m", "2048", "-kernel", self.peer / "kernel", "-append", " ".join(kernel),
            "-drive", f"file={self.folder}/disk,format=raw,if=none,id=own,cache=unsafe",
            "-drive", f"file={self.peer}/disk,format=raw,if=none,id=untouched,readonly=on",
            "-device", "nvme,serial=disks", "-device", "nvme-ns,drive=own", "-device", "nvme-ns,drive=untouched",
            "-serial", f"file:{self.folder}/console",
            "-chardev", "stdio,id=agent,signal=off", "-device", "virtio-serial", "-device", "virtserialport,chardev=agent"])

    def run(self, script: str) -> str:
        try:
            answer = self.qemu.call({"script": script, "seconds": SECONDS_MAX}, REAL_SECONDS_MAX)
        except DriverError as error:
            raise DriverError(f"{error}\n{tail(self.folder / 'console', 2000)}") from None
        if answer["code"] != 0:
            raise Mismatch(f"{shorten(script)}: exit {answer['code']}\n    {shorten(answer['out'] + answer['err'], 3000)}")
        return answer["out"].strip()

    def reboot(self) -> None:
        requests = self.qemu.process.stdin
        assert requests, "stdin is a pipe"
        # The agent may be stopped before it can answer.
        print('{"script": "systemctl start --no-block reboot.target", "seconds": 0}', file=requests, flush=True)
        self.qemu.process.wait(REAL_SECONDS_MAX)
        self.boot()

    def cut_power(self) -> None:
        """Loses the page cache, but nothing that has reached the disk's own cache. Then the machine boots again."""
        self.close()
        self.boot()

    def close(self) -> None:
        self.qemu.close()


class Host(Shell):
    """One of several computers inside a `Machine`: kafkaN at 192.0.2.N, with its own systemd and files. It sees the machine's
    /root as /mnt."""

    def __init__(self, machine: Machine, number: int) -> None:
        self.machine, self.number, self.name = machine, number, f"kafka{number}"

    def boot(self) -> None:
        masked = " ".join([*MASKED, "systemd.mask=docker.service", "systemd.mask=containerd.service"])
        self.machine.run(f"""
            mountpoint -q /mnt || {{ mount -o ro /dev/nvme0n2 /mnt; ip link add lan up type bridge; }}
            mkdir -p /srv/{self.name}/{{upper,work,root}}; cd /srv/{self.name}
            mount -t overlay -o lowerdir=/mnt,upperdir=upper,workdir=work overlay root
            echo {self.name} > root/etc/hostname
            {{ echo 127.0.0.1 localhost; for n in 1 2 3; do echo 192.0.2.$n kafka$n; done; }} > root/etc/hosts
            systemd-run -q -u {self.name} -p Type=notify -p Delegate=yes -p KillMode=mixed -p TimeoutStartSec=infinity \\
                systemd-nspawn -q --keep-unit --notify-ready=yes --network-bridge=lan --bind=/root:/mnt -M {self.name} \\
                -D $PWD/root --boot {masked}
            machinectl show -p Leader --value {self.name} > leader""")
        self.run(f"ip address add 192.0.2.{self.number}/24 dev host0; ip link set host0 up")

    def run(self, script: str) -> str:
        return self.machine.run(f"nsenter -a -t $(< /srv/{self.name}/leader) env -C /root bash -euo pipefail -c {shlex.quote(script)}")
