"""The container image without a container engine: its root with namespaces of its own, entered as an engine would."""

import contextlib
import json
import os
import queue
import re
import signal
import subprocess
import tarfile
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Any

from harness import HERE, ROOT, Driver, Mismatch, shorten, stripped_klamm

HOST = "10.0.0.2"
HOSTNAME = "box"
# Run as root in the new namespaces: a layer for changes over the image's root, and a network with one address.
SETUP = f"""
set -e
root=$1 own=$2 user=$3 folder=$4
shift 4
hostname {HOSTNAME}
ip link set lo up
ip address add {HOST}/32 dev lo
mkdir -p "$own/changes" "$own/work" "$own/root"
mount -t overlay overlay -o "lowerdir=$root,upperdir=$own/changes,workdir=$own/work" "$own/root"
mount --rbind /dev "$own/root/dev"
mount -t proc proc "$own/root/proc"
printf '127.0.0.1 localhost\\n{HOST} {HOSTNAME}\\n' > "$own/root/etc/hosts"
exec chroot --userspec="$user" "$own/root" /usr/bin/bash -c 'cd "$0" && exec "$@"' "$folder" "$@"
"""


class Image:
    """What `packages/image` packs, unpacked."""

    def __init__(self, folder: Path) -> None:
        packed = subprocess.run([ROOT / "packages/image", "--binary", stripped_klamm(folder), folder], capture_output=True, text=True)
        if packed.returncode != 0:
            raise Mismatch(f"packages/image: exit {packed.returncode}\n    {shorten(packed.stderr)}")
        self.archive = Path(packed.stdout.strip())
        self.root = folder / "root"
        with tarfile.open(self.archive) as archive:
            def part(name: str) -> IO[bytes]:
                file = archive.extractfile(name)
                assert file, f"{name} is a file"
                return file
            about = json.load(part("manifest.json"))[0]
            self.config: dict[str, Any] = json.load(part(about["Config"]))["config"]
            for layer in about["Layers"]:
                with tarfile.open(fileobj=part(layer), mode="r:gz") as files:
                    files.extractall(self.root, filter="fully_trusted")
        users = [line.split(":") for line in (self.root / "etc/passwd").read_text().splitlines()]
        self.user = next(f"{user[2]}:{user[3]}" for user in users if user[2] == self.config["User"])


class Container:
    """A process that sees the image as its machine. Its first process is `command`, or the image's own."""

    def __init__(self, image: Image, command: Sequence[str] = (), environment: dict[str, str] | None = None, user: str = "",
                 own: Path | None = None) -> None:
        self.made = None if own else tempfile.TemporaryDirectory(prefix="klamm-container-")
        self.own = own or Path(self.made.name if self.made else "")
        self.lines: queue.Queue[str | None] = queue.Queue()
        self.said: list[str] = []
        self.began = time.monotonic()
        variables = dict(variable.split("=", 1) for variable in image.config["Env"])
        self.process = subprocess.Popen(
            ["/usr/bin/unshare", "--mount", "--net", "--uts", "--pid", "--fork", "/bin/sh", "-c", SETUP, "sh",
             image.root, self.own, user or image.user, image.config["WorkingDir"], *(command or image.config["Cmd"])],
            env={**variables, "HOSTNAME": HOSTNAME, **(environment or {})}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, start_new_session=True)
        self.listener = threading.Thread(target=self.listen, args=(self.process.stdout,), daemon=True)
        self.listener.start()

    def listen(self, output: IO[str]) -> None:
        for line in output:
            self.said.append(line)
            self.lines.put(line)
        self.lines.put(None)

    def first(self) -> int:
        """Its first process, as this machine knows it, once it sees the image."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        while self.process.poll() is None:
            found = children.read_text().split()
            if found and Path(f"/proc/{found[0]}/root/etc/confluent/docker").exists():
                return int(found[0])
            time.sleep(0.001)
        raise Mismatch(f"the container has ended, and said: {shorten(''.join(self.said))}")

    def write(self, path: str, content: bytes) -> None:
        """Copies a program or another file into the container while it runs."""
        script = Path(f"/proc/{self.first()}/root") / path.lstrip("/")
        new = script.with_suffix(".new")
        new.write_bytes(content)
        new.chmod(0o777)
        new.rename(script)

    def await_line(self, pattern: str, seconds: float = 30) -> float:
        """Waits for a line of its log; how many seconds after its start it came."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                line = self.lines.get(timeout=max(deadline - time.monotonic(), 0.01))
            except queue.Empty:
                raise Mismatch(f"no line {pattern!r} within {seconds} s; it said: {shorten(''.join(self.said))}") from None
            if line is None:
                raise Mismatch(f"it ended before the line {pattern!r}, and said: {shorten(''.join(self.said))}")
            if re.search(pattern, line):
                return time.monotonic() - self.began

    def run(self, *command: str, given: str = "", seconds: float = 30) -> str:
        """What `docker exec` does; what the command printed."""
        done = subprocess.run(["nsenter", "--target", str(self.first()), "--mount", "--net", "--uts", "--pid", "--root", "--wd", "--",
                               *command], input=given, capture_output=True, text=True, timeout=seconds,
                              env={"PATH": "/usr/bin:/usr/sbin:/opt/kafka/bin"})
        if done.returncode != 0:
            raise Mismatch(f"{' '.join(command)}: exit {done.returncode}\n    {shorten(done.stdout + done.stderr)}")
        return done.stdout

    def client(self, python: Path, port: int) -> Driver:
        """A client on this machine that reaches the container by its address."""
        return Driver(["nsenter", "--target", str(self.process.pid), "--net", "--", python, HERE / "drivers/python_clients.py",
                       "confluent", f"{HOST}:{port}"])

    def stop(self, seconds: float = 10) -> int:
        """SIGTERM to its first process, as `docker stop` does; its exit code."""
        os.kill(self.first(), signal.SIGTERM)
        return self.process.wait(seconds)

    def close(self) -> None:
        # All others end with the first process, and then nobody writes any more. One that has ended has no first.
        with contextlib.suppress(ProcessLookupError, Mismatch):
            os.kill(self.first(), signal.SIGKILL)
        self.process.wait()
        self.listener.join()
        if self.made:
            self.made.cleanup()
