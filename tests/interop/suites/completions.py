"""Presses Tab in bash, zsh and fish, each on a terminal of its own, and looks at what the line has become.

The cases are paths, names, and flags after the arguments of every command.
"""

import contextlib
import os
import pty
import re
import select
import subprocess
import termios
from collections.abc import Iterator
from pathlib import Path

from harness import HERE, Book, Mismatch, World, expect, expect_in, klamm, klamm_out, shorten

# Each shell's command, and a script that loads the completions. Ctrl-T then prints the line and clears it, so no line is run.
SHELLS = {
    "bash": (["bash", "--rcfile", "setup", "-i"], "setup", r"""
        source <(klamm completions bash)
        bind -x '"\C-t": printf "<<%s>>\n" "$READLINE_LINE"; READLINE_LINE='
        PS1='ready> '"""),
    "zsh": (["zsh", "--no-globalrcs", "-i"], ".zshrc", r"""
        klamm completions zsh > _klamm
        fpath=($PWD $fpath)
        autoload -U compinit && compinit -u -D
        show() { printf '<<%s>>\n' "$BUFFER"; BUFFER=; zle reset-prompt }
        zle -N show && bindkey -e '^T' show
        unsetopt auto_remove_slash
        PS1='ready> '"""),
    "fish": (["fish", "--no-config", "-i", "-C", "source setup"], "setup", r"""
        klamm completions fish | source
        set fish_autosuggestion_enabled 0
        bind \t complete
        bind \ct 'printf "<<%s>>\n" (commandline); commandline ""; commandline -f repaint'
        function fish_prompt; echo 'ready> '; end"""),
}

# What is typed after `klamm`, and what Tab adds.
FLAGS = [("tail app --sin", "ce "), ("tail app other -n 1 --sin", "ce "), ("tail app:0 --sin", "ce "), ("tail app --color al", "ways "),
         ("topics delete app --exe", "cute "), ("verify data --repa", "ir "), ("dump-s", "egment "), ("topics desc", "ribe "),
         ("log-dirs move --no-w", "ait ")]
PATHS = [("tail app -d da", "ta/"), ("tail app --dir da", "ta/"), ("tail app --dir=da", "ta/"), ("serve -d da", "ta/"),
         ("tail app -d two", r"\ words/"), ("tail app -d ~/da", "ta/"), ("tail app -F data/meta.", "properties "),
         ("verify da", "ta/"), ("dump-segment data/ap", "p-0/"), ("produce app data/meta.", "properties ")]
NAMES = [("tail --timeout 90s -d data ap", "p "), ("consume --timeout 90s other ap", "p "),
         ("configs get --timeout 90s topic:ap", "p "), ("produce app -z zs", "td ")]


class Shell:
    def __init__(self, name: str, home: Path) -> None:
        command, file, script = SHELLS[name]
        (home / file).write_text(script + "\n")
        # With KLAMM_DIR, no completion asks a broker.
        env = {"PATH": f"{home}/bin:{os.environ['PATH']}", "HOME": str(home), "KLAMM_DIR": str(home / "data"), "TERM": "dumb",
               "LANG": "C.UTF-8", "INPUTRC": os.devnull}
        self.terminal, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (50, 200))
        self.process = subprocess.Popen(["setsid", "--ctty", *command], stdin=theirs, stdout=theirs, stderr=theirs, cwd=home, env=env)
        os.close(theirs)

    def read_until(self, pattern: bytes) -> re.Match[bytes]:
        shown = b""
        while not (found := re.search(pattern, shown, re.DOTALL)):
            if not select.select([self.terminal], [], [], 120)[0]:
                raise Mismatch(f"the terminal does not show {pattern!r}: {shorten(shown)}")
            shown += os.read(self.terminal, 65536)
        return found

    def complete(self, line: str) -> str:
        os.write(self.terminal, f"{line}\t\x14".encode())
        # zsh ends a flag that takes a value with = in place of a space.
        return re.sub("=$", " ", self.read_until(rb"<<(.*?)>>")[1].decode())

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.terminal)


def with_arguments(*command: str) -> Iterator[str]:
    """Each command from here down that has positional arguments, with one of them, with two, and so on."""
    text = klamm_out(*command, "-h").decode().split("\nExamples:")[0]
    if not command or "\nCommands:\n" in text:
        listed = text.split("\nCommands:\n")[-1].split("\nOptions:")[0]
        for name in re.findall(r"^  ([a-z][a-z-]*)  ", listed, re.MULTILINE):
            yield from with_arguments(*command, name)
    if arguments := re.search(r"\nArguments:\n((?:  .*\n)+)", text):
        for count in range(len(re.findall(r"^  \S", arguments[1], re.MULTILINE))):
            yield " ".join([*command, *["app"] * (count + 1)])


def completes(name: str, home: Path, rows: list[tuple[str, str]]) -> None:
    with contextlib.closing(Shell(name, home)) as shell:
        shell.read_until(b"ready> ")
        wrong = [line for typed, added in rows if (line := shell.complete(f"klamm {typed}")) != f"klamm {typed}{added}"]
    expect(f"wrong lines, {len(wrong)} of {len(rows)}", wrong, [])


def cases(world: World, book: Book) -> None:
    subprocess.run([HERE / "peers/clients", "shells"], check=True, capture_output=True)
    home = world.folder / "completions"
    for folder in ("bin", "two words"):
        (home / folder).mkdir(parents=True)
    (home / "bin/klamm").symlink_to(Path(klamm()).absolute())
    klamm_out("topics", "create", "app", "-d", home / "data")
    lines = list(with_arguments())
    for known in ("tail app", "produce app app", "topics delete app"):
        expect_in("the commands found in the help", known, lines)
    for name in SHELLS:
        book.case(f"{name} completes a flag after the arguments of every command", completes, name, home,
                  [(f"{line} --hel", "p ") for line in lines])
        book.case(f"{name} completes commands, flags, paths and names", completes, name, home, FLAGS + PATHS + NAMES)
