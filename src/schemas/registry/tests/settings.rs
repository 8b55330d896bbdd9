//! Each setting and mode has its effect, or the response says that it has none.

use serde_json::{Value, json};

use super::{Registry, record};

#[test]
fn null_clears_a_setting_or_a_mode() {
    let mut registry = Registry::default();
    registry.must("PUT /config", &json!({ "compatibility": "FULL" }));
    registry.must("PUT /config/a", &json!({ "compatibility": "none", "normalize": "true", "alias": "b" }));
    let response = registry.must("PUT /config/a", &json!({ "compatibility": null, "alias": null }));
    assert_eq!(response, json!({ "normalize": true }));
    for path in ["/config/a", "/config/a?defaultToGlobal=true"] {
        assert_eq!(
            registry.restarted().get(path).1,
            json!({ "normalize": true, "compatibilityLevel": "FULL" })
        );
    }
    registry.must("PUT /mode/a", &json!({ "mode": "READONLY" }));
    registry.must("PUT /mode/a", &json!({ "mode": null }));
    assert_eq!(registry.get("/mode/a").0, 40409);
}

#[test]
fn a_setting_without_effect_is_reported() {
    for (name, value, is_stored) in [
        ("compatability", json!("NONE"), false),
        ("normalize", json!("yes"), false),
        ("compatibilityPolicy", json!("LOOSE"), false),
        ("defaultMetadata", json!([]), false),
        ("alias", json!("a"), true),
        ("validateRules", json!(true), true),
    ] {
        let mut registry = Registry::default();
        let response = registry.must("PUT /config", &json!({ name: value }));
        assert!(response["warnings"][0].as_str().unwrap().starts_with(&format!("{name:?} has no effect")));
        assert_eq!(registry.get("/config").1.get(name).is_some(), is_stored, "{name}");
    }
}

#[test]
fn the_global_context_applies_where_nothing_else_is_set() {
    let mut registry = Registry::default();
    registry.must("PUT /config/:.__GLOBAL:", &json!({ "compatibility": "NONE" }));
    registry.must("PUT /config/:.strict:", &json!({ "compatibility": "FULL" }));
    for (subject, code) in [("a", 200), (":.c:a", 200), (":.strict:a", 409)] {
        registry.register(subject, "\"int\"");
        assert_eq!(registry.register(subject, "\"string\"").0, code, "{subject}");
    }
    registry.must("PUT /mode/:.__GLOBAL:", &json!({ "mode": "READONLY" }));
    registry.must("PUT /mode/:.c:", &json!({ "mode": "READWRITE" }));
    assert_eq!(["a", ":.c:a"].map(|subject| registry.register(subject, "\"long\"").0), [42205, 200]);
}

#[test]
fn a_recursive_deletion_clears_the_modes_of_one_context() {
    let mut registry = Registry::default();
    let subjects = [":.c:a", ":.c:b", ":.cc:a", "a"];
    for subject in subjects {
        registry.must(&format!("PUT /mode/{subject}"), &json!({ "mode": "READONLY" }));
    }
    assert_eq!([registry.delete("/mode/:.c:"), registry.delete("/mode/:.c:?recursive=true")], [40401, 200]);
    assert_eq!(subjects.map(|subject| registry.get(&format!("/mode/{subject}")).0), [40409, 40409, 200, 200]);
}

#[test]
fn a_schema_that_the_subject_has_is_returned_in_every_mode() {
    for (mode, config) in [
        ("READONLY", json!({})),
        ("IMPORT", json!({})),
        ("READONLY_OVERRIDE", json!({ "defaultMetadata": { "properties": { "a": "b" } } })),
    ] {
        let mut registry = Registry::default();
        registry.must("PUT /config", &config);
        let first = registry.register("a", &record(&["x"]));
        registry.must("PUT /mode?force=true", &json!({ "mode": mode }));
        assert_eq!(registry.register("a", &record(&["x"])), first, "{mode}");
        assert_eq!(registry.register("a", &record(&["y"])).0, 42205, "{mode}");
    }
}

#[test]
fn an_import_can_add_a_schema_as_a_further_version_but_cannot_change_it() {
    let mut registry = Registry::default();
    registry.must("PUT /mode", &json!({ "mode": "IMPORT" }));
    for version in [1, 3, 1] {
        let body = json!({ "schema": "\"int\"", "id": 5, "version": version });
        assert_eq!(registry.must("POST /subjects/a/versions", &body)["version"], version);
    }
    assert_eq!(registry.get("/subjects/a/versions").1, json!([1, 3]));
    let other = json!({ "schema": "\"int\"", "id": 5, "metadata": { "properties": { "a": "b" } } });
    assert_eq!(registry.code("POST /subjects/b/versions", &other), 42205);
}

#[test]
fn validation_of_new_schemas_can_be_turned_off() {
    let mut registry = Registry::default();
    let schema = r#"{"type":"record","name":"R","namespace":"pg-1.shop","fields":[]}"#;
    assert_eq!(registry.register("a", schema).0, 42201);
    registry.must("PUT /config", &json!({ "validateNewSchemas": false }));
    assert_eq!(registry.register("a", schema).0, 200);
    registry.must("PUT /config", &json!({ "validateNewSchemas": null }));
    assert_eq!([registry.register("a", schema).0, registry.register("b", schema).0], [200, 42201]);
    registry.must("PUT /mode/b", &json!({ "mode": "IMPORT" }));
    registry.must("POST /subjects/b/versions", &json!({ "schema": schema, "id": 1 }));
}

#[test]
fn the_lenient_policy_allows_a_new_property_in_an_open_object() {
    let mut registry = Registry::default();
    let body = |properties: Value| json!({ "schemaType": "JSON", "schema": json!({ "type": "object", "properties": properties }).to_string() });
    registry.must("POST /subjects/a/versions", &body(json!({})));
    for (policy, code) in [("STRICT", 409), ("LENIENT", 200)] {
        registry.must("PUT /config/a", &json!({ "compatibilityPolicy": policy }));
        assert_eq!(
            registry.code("POST /subjects/a/versions", &body(json!({ "n": { "type": "string" } }))),
            code
        );
    }
}

#[test]
fn a_verbose_check_reports_an_invalid_schema_as_incompatible() {
    let mut registry = Registry::default();
    let body = json!({ "schema": "{" });
    let path = "POST /compatibility/subjects/a/versions";
    assert_eq!([registry.code(path, &body), registry.code(&format!("{path}/1"), &body)], [42201, 40402]);
    assert_eq!(registry.must(&format!("{path}?verbose=true"), &body)["is_compatible"], false);
}
