"""Real Kubernetes on this machine: a control plane, CoreDNS, and machines that each have a kubelet and containerd.

All of it runs in namespaces and cgroups of its own. Its bridge leads nowhere else, and only its folder can be written.
"""

import contextlib
import itertools
import json
import os
import secrets
import shlex
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

from harness import HERE, Mismatch, Skipped, read_line, shorten, tail, wait_until

# From the range for benchmarks. Machine N has NETWORK.0.N, and its pods have NETWORK.N.0/24.
NETWORK = "198.18"
CONTROL_PLANE = f"{NETWORK}.0.254"
# Clients have a name server of their own, whose cache is stale at other times than that of the pods.
NAMES_OF_PODS, NAMES_OF_CLIENTS = f"{NETWORK}.0.253", f"{NETWORK}.0.252"
# A kubelet wants these for the whole host. It reads them from files that are mounted over the real ones.
KERNEL_SETTINGS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
                   "kernel/keys/root_maxkeys": 1_000_000, "kernel/keys/root_maxbytes": 25_000_000}

# Gives new namespaces their own /proc, /sys and cgroups. Of the kernel's settings, only those of their network can be changed.
KERNEL_FILES = """
mount -t proc proc /proc
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controllers in $(cut -d : -f 2 /proc/self/cgroup); do
  at=/sys/fs/cgroup/${controllers#name=}
  mkdir "$at"
  case $controllers in
    name=*) mount -t cgroup -o "none,$controllers" cgroup "$at" ;;
    *) mount -t cgroup -o "$controllers" cgroup "$at" ;;
  esac
done
ip link set lo up
echo 1 > /proc/sys/net/ipv4/ip_forward
"""
# As the first process of its namespace, the shell also reaps orphans.
IDLE = "while :; do sleep infinity & wait; done"
SANDBOX = f"""
set -e
folder=$PWD
findmnt --list --noheadings --output TARGET | while read -r target; do mount -o remount,bind,ro "$target"; done
mount --bind "$folder" "$folder"
mount -o remount,bind,rw "$folder"
cd "$folder"
{KERNEL_FILES}
mount -t tmpfs tmpfs /run
mkdir etcd tmp
mount -t tmpfs -o mode=700 tmpfs etcd
printf 'nameserver {NAMES_OF_CLIENTS}\\nsearch cluster.local\\noptions ndots:5\\n' > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
ip link add name lan address 02:00:00:00:00:01 up type bridge
for address in {CONTROL_PLANE} {NAMES_OF_PODS} {NAMES_OF_CLIENTS}; do ip address add $address/24 dev lan; done
echo
{IDLE}
"""
# Runs in the machine's folder. It enters its cgroups before it makes the namespace that has them as its root.
POWER_ON = """
set -e
for parent in /sys/fs/cgroup/*; do
  mkdir "$parent/$1"
  for setting in cpuset.cpus cpuset.mems; do [ ! -e "$parent/$setting" ] || cat "$parent/$setting" > "$parent/$1/$setting"; done
  echo $$ > "$parent/$1/cgroup.procs"
done
echo $$ > pid
exec unshare --mount --net --pid --uts --ipc --cgroup --kill-child bash -c "$2" bash "$1" "$3"
"""
BOOT = f"""
set -e
hostname "$1"
{KERNEL_FILES}
for setting in {' '.join(KERNEL_SETTINGS)}; do mount --bind "../kernel/$setting" "/proc/sys/$setting"; done
mount -t tmpfs tmpfs /run
mkdir lib log
mount --bind lib /var/lib
mount --bind log /var/log
mount --make-rshared /
touch awaits-link
until ip link set eth0 up 2> /dev/null; do sleep 0.1; done
ip address add {NETWORK}.0.$2/24 dev eth0
ip route add {NETWORK}.0.0/16 via {CONTROL_PLANE}
containerd --config containerd.toml &> containerd.log &
until ctr version &> /dev/null; do sleep 0.2; done
for image in ../images/*.tar; do ctr -n k8s.io images import "$image"; done
kubelet --config kubelet.json --kubeconfig ../kubeconfig --node-ip {NETWORK}.0.$2 --node-labels "pool=${{1%-*}}" &> kubelet.log &
{IDLE}
"""
CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "{plugins}", conf_dir = "{folder}/cni"}}
"""
# The caches are those of kubeadm up to 1.33.
COREFILE = """
cluster.local {{
  bind {address}
  kubernetes cluster.local {{
    kubeconfig kubeconfig admin
    ttl 30
  }}
  cache 30
}}
. {{
  bind {address}
  template ANY ANY {{
    rcode NXDOMAIN
  }}
}}
"""
PAUSE = """
#include <signal.h>
#include <unistd.h>
static void end(int number) { _exit(0); }
int main(void) { signal(SIGTERM, end); for (;;) pause(); }
"""


def children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def host_settings() -> dict[str, Any]:
    """What a kubelet, containerd or a network plugin would change if it got out."""
    names = [*KERNEL_SETTINGS, "kernel/hostname", "net/ipv4/ip_forward"]
    return {**{name: Path("/proc/sys", name).read_text() for name in names},
            "mounts": Path("/proc/self/mounts").read_text(),
            "links": sorted(os.listdir("/sys/class/net")),
            "routes": Path("/proc/net/route").read_text(),
            "folders": [path for path in ("/var/lib/kubelet", "/var/lib/containerd", "/var/lib/cni", "/var/log/pods", "/run/containerd",
                                          "/opt/containerd", "/etc/cni") if os.path.exists(path)],
            "cgroups": [str(path) for path in Path("/sys/fs/cgroup").glob("*/kubepods")]}


class Kubernetes:
    """Raises `Skipped` where it cannot be kept apart from the host. Add images, `start` it, and add machines."""

    def __init__(self, folder: Path) -> None:
        if os.geteuid() != 0:
            raise Skipped("it needs root")
        self.folder = folder
        self.processes: list[subprocess.Popen[bytes]] = []
        self.numbers = itertools.count(1)
        self.volumes = itertools.count(1)
        self.environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(folder), "TMPDIR": f"{folder}/tmp",
                            "KUBECONFIG": f"{folder}/kubeconfig"}
        (folder / "images").mkdir(parents=True)
        self.keeper = subprocess.Popen([sys.executable, HERE / "drivers/sandbox.py", folder, SANDBOX], stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE, text=True, start_new_session=True)
        try:
            line = read_line(self.keeper, 60).strip()
            if not line.isdigit():
                raise Skipped(line.removeprefix("cannot: ") or "its namespaces did not start")
            self.first, = children(int(line))
            self.check_isolation()
        except BaseException:
            self.close()
            raise

    def check_isolation(self) -> None:
        writable = self.run("for path in / /etc /var/lib /sys/kernel /proc/sys/vm/overcommit_memory; do [ ! -w $path ] || echo $path; done")
        if writable:
            raise Skipped(f"it could write to {', '.join(writable.split())}")
        if (links := [link["ifname"] for link in json.loads(self.run("ip -json link show up"))]) != ["lo", "lan"]:
            raise Skipped(f"its network has the links {links}")

    def inside(self, folder: Path | None = None) -> list[str]:
        """What precedes a command to run it beside the control plane, and to end it with the cluster."""
        cgroups = 'for cgroup in /sys/fs/cgroup/*; do echo $$ > "$cgroup/cgroup.procs"; done; cd "$0" && exec "$@"'
        return ["nsenter", f"--target={self.first}", "--mount", "--net", "--pid", "--uts", "--ipc", "sh", "-ec", cgroups,
                str(folder or self.folder), "unshare", "--cgroup"]

    def run(self, script: str, given: str = "", folder: Path | None = None, seconds: float = 600, **variables: str) -> str:
        """The stdout of a script that must succeed."""
        done = subprocess.run([*self.inside(folder), "timeout", "--signal=KILL", str(seconds), "bash", "-euo", "pipefail", "-c", script],
                              input=given, capture_output=True, text=True, env={**self.environment, **variables})
        if done.returncode != 0:
            raise Mismatch(f"{shorten(script.strip())}: exit {done.returncode}\n    {shorten(done.stdout + done.stderr, 3000)}")
        return done.stdout

    def passes(self, script: str) -> bool:
        with contextlib.suppress(Mismatch):
            self.run(f"{script} || {{ sleep 1; false; }}")
            return True
        return False

    def spawn(self, name: str, command: list[str], folder: Path | None = None) -> None:
        with open((folder or self.folder) / f"{name}.log", "w") as log:
            self.processes.append(subprocess.Popen([*self.inside(folder), *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                                   env=self.environment, start_new_session=True))

    def create(self, *objects: dict[str, Any]) -> None:
        self.run("kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def add_image(self, name: str, archive: Path) -> None:
        """Each later machine has the archive's image under this name. There is no registry."""
        with tarfile.open(archive) as source, tarfile.open(self.folder / "images" / f"{name.replace(':', '-')}.tar", "w") as target:
            for entry in source:
                file = source.extractfile(entry)
                if entry.name == "index.json":
                    assert file, "the index is a file"
                    index = json.load(file)
                    index["manifests"][0]["annotations"]["io.containerd.image.name"] = f"docker.io/library/{name}"
                    (self.folder / "index.json").write_text(json.dumps(index))
                    target.add(self.folder / "index.json", entry.name)
                else:
                    target.addfile(entry, file)

    def add_pause_image(self) -> None:
        """The first process of each pod, in the format of `docker save`."""
        (self.folder / "pause").mkdir()
        subprocess.run(["cc", "-static", "-x", "c", "-o", self.folder / "pause/pause", "-"], input=PAUSE, text=True, check=True)
        digest = self.run("tar -cf layer.tar pause; sha256sum layer.tar", folder=self.folder / "pause").split()[0]
        config = {"architecture": "amd64", "os": "linux", "config": {"Entrypoint": ["/pause"]},
                  "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}
        manifest = [{"Config": "config.json", "RepoTags": ["pause:1"], "Layers": ["layer.tar"]}]
        (self.folder / "pause/config.json").write_text(json.dumps(config))
        (self.folder / "pause/manifest.json").write_text(json.dumps(manifest))
        self.run("tar -cf images/pause.tar -C pause config.json manifest.json layer.tar")

    def write_kubeconfig(self, path: Path, namespace: str) -> None:
        server = {"server": f"https://{CONTROL_PLANE}:6443", "certificate-authority": f"{self.folder}/api.pem"}
        path.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "admin",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "admin", "context": {"cluster": "test", "user": "admin", "namespace": namespace}}]}))

    def start(self) -> None:
        """It has no kube-proxy, which changes settings of the host, and which a headless Service does not need."""
        self.peer = Path(subprocess.check_output([HERE / "peers/clients", "kubelets"], text=True).strip())
        self.environment["PATH"] = f"{self.peer}/bin:{self.peer}/debian/usr/bin:{self.peer}/debian/usr/sbin:{self.environment['PATH']}"
        self.add_pause_image()
        for name, value in KERNEL_SETTINGS.items():
            (self.folder / "kernel" / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / "kernel" / name).write_text(f"{value}\n")
        self.token = secrets.token_hex()
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self.write_kubeconfig(self.folder / "kubeconfig", "default")
        self.run(f"openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.pem -subj /CN=api "
                 f"-addext subjectAltName=IP:{CONTROL_PLANE}")
        self.spawn("etcd", shlex.split("etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 "
                                       "--advertise-client-urls http://127.0.0.1:2379"))
        self.spawn("kube-apiserver", shlex.split(f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --token-auth-file tokens.csv
            --bind-address {CONTROL_PLANE} --advertise-address {CONTROL_PLANE} --tls-cert-file api.pem --tls-private-key-file api.key
            --service-account-key-file api.pem --service-account-signing-key-file api.key --service-account-issuer test
            --service-cluster-ip-range 198.19.0.0/24 --kubelet-preferred-address-types InternalIP --authorization-mode RBAC
            --enable-admission-plugins PodNodeSelector"""))
        self.await_("the API server", "kubectl get --raw /readyz", self.folder / "kube-apiserver.log")
        common = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        self.spawn("kube-scheduler", shlex.split(f"kube-scheduler {common}"))
        self.spawn("kube-controller-manager", shlex.split(
            f"kube-controller-manager {common} --service-account-private-key-file api.key --flex-volume-plugin-dir tmp"))
        for address in (NAMES_OF_PODS, NAMES_OF_CLIENTS):
            (self.folder / f"Corefile-{address}").write_text(COREFILE.format(address=address))
            self.spawn(f"coredns-{address}", ["coredns", "-conf", f"Corefile-{address}"])
        self.create({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
                     "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
                     "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True})

    def await_(self, what: str, script: str, *logs: Path) -> None:
        try:
            wait_until(f"{what} is ready", lambda: self.passes(script), 300)
        except Mismatch as error:
            raise Mismatch("\n".join([str(error), *(tail(log, 2000) for log in logs)])) from None

    def add_machine(self, pool: str, volumes: int) -> str:
        """Boots a machine with so many free volumes, and returns its name. A namespace's pods run on the machines of one pool."""
        number = next(self.numbers)
        name = f"{pool}-{number}"
        folder = self.folder / name
        (folder / "cni").mkdir(parents=True)
        (folder / "containerd.toml").write_text(CONTAINERD.format(plugins=self.peer / "debian/usr/lib/cni", folder=folder))
        (folder / "cni/pods.conf").write_text(json.dumps({
            "cniVersion": "1.0.0", "name": "pods", "type": "bridge", "isGateway": True,
            "ipam": {"type": "host-local", "subnet": f"{NETWORK}.{number}.0/24", "routes": [{"dst": f"{NETWORK}.0.0/16"}]}}))
        (folder / "kubelet.json").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [NAMES_OF_PODS], "clusterDomain": "cluster.local", "resolvConf": "", "volumePluginDir": "/var/lib/plugins",
            "protectKernelDefaults": True, "makeIPTablesUtilChains": False, "oomScoreAdj": 0, "failSwapOn": False,
            # The disk is the host's, so how full it is must not evict pods or delete images.
            "localStorageCapacityIsolation": False, "imageGCHighThresholdPercent": 100, "evictionHard": {"memory.available": "1Mi"}}))
        self.spawn("boot", ["bash", "-c", POWER_ON, "bash", name, BOOT, str(number)], folder)
        logs = [folder / f"{log}.log" for log in ("boot", "containerd", "kubelet")]
        self.await_(f"the network of {name}", f"[ -e {name}/awaits-link ]", *logs)
        self.run(f"ip link add name machine{number} up master lan type veth peer name eth0 netns $(< {name}/pid)\n"
                 f"ip route add {NETWORK}.{number}.0/24 via {NETWORK}.0.{number}")
        self.add_volumes("kubernetes.io/hostname", name, volumes)
        self.await_(name, f"kubectl wait --for=condition=Ready node/{name}", *logs)
        return name

    def add_volumes(self, label: str, value: str, count: int, size: str = "20Gi") -> None:
        """Empty volumes that every machine with this label can mount."""
        volumes = []
        for name in [f"volume-{next(self.volumes)}" for _ in range(count)]:
            (self.folder / "volumes" / name / "lost+found").mkdir(0o700, parents=True)
            machines = {"nodeSelectorTerms": [{"matchExpressions": [{"key": label, "operator": "In", "values": [value]}]}]}
            volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
                "storageClassName": "local", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": size},
                "local": {"path": f"{self.folder}/volumes/{name}"}, "nodeAffinity": {"required": machines}}})
        if volumes:
            self.create(*volumes)

    def tag_image(self, machine: str, image: str, name: str) -> None:
        self.run(f"nsenter --mount --target $(< {machine}/pid) ctr -n k8s.io images tag docker.io/library/{image} docker.io/library/{name}")

    def kill_machine(self, name: str) -> None:
        """Unplugs it first, so that nobody is told of its end."""
        self.run(f"ip link set machine{name.rpartition('-')[2]} down; kill -KILL $(< {name}/pid)")

    def close(self) -> None:
        self.keeper.communicate()
        for process in self.processes:
            process.wait()

    def remains(self) -> list[Path]:
        """After `close`. A cgroup cannot be removed while a process is in it."""
        cgroups = Path("/sys/fs/cgroup").glob(f"**/klamm-kubernetes-{self.keeper.pid}")
        return [*cgroups, *self.folder.parent.glob(self.folder.name)]
