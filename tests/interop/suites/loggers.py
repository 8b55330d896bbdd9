"""What a terminal shows of the lines of real logging libraries: zap, slog, logrus, zerolog, pino, Logstash's encoder, three ECS
formatters, python-json-logger and structlog.

Each driver logs "started" with a port, warns of a "slow query" with a table, and fails with "no route" and the error "refused".
"""

import contextlib
import functools
import json
import os
import pty
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import HERE, PEERS_HOME, Book, World, expect, expect_in, klamm, klamm_out
from suites.shell import peer

DRIVERS = HERE / "drivers/loggers"


@dataclass(frozen=True)
class Library:
    language: str
    time: str
    # The field with the stack trace.
    trace: str | None = None
    flags: tuple[str, ...] = ()


LIBRARIES = {
    "zap": Library("go", "ts", "stacktrace"),
    "slog": Library("go", "time"),
    "slog-text": Library("go", "time", flags=("--parse", "logfmt")),
    "logrus": Library("go", "time"),
    "zerolog": Library("go", "time"),
    "pino": Library("node", "time", "err.stack"),
    "pino-ecs": Library("node", "@timestamp", "error.stack_trace"),
    "logstash": Library("java", "@timestamp", "stack_trace"),
    "logback-ecs": Library("java", "@timestamp", "error.stack_trace"),
    "python-json-logger": Library("python", "asctime", "exc_info"),
    "structlog": Library("python", "timestamp", "exception"),
    "ecs-logging": Library("python", "@timestamp", "error.stack_trace"),
}


@functools.cache
def go_driver() -> Path:
    binary = PEERS_HOME / "go-loggers"
    subprocess.run(["go", "build", "-o", binary, "."], cwd=DRIVERS, check=True)
    return binary


def logged_by(name: str) -> bytes:
    peers = peer("loggers")
    command: list[str | Path]
    match LIBRARIES[name].language:
        case "go":
            command = [go_driver()]
        case "node":
            command = ["node", DRIVERS / "loggers.mjs"]
        case "java":
            command = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{peers}/java/*", DRIVERS / "Loggers.java"]
        case _:
            command = ["env", f"PYTHONPATH={peers}/python", "python3", DRIVERS / "python_loggers.py"]
    return subprocess.run([*command, name], cwd=peers, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=True).stdout


def on_terminal(*args: object) -> str:
    """Without the time and the position of each record. The terminal has 80 columns."""
    ours, theirs = pty.openpty()
    shown = b""
    with subprocess.Popen([klamm(), *map(str, args)], stdout=theirs, stderr=theirs, env={**os.environ, "NO_COLOR": "1"}) as process:
        os.close(theirs)
        # Linux ends with EIO once the other side is closed.
        with contextlib.suppress(OSError), open(ours, "rb", buffering=0) as terminal:
            while part := terminal.read(65536):
                shown += part
    expect("the exit code", process.returncode, 0)
    return re.sub(r"(?m)^\d[^@]*@\d ", "", shown.decode().replace("\r\n", "\n"))


def fields(event: dict[str, object], path: str = "") -> Iterator[tuple[str, object]]:
    for name, value in event.items():
        if isinstance(value, dict):
            yield from fields(value, f"{path}{name}.")
        else:
            yield path + name, value


def expect_fields(library: Library, line: bytes, shown: str) -> None:
    event = dict(fields(json.loads(line)))
    if library.trace in event:
        lines = str(event.pop(library.trace)).splitlines()
        expect_in("the stack trace", "\n    ".join([f"\n  {library.trace}:", *lines]), shown)
    absent = [name for name, value in event.items() if f" {name}={value}" not in shown and f' {name}="{value}"' not in shown]
    expect(f"of {absent}, the time is not shown as a field", library.time in absent, True)
    expect(f"of {absent}, the others are the level and the message", len(absent), 3)


def shows_its_lines(folder: Path, name: str) -> None:
    library, log = LIBRARIES[name], logged_by(name)
    to = ("app", "-d", folder / name, *library.flags)
    klamm_out("produce", *to, "--timestamp-field", f'."{library.time}"', given=log)
    expect("a pipe", klamm_out("tail", *to, "-e"), log)
    records = re.split(r"\n(?=\S)", on_terminal("tail", *to, "-e"))
    cut = on_terminal("tail", *to, "-e", "--cut").splitlines()
    beginnings = ["INFO  started ", "WARN  slow query ", "ERROR no route"]
    for shown in (records, cut):
        expect("the levels and messages", [line[:len(start)] for line, start in zip(shown, beginnings, strict=True)], beginnings)
    for record, part in zip(records, [" port=8080", ' table="order items"', "refused"], strict=True):
        expect_in("the program's own field", part, record)
    if not library.flags:
        for line, record in zip(log.splitlines(), records, strict=True):
            expect_fields(library, line, record)


def cases(world: World, book: Book) -> None:
    for name in LIBRARIES:
        book.case(f"{name}: a terminal shows the level, the message and every field", shows_its_lines, world.folder, name)
