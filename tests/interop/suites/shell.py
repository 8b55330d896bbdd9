"""The everyday commands beside others' programs: logrotate and Apache Kafka under a shipper, jq, Python's csv, DuckDB and pandas."""

import csv
import io
import json
import math
import os
import random
import re
import shlex
import struct
import subprocess
from pathlib import Path

from harness import HERE, ROOT, Book, World, expect, expect_in, klamm, klamm_out, run_klamm, wait_until
from suites.transactions import read, read_settled

ROTATIONS = ["create", "create\ncompress", "create\ncompress\ndelaycompress", "copytruncate", "copytruncate\ncompress", "nocreate",
             "create\ncompress\nextension .log", "create\ndateext\ndateformat -%s\ncompress"]
PROGRAMS = [".", ".s", "{id, n: (.n * 2)}", "[.id, .s, .n, null] | @csv", "[.id, .s] | @tsv", ".tags[]", '"\\(.id / 2) \\(.tags)"',
            "select(.id | IN(1, 3)) | .id", "to_entries | map(.key) | join(\",\")", ".s | @base64", "INDEX(.tags[]; .)",
            '.meta.host = "x" | .c.d += 1', "del(.id, .tags[0, 1])", "pick(.tags[1], .no.such)", '.tags[] |= select(. != "a")',
            'setpath(["l", 2, "a"]; .n) | delpaths([["s"], ["l", 0]])', "reduce .tags[] as $tag (null; .[$tag] += 1)"]
VALUES = [{"id": 1, "s": 'say "hi",\tthen\\', "n": 1.5, "tags": ["a", "b"]}, {"id": 2, "s": "größe\nzwei", "n": -3, "tags": []}]


def peer(name: str) -> str:
    return subprocess.run([HERE / "peers/clients", name], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def ships_through_logrotate(folder: Path, to: tuple[str, ...], rotation: str, follows: bool) -> None:
    folder.mkdir()
    log = folder / "app.log"
    log.touch()
    (folder / "rotate.conf").write_text(f"{log} {{\nrotate 20\nmissingok\n{rotation}\n}}\n")
    rotate = [peer("logrotate"), "--force", "--state", str(folder / "state"), str(folder / "rotate.conf")]
    ship = ["produce", folder.name, str(log), *to]
    klamm_out(*ship, "--resume")
    follower = subprocess.Popen([klamm(), *ship, "--follow"]) if follows else None
    lines: list[str] = []
    try:
        for step in range(6):
            new = [f"{step} {number}" for number in range(1 + step % 2 * 400)]
            with log.open("a") as file:
                file.writelines(line + "\n" for line in new)
            lines += new
            if step == 2 and not follows:
                klamm_out(*ship, "--resume")
            # A name with the time is taken for one second.
            wait_until("a rotation", lambda: subprocess.run(rotate, capture_output=True).returncode == 0
                       and not (log.exists() and log.stat().st_size))
        if not follows:
            klamm_out(*ship, "--resume")
        expect("the lines", read_settled(folder.name, to, len(lines)), lines)
    finally:
        if follower:
            follower.terminate()
            expect("the follower's exit code", follower.wait(60), 0)
    klamm_out(*ship, "--resume")
    expect("the lines after another run", read(folder.name, to), lines)


def ships_before_the_compression(folder: Path, rotation: str) -> None:
    """logrotate runs its script between the rotation and the compression, where a run from cron can also fall."""
    folder.mkdir()
    log, to = folder / "app.log", ("-d", str(folder / "data"))
    log.touch()
    ship = ["produce", "t", str(log), "--resume", *to]
    script = f"echo late >> {log}.1; {shlex.join([klamm(), *ship])}"
    (folder / "rotate.conf").write_text(f"{log} {{\nrotate 20\n{rotation}\ncompress\npostrotate\n{script}\nendscript\n}}\n")
    klamm_out(*ship)
    lines: list[str] = []
    for step in range(4):
        new = [f"{step} {number}" for number in range(1 + step % 2 * 400)]
        log.write_text("".join(line + "\n" for line in new))
        lines += [*new, "late"]
        subprocess.run([peer("logrotate"), "--force", "--state", folder / "state", folder / "rotate.conf"], check=True)
    klamm_out(*ship)
    expect("the lines", read("t", to), lines)


def refuses_without_positions(folder: Path, to: tuple[str, ...]) -> None:
    folder.mkdir()
    (folder / "app.log").write_text("one\n")
    ship = ["produce", "lost", "--resume", folder / "app.log", *to]
    klamm_out(*ship)
    klamm_out("topics", "delete", "_klamm_positions", "--execute", *to)
    wait_until("the deletion", lambda: b"_klamm_positions" not in klamm_out("topics", "list", *to))
    code, _, err = run_klamm(*ship)
    expect("exit code", code, 1)
    expect_in("the remedy", b"--start-over", err)


def prints_what_jq_prints(directory: Path) -> None:
    lines = "".join(json.dumps(value) + "\n" for value in VALUES)
    klamm_out("produce", "values", "-d", directory, given=lines)
    for program in PROGRAMS:
        of_jq = subprocess.run([peer("jq"), "-rc", program], input=lines.encode(), stdout=subprocess.PIPE, check=True).stdout
        expect(program, klamm_out("consume", "values", "-e", "-d", directory, "--jq", program), of_jq)


def exchanges_csv_with_python(directory: Path) -> None:
    rows = [["name", "a, b"], ['say "hi"', "two\r\nlines"], [" padded ", ""], ["007", "1.50"], ["größe;", "{x}"]]
    for dialect in ("excel", "excel-tab", "unix"):
        written = io.StringIO()
        csv.writer(written, dialect).writerows(rows)
        klamm_out("produce", dialect, "--csv", "-d", directory, given=written.getvalue())
        printed = klamm_out("consume", dialect, "-e", "--csv", "-d", directory).decode()
        expect(dialect, list(csv.reader(io.StringIO(printed, newline=""))), rows)


def answers_as_duckdb_does(folder: Path, seed: int) -> None:
    folder.mkdir()
    draw = random.Random(seed)
    with open(folder / "sales.csv", "w", newline="") as file:
        amounts = ("" if draw.random() < 0.1 else f"{draw.lognormvariate(5, 2) - 50:,.2f}" for _ in range(20_000))
        rows = ([draw.choice(["01067", "10115"]), draw.choice("abc"), amount] for amount in amounts)
        csv.writer(file).writerows([["zip", "kind", "amount"], *rows])
    klamm_out("produce", "t", "--csv", folder / "sales.csv", "--types", "auto", "-d", folder / "data")
    flags = [word for flag in ("--sum", "--min", "--max", "--mean") for word in (flag, ".amount")]
    ours = klamm_out("count", "t", "--by", ".zip", "--by", ".kind", *flags, "--percentiles", "50,99=.amount", "-d", folder / "data")
    sql = """select zip, kind, count(*), sum(a), min(a), max(a), avg(a), quantile_disc(a, 0.5), quantile_disc(a, 0.99)
             from (select *, replace(amount, ',', '')::decimal(18, 2) as a from read_csv('sales.csv', all_varchar = true))
             group by all order by 3 desc, 1, 2"""
    command = [f"{peer('analysis')}/duckdb", "-csv", "-noheader", "-c", sql]
    theirs = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, text=True, check=True).stdout
    for our_row, their_row in zip(csv.reader(ours.decode().splitlines(), "excel-tab"), csv.reader(theirs.splitlines()), strict=True):
        expect("the exact figures", our_row[:6], their_row[:6])
        for our_figure, their_figure, error in zip(our_row[6:], their_row[6:], (1e-12, 1e-3, 1e-3), strict=True):
            expect(f"{our_figure} is near {their_figure}", math.isclose(float(our_figure), float(their_figure), rel_tol=error), True)


