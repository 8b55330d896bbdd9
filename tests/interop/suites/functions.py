"""Every function of klamm's queries against jq 1.8, by the table in functions.jq.

A unit test of `query` fails if a function has no row.
"""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import HERE, Book, Mismatch, World, klamm_out, run_klamm

MANUAL = HERE.parents[1] / "docs/reference/conditions.md"
# One line for each input. The wording of errors differs.
WRAPPED = 'try [{}] catch "an error"'


@dataclass(frozen=True)
class Row:
    inputs: tuple[str, ...]
    program: str
    # The words of the manual that tell how klamm differs; empty if it must not.
    listed: str


def values(text: str) -> Iterator[str]:
    """The text of each JSON value in a sequence."""
    while text := text.strip():
        _, end = json.JSONDecoder().raw_decode(text)
        yield text[:end]
        text = text[end:]


def table() -> Iterator[Row]:
    inputs: tuple[str, ...] = ()
    for line in Path(__file__).with_suffix(".jq").read_text().splitlines():
        if line.startswith(">"):
            inputs = tuple(values(line[1:]))
        elif line and not line.startswith("#"):
            program, _, listed = line.partition(" # listed: ")
            yield Row(inputs, program, listed)


def differences(jq: str, row: Row, topic: str, directory: Path) -> list[str]:
    program = WRAPPED.format(row.program)
    code, ours, errors = run_klamm("consume", topic, "-e", "-d", directory, "--jq", program)
    if code != 0:
        raise Mismatch(f"klamm cannot run {row.program}: {errors.decode()}")
    theirs = subprocess.run([jq, "-rc", program], input="\n".join(row.inputs), capture_output=True, text=True, timeout=60)
    if theirs.returncode != 0:
        return [f"jq cannot run it: {theirs.stderr}"]
    lines = zip(row.inputs, ours.decode().splitlines(), theirs.stdout.splitlines(), strict=True)
    return [f"on {given}, klamm gives {one}, and jq {other}" for given, one, other in lines if one != other]


def compare(jq: str, directory: Path) -> None:
    topics: dict[tuple[str, ...], str] = {}
    problems = []
    for row in table():
        if row.inputs not in topics:
            topics[row.inputs] = f"inputs-{len(topics)}"
            klamm_out("produce", topics[row.inputs], "-d", directory, given="\n".join(row.inputs))
        found = differences(jq, row, topics[row.inputs], directory)
        if not row.listed:
            problems += [f"{row.program}: {difference}" for difference in found]
        elif not found:
            problems.append(f"{row.program}: it is listed, but does not differ")
        elif row.listed not in MANUAL.read_text():
            problems.append(f"{row.program}: the manual lacks {row.listed}")
    if problems:
        raise Mismatch("\n    ".join(problems))


def cases(world: World, book: Book) -> None:
    jq = subprocess.run([HERE / "peers/clients", "jq"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    book.case("every function gives jq's results, or the manual lists the difference", compare, jq, world.folder / "functions")
