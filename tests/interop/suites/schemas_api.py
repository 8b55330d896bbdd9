"""Every endpoint of the API for schemas, with the codes by which clients tell its refusals: what Confluent's registry answers."""

import json
from collections.abc import Callable

from harness import Book, World, expect, expect_in
from registries import AVRO, LANGUAGES, Registry, name, start

REFERS = '{"type":"record","name":"Basket","fields":[{"name":"order","type":"shop.Order"}]}'


def versions_and_ids(registry: Registry) -> None:
    first, second, _ = LANGUAGES["AVRO"]
    one = registry.register("ids", first)
    expect("id of the same schema again", registry.register("ids", first), one)
    expect("id of the same schema elsewhere", registry.register("ids-other", first), one)
    two = registry.register("ids", second)
    expect("id of a new schema", two, one + 1)
    expect("versions", registry.get("/subjects/ids/versions"), [1, 2])
    latest = registry.get("/subjects/ids/versions/latest")
    expect("latest version", (latest["subject"], latest["version"], latest["id"]), ("ids", 2, two))
    expect("latest by number", registry.get("/subjects/ids/versions/-1"), latest)
    expect("text of a version", registry.get("/subjects/ids/versions/1/schema"), json.loads(first))
    expect("schema by id", json.loads(registry.get(f"/schemas/ids/{one}")["schema"]), json.loads(first))
    expect("text by id", registry.get(f"/schemas/ids/{one}/schema"), json.loads(first))
    expect("subjects of an id", registry.get(f"/schemas/ids/{one}/subjects"), ["ids", "ids-other"])
    expect("versions of an id", registry.get(f"/schemas/ids/{one}/versions"),
           [{"subject": "ids", "version": 1}, {"subject": "ids-other", "version": 1}])
    expect("highest id", registry.get(f"/schemas/ids/{one}?fetchMaxId=true")["maxId"], two)
    found = registry.must("POST", "/subjects/ids", {"schema": first})
    expect("version of a schema", (found["version"], found["id"]), (1, one))
    guid = found["guid"]
    expect("schema by guid", json.loads(registry.get(f"/schemas/guids/{guid}")["schema"]), json.loads(first))
    expect("ids of a guid", registry.get(f"/schemas/guids/{guid}/ids"), [{"context": ".", "id": one}])


def lists(registry: Registry) -> None:
    for subject in ("list-a", "list-b", "list-c"):
        registry.register(subject, LANGUAGES["AVRO"][0])
    registry.register("list-a", LANGUAGES["AVRO"][1])
    expect("subjects with a prefix", registry.get("/subjects?subjectPrefix=list-"), ["list-a", "list-b", "list-c"])
    expect("a page of subjects", registry.get("/subjects?subjectPrefix=list-&offset=1&limit=1"), ["list-b"])
    found = [(one["subject"], one["version"]) for one in registry.get("/schemas?subjectPrefix=list-")]
    expect("schemas", found, [("list-a", 1), ("list-a", 2), ("list-b", 1), ("list-c", 1)])
    found = [(one["subject"], one["version"]) for one in registry.get("/schemas?subjectPrefix=list-&latestOnly=true")]
    expect("latest schemas", found, [("list-a", 2), ("list-b", 1), ("list-c", 1)])
    expect("types", sorted(registry.get("/schemas/types")), ["AVRO", "JSON", "PROTOBUF"])
    expect_in("id of the registry", "kafka-cluster", registry.get("/v1/metadata/id")["scope"]["clusters"])
    expect_in("its version", "version", registry.get("/v1/metadata/version"))
    expect("the root", registry.get("/"), {})


