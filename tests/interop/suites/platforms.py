"""The binary of the tarball runs the examples of the README and of some guides on glibc 2.17, for x86-64 and AArch64.

The processor that this machine lacks is emulated by qemu-user, and its binary is cross-compiled.

A sample leaves the suite out.
"""

import os
import platform
import shlex
import subprocess
from pathlib import Path

from harness import HERE, ROOT, Book, World, expect, expect_in
from suites.packages import run

# The guides add compression, TLS, inotify, transactions and a quorum.
PAGES = ["readme", "tour", "program_log", "shipping", "security", "transactions", "backup", "cluster"]


def printed_path(*command: str | Path, **environment: str) -> Path:
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, env={**os.environ, **environment})
    return Path(done.stdout.splitlines()[-1])


def unpacked(processor: str, folder: Path) -> Path:
    """Builds and installs the tarball, and returns its binary."""
    run("rustup", "target", "add", f"{processor}-unknown-linux-gnu")
    binary = printed_path(ROOT / "packages/binary", "--target", f"{processor}-unknown-linux-gnu.2.17")
    run("tar", "xzf", printed_path(ROOT / "packages/tarball", "--binary", binary, folder), "--strip-components=1", "-C", folder)
    return folder / "bin/klamm"


def launcher(processor: str, folder: Path) -> Path:
    """A script named klamm that starts the packaged binary with the old glibc, and leaves the file `used` beside itself."""
    libraries = printed_path(HERE / "peers/clients", "glibc") / f"{processor}-conda-linux-gnu/sysroot/lib64"
    emulator = [] if processor == platform.machine() else [f"qemu-{processor}"]
    loader = [*emulator, f"{libraries}/ld-2.17.so", "--library-path", str(libraries)]
    binary = str(unpacked(processor, folder))
    loaded = [line for line in run(*loader, "--list", binary).splitlines() if "=> /" in line]
    expect_in("the C library", f"{libraries}/libc.so.6", "".join(loaded))
    expect("libraries of this machine", [line for line in loaded if str(libraries) not in line], [])
    script = folder / "klamm"
    script.write_text(f'#!/bin/sh\n: > "${{0%/*}}/used"\nexec {shlex.join([*loader, binary])} "$@"\n')
    script.chmod(0o755)
    return script


def million_records(script: Path) -> None:
    job = 'seq 1000000 | "$0" produce numbers -d numbers && "$0" consume numbers -d numbers -e | cmp - <(seq 1000000)'
    run("bash", "-o", "pipefail", "-c", job, script, cwd=script.parent)


def examples(script: Path, page: str) -> None:
    used = script.with_name("used")
    used.unlink(missing_ok=True)
    run("cargo", "test", "--test", "it", "--", "--exact", f"repository::docs::examples::{page}", cwd=ROOT,
        env={**os.environ, "KLAMM_IN_EXAMPLES": str(script)})
    expect("the packaged binary has run", used.exists(), True)


def cases(world: World, book: Book) -> None:
    for processor in ("x86_64", "aarch64"):
        if script := book.case(f"{processor}: the tarball loads with glibc 2.17", launcher, processor, world.folder / processor):
            book.case(f"{processor}: the README's million records", million_records, script)
            for page in PAGES:
                book.case(f"{processor}: the examples of {page}", examples, script, page)
