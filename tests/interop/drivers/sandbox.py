"""Keeps the namespaces and cgroups of a test's Kubernetes, and removes them with FOLDER when its stdin closes.

    sandbox.py FOLDER SCRIPT

SCRIPT runs as the first process of the namespaces, in FOLDER. This prints the ID of that process's parent, or `cannot: REASON`.
It is a process of its own, so that it also cleans up after a test that was killed.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")
NEEDED = {"cpu", "cpuacct", "cpuset", "devices", "freezer", "memory", "pids"}


def own_cgroups() -> dict[str, Path]:
    """This process's directory in each hierarchy of version 1, by its controllers."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    return {controllers: MOUNT / controllers.removeprefix("name=") / path.lstrip("/") for _, controllers, path in lines if controllers}


def make_cgroups(name: str, made: list[Path]) -> None:
    parents = own_cgroups()
    if missing := NEEDED - set(",".join(parents).split(",")):
        raise OSError(f"version 1 of cgroups lacks {', '.join(sorted(missing))}; with version 2, a parent's settings would have to change")
    for parent in parents.values():
        (parent / name).mkdir()
        made.append(parent / name)
        for setting in ("cpuset.cpus", "cpuset.mems"):
            if (parent / setting).exists():
                (parent / name / setting).write_text((parent / setting).read_text())
        # A whole cluster would otherwise get the share of one busy process.
        if (parent / "cpu.shares").exists():
            (parent / name / "cpu.shares").write_text("8192")


def remove_cgroups(made: list[Path]) -> None:
    """A cgroup stays busy for a moment after its last process."""
    deadline = time.monotonic() + 60
    while any(cgroup.exists() for cgroup in made) and time.monotonic() < deadline:
        for cgroup in made:
            for folder, _, _ in os.walk(cgroup, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(folder)
        time.sleep(0.1)


def keep(folder: Path, script: str, cgroups: list[Path]) -> None:
    def enter_cgroups() -> None:
        for cgroup in cgroups:
            (cgroup / "cgroup.procs").write_text("0")

    with open(folder / "sandbox.log", "w") as log:
        unshare = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child",
             "bash", "-c", script], cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True,
            preexec_fn=enter_cgroups)  # noqa: PLW1509 there are no threads
    try:
        assert unshare.stdout, "stdout is a pipe"
        if not unshare.stdout.readline():
            raise OSError(f"no namespaces: {(folder / 'sandbox.log').read_text().strip()}")
        print(unshare.pid, flush=True)
        sys.stdin.read()
    finally:
        # The kernel ends all processes of a PID namespace with its first one.
        unshare.kill()
        unshare.wait()


def main() -> None:
    folder, cgroups = Path(sys.argv[1]), list[Path]()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        make_cgroups(f"klamm-kubernetes-{os.getpid()}", cgroups)
        keep(folder, sys.argv[2], cgroups)
    except (OSError, subprocess.SubprocessError) as error:
        print("cannot:", *str(error).split(), flush=True)
    finally:
        remove_cgroups(cgroups)
        shutil.rmtree(folder)


main()