def refusals(registry: Registry) -> None:
    order = {"schema": LANGUAGES["AVRO"][0]}
    registry.register("known", **order)
    for code, method, path, body in [
        (40401, "GET", "/subjects/unknown/versions", None),
        (40401, "GET", "/subjects/unknown/versions/1", None),
        (40401, "POST", "/subjects/unknown", order),
        (40401, "DELETE", "/subjects/unknown", None),
        (40402, "GET", "/subjects/known/versions/7", None),
        (40402, "DELETE", "/subjects/known/versions/7", None),
        (40403, "GET", "/schemas/ids/100000", None),
        (40403, "GET", "/schemas/guids/00000000-0000-0000-0000-000000000000", None),
        (40403, "POST", "/subjects/known", {"schema": '"bytes"'}),
        (40408, "GET", "/config/known", None),
        (40409, "GET", "/mode/known", None),
        (42201, "POST", "/subjects/known/versions", {"schema": '{"type":"no such type"}'}),
        (42201, "POST", "/subjects/unknown/versions", {"schema": ""}),
        (42201, "POST", "/subjects/known/versions", {"schema": "message", "schemaType": "PROTOBUF"}),
        (42201, "POST", "/subjects/known/versions", {"schema": '{"type":7}', "schemaType": "JSON"}),
        (42201, "POST", "/subjects/known/versions", {"schema": "a", "schemaType": "THRIFT"}),
        (42201, "POST", "/subjects/known/versions", {"schema": {"type": "int"}}),
        (42201, "POST", "/subjects/known/versions", {**order, "references": "order"}),
        (42202, "GET", "/subjects/known/versions/0", None),
        (42202, "GET", "/subjects/known/versions/first", None),
        (42203, "PUT", "/config", {"compatibility": "SIDEWAYS"}),
        (42204, "PUT", "/mode", {"mode": "WRITEONLY"}),
        (42205, "POST", "/subjects/known/versions", {**order, "id": 12345}),
        (409, "POST", "/subjects/known/versions", {"schema": LANGUAGES["AVRO"][2]}),
        (404, "GET", "/no/such/path", None),
        (405, "PUT", "/subjects", {}),
    ]:
        registry.refuses(code, method, path, body)


def deletion(registry: Registry) -> None:
    first, second, _ = LANGUAGES["AVRO"]
    one, two = registry.register("gone", first), registry.register("gone", second)
    registry.refuses(40407, "DELETE", "/subjects/gone/versions/1?permanent=true")
    expect("deleted version", registry.must("DELETE", "/subjects/gone/versions/1"), 1)
    registry.refuses(40406, "DELETE", "/subjects/gone/versions/1")
    registry.refuses(40402, "GET", "/subjects/gone/versions/1")
    expect("a deleted version, asked for", registry.get("/subjects/gone/versions/1?deleted=true")["id"], one)
    expect("versions left", registry.get("/subjects/gone/versions"), [2])
    expect("all versions", registry.get("/subjects/gone/versions?deleted=true"), [1, 2])
    registry.refuses(40405, "DELETE", "/subjects/gone?permanent=true")
    expect("deleted with the subject", registry.must("DELETE", "/subjects/gone"), [2])
    registry.refuses(40404, "DELETE", "/subjects/gone")
    registry.refuses(40401, "GET", "/subjects/gone/versions")
    expect("deleted subjects", registry.get("/subjects?deletedOnly=true&subjectPrefix=gone"), ["gone"])
    expect("records can still be read", json.loads(registry.get(f"/schemas/ids/{two}")["schema"]), json.loads(second))
    expect("registered again", registry.register("gone", second), two)
    expect("its version", registry.get("/subjects/gone/versions"), [3])
    registry.must("DELETE", "/subjects/gone")
    expect("deleted for ever", registry.must("DELETE", "/subjects/gone?permanent=true"), [1, 3])
    registry.refuses(40401, "DELETE", "/subjects/gone?permanent=true")
    expect("subjects", registry.get("/subjects?deleted=true&subjectPrefix=gone"), [])


def references(registry: Registry) -> None:
    registry.register("order", LANGUAGES["AVRO"][0])
    refers = [{"name": "shop.Order", "subject": "order", "version": 1}]
    registry.refuses(42201, "POST", "/subjects/basket/versions", {"schema": REFERS})
    basket = registry.register("basket", REFERS, references=refers)
    expect("references", registry.get("/subjects/basket/versions/1")["references"], refers)
    expect("referenced by", registry.get("/subjects/order/versions/1/referencedby"), [basket])
    registry.refuses(42206, "DELETE", "/subjects/order")
    registry.refuses(42206, "DELETE", "/subjects/order/versions/1")
    whole = json.loads(registry.get(f"/schemas/ids/{basket}?format=resolved")["schema"])
    expect("resolved", whole["fields"][0]["type"]["name"], "Order")
    registry.must("DELETE", "/subjects/basket")
    registry.must("DELETE", "/subjects/order")