def runs_the_examples_of_the_manual(folder: Path) -> None:
    folder.mkdir()
    (folder / "klamm").symlink_to(Path(klamm()).resolve())
    klamm_out("produce", "logs", "-d", folder / "data", given='{"level":"info","ms":12}\n{"level":"error","ms":900}\n')
    script = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/shell/querying.md").read_text(), re.DOTALL)[0]
    script += "duckdb -csv -noheader -c \"select count(*) from 'logs.parquet'\""
    env = {**os.environ, "PATH": f"{folder}:{peer('analysis')}:{os.environ['PATH']}"}
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=folder, env=env, stdout=subprocess.PIPE, text=True, check=True)
    expect("the answers", done.stdout.split(), ["level,ms", "error,900", "info,12", "912", "2"])


def replaced_files_keep_their_acls(folder: Path) -> None:
    klamm_out("produce", "t", "-d", folder, given="1\n2\n")
    checkpoint, attribute = folder / "log-start-offset-checkpoint", "system.posix_acl_access"
    cursor = folder.with_suffix(".cursor")
    klamm_out("consume", "t", "-c", "1", "--cursor", cursor, "-d", folder)
    # What `setfacl -m u:1501:r` stores for mode 600: a version, and a tag, permissions and an ID for each entry.
    entries = [(1, 6, -1), (2, 4, 1501), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    try:
        os.setxattr(checkpoint, attribute, acl)
        os.setxattr(cursor, attribute, acl)
    except OSError as error:
        print(f"SKIPPED  ACLs of files: {error}", flush=True)
        return
    klamm_out("offsets", "trim", "t:0=1", "--execute", "-d", folder)
    expect("the checkpoint's entry", checkpoint.read_text().splitlines()[-1], "t 0 1")
    expect("its ACL", os.getxattr(checkpoint, attribute), acl)
    before = cursor.read_text()
    klamm_out("consume", "t", "-e", "--cursor", cursor, "-d", folder)
    expect("the cursor has moved", cursor.read_text() != before, True)
    expect("its ACL", os.getxattr(cursor, attribute), acl)


def cases(world: World, book: Book) -> None:
    directory = world.folder / "shell"
    book.case("--jq prints what jq prints", prints_what_jq_prints, directory)
    book.case("CSV goes from Python's writer to its reader unchanged", exchanges_csv_with_python, directory)
    for seed in world.some(range(10), 1):
        book.case(f"count answers as DuckDB does, seed {seed}", answers_as_duckdb_does, world.folder / f"table-{seed}", seed)
    book.case("the manual's pipes into DuckDB, Parquet and pandas work", runs_the_examples_of_the_manual, world.folder / "analysis")
    for rotation in ("create", "copytruncate"):
        book.case(f"a run between logrotate's {rotation} and its compression doubles no line", ships_before_the_compression,
                  world.folder / f"before-compression-{rotation}", rotation)
    kafka = world.broker("kafka")
    for kind, to in (("directory", ("-d", str(directory))), ("kafka", ("-b", kafka.bootstrap))):
        for rotation in world.some(ROTATIONS, 2):
            for flag in ("resume", "follow"):
                name = f"{kind}-{flag}-{ROTATIONS.index(rotation)}"
                book.case(f"{kind}, --{flag}: each line once with logrotate's {', '.join(rotation.splitlines())}",
                          ships_through_logrotate, world.folder / name, to, rotation, flag == "follow")
    book.case("kafka: a shipper refuses to run without its positions", refuses_without_positions, world.folder / "lost",
              ("-b", kafka.bootstrap))
    kafka.stop()
    book.case("a replaced checkpoint or cursor keeps its ACL", replaced_files_keep_their_acls, world.folder / "with-acl")
