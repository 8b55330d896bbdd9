"""Log directories on the file systems of containers and shared folders. Each case mounts its own, in namespaces of its own.

They are overlayfs, bindfs, exFAT and ramfs. Readers also run as process 1.

It needs root, /dev/fuse and a loop device, so a sample leaves it out."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness import HERE, Book, Mismatch, World, klamm

PRELUDE = """
await() { until "$@"; do sleep 0.05; done; }
equals() { [ "$(cat)" = "$(printf '%s\\n' "$@")" ]; }
fails_with() { local text=$1; shift; ! "$@" 2> said && cat said >&2 && grep -q -e "$text" said; }
serve() {
  rm -f ready; klamm serve --listen 127.0.0.1:0 "$@" > ready 2> log & broker=$!
  until test -s ready; do kill -0 $broker || { cat log >&2; exit 1; }; sleep 0.05; done
  at="-b $(grep -o -m 1 '127[0-9.:]*' ready)"
}
stop() { kill $broker; wait $broker; }
mkdir real m
"""

CASES = {
    "a topic in an image's lower layer is deleted and created again": """
        mkdir upper work; seq 3 | klamm produce t -d real/d; echo kept | klamm produce u -d real/d
        mount -t overlay -o lowerdir=real,upperdir=upper,workdir=work,redirect_dir=off overlay m
        klamm topics delete t --execute -d m/d
        echo new | klamm produce t -d m/d; echo more | klamm produce u -d m/d
        klamm consume t -e -d m/d | equals new; klamm consume u -e -d m/d | equals kept more; klamm verify m/d
    """,
    "a topic is deleted on FUSE while a reader has its segment open": """
        bindfs real m; serve -d m/d --set log.segment.delete.delay.ms=0 --set log.initial.task.delay.ms=0
        seq 3 | klamm produce t $at; exec 3< m/d/t-0/00000000000000000000.log
        klamm topics delete t --execute $at; await grep -q 'cannot be removed yet' log
        echo a | klamm produce t $at; stop; echo b | klamm produce t -d m/d
        exec 3<&-; echo c | klamm produce t -d m/d
        klamm consume t -e -d m/d | equals a b c; find m/d -name '*-delete' | equals
    """,
    "a writer stops before it overwrites the records of one whose lock it cannot see": """
        bindfs real m
        for first in 'klamm produce t $at' 'cat'; do
          rm -rf m/d; echo a0 | klamm produce t -d m/d; serve -d m/d; echo a1 | eval "$first"
          echo b1 | klamm produce t -d real/d
          echo a2 | fails_with . klamm produce t $at --timeout 2s -X delivery.timeout.ms=3000 -X request.timeout.ms=2000
          fails_with 'another program has added' eval 'wait $broker || { cat log >&2; false; }'
          klamm tail t -n 1 -e -d real/d | equals b1; klamm verify real/d
        done
    """,
    "a writer neither replaces the segment nor shortens the index of one whose lock it cannot see": """
        bindfs real m
        for time in -9d -1s; do
          rm -rf m/d; klamm topics create t -d m/d; serve -d m/d; echo a1 | klamm produce t --timestamp $time $at
          echo b1 | klamm produce t -d real/d
          if [ $time = -1s ]; then kill $broker; else
            echo a2 | fails_with . klamm produce t $at --timeout 2s -X delivery.timeout.ms=3000 -X request.timeout.ms=2000
          fi
          fails_with 'another program has added' eval 'wait $broker || { cat log >&2; false; }'
          klamm consume t -e -d real/d | equals a1 b1; klamm verify real/d
        done
    """,
    "a backup in an image's lower layer keeps a topic that was created again": """
        mkdir upper work; seq 3 | klamm produce t -d d; klamm backup real/safe -d d
        mount -t overlay -o lowerdir=real,upperdir=upper,workdir=work,redirect_dir=off overlay m
        klamm topics delete t --execute -d d; echo new | klamm produce t -d d; klamm backup m/safe -d d
        klamm consume t -e -d m/safe | equals new; klamm consume old.1.t -e -d m/safe | equals 1 2 3; klamm verify m/safe
    """,
    "a topic of a backup expires on FUSE while a reader has its segment open": """
        bindfs real m; for topic in t u; do seq 3 | klamm produce $topic -d d; done; klamm backup m/safe -d d
        exec 3< m/safe/t-0/00000000000000000000.log; klamm topics delete t --execute -d d
        while [ -e m/safe/t-0 ]; do klamm backup m/safe --keep 1s -d d; done
        exec 3<&-; klamm backup m/safe -d d; find m/safe -name '*-delete' | equals
    """,
    "erase names the hidden file in which FUSE keeps a segment for its reader": """
        bindfs real m; seq 3 | klamm produce t -d m/d
        klamm erase t --grep 1 --execute -d m/d &> said; sed -n /fuse_hidden/p said | equals
        exec 3< m/d/t-0/00000000000000000000.log
        fails_with 'fuse_hidden.*until its readers have ended' klamm erase t --grep 2 --execute -d m/d
    """,
    "a user who does not own the files compacts, erases, keeps a cursor and serves TLS": """
        bindfs --force-user=0 --perms=a+rwX real m
        klamm() { setpriv --reuid 65534 --regid 65534 --clear-groups klamm "$@"; }
        klamm topics create t -d m/d --config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0
        for hours in 4 3 2 1; do echo $hours | klamm produce t -k key --timestamp -${hours}h -d m/d; done
        [ "$(klamm count t -d m/d)" -lt 4 ]
        seq 3 | klamm produce u -d m/d; klamm erase u --grep 2 --execute -d m/d
        klamm consume u -e --cursor m/c -d m/d | equals 1 3; klamm consume u -e --cursor m/c -d m/d | equals
        serve -d m/d --tls; grep 'lets other users read it' log
    """,
    "exFAT has no case, no sockets and no hard links": """
        truncate -s 256M image; mkfs.exfat image; device=$(losetup --find --show image)
        mount.exfat-fuse $device m; losetup --detach $device
        echo a | klamm produce web -d m/d; echo b | fails_with 'existing topic web' klamm produce Web -d m/d
        klamm verify m/d
        for name in Web web; do echo $name | klamm produce $name -d real/d; done
        fails_with 'ignores case' klamm backup m/safe -d real/d; klamm backup m/safe --exclude web -d real/d
        klamm consume Web -e -d m/safe | equals Web
        serve -d m/d --tls; echo c | fails_with 'has no sockets' klamm produce web -d m/d --timeout 1s; stop
    """,
    "a shipper names an unsent file that has the inode of a deleted one, with and without birth times": """
        for inode_size in 256 128; do
          truncate -s 16M image; mkfs.ext4 -qF -I $inode_size image; mount -o loop image m
          ship() { klamm produce t --resume m/app.log -d real/$inode_size 2> messages; }
          rotate() { mv m/app.log m/2026-01-$1-app.log; echo after $1 > m/app.log; }
          echo first > m/app.log; ship; rotate 10; ship
          inode=$(stat -c %i m/2026-01-10-app.log); rm m/2026-01-10-app.log; rotate 11; rotate 12
          stat -c %i m/2026-01-12-app.log | equals $inode
          code=0; ship || code=$?; [ $code = 3 ]; grep '2026-01-12-app.log is not sent' messages; umount m
        done
    """,
    "ramfs, which reports no size, is not full": """
        mount -t ramfs ramfs m; seq 2 | klamm produce t -d m/d; klamm consume t -e -d m/d | equals 1 2
    """,
    "SIGTERM ends a reader that is the first process of its container": """
        echo a | klamm produce t -d m/d
        for command in tail consume; do
          unshare --pid --fork klamm $command t -d m/d > $command & await test -s $command
          pkill -P $!; code=0; wait $! || code=$?; [ $code = 143 ]
        done
    """,
}


def run_case(folder: Path, script: str) -> None:
    """The mounts and the processes of the script end with its namespaces."""
    namespaces = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    script = f"mount -t tmpfs tmpfs work; cd work; trap 'tail log >&2 || true' ERR; {PRELUDE}{script}"
    done = subprocess.run([*namespaces, "timeout", "120", "bash", "-exo", "pipefail", "-c", script], cwd=folder, text=True,
                          env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}:/usr/sbin"}, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode:
        raise Mismatch(f"exit code {done.returncode} after:\n{done.stdout[-1500:]}")


def cases(_world: World, book: Book) -> None:
    subprocess.run([HERE / "peers/clients", "mounts"], check=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        # One case runs the binary as another user.
        folder.chmod(0o755)
        shutil.copy(klamm(), folder / "klamm")
        (folder / "work").mkdir()
        for title, script in CASES.items():
            book.case(title, run_case, folder, script)
