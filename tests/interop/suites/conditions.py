"""`--where CONDITION` against jq's `select(CONDITION)`, on generated conditions and records.

klamm must select the records that jq selects, and count those on which jq fails first, unless they lack a string of the condition.
The generator leaves out what docs/reference/conditions.md lists as different.

jq 1.8 comes from conda-forge, by micromamba.
"""

import json
import random
import re
import subprocess
from pathlib import Path
from typing import Any

from harness import HERE, Book, Mismatch, World, expect, klamm_out, run_klamm, shorten

CONDITIONS_PER_SEED = 40
RECORDS = 60

NUMBERS = [0, 1, -1, 2, 3, 10, 2.5, -0.5, 100.25, 1234567]
STRINGS = ["", "x", "y", "error", "Error", "timeout", "time out\n", "a,b", "12", "-1.5", "007", "größe", "GRÖSSE", "a\nb", "[1]", "true",
           "a/b", "🙂", "x🙂"]
PATTERNS = ["x", "^e", "out$", "time(?=out)", "(?<!time )out", "^\\w+$", "\\d+", "[a-z]+", "(?<first>.)(?<second>,)?", "a.b", "(r)\\1",
            "ö", "\\bout", "^$", "\\s", "(?i)error", "x|y", "r*", "^\\p{L}+$", "e r # comment"]
FLAGS = ['"i"', '"g"', '"x"', '"gi"', '"p"', '"s"', "null"]
PATHS = [".", ".a", ".b", ".s", ".s", ".n", ".n", ".tags", ".tags[]", ".tags[]?", ".items[].a", ".items.a",
         ".items[]?.a", ".items[].a[]?", "(.items[] | .a)", '(.s // "")', ".o", ".o.a", ".o.a?", ".o[]",
         ".a.b", ".[]", "..", '.["s"]', ".missing", "(.tags | arrays | .[0])", "(.tags | arrays | .[-1])", "(.s | strings | .[1:3])"]
# In these, V is a value, C a condition, S a string, P a pattern and F its flags.
FUNCTIONS = ["length", "type", "not", "keys", "add", "min", "max", "sort", "unique", "tostring", "tojson", "tonumber", "floor",
             "ascii_downcase", "ascii_upcase", "explode", "values", "numbers", "strings", "scalars", "any", "all", "flatten", "reverse",
             "split(S)", "join(S)", "index(S)", "ltrimstr(S)", "rtrimstr(S)", "map(V)", "select(C)", "utf8bytelength", "to_entries",
             "[scan(P)]", "[splits(P)]", "capture(P)", "[match(P; F) | .offset, .length, .captures[].string]", "sub(P; S)", "gsub(P; S)"]
VALUES = ["(V, V)", "[V]", "(V // V)", "(V + V)", "(V - V)", "((V | numbers) * 2)", "((V | numbers) / (V | numbers))", "(V % V)", "(V)?",
          "first(V)", "{a: V}", "(if C then V else V end)", "(V as $x | [$x, V])", "(try V catch 0)", "[limit(2; V)]"]
TESTS = ["V == V", "V != V", "V < V", "V >= V", "V > V", "V == S", "V == S", "V", "V", "V | test(P)", "V | test(P; F)", "V | startswith(S)",
         "V | endswith(S)", "V | contains(V)", "V | contains(S)", "V | inside(V)", "V | has(S)", "V | has(0)", "V | IN(V, S)", "isempty(V)",
         "V | IN(S, S)", "S == V"]
COMBINATIONS = ["C and C", "C or C", "C | not", "C, C", "(C)?", "any(V; C)", "all(V; C)", "V | any(C)"]

STRING = r'"(?:\\.|[^"\\])*"'

# For each record: whether it is selected, or "failed".
JUDGE = 'try (first(select({}) | true) // false) catch "failed"'


def any_value(draw: random.Random, depth: int = 2) -> Any:
    kind = draw.randrange(6 if depth else 4)
    if kind == 4:
        return [any_value(draw, depth - 1) for _ in range(draw.randrange(4))]
    if kind == 5:
        return {key: any_value(draw, depth - 1) for key in draw.sample("abx", draw.randrange(3))}
    scalars: list[list[Any]] = [[None, True, False], NUMBERS, STRINGS, STRINGS]
    return draw.choice(scalars[kind])


def record(draw: random.Random) -> Any:
    """Mostly an object whose members have their usual types."""
    usual = {"a": any_value(draw), "b": any_value(draw), "s": draw.choice(STRINGS), "n": draw.choice(NUMBERS),
             "tags": draw.choices(STRINGS[:5], k=draw.randrange(4)), "o": {"a": any_value(draw, 1), "b": any_value(draw, 0)},
             "items": [{"a": any_value(draw, 0)} for _ in range(draw.randrange(3))]}
    members = {key: value if draw.random() < 0.85 else any_value(draw) for key, value in usual.items() if draw.random() < 0.9}
    return members if draw.random() < 0.95 else any_value(draw)


def fill(draw: random.Random, form: str, depth: int) -> str:
    def part(found: re.Match[str]) -> str:
        match found[0]:
            case "V":
                return value(draw, depth - 1)
            case "C":
                return f"({condition(draw, depth - 1)})"
            case "F":
                return draw.choice(FLAGS)
            case letter:
                return json.dumps(draw.choice(STRINGS if letter == "S" else PATTERNS), ensure_ascii=False)
    return re.sub(r"\b[VCSPF]\b", part, form)


