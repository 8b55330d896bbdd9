"""What nobody should send to a registry of schemas, and somebody does: each gets a clear answer soon, and the others get theirs meanwhile."""

import json
import threading
from collections.abc import Iterator
from typing import Any

from harness import Book, Mismatch, World, expect, expect_in, klamm_out
from registries import LANGUAGES, Registry, name, start

# Far more than any answer takes, and far less than what has no bound.
ANSWER_SECONDS = 30
MEMORY_MIB = 768
CHAIN = 900


def large() -> Iterator[tuple[str, str, str]]:
    """Schemas of 5 MB: one long text, and many parts."""
    yield "AVRO", "long text", json.dumps({"type": "record", "name": "Long", "doc": "x" * 5_000_000, "fields": []})
    fields = [{"name": f"field{number}", "type": "int"} for number in range(140_000)]
    yield "AVRO", "many fields", json.dumps({"type": "record", "name": "Many", "fields": fields})
    yield "JSON", "many properties", json.dumps({"properties": {f"p{number}": {"type": "integer"} for number in range(170_000)}})
    yield "PROTOBUF", "many messages", 'syntax = "proto3";' + "".join(f"message M{number} {{ int32 field_number = 1; }}" for number in range(110_000))


def deep(levels: int) -> Iterator[tuple[str, str]]:
    yield "AVRO", '{"type":"array","items":' * levels + '"int"' + "}" * levels
    yield "JSON", '{"items":' * levels + "{}" + "}" * levels
    yield "PROTOBUF", 'syntax = "proto3";' + "message A {" * levels + "}" * levels


def costly(kind: str) -> Iterator[str]:
    """JSON Schemas that are small, and whose comparison with another kind of leaf looks at everything many times."""
    union: dict[str, Any] = {"type": kind}
    for _ in range(6):
        union = {"anyOf": [union] * 5}
    yield json.dumps(union)
    yield json.dumps({"oneOf": [{"type": "object", "properties": {f"p{number}": {"type": kind}}} for number in range(2_000)]})


def refused(registry: Registry, language: str, schema: str) -> None:
    status, answer = registry.ask("POST", "/subjects/refused/versions", {"schema": schema, "schemaType": language}, seconds=ANSWER_SECONDS)
    expect(f"{language}: {answer}", (status, answer["error_code"] in (42201, 42209)), (422, True))
    if registry.memory_mib() > MEMORY_MIB:
        raise Mismatch(f"the registry took {registry.memory_mib()} MiB")


def does_not_hold_others_up(registry: Registry, number: int) -> None:
    """Two schemas whose comparison is costly; whatever comes of it, others are answered."""
    schemas = [list(costly(kind))[number] for kind in ("integer", "number")]
    answers: list[int | str] = []

    def register() -> None:
        for schema in schemas:
            body = {"schema": schema, "schemaType": "JSON"}
            try:
                answers.append(registry.ask("POST", f"/subjects/costly-{number}/versions", body, seconds=ANSWER_SECONDS)[0])
            except OSError as error:
                answers.append(str(error))

    thread = threading.Thread(target=register)
    thread.start()
    rounds = 0
    while thread.is_alive():
        thread.join(0.05)
        rounds += 1
        expect("status for another client", registry.ask("GET", "/subjects", seconds=5)[0], 200)
        registry.ask("POST", f"/subjects/other-{number}/versions", {"schema": f'{{"type":"fixed","name":"F","size":{rounds}}}'}, seconds=10)
    expect_in(f"both are answered, with {answers}", answers[1], (200, 409, 422))


def encodings(registry: Registry) -> None:
    """JSON is UTF-8."""
    body = '{"schema": "{\\"type\\":\\"enum\\",\\"name\\":\\"E\\",\\"doc\\":\\"ä\\",\\"symbols\\":[\\"A\\"]}"}'
    for encoding in ("utf-16", "utf-32", "latin-1"):
        expect_in(encoding, "JSON", registry.refuses(400, "POST", "/subjects/encodings/versions", body.encode(encoding)))
    expect("a right one", registry.ask("POST", "/subjects/encodings/versions", body.encode())[0], 200)
    expect("its text", json.loads(registry.get("/subjects/encodings/versions/1")["schema"])["doc"], "ä")
    for malformed in (b"", b"{", b"[]", b'{"schema": "\\ud800"}', b"[" * 100_000):
        registry.refuses(400, "POST", "/subjects/encodings/versions", malformed)
    status, _ = registry.ask("POST", "/subjects/encodings/versions", b'{"schema": "' + b"x" * (17 << 20) + b'"}', seconds=ANSWER_SECONDS)
    expect("a body of 17 MiB", status, 413)


