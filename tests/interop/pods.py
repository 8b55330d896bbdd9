"""A StatefulSet without Kubernetes: its pods in namespaces, on a bridge that leads nowhere else, with a name server.

A pod gets the manifest's command, variables, user, volumes and probes. Its files are the binary and this machine's /usr.
Each test plays the controller: Kubernetes starts the pods any time apart, and a rollout may stop one while another is down.
`kubelets.py` has the real thing.
"""

import contextlib
import ctypes
import http.client
import ipaddress
import os
import re
import shlex
import shutil
import signal
import socket
import socketserver
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import ROOT, Mismatch, expect, klamm, shorten, tail, wait_until

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
NAMESPACE = "shop"
CLONE_NEWNET = 0x40000000
# Runs in the pod's new namespaces, in its root. It waits for its network card, and then reads the volumes.
SETUP = """
set -e
name=$1 address=$2 binary=$3
shift 3
echo
while read -r mode target source; do mkdir -p ".$target"; mount --bind -o "$mode" "$source" ".$target"; done
exec >&2
hostname "$name"
ip link set lo up
ip address add $address dev eth0
ip link set eth0 up
mkdir -p dev proc opt
touch opt/klamm
ln -s usr/bin usr/lib usr/lib64 .
mount --bind -o ro "$binary" opt/klamm
mount --rbind /dev dev
mount -t proc proc proc
exec chroot . "$@"
"""


def configure(line: str) -> None:
    subprocess.run(line.split(), check=True)


@contextlib.contextmanager
def own_network() -> Iterator[None]:
    """Moves this thread, and what it starts, into an empty network."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as before:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot make a network namespace")
        try:
            yield
        finally:
            expect("the result of setns", libc.setns(before.fileno(), CLONE_NEWNET), 0)


class Names(socketserver.UDPServer):
    """A name server whose cache is at its worst: every change shows only after `stale_seconds`."""

    def __init__(self, address: Address) -> None:
        self.address_family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        super().__init__((str(address), 53), socketserver.BaseRequestHandler)
        self.stale_seconds = 1.0
        self.changes: list[tuple[float, str, Address]] = []
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def point(self, name: str, address: Address) -> None:
        self.changes.append((time.monotonic() + self.stale_seconds, name, address))

    def finish_request(self, request: Any, client_address: Any) -> None:
        query, labels, at = request[0], [], 12
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode())
            at += 1 + query[at]
        address = {name: address for since, name, address in self.changes if since <= time.monotonic()}.get(".".join(labels))
        kind, answer = int.from_bytes(query[at + 1:at + 3]), b""
        if address and kind == {4: 1, 6: 28}[address.version]:
            answer = struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(address.packed)) + address.packed
        head = struct.pack(">5H", 0x8580 if address else 0x8583, 1, bool(answer), 0, 0)
        self.socket.sendto(query[:2] + head + query[12:at + 5] + answer, client_address)


class Pod:
    def __init__(self, owner: StatefulSet, ordinal: int, address: Address) -> None:
        self.spec, self.ordinal, self.address = owner.pod_spec, ordinal, address
        self.container, = self.spec["containers"]
        self.name, self.link = f"{owner.name}-{ordinal}", f"pod{len(owner.names.changes)}"
        self.log = owner.folder / f"{self.name}.log"
        self.last_alive = time.monotonic()
        root, full_name = owner.folder / self.link, f"{owner.host(ordinal)}.cluster.local"
        (root / "etc").mkdir(parents=True)
        shutil.copy(owner.folder / "resolv.conf", root / "etc")
        shutil.copy(ROOT / "packages/image-files/etc/nsswitch.conf", root / "etc")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{address} {full_name} {self.name}\n")
        mounts = [f"{'ro' if mount.get('readOnly') else 'rw'} {mount['mountPath']} {owner.volume(mount['name'], self)}\n"
                  for mount in self.container["volumeMounts"]]
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                ["unshare", "--mount", "--net", "--uts", "--pid", "--kill-child", "sh", "-c", SETUP, "sh", self.name,
                 owner.on_link(address), Path(klamm()).resolve(), *self.as_user(), *self.container["command"]],
                cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True)
        assert self.process.stdin and self.process.stdout, "both are pipes"
        self.process.stdout.readline()
        # An address keeps its hardware address, so that only names are stale.
        configure(f"ip link add name {self.link} up master bridge0 type veth "
                  f"peer name eth0 address 02:00:00:00:00:{address.packed[-1]:02x} netns {self.process.pid}")
        if owner.link_rate:
            configure(f"tc qdisc add dev {self.link} root tbf rate {owner.link_rate} burst 32k latency 200ms")
        with self.process.stdin as volumes:
            volumes.writelines(["ro /usr /usr\n", "ro /etc/alternatives /etc/alternatives\n", *mounts])
        owner.names.point(full_name, address)

    def as_user(self) -> list[str]:
        """What precedes a command to give it the container's user and variables."""
        fields = {"metadata.namespace": NAMESPACE, "metadata.labels['apps.kubernetes.io/pod-index']": str(self.ordinal)}
        variables = {"PATH": "/opt:/usr/bin"}
        for variable in self.container["env"]:
            value = variable["value"] if "value" in variable else fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
        user = self.spec["securityContext"]
        return ["setpriv", f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}", f"--groups={user['fsGroup']}",
                "--no-new-privs", "--bounding-set=-all", "--pdeathsig=keep", "env", "-i", *map("=".join, variables.items())]

    def first(self) -> int:
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def run(self, line: str, given: str = "") -> str:
        """What `kubectl exec` does; what the command printed."""
        done = subprocess.run(["nsenter", f"--target={self.first()}", "--mount", "--net", "--uts", "--pid", "--root", "--wd",
                               *self.as_user(), *shlex.split(line)], input=given, capture_output=True, text=True, timeout=240)
        if done.returncode != 0:
            raise Mismatch(f"{line}: exit {done.returncode}\n    {shorten(done.stdout + done.stderr)}")
        return done.stdout

    def run_stop_hook(self) -> None:
        """Returns when the kubelet would send SIGTERM. It needs netcat."""
        self.run(shlex.join(self.container["lifecycle"]["preStop"]["exec"]["command"]))

    def probe(self, kind: str) -> tuple[bool, str]:
        """Whether the probe passes, and what it said."""
        probe = self.container[kind]
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"])
        with contextlib.closing(http.client.HTTPConnection(str(self.address), port, timeout=probe["timeoutSeconds"])) as connection:
            try:
                connection.request("GET", probe["httpGet"]["path"])
                response = connection.getresponse()
                return 200 <= response.status < 400, response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                return False, str(error)

    def is_ready(self) -> bool:
        """Fails where Kubernetes would restart the container, because it does that ever more rarely."""
        expect(f"the exit code of {self.name}", self.process.poll(), None)
        liveness = self.container["livenessProbe"]
        if self.probe("livenessProbe")[0]:
            self.last_alive = time.monotonic()
        elif time.monotonic() - self.last_alive > liveness["periodSeconds"] * liveness["failureThreshold"]:
            raise Mismatch(f"{self.name} fails its liveness probe")
        return self.probe("readinessProbe")[0]

    def stop(self, how: signal.Signals) -> None:
        os.kill(self.first(), how)
        code = self.process.wait(self.spec["terminationGracePeriodSeconds"])
        # The kernel removes the link some time after the namespace's last process.
        subprocess.run(["ip", "link", "delete", self.link], capture_output=True)
        if how == signal.SIGTERM:
            expect(f"the exit code of {self.name} after SIGTERM", code, 0)


