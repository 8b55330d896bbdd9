//! When two requests mean the same schema, and which id, version and GUID it has.

use serde_json::{Value, json};

use super::{OUTER, Registry, TIMESTAMP_MS, record};
use crate::prefix;
use crate::registry::SubjectIndex;

const EARLIER: &str = include_str!("../../../../testdata/schemas/earlier_topic.tsv");

fn rows(kind: &str) -> impl Iterator<Item = Vec<&'static str>> {
    EARLIER.lines().map(|line| line.split('\t').collect::<Vec<_>>()).filter(move |row| row[0] == kind)
}

/// The subjects whose schemas the earlier version printed differently.
const REPRINTED: [&str; 4] = ["proto", "proto-normal", "json", "json-normal"];

/// Each ID and GUID of the earlier version resolves, and a request gets its ID again unless its text is another now.
fn assert_responds_as_before(registry: &mut Registry) {
    for row in rows("registered") {
        let body: Value = row[3].parse().unwrap();
        let before: Value = row[4].parse().unwrap();
        let path = format!("POST /subjects/{}", row[1]);
        let stored =
            registry.must(&format!("GET /schemas/ids/{}?subject={}", before["id"], row[1]), &Value::Null);
        for guid in [&before["guid"], &stored["guid"]] {
            let by_guid =
                registry.must(&format!("GET /schemas/guids/{}", guid.as_str().unwrap()), &Value::Null);
            assert_eq!((&by_guid["schema"], &by_guid["metadata"]), (&stored["schema"], &stored["metadata"]));
        }
        let again = registry.must(&format!("{path}/versions{}", row[2]), &body);
        assert_eq!(again["id"] != before["id"], REPRINTED.contains(&row[1]), "{path}");
        let found = registry.must(&format!("{path}{}", row[2]), &body);
        assert_eq!((&again["id"], &again["version"]), (&found["id"], &found["version"]), "{path}");
    }
}

#[test]
fn ids_and_guids_of_an_earlier_version_survive_deletion_and_compaction() {
    let mut registry = Registry::default();
    rows("record").for_each(|row| registry.apply(row[1].as_bytes(), Some(row[2].as_bytes())));
    assert_responds_as_before(&mut registry);
    // Each record is replaced by one that this version writes.
    for row in rows("registered").filter(|row| row[1] != "plain" && !REPRINTED.contains(&row[1])) {
        assert_eq!(registry.delete(&format!("/subjects/{}/versions/1", row[1])), 200);
        let again =
            registry.must(&format!("POST /subjects/{}/versions{}", row[1], row[2]), &row[3].parse().unwrap());
        assert_eq!(again["version"], 2);
    }
    assert_responds_as_before(&mut registry.restarted());
}

#[test]
fn the_broker_accepts_a_guid_of_an_earlier_version() {
    let mut index = SubjectIndex::default();
    for row in rows("record") {
        index.apply(row[1].replace("owned", "t-value").as_bytes(), Some(row[2].as_bytes()));
    }
    let before: Value = rows("registered").find(|row| row[1] == "owned").unwrap()[4].parse().unwrap();
    let guid = prefix::guid_of_text(before["guid"].as_str().unwrap()).unwrap();
    assert_eq!(index.violation("t", false, b"data", Some(&[&[1][..], &guid.0].concat())), None);
}

