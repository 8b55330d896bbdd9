//! A schema that can be fetched by its id keeps all that it refers to.

use serde_json::{Value, json};

use super::{OUTER, Registry, record};

fn outer(subject: &str) -> Value {
    json!({ "schema": OUTER, "references": [{ "name": "R", "subject": subject, "version": 1 }] })
}

/// `outer` refers to `inner`, and both are soft-deleted.
fn with_deleted_pair() -> Registry {
    let mut registry = Registry::default();
    registry.register("inner", &record(&["x"]));
    registry.must("POST /subjects/outer/versions", &outer("inner"));
    assert_eq!([registry.delete("/subjects/outer"), registry.delete("/subjects/inner")], [200; 2]);
    registry
}

#[test]
fn a_soft_deleted_schema_keeps_its_references() {
    let mut registry = with_deleted_pair();
    assert_eq!(registry.delete("/subjects/inner?permanent=true"), 42206);
    assert_eq!(registry.delete("/subjects/inner/versions/1?permanent=true"), 42206);
    assert_eq!(registry.code("PUT /mode/inner", &json!({ "mode": "IMPORT" })), 42206);
    assert_eq!(registry.register("inner", &record(&["x"])).1["version"], 2);
    registry.must("PUT /mode/inner?force=true", &json!({ "mode": "IMPORT" }));
    let replacement = json!({ "schema": "\"int\"", "id": 9, "version": 1 });
    assert_eq!(registry.code("POST /subjects/inner/versions", &replacement), 42206);

    let mut registry = registry.restarted();
    assert_eq!(
        registry.get("/schemas/ids/2/schema?format=resolved").1,
        OUTER.replace("\"R\"", &record(&["x"]))
    );
    assert_eq!(registry.get("/subjects/inner/versions/1/referencedby").1, json!([]));
    assert_eq!(registry.get("/subjects/inner/versions/1/referencedby?deleted=true").1, json!([2]));
    assert_eq!(registry.delete("/subjects/outer?permanent=true"), 200);
    assert_eq!(registry.delete("/subjects/inner/versions/1?permanent=true"), 200);
}

#[test]
fn a_new_schema_cannot_refer_to_a_deleted_version() {
    let mut registry = with_deleted_pair();
    assert_eq!(registry.code("POST /subjects/other/versions", &outer("inner")), 42201);
    assert_eq!(registry.must("POST /subjects/outer?deleted=true", &outer("inner"))["id"], 2);
}

#[test]
fn versions_that_refer_only_to_each_other_are_deleted_together() {
    let mut registry = Registry::default();
    registry.must("PUT /config", &json!({ "compatibility": "NONE" }));
    registry.register("a", &record(&[]));
    registry.must("POST /subjects/a/versions", &outer("a"));
    assert_eq!(registry.delete("/subjects/a/versions/1"), 42206);
    assert_eq!([registry.delete("/subjects/a"), registry.delete("/subjects/a?permanent=true")], [200; 2]);
    assert_eq!(with_deleted_pair().code("PUT /mode", &json!({ "mode": "IMPORT" })), 200);
}

#[test]
fn a_new_subject_cannot_hide_one_that_its_context_refers_to() {
    let mut registry = Registry::default();
    registry.register("inner", &record(&["x"]));
    registry.must("POST /subjects/:.c:outer/versions", &outer("inner"));
    assert_eq!(registry.register(":.c:inner", &record(&["y"])).0, 42206);
    assert_eq!(registry.register(":.d:inner", &record(&["y"])).0, 200);
    registry.must("POST /subjects/:.d:outer/versions", &outer("inner"));
    for (context, subject) in [(":.c:", "inner"), (":.d:", ":.d:inner")] {
        let found = registry.get(&format!("/subjects/{context}outer/versions/1?referenceFormat=qualified")).1;
        assert_eq!(found["references"][0]["subject"], subject);
    }
}

#[test]
fn one_subject_can_be_referenced_under_two_names() {
    let both = json!({ "properties": { "a": { "$ref": "one" }, "b": { "$ref": "two" } } }).to_string();
    let references = ["one", "two"].map(|name| json!({ "name": name, "subject": "inner", "version": 1 }));
    for (kind, inner, outer) in [("JSON", r#"{"type":"string"}"#, &*both), ("AVRO", &record(&[]), OUTER)] {
        let mut registry = Registry::default();
        registry.must("POST /subjects/inner/versions", &json!({ "schemaType": kind, "schema": inner }));
        let body = json!({ "schemaType": kind, "schema": outer, "references": references });
        assert_eq!(registry.must("POST /subjects/outer/versions", &body)["references"], json!(references));
    }
}

#[test]
fn a_deleted_version_can_be_referred_to_once_its_schema_is_registered_again() {
    let mut registry = with_deleted_pair();
    assert_eq!(registry.code("POST /subjects/outer/versions", &outer("inner")), 42201);
    registry.register("inner", &record(&["x"]));
    assert_eq!(registry.must("POST /subjects/outer/versions", &outer("inner"))["id"], 2);
    assert_eq!(registry.delete("/subjects/inner/versions/1?permanent=true"), 42206);
}