class StatefulSet:
    """Needs `own_network`. `secrets` has the files of each Secret."""

    def __init__(self, manifest: dict[str, Any], folder: Path, secrets: dict[str, list[Path]], network: str) -> None:
        self.name, self.spec, self.folder, self.secrets = manifest["metadata"]["name"], manifest["spec"], folder, secrets
        self.pod_spec = self.spec["template"]["spec"]
        self.ordinals = range(self.spec["replicas"])
        self.network = ipaddress.ip_network(network)
        # One is spare, so that a new pod gets the address of the pod that was replaced before it.
        self.free: list[Address] = [self.network[2 + number] for number in range(len(self.ordinals) + 1)]
        self.pods: dict[int, Pod] = {}
        self.link_rate = ""
        configure("ip link set lo up")
        configure("ip link add name bridge0 address 02:00:00:00:00:01 up type bridge mcast_snooping 0")
        configure(f"ip address add {self.on_link(self.network[1])} dev bridge0")
        self.names = Names(self.network[1])
        (folder / "resolv.conf").write_text(
            f"nameserver {self.network[1]}\nsearch {NAMESPACE}.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n")

    def on_link(self, address: Address) -> str:
        return f"{address}/{self.network.prefixlen}{' nodad' if address.version == 6 else ''}"

    def host(self, ordinal: int) -> str:
        return f"{self.name}-{ordinal}.{self.spec['serviceName']}.{NAMESPACE}.svc"

    def as_client(self) -> list[str | Path]:
        """What precedes a program of this machine to give it the cluster's names."""
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', self.folder / "resolv.conf"]

    def volume(self, name: str, pod: Pod) -> Path:
        """A claim's folder outlives the pod. All belong to root and `fsGroup`."""
        is_claim = any(claim["metadata"]["name"] == name for claim in self.spec["volumeClaimTemplates"])
        folder = self.folder / (f"claims-{pod.ordinal}" if is_claim else f"volumes-{pod.link}") / name
        if folder.exists():
            return folder
        folder.mkdir(parents=True)
        os.chown(folder, 0, self.pod_spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        if is_claim:
            (folder / "lost+found").mkdir(0o770)
        elif secret := next(volume for volume in self.pod_spec["volumes"] if volume["name"] == name).get("secret"):
            (folder / f"..{pod.link}").mkdir()
            (folder / "..data").symlink_to(f"..{pod.link}")
            for file in self.secrets[secret["secretName"]]:
                shutil.copyfile(file, folder / "..data" / file.name).chmod(secret["defaultMode"])
                (folder / file.name).symlink_to(f"..data/{file.name}")
        return folder

    def create(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            self.pods[ordinal] = Pod(self, ordinal, self.free.pop(0))

    def delete(self, ordinal: int, how: signal.Signals = signal.SIGTERM, with_claims: bool = False) -> None:
        self.pods[ordinal].stop(how)
        self.free.append(self.pods.pop(ordinal).address)
        if with_claims:
            shutil.rmtree(self.folder / f"claims-{ordinal}")

    def await_ready(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            wait_until(f"{self.pods[ordinal].name} is ready", self.pods[ordinal].is_ready, 240)

    def roll(self, with_claims: bool = False) -> None:
        """One undisturbed rollout that only the probe holds back: it runs no stop hook, and goes on even before
        `initialDelaySeconds`."""
        for ordinal in reversed(self.ordinals):
            self.delete(ordinal, with_claims=with_claims)
            self.create(ordinal)
            self.await_ready(ordinal)

    def describe(self) -> str:
        return "".join(f"\n{pod.name}: {pod.probe('readinessProbe')}\n{tail(pod.log, 2000)}" for pod in self.pods.values())

    def close(self) -> None:
        for pod in self.pods.values():
            if pod.process.poll() is None:
                pod.stop(signal.SIGKILL)
        self.names.shutdown()
        self.names.server_close()