/// Confluent's registry 8.3.1 and its Java client computed these.
#[test]
fn guids_are_those_of_confluent() {
    let properties = json!({ "pin": 7, "\u{ff21}": "a", "\u{1f600}": "b" });
    let metadata =
        json!({ "sensitive": ["pin"], "properties": properties, "tags": { "b": ["Y", "X"], "a": ["Z"] } });
    let rules = json!({
        "enableAt": "CLIENT",
        "domainRules": [
            { "type": "CEL", "name": "r", "params": { "b": "1", "a": "2" }, "tags": ["Y", "X"], "expr": "true", "disabled": true },
        ],
        "migrationRules": [
            { "name": "m", "doc": "d", "kind": "CONDITION", "mode": "UPGRADE", "type": "JSONATA", "onFailure": "NONE" },
        ],
    });
    for (key, part, guid) in [
        ("metadata", Value::Null, "ef524ea1-b91e-7317-3d93-8ade36c1db32"),
        ("metadata", json!({}), "1d1d1f70-2ee5-5e03-8ce5-4f3b6703c50f"),
        ("metadata", metadata, "ac78b037-9e6e-c060-8688-93a9508e1cf1"),
        ("ruleSet", rules, "2cdbf892-e339-5eae-f23b-6265a239f9da"),
    ] {
        let body = json!({ "schema": "\"int\"", key: part });
        assert_eq!(Registry::default().must("POST /subjects/a/versions", &body)["guid"], guid);
        // Confluent's records do not have the GUID.
        let mut taken_over = Registry::default();
        let value = json!({ "id": 1, "schema": "\"int\"", key: part }).to_string();
        taken_over.apply(br#"{"keytype":"SCHEMA","subject":"a","version":1}"#, Some(value.as_bytes()));
        assert_eq!(taken_over.get(&format!("/schemas/guids/{guid}")).0, 200);
    }
}

#[test]
fn schemas_whose_guids_collide_keep_their_own_ids() {
    let mut registry = Registry::default();
    for (id, properties) in [(1, json!({ "ab": "c" })), (2, json!({ "a": "bc" }))] {
        let body = json!({ "schema": "\"int\"", "metadata": { "properties": properties } });
        let response = registry.must(&format!("POST /subjects/s{id}/versions"), &body);
        assert_eq!((&response["id"], &response["metadata"]["properties"]), (&json!(id), &properties));
    }
    let guid = registry.get("/schemas/ids/1").1["guid"].take();
    assert_eq!([registry.delete("/subjects/s1"), registry.delete("/subjects/s1?permanent=true")], [200; 2]);
    assert_eq!(registry.get(&format!("/schemas/guids/{}/ids", guid.as_str().unwrap())).1[0]["id"], 2);
}

#[test]
fn an_avro_schema_is_found_with_its_references_written_out() {
    let mut registry = Registry::default();
    registry.register("inner", &record(&["x"]));
    let references = json!([{ "name": "R", "subject": "inner", "version": 1 }]);
    registry.must("POST /subjects/outer/versions", &json!({ "schema": OUTER, "references": references }));
    let whole = |field| json!({ "schema": OUTER.replace("\"R\"", &record(&[field])) });
    for path in ["POST /subjects/outer", "POST /subjects/outer/versions"] {
        let found = registry.must(path, &whole("x"));
        assert_eq!((&found["id"], &found["references"]), (&json!(2), &references));
    }
    assert_eq!(registry.code("POST /subjects/outer", &whole("y")), 40403);
}

#[test]
fn the_order_of_avro_properties_and_aliases_makes_no_version_but_a_doc_does() {
    let mut registry = Registry::default();
    for (members, version) in [
        (r#""aliases":["A","B"],"x":1,"y":{"p":1,"q":2}"#, 1),
        (r#""y":{"q":2,"p":1},"x":1,"aliases":["B","A"]"#, 1),
        (r#""aliases":["A","B"],"x":1,"y":{"p":1,"q":2},"doc":"new""#, 2),
    ] {
        let schema = format!(r#"{{"type":"record","name":"R","fields":[],{members}}}"#);
        assert_eq!(registry.register("a", &schema).1["version"], version, "{members}");
    }
}

#[test]
fn metadata_is_inherited_and_need_not_be_sent_again() {
    let mut registry = Registry::default();
    let with = |field, metadata: Value| json!({ "schema": record(&[field]), "metadata": metadata });
    for (body, version) in [
        (with("x", Value::Null), 1),
        (with("y", json!({ "properties": { "a": "1", "b": "2" } })), 2),
        (with("y", json!({ "tags": {}, "properties": { "b": 2, "a": "1" } })), 2),
        (with("y", Value::Null), 2),
        (with("x", Value::Null), 1),
        (with("z", Value::Null), 3),
    ] {
        assert_eq!(registry.must("POST /subjects/a/versions", &body)["version"], version, "{body}");
        assert_eq!(registry.must("POST /subjects/a", &body)["version"], version, "{body}");
    }
    assert_eq!(registry.get("/subjects/a/metadata?key=b&value=2").1["version"], 3);
    registry.must("PUT /config/b", &json!({ "defaultMetadata": { "properties": { "team": "t" } } }));
    for path in ["POST /subjects/b/versions", "POST /subjects/b/versions", "POST /subjects/b"] {
        let found = registry.must(path, &with("x", Value::Null));
        assert_eq!((&found["version"], &found["metadata"]["properties"]["team"]), (&json!(1), &json!("t")));
    }
}

#[test]
fn a_version_in_the_request_registers_a_schema_again() {
    let mut registry = Registry::default();
    registry.register("a", &record(&["x"]));
    registry.register("a", &record(&["y"]));
    let body = |field, version: i32| json!({ "schema": record(&[field]), "version": version });
    for (field, requested, version) in
        [("y", -1, 2), ("x", 1, 1), ("x", -1, 3), ("x", -1, 3), ("x", 4, 4), ("z", 5, 5), ("z", 5, 5)]
    {
        assert_eq!(registry.must("POST /subjects/a/versions", &body(field, requested))["version"], version);
    }
    assert_eq!(registry.code("POST /subjects/a/versions", &body("w", 9)), 42201);
    for version in ["2", "4"] {
        let schema = registry.get(&format!("/subjects/a/versions/{version}/schema")).1;
        let body =
            json!({ "schema": schema, "metadata": { "properties": { "confluent:version": version } } });
        assert_eq!(registry.must("POST /subjects/a", &body)["version"].to_string(), version);
    }
}

#[test]
fn responses_have_the_location_and_time_of_a_schema() {
    let mut registry = Registry::default();
    registry.register("a", "\"int\"");
    registry.register("b", "\"int\"");
    registry.register(":.eu:c", "\"long\"");
    let mut expected = json!({
        "subject": "b", "version": 1, "guid": "ef524ea1-b91e-7317-3d93-8ade36c1db32", "ts": TIMESTAMP_MS,
        "deleted": false, "schemaType": "AVRO", "schema": "\"int\"",
    });
    assert_eq!(registry.get("/schemas/ids/1?subject=b").1, expected);
    expected["id"] = json!(1);
    assert_eq!(registry.get("/subjects/b/versions/LATEST").1, expected);
    assert_eq!(registry.get("/schemas/ids/1?subject=c").1["subject"], ":.eu:c");
    assert_eq!(registry.must("POST /subjects/c", &json!({ "schema": "\"long\"" }))["subject"], ":.eu:c");
    assert_eq!(registry.get("/contexts?contextPrefix=.e").1, json!([".eu"]));
    registry.register("a", "\"long\"");
    registry.delete("/subjects/a/versions/1");
    assert_eq!(registry.get("/subjects/a/versions?deletedAsNegative=true").1, json!([-1, 2]));
}

#[test]
fn metadata_and_rules_of_the_wrong_type_are_rejected_but_stored_ones_load() {
    for (key, part) in [
        ("metadata", json!("owner=me")),
        ("metadata", json!({ "properties": ["a"] })),
        ("metadata", json!({ "properties": { "a": {} } })),
        ("metadata", json!({ "tags": { "a": "PII" } })),
        ("metadata", json!({ "sensitive": "a" })),
        ("ruleSet", json!([])),
        ("ruleSet", json!({ "domainRules": {} })),
        ("ruleSet", json!({ "domainRules": [{ "name": "r", "type": "CEL", "params": ["a"] }] })),
    ] {
        let mut registry = Registry::default();
        let body = json!({ "id": 1, "schema": "\"int\"", key: part });
        assert_eq!(registry.code("POST /subjects/a/versions", &body), 400, "{body}");
        registry
            .apply(br#"{"keytype":"SCHEMA","subject":"a","version":1}"#, Some(body.to_string().as_bytes()));
        assert_eq!(registry.get("/schemas/ids/1").0, 200);
        assert_eq!(registry.code("POST /subjects/a/versions/1/tags", &json!({ key: part })), 400, "{body}");
    }
    let config = json!({ "defaultMetadata": { "tags": { "a": "PII" } } });
    assert_eq!(Registry::default().code("PUT /config", &config), 400);
}
