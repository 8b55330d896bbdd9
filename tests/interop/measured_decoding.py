"""What `measure --only decoding` measures: records by a schema file beside the same through a registry, a large folder of `.proto`
files, and JSON lines in a directory that has schemas beside one that has none."""

import json
from collections.abc import Iterator
from pathlib import Path

from harness import World, free_ports
from measured_lines import CONDITION, LINES, Job, measure, prepare, shell

FILES = 1_000
MESSAGES_PER_FILE = 10


def write_schemas(folder: Path) -> None:
    """`line.proto` and `line.avsc` for the folder's lines, and `protos`, each of whose files uses the one before it."""
    with open(folder / "lines") as lines:
        kinds = {name: isinstance(value, str) for name, value in json.loads(lines.readline()).items()}
    fields = "".join(f"  {'string' if is_text else 'int64'} {name} = {at + 1};\n" for at, (name, is_text) in enumerate(kinds.items()))
    (folder / "line.proto").write_text(f'syntax = "proto3";\nmessage Line {{\n{fields}}}\n')
    members = [{"name": name, "type": "string" if is_text else "long"} for name, is_text in kinds.items()]
    (folder / "line.avsc").write_text(json.dumps({"type": "record", "name": "Line", "fields": members}))
    for number in range(FILES):
        before = max(number - 1, 0)
        messages = "".join(f"// Documents the message {at}.\nmessage M{at} {{\n{fields}  p{before}.M{at} earlier = 99;\n}}\n"
                           for at in range(MESSAGES_PER_FILE))
        path = folder / f"protos/{number // 50}/{number}.proto"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'syntax = "proto3";\npackage p{number};\nimport "{before // 50}/{before}.proto";\n{messages}')


def jobs(url: str) -> Iterator[Job]:
    for language, ending in (("Protobuf", "proto"), ("Avro", "avsc")):
        yield Job(f"`consume` of {language} by a file", f"klamm consume file-{ending} -e -d typed --schema line.{ending}",
                  "Through a registry", f"klamm consume id-{ending} -e -d typed --schemas {url}")
    one = "klamm consume file-proto -c 1 -d typed --schema"
    yield Job(f"One record by a folder of {FILES:,} files", f"{one} protos --message p{FILES - 1}.M0", "By one file", f"{one} line.proto")
    for flag, search in (("--where", f"--where '{CONDITION}'"), ("--grep", "--grep u4711")):
        yield Job(f"`count {flag}` of JSON lines beside `_schemas`", f"klamm count plain {search} -d typed",
                  "With `--no-schemas`", f"klamm count plain {search} -d typed --no-schemas")


def rows(world: World, runs: int) -> Iterator[str]:
    folder = world.folder / "decoding"
    prepare("flat", folder, LINES // 5)
    write_schemas(folder)
    url = f"http://127.0.0.1:{free_ports()}"
    broker = world.broker("klamm", "decoding/typed", ["--registry", url.removeprefix("http://")])
    to = f"-b {broker.bootstrap}"
    shell(f"klamm produce plain lines {to}", folder)
    for ending in ("proto", "avsc"):
        shell(f"klamm schemas register id-{ending}-value line.{ending} --schemas {url} && "
              f"klamm produce id-{ending} lines --schema id-{ending}-value {to} && "
              f"klamm produce file-{ending} lines --schema ./line.{ending} {to}", folder)
    yield "| Job | klamm | Peer | The peer's time | Ratio |\n|---|---|---|---|---|"
    for job in jobs(url):
        ours, theirs = measure(job, folder, runs)
        yield f"| {job.title} | {ours:.3f} s | {job.peer} | {theirs:.3f} s | {theirs / ours:.2f} |"