def references_of_files(registry: Registry) -> None:
    """Protobuf refers by import, JSON Schema by URL."""
    registry.register("order.proto", LANGUAGES["PROTOBUF"][0], "PROTOBUF")
    file = 'syntax = "proto3";\nimport "order.proto";\nimport "google/protobuf/timestamp.proto";\n' \
           "message Basket { repeated shop.Order orders = 1; google.protobuf.Timestamp at = 2; }"
    registry.register("basket.proto", file, "PROTOBUF", references=[{"name": "order.proto", "subject": "order.proto", "version": 1}])
    registry.register("order.json", LANGUAGES["JSON"][0], "JSON")
    refers = [{"name": "order.json", "subject": "order.json", "version": 1}]
    registry.register("basket.json", '{"type":"array","items":{"$ref":"order.json"}}', "JSON", references=refers)
    for subject in ("order.proto", "order.json"):
        registry.refuses(42206, "DELETE", f"/subjects/{subject}")


def contexts(registry: Registry) -> None:
    here = registry.register("context", LANGUAGES["AVRO"][0])
    subject = ":.staging:context"
    there = registry.register(subject, LANGUAGES["AVRO"][1])
    expect("ids count by themselves", there, 1)
    expect("contexts", registry.get("/contexts"), [".", ".staging"])
    expect("schema of the other context", json.loads(registry.get(f"/schemas/ids/{there}?subject={name(subject)}")["schema"]),
           json.loads(LANGUAGES["AVRO"][1]))
    expect("versions there", registry.get(f"/subjects/{name(subject)}/versions"), [1])
    expect("id here", registry.get("/subjects/context/versions/1")["id"], here)
    expect("subjects there", registry.get(f"/subjects?subjectPrefix={name(':.staging:')}"), [subject])


def modes(registry: Registry) -> None:
    expect("mode", registry.get("/mode"), {"mode": "READWRITE"})
    order = {"schema": LANGUAGES["AVRO"][0]}
    registry.must("PUT", "/mode/closed", {"mode": "READONLY"})
    registry.refuses(42205, "POST", "/subjects/closed/versions", order)
    expect("mode of a subject", registry.get("/mode/closed"), {"mode": "READONLY"})
    expect("what holds for another", registry.get("/mode/open?defaultToGlobal=true"), {"mode": "READWRITE"})
    registry.must("DELETE", "/mode/closed")
    registry.register("closed", **order)
    registry.refuses(42205, "PUT", "/mode/closed", {"mode": "IMPORT"})
    registry.must("PUT", "/mode/import", {"mode": "IMPORT"})
    expect("imported id", registry.register("import", '{"type":"fixed","name":"Imported","size":7}', id=7000, version=5), 7000)
    expect("imported version", registry.get("/subjects/import/versions"), [5])
    registry.refuses(42205, "POST", "/subjects/import/versions", {"schema": '"long"', "id": 7000})
    registry.must("PUT", "/mode", {"mode": "READONLY_OVERRIDE"})
    registry.refuses(42205, "POST", "/subjects/import/versions", {"schema": '"long"', "id": 7001})
    registry.must("PUT", "/mode", {"mode": "READWRITE"})


def configurations(registry: Registry) -> None:
    expect("level", registry.get("/config")["compatibilityLevel"], "BACKWARD")
    expect("answer", registry.must("PUT", "/config/level", {"compatibility": "FULL"}), {"compatibility": "FULL"})
    expect("level of a subject", registry.get("/config/level")["compatibilityLevel"], "FULL")
    expect("what holds for another", registry.get("/config/none?defaultToGlobal=true")["compatibilityLevel"], "BACKWARD")
    expect("deleted", registry.must("DELETE", "/config/level")["compatibilityLevel"], "FULL")
    registry.refuses(40408, "GET", "/config/level")
    registry.must("PUT", "/config", {"compatibility": "NONE"})
    for schema in LANGUAGES["AVRO"]:
        registry.register("level", schema)
    registry.must("DELETE", "/config")
    expect("level", registry.get("/config")["compatibilityLevel"], "BACKWARD")


