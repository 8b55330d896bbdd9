//! Tags are added, removed, listed and handed on to the next version, in all three schema types.

use serde_json::{Value, json};

use super::Registry;

const AVRO: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"lines","type":["null",{"type":"array","items":{"type":"record","name":"Line","fields":[{"name":"price","type":"long","default":9007199254740993}]}}]}]}"#;
const JSON: &str = r#"{"type":"object","properties":{"a.b":{"oneOf":[{"type":"string"},{"type":"array","items":{"type":["object","null"],"properties":{"price":{"maximum":0.10}}}}]}}}"#;
const PROTOBUF: &str = "syntax = \"proto3\";\npackage shop;\n\nmessage Order {\n  message Line {\n    int64 price = 1;\n  }\n}\n";

/// The type, a schema, and the paths of a record and a field in it.
const SCHEMAS: [(&str, &str, &str, &str); 3] = [
    ("AVRO", AVRO, "shop.Order", "shop.Line.price"),
    ("JSON", JSON, "object", "object.a.b.oneof.0.array.anyof.1.object.price"),
    ("PROTOBUF", PROTOBUF, "Order", "Order.Line.price"),
];

fn tagged(path: &str, kind: &str, tags: &[&str]) -> Value {
    json!({ "schemaEntity": { "entityPath": path, "entityType": kind }, "tags": tags })
}

fn found(registry: &mut Registry, tag: &str) -> Value {
    registry.get(&format!("/subjects/a/versions/latest?findTags={tag}")).1["schemaTags"].take()
}

#[test]
fn adding_and_removing_tags_makes_versions_and_changes_nothing_else() {
    for (kind, schema, record, field) in SCHEMAS {
        let mut registry = Registry::default();
        let first =
            registry.must("POST /subjects/a/versions", &json!({ "schemaType": kind, "schema": schema }));
        let all =
            json!([tagged(record, "sr_record", &["OWNED"]), tagged(field, "sr_field", &["PII", "MONEY"])]);
        let response = registry.must("POST /subjects/a/versions/1/tags", &json!({ "tagsToAdd": all }));
        assert_eq!(response["metadata"]["properties"]["confluent:version"], "2", "{kind}");
        assert_eq!(found(&mut registry, "*"), all, "{kind}");
        assert_eq!(found(&mut registry, "PII"), json!([all[1]]), "{kind}");
        let body = json!({ "tagsToRemove": all, "newVersion": 3 });
        let response = registry.must("POST /subjects/a/versions/latest/tags", &body);
        assert_eq!((&response["version"], &response["schema"]), (&json!(3), &first["schema"]), "{kind}");
    }
}

#[test]
fn a_registration_adds_tags_and_takes_over_those_of_fields_that_remain() {
    for (kind, schema, record, field) in SCHEMAS {
        let mut registry = Registry::default();
        registry.must("PUT /config", &json!({ "compatibility": "NONE" }));
        let all = json!([tagged(record, "sr_record", &["OWNED"]), tagged(field, "sr_field", &["PII"])]);
        let body = json!({ "schemaType": kind, "schema": schema, "schemaTagsToAdd": all });
        registry.must("POST /subjects/a/versions", &body);
        let renamed = schema.replace("price", "cost");
        let body = json!({ "schemaType": kind, "schema": renamed, "propagateSchemaTags": true });
        assert_eq!(registry.must("POST /subjects/a/versions", &body)["version"], 2, "{kind}");
        assert_eq!(found(&mut registry, "*"), json!([all[0]]), "{kind}");
    }
}

#[test]
fn a_path_that_leads_nowhere_is_rejected() {
    for (kind, schema, _, field) in SCHEMAS {
        let mut registry = Registry::default();
        registry.must("POST /subjects/a/versions", &json!({ "schemaType": kind, "schema": schema }));
        let long = "a.".repeat(1_000);
        for path in ["", ".", "price", &format!("{field}.x"), "object.a.b.oneof.9.object.x", &long] {
            let body = json!({ "tagsToAdd": [tagged(path, "sr_field", &["PII"])] });
            assert_eq!(registry.code("POST /subjects/a/versions/1/tags", &body), 42201, "{kind} {path}");
        }
        for body in [json!({ "tagsToAdd": [{}] }), json!({ "tagsToRemove": 1 }), json!({ "newVersion": 1 })] {
            assert_eq!(registry.code("POST /subjects/a/versions/1/tags", &body), 42201, "{kind} {body}");
        }
    }
}

#[test]
fn rules_are_merged_and_removed_by_name() {
    let mut registry = Registry::default();
    let rules = |names: &[&str]| json!({ "domainRules": names.iter().map(|name| json!({ "name": name, "type": "CEL" })).collect::<Value>() });
    registry
        .must("POST /subjects/a/versions", &json!({ "schema": AVRO, "ruleSet": rules(&["a", "b", "c"]) }));
    let mut body = json!({ "rulesToMerge": rules(&["a", "d"]), "rulesToRemove": ["c"] });
    let response = registry.must("POST /subjects/a/versions/1/tags", &body);
    let names: Vec<_> =
        response["ruleSet"]["domainRules"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["b", "a", "d"]);
    body["ruleSet"] = rules(&[]);
    assert_eq!(registry.code("POST /subjects/a/versions/1/tags", &body), 42210);
}