def names(registry: Registry) -> None:
    """Every character that can be seen, and long ones."""
    subjects = [f"name{chr(code)}" for code in range(0x20, 0x7F)] + ["name/../x", "name%2F", "name ü 🦀", "name" + "x" * 5_000]
    for subject in subjects:
        registry.register(subject, '"int"')
        expect(f"versions of {subject!r}", registry.get(f"/subjects/{name(subject)}/versions"), [1])
        expect("its name", registry.get(f"/subjects/{name(subject)}/versions/1")["subject"], subject)
    expect("all of them", registry.get("/subjects?subjectPrefix=name"), sorted(subjects))
    for subject in subjects:
        expect("deleted", registry.must("DELETE", f"/subjects/{name(subject)}"), [1])
    for code in (0, 10, 13, 27, 127):
        registry.refuses(42208, "POST", f"/subjects/{name(f'name{chr(code)}')}/versions", {"schema": '"int"'})
    expect_in("no UTF-8", registry.ask("POST", "/subjects/name%FF/versions", {"schema": '"int"'})[0], (400, 422))


def linked(language: str, number: int, to: int) -> tuple[str, list[dict[str, Any]]]:
    """A schema that refers to another one, by its number, with its references."""
    schema, reference = {
        "AVRO": (f'{{"type":"record","name":"R{number}","fields":[{{"name":"x","type":"R{to}"}}]}}', f"R{to}"),
        "JSON": (f'{{"type":"object","properties":{{"x":{{"$ref":"{to}.json"}}}}}}', f"{to}.json"),
        "PROTOBUF": (f'syntax = "proto3"; import "{to}.proto"; message R{number} {{ R{to} x = 1; }}', f"{to}.proto"),
    }[language]
    return schema, [{"name": reference, "subject": f"{language}-{to}", "version": 1}]


def written_by_others(bootstrap: str) -> None:
    """What no registry lets in may be in the topic all the same: two schemas that refer to each other, and a long row of references."""
    first = {"AVRO": '{"type":"record","name":"R0","fields":[]}', "JSON": "{}", "PROTOBUF": 'syntax = "proto3"; message R0 {}'}
    lines = ["no JSON\tno JSON", '{"keytype":"SCHEMA","subject":"broken","version":1,"magic":1}\t{"id":"one"}']
    for place, language in enumerate(LANGUAGES):
        schemas = [(0, first[language], []), *((number, *linked(language, number, number - 1)) for number in range(1, CHAIN)),
                   (CHAIN, *linked(language, CHAIN, CHAIN + 1)), (CHAIN + 1, *linked(language, CHAIN + 1, CHAIN))]
        for number, schema, references in schemas:
            subject = f"{language}-{number}"
            key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
            value = {"subject": subject, "version": 1, "id": place * 1_000 + number + 1, "schemaType": language, "references": references,
                     "schema": schema, "deleted": False}
            lines.append(f"{json.dumps(key)}\t{json.dumps(value)}")
    klamm_out("topics", "create", "_schemas", "--config", "cleanup.policy=compact", "-b", bootstrap)
    klamm_out("produce", "_schemas", "-K", "\\t", "-b", bootstrap, given="\n".join(lines) + "\n")


def circles(registry: Registry, language: str) -> None:
    schema, references = linked(language, 5_000, CHAIN)
    body = {"schema": schema, "schemaType": language, "references": references}
    expect_in("why", "circle", registry.refuses(42201, "POST", f"/subjects/{language}-circle/versions", body))
    expect("the schema can still be seen", registry.get(f"/subjects/{language}-{CHAIN}/versions"), [1])


def chains(registry: Registry, language: str) -> None:
    """Taken or refused: the registry goes on."""
    schema, references = linked(language, 5_000, CHAIN - 1)
    body = {"schema": schema, "schemaType": language, "references": references}
    for path in ("/subjects/last/versions", f"/compatibility/subjects/{language}-1/versions"):
        status, answer = registry.ask("POST", path, body, seconds=ANSWER_SECONDS)
        expect_in(f"status, with {answer}", status, (200, 409, 422))
    registry.ask("GET", f"/subjects/{language}-{CHAIN - 1}/versions/1?format=resolved", seconds=ANSWER_SECONDS)
    expect("it goes on", registry.process.poll(), None)


def cases(world: World, book: Book) -> None:
    registry = start(world, "bad-input")
    book.case("other encodings and broken bodies", encodings, registry)
    book.case("names with every character", names, registry)
    for levels in (2_000, 100_000):
        for language, schema in deep(levels):
            book.case(f"{language} of {levels} levels", refused, registry, language, schema)
    for language, kind, schema in large():
        book.case(f"{language} of 5 MB: {kind}", refused, registry, language, schema)
    bootstrap = world.broker(name="of-bad-schemas").bootstrap
    written_by_others(bootstrap)
    other = start(world, "circles", "-b", bootstrap)
    for language in LANGUAGES:
        book.case(f"{language} that refers in a circle", circles, other, language)
    for language in LANGUAGES:
        book.case(f"{language} that needs {CHAIN} others in a row", chains, other, language)
    for number, kind in enumerate(("anyOf in anyOf", "a long oneOf")):
        book.case(f"a costly comparison: {kind}", does_not_hold_others_up, start(world, f"costly-{number}"), number)