def value(draw: random.Random, depth: int) -> str:
    kind = draw.randrange(10 if depth > 0 else 5)
    if kind < 4:
        return draw.choice(PATHS)
    if kind == 4:
        return f"({json.dumps(any_value(draw, 1), ensure_ascii=False)})"
    return fill(draw, f"(V | {draw.choice(FUNCTIONS)})" if kind < 8 else draw.choice(VALUES), depth)


def condition(draw: random.Random, depth: int) -> str:
    form = draw.choice(COMBINATIONS if depth > 1 and draw.random() < 0.4 else TESTS)
    text = fill(draw, form, depth)
    # A literal beside another condition would be refused as a mistake.
    return f"{text} | ." if form == "V" and text not in PATHS else text


def spelled(draw: random.Random, given: Any) -> str:
    """As JSON, in some records with escapes for any characters."""
    def escaped(found: re.Match[str]) -> str:
        if len(found[0]) > 1 or found[0] == '"' or draw.random() < 0.7:
            return found[0]
        if found[0] == "/" and draw.random() < 0.5:
            return "\\/"
        digits = found[0].encode("utf-16-be").hex(" ", 2)
        return "".join(f"\\u{unit}" for unit in draw.choice([digits, digits.upper()]).split())
    if draw.random() < 0.7:
        return json.dumps(given, ensure_ascii=draw.random() < 0.2)
    return re.sub(STRING, lambda found: re.sub(r"\\.|.", escaped, found[0]), json.dumps(given, ensure_ascii=False))


def may_be_ruled_out(line: str, text: str) -> bool:
    """Whether the record is an object that lacks one of the condition's strings."""
    plain = json.dumps(json.loads(line), ensure_ascii=False)
    return line.startswith('{"') and any(string[1:-1] not in plain for string in re.findall(STRING, text))


def difference(jq: str, directory: Path, topic: str, lines: list[str], text: str) -> str | None:
    judged = subprocess.run([jq, JUDGE.format(text)], input="\n".join(lines), capture_output=True, text=True, timeout=60)
    verdicts = [json.loads(line) for line in judged.stdout.split()]
    expect(f"jq's results for {text}: {judged.stderr}", len(verdicts), len(lines))
    failed = [offset for offset, verdict in enumerate(verdicts) if verdict == "failed"]
    certain = [offset for offset in failed if not may_be_ruled_out(lines[offset], text)]
    # The comma hides the condition from the search, so that every failure must be reported.
    runs = [(text, certain)] + ([(f"empty, ({text})", failed)] if certain != failed else [])
    for given, required in runs:
        code, out, err = run_klamm("consume", topic, "-e", "-d", directory, "-f", "%o\\n", f"--where={given}")
        report = re.search(rb"skipped (\d+) records? on which .*? at offset (\d+)", err)
        count, first = map(int, report.groups()) if report else (0, len(lines))
        # jq's order of types holds, but a result that rests on it is reported.
        if code != int(count > 0 or b"with a number, and in jq" in err):
            return f"{given}\n      exit {code}: {err.decode()}"
        selected = set(map(int, out.split()))
        for offset, verdict in enumerate(verdicts):
            if (verdict is True) != (offset in selected):
                return f"{given}\n      on {lines[offset]}\n      jq: {verdict}; klamm: {offset in selected} {err.decode()}"
        is_first = first in [*failed, len(lines)] and first <= min(required, default=len(lines))
        if not (is_first and len(required) <= count <= len(failed)):
            return f"{given}\n      jq fails on the records {failed}; klamm says {shorten(err.decode())}"
    return None


def same_elements(jq: str, directory: Path) -> None:
    draw = random.Random(1)
    lines = "\n".join(spelled(draw, record(draw)) for _ in range(2000))
    klamm_out("produce", "elements", "-d", directory, given=lines)
    for text in [".tags[]", ".items[].a", ".items[]?.a[]?", ".items[] | .a == 1", ".o.a[]", 'select(.s == "a/b") | .tags[]']:
        program = f"(try [{text}] catch [])[]"
        judged = subprocess.run([jq, "-rc", program], input=lines.encode(), capture_output=True, timeout=60, check=True)
        expect(f"--jq {text}", run_klamm("consume", "elements", "-e", "-d", directory, "--jq", text)[1], judged.stdout)


def compare(world: World, jq: str, seed: int) -> None:
    draw = random.Random(seed)
    lines = [spelled(draw, record(draw)) for _ in range(RECORDS)]
    directory = world.folder / "conditions"
    topic = f"seed-{seed}"
    klamm_out("produce", topic, "-d", directory, given="\n".join(lines))
    found = [difference(jq, directory, topic, lines, condition(draw, draw.randint(1, 3))) for _ in range(CONDITIONS_PER_SEED)]
    if any(found):
        raise Mismatch("\n    ".join(filter(None, found)))


def refused(jq: str, directory: Path) -> None:
    for text in ['test("[e")', 'test("(")', 'test("a"; "q")', 'sub("*"; "x")', '[splits("(?<")]', 'capture("(?<n>")', "test(1)"]:
        judged = subprocess.run([jq, f"select({text})"], input='"text"', capture_output=True, text=True, timeout=60)
        expect(f"jq fails with {text}", judged.returncode != 0, True)
        expect(f"exit code with {text}", run_klamm("consume", "t", "-e", "-d", directory, "--where", text)[0], 2)


def cases(world: World, book: Book) -> None:
    jq = subprocess.run([HERE / "peers/clients", "jq"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    book.case("what jq cannot run is a usage error", refused, jq, world.folder)
    book.case("the same elements of arrays as jq", same_elements, jq, world.folder / "elements")
    for seed in world.some(range(100), 4):
        book.case(f"the same records as jq, seed {seed}", compare, world, jq, seed)