def compatibility(registry: Registry, language: str) -> None:
    """A new field that both sides get along without, and a change that breaks readers."""
    first, second, third = LANGUAGES[language]
    subject = f"compatible-{language}"
    registry.register(subject, first, language)
    path = f"/compatibility/subjects/{subject}/versions"
    for schema, is_compatible in ((first, True), (second, True), (third, False)):
        for version in ("/latest", "/1", ""):
            answer = registry.must("POST", f"{path}{version}?verbose=true", {"schema": schema, "schemaType": language})
            expect(f"{version or 'all'}: {answer}", answer["is_compatible"], is_compatible)
        expect("has a reason", bool(answer["messages"]), not is_compatible)
    registry.refuses(409, "POST", f"/subjects/{subject}/versions", {"schema": third, "schemaType": language})
    registry.register(subject, second, language)


def verdicts(registry: Registry) -> None:
    """Where other registries have erred: a symbol for unknown ones is no default of a field, and JSON Schema is draft 7 unless it says more."""
    registry.register("field-of-enum", '{"type":"record","name":"Order","fields":[]}')
    enum = '{"type":"enum","name":"State","symbols":["OPEN"],"default":"OPEN"}'
    schema = '{"type":"record","name":"Order","fields":[{"name":"state","type":%s%s}]}'
    registry.refuses(409, "POST", "/subjects/field-of-enum/versions", {"schema": schema % (enum, "")})
    registry.register("field-of-enum", schema % (enum, ',"default":"OPEN"'))
    registry.register("draft-7", '{"type":"array","items":[{"type":"string"}]}', "JSON")


def normalisation(registry: Registry) -> None:
    for language, one, other in [
        ("AVRO", AVRO % "", (AVRO % "").replace('"name":"Order","namespace":"shop"', '"name":"shop.Order"')),
        ("JSON", '{"type":"object","title":"t"}', '{"title":"t","type":"object"}'),
        ("PROTOBUF", 'syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/api.proto"; message A {}',
         'syntax = "proto3"; import "google/protobuf/api.proto"; import "google/protobuf/any.proto"; message A {}'),
    ]:
        ids = [registry.must("POST", f"/subjects/normal-{language}/versions?normalize=true", {"schema": schema, "schemaType": language})["id"]
               for schema in (one, other)]
        expect(f"ids of one {language} schema in two orders", ids[1], ids[0])


def metadata(registry: Registry) -> None:
    registry.register("described", LANGUAGES["AVRO"][0], metadata={"properties": {"owner": "anna"}})
    expect("by its metadata", registry.get("/subjects/described/metadata?key=owner&value=anna")["version"], 1)
    expect("metadata", registry.get("/subjects/described/versions/1")["metadata"]["properties"], {"owner": "anna"})


def ineffective_settings(registry: Registry) -> None:
    warning = '"normalise" has no effect'
    expect_in("the answer", warning, registry.must("PUT", "/config/misspelt", {"normalise": True})["warnings"][0])
    expect_in("the log", warning, registry.log.read_text())


def kept(world: World, registry: Registry) -> None:
    """All of it is there after a restart, with the same ids."""
    def everything(one: Registry) -> list[object]:
        return [one.get(path) for path in ("/schemas?deleted=true", "/subjects?deleted=true", "/contexts", "/config", "/mode")]
    before = everything(registry)
    registry.stop()
    again = start(world, "api")
    expect("after a restart", everything(again), before)
    again.stop()


def cases(world: World, book: Book) -> None:
    registry = start(world, "api")
    tests: list[tuple[str, Callable[[Registry], None]]] = [
        ("versions, ids and guids", versions_and_ids),
        ("lists and pages", lists),
        ("each refusal has its code", refusals),
        ("soft and permanent deletion", deletion),
        ("references hold what they need", references),
        ("references between files and URLs", references_of_files),
        ("contexts", contexts),
        ("modes", modes),
        ("configurations", configurations),
        ("normalised schemas", normalisation),
        ("verdicts that are easily missed", verdicts),
        ("metadata", metadata),
        ("a setting without effect is reported", ineffective_settings),
    ]
    for title, test in tests:
        book.case(title, test, registry)
    for language in LANGUAGES:
        book.case(f"compatibility of {language}", compatibility, registry, language)
    book.case("a restart keeps everything", kept, world, registry)
