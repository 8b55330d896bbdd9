"""The same calls to klamm's registry and to Apicurio's, and the same changes of schemas.

`testdata/schemas/apicurio.tsv` has each difference with its reason: one more or one less fails."""

import json
from collections.abc import Callable, Iterator
from typing import Any

from harness import ROOT, Book, World, expect
from registries import LANGUAGES, Apicurio, Registry, start

OLD, NEW, INCOMPATIBLE = ({"schema": schema} for schema in LANGUAGES["AVRO"])
OUTER = {"schema": '{"type":"record","name":"Outer","fields":[{"name":"order","type":"shop.Order"}]}',
         "references": [{"name": "shop.Order", "subject": "b", "version": 1}]}
CALLS: dict[str, tuple[str, str, Any]] = {
    "types": ("GET", "/schemas/types", None),
    "default level": ("GET", "/config", None),
    "set the level": ("PUT", "/config", {"compatibility": "BACKWARD"}),
    "unknown level": ("PUT", "/config", {"compatibility": "SIDEWAYS"}),
    "register": ("POST", "/subjects/a/versions", OLD),
    "register again": ("POST", "/subjects/a/versions", OLD),
    "register in another subject": ("POST", "/subjects/b/versions", OLD),
    "evolve": ("POST", "/subjects/a/versions", NEW),
    "incompatible schema": ("POST", "/subjects/a/versions", INCOMPATIBLE),
    "invalid schema": ("POST", "/subjects/a/versions", {"schema": "{"}),
    "subjects": ("GET", "/subjects", None),
    "versions": ("GET", "/subjects/a/versions", None),
    "latest version": ("GET", "/subjects/a/versions/latest", None),
    "text of a version": ("GET", "/subjects/a/versions/1/schema", None),
    "by id": ("GET", "/schemas/ids/1", None),
    "versions of an id": ("GET", "/schemas/ids/1/versions", None),
    "look up": ("POST", "/subjects/a", OLD),
    "look up an unknown schema": ("POST", "/subjects/a", INCOMPATIBLE),
    "unknown subject": ("GET", "/subjects/none/versions", None),
    "unknown version": ("GET", "/subjects/a/versions/9", None),
    "invalid version": ("GET", "/subjects/a/versions/first", None),
    "unknown id": ("GET", "/schemas/ids/999", None),
    "no level of its own": ("GET", "/config/a", None),
    "mode": ("GET", "/mode", None),
    "contexts": ("GET", "/contexts", None),
    "register with a reference": ("POST", "/subjects/c/versions", OUTER),
    "referenced by": ("GET", "/subjects/b/versions/1/referencedby", None),
    "delete what is referenced": ("DELETE", "/subjects/b", None),
    "delete a version": ("DELETE", "/subjects/a/versions/2", None),
    "id of a deleted version": ("GET", "/schemas/ids/2", None),
    "delete a subject": ("DELETE", "/subjects/a", None),
    "delete it permanently": ("DELETE", "/subjects/a?permanent=true", None),
}

Said = Iterator[tuple[str, str]]


def table(name: str) -> list[list[str]]:
    lines = (ROOT / "testdata/schemas" / name).read_text().splitlines()
    return [line.split("\t") for line in lines if not line.startswith("#")]


def answers(registry: Registry) -> Said:
    """What clients go by in each answer: not the words of messages, nor what newer releases of the API have added."""
    for name, (method, path, body) in CALLS.items():
        status, answer = registry.ask(method, path, body)
        if status >= 300:
            yield name, f"error {answer.get('error_code') or status if isinstance(answer, dict) else status}"
        elif isinstance(answer, dict):
            newer = {"guid", "ts", "schemaType"}
            if path.endswith("/versions"):
                newer |= {"version", "schema"}
            elif path.startswith("/schemas/ids/"):
                newer |= {"version", "subject"}
            yield name, json.dumps({key: part for key, part in answer.items() if part and key not in newer}, sort_keys=True)
        else:
            yield name, json.dumps(sorted(answer, key=str) if isinstance(answer, list) else answer, sort_keys=True)


def body_of(kind: str, schema: str) -> dict[str, str]:
    """Apicurio takes a JSON Schema for Avro unless it names its draft or has properties."""
    if kind == "JSON":
        schema = json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", **({} if schema == "true" else json.loads(schema))})
    return {"schema": schema, "schemaType": kind}


def verdicts(registry: Registry) -> Said:
    """Whether it registers the new schema of each change, at the levels BACKWARD and FORWARD."""
    for number, (kind, change, _, _, old, new) in enumerate(table("compatibility.tsv")):
        said = []
        for level in ("BACKWARD", "FORWARD"):
            subject = f"change-{number}-{level}"
            status, _ = registry.ask("POST", f"/subjects/{subject}/versions", body_of(kind, old))
            if status == 200:
                registry.must("PUT", f"/config/{subject}", {"compatibility": level})
                status, _ = registry.ask("POST", f"/subjects/{subject}/versions", body_of(kind, new))
            said.append({200: "yes", 409: "no"}.get(status, str(status)))
        yield f"{kind}: {change}", " ".join(said)


def compare(ask: Callable[[Registry], Said], klamm: Registry, apicurio: Registry) -> None:
    ours, theirs = dict(ask(klamm)), dict(ask(apicurio))
    found = {name: said for name, said in theirs.items() if said != ours[name]}
    listed = {name: said for name, _, said, _ in table("apicurio.tsv") if name in ours}
    wrong = {name: (ours[name], theirs[name]) for name in ours if found.get(name) != listed.get(name)}
    expect("answers of klamm and Apicurio that the table does not have", wrong, {})


def cases(world: World, book: Book) -> None:
    klamm, apicurio = start(world, "beside"), Apicurio(world.folder, "-Xmx512m", "-XX:TieredStopAtLevel=1")
    try:
        book.case("answers differ only where the table says why", compare, answers, klamm, apicurio)
        book.case("verdicts differ only where the table says why", compare, verdicts, klamm, apicurio)
    finally:
        apicurio.stop()
