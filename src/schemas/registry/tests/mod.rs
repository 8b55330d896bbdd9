//! Scenarios of the API: each request meets the state that the records of those before it have made.

mod identity;
mod references;
mod settings;
mod tags;

use serde_json::{Value, json};

use super::{Method, Request, State};

const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// A registry in memory, with its topic as compaction leaves it.
#[derive(Default)]
struct Registry {
    state: State,
    topic: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Registry {
    fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.state.apply(key, value, TIMESTAMP_MS);
        self.topic.retain(|(other, _)| other != key);
        self.topic.extend(value.map(|value| (key.to_vec(), value.to_vec())));
    }

    fn restarted(&self) -> Self {
        let mut restarted = Self::default();
        self.topic.iter().for_each(|(key, value)| restarted.apply(key, Some(value)));
        restarted
    }

    /// The answer to a request that must succeed.
    #[track_caller]
    fn must(&mut self, line: &str, body: &Value) -> Value {
        let (code, response) = self.request(line, body);
        assert_eq!(code, 200, "{line} {body}: {response}");
        response
    }

    fn delete(&mut self, path: &str) -> u32 {
        self.code(&format!("DELETE {path}"), &Value::Null)
    }

    /// The status or error code, and the answer.
    fn request(&mut self, line: &str, body: &Value) -> (u32, Value) {
        let (method, target) = line.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let request = Request { method: Method::of_name(method).unwrap(), path, query, body: &body };
        match self.state.decide(&request) {
            Ok(decision) => {
                assert!(decision.records.is_empty() || request.is_writing(), "{line} writes");
                for record in &decision.records {
                    let value = record.value.as_ref().map(|value| value.to_string().into_bytes());
                    self.apply(&record.key.bytes(), value.as_deref());
                }
                (200, decision.response)
            }
            Err(rejection) => (rejection.code, rejection.body()),
        }
    }

    fn get(&mut self, path: &str) -> (u32, Value) {
        self.request(&format!("GET {path}"), &Value::Null)
    }

    fn code(&mut self, line: &str, body: &Value) -> u32 {
        self.request(line, body).0
    }

    fn register(&mut self, subject: &str, schema: &str) -> (u32, Value) {
        self.request(&format!("POST /subjects/{subject}/versions"), &json!({ "schema": schema }))
    }
}

fn record(fields: &[&str]) -> String {
    let fields: Vec<_> =
        fields.iter().map(|name| json!({"name": name, "type": "int", "default": 0})).collect();
    json!({"type": "record", "name": "R", "fields": fields}).to_string()
}

#[test]
fn a_schema_has_one_id_wherever_it_is_registered() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", &record(&["x"])).1["id"], 1);
    assert_eq!(registry.register("a", &record(&["x", "y"])).1["id"], 2);
    assert_eq!(registry.register("b", &record(&["x"])).1["id"], 1);
    // Again, in other words: no new version.
    let same = format!(" {} ", record(&["x", "y"]));
    assert_eq!(registry.register("a", &same).1["id"], 2);
    assert_eq!(registry.get("/subjects/a/versions").1, json!([1, 2]));
    assert_eq!(
        registry.get("/schemas/ids/1/versions").1,
        json!([{"subject":"a","version":1},{"subject":"b","version":1}])
    );
    assert_eq!(registry.get("/subjects/a/versions/latest").1["version"], 2);
    let found = registry.request("POST /subjects/b", &json!({"schema": record(&["x"])}));
    assert_eq!((found.0, &found.1["version"]), (200, &json!(1)));
    assert_eq!(registry.code("POST /subjects/b", &json!({"schema": record(&["z"])})), 40403);
}

#[test]
fn deletion_has_two_steps_and_keeps_referenced_schemas() {
    let mut registry = Registry::default();
    registry.register("a", &record(&["x"]));
    let reference = json!([{"name": "R", "subject": "a", "version": 1}]);
    let body = json!({"schema": r#"{"type":"array","items":"R"}"#, "references": reference});
    assert_eq!(registry.code("POST /subjects/b/versions", &body), 200);
    assert_eq!(registry.get("/subjects/a/versions/1/referencedby").1, json!([2]));
    assert_eq!(registry.code("DELETE /subjects/a", &Value::Null), 42206);
    assert_eq!(registry.code("DELETE /subjects/b?permanent=true", &Value::Null), 40405);
    assert_eq!(registry.request("DELETE /subjects/b", &Value::Null).1, json!([1]));
    assert_eq!(registry.code("DELETE /subjects/b", &Value::Null), 40404);
    assert_eq!(registry.get("/subjects").1, json!(["a"]));
    assert_eq!(registry.get("/subjects?deleted=true").1, json!(["a", "b"]));
    // Records can still be read.
    assert_eq!(registry.get("/schemas/ids/2").0, 200);
    assert_eq!(registry.code("DELETE /subjects/b?permanent=true", &Value::Null), 200);
    assert_eq!(registry.get("/schemas/ids/2").0, 40403);
    assert_eq!(registry.code("DELETE /subjects/a/versions/1", &Value::Null), 200);
    assert_eq!(registry.code("DELETE /subjects/a/versions/1", &Value::Null), 40406);
    // Registered once more, it has its id again, and the next version.
    let again = registry.register("a", &record(&["x"])).1;
    assert_eq!((&again["id"], &again["version"]), (&json!(1), &json!(2)));
}

#[test]
fn levels_hold_for_a_subject_its_context_or_all() {
    let mut registry = Registry::default();
    registry.register("a", r#"{"type":"record","name":"R","fields":[{"name":"x","type":"int"}]}"#);
    let wider = json!({"schema": r#"{"type":"record","name":"R","fields":[{"name":"x","type":"long"}]}"#});
    assert_eq!(
        registry.request("POST /compatibility/subjects/a/versions/latest", &wider).1,
        json!({"is_compatible": true})
    );
    assert_eq!(registry.code("PUT /config", &json!({"compatibility": "forward"})), 200);
    assert_eq!(registry.get("/config").1, json!({"compatibilityLevel": "FORWARD"}));
    assert_eq!(registry.code("POST /subjects/a/versions", &wider), 409);
    assert_eq!(registry.get("/config/a").0, 40408);
    assert_eq!(registry.get("/config/a?defaultToGlobal=true").1["compatibilityLevel"], "FORWARD");
    assert_eq!(registry.code("PUT /config/a", &json!({"compatibility": "NONE"})), 200);
    assert_eq!(registry.code("POST /subjects/a/versions", &wider), 200);
    assert_eq!(registry.code("PUT /config/a", &json!({"compatibility": "SOME"})), 42203);
    let verbose = json!({"schema": "\"string\""});
    registry.code("DELETE /config/a", &Value::Null);
    let (_, response) =
        registry.request("POST /compatibility/subjects/a/versions/latest?verbose=true", &verbose);
    assert!(response["messages"][0].as_str().unwrap().contains("TYPE_MISMATCH"), "{response}");
}

#[test]
fn contexts_count_ids_by_themselves() {
    let mut registry = Registry::default();
    registry.register("a", &record(&["x"]));
    registry.register("a", &record(&["x", "y"]));
    assert_eq!(registry.register(":.eu:a", &record(&["z"])).1["id"], 1);
    assert_eq!(registry.get("/contexts").1, json!([".", ".eu"]));
    assert_eq!(registry.get("/subjects").1, json!([":.eu:a", "a"]));
    assert_eq!(registry.get("/subjects?subjectPrefix=:.eu:").1, json!([":.eu:a"]));
    let of_context = registry.get("/schemas/ids/1?subject=:.eu:a").1;
    assert!(of_context["schema"].as_str().unwrap().contains("\"z\""), "{of_context}");
    assert_eq!(registry.code("DELETE /contexts/.eu", &Value::Null), 42211);
}

#[test]
fn modes_decide_who_may_write_and_with_which_id() {
    let mut registry = Registry::default();
    registry.register("a", &record(&["x"]));
    let import = json!({"schema": record(&["i"]), "id": 77, "version": 5});
    assert_eq!(registry.code("POST /subjects/b/versions", &import), 42205);
    assert_eq!(registry.code("PUT /mode", &json!({"mode": "IMPORT"})), 42205);
    assert_eq!(registry.code("PUT /mode/b", &json!({"mode": "IMPORT"})), 200);
    let imported = registry.request("POST /subjects/b/versions", &import).1;
    assert_eq!((&imported["id"], &imported["version"]), (&json!(77), &json!(5)));
    assert_eq!(registry.register("c", &record(&["c"])).1["id"], 78);
    assert_eq!(registry.code("PUT /mode", &json!({"mode": "READONLY"})), 200);
    assert_eq!(registry.register("c", &record(&["d"])).0, 42205);
    assert_eq!(registry.get("/mode/a").0, 40409);
    assert_eq!(registry.code("PUT /mode", &json!({"mode": "ASLEEP"})), 42204);
}

#[test]
fn invalid_requests_are_rejected_with_the_errors_that_clients_expect() {
    let mut registry = Registry::default();
    registry.register("a", &record(&["x"]));
    for (line, body, code) in [
        ("GET /subjects/b/versions", Value::Null, 40401),
        ("GET /subjects/a/versions/9", Value::Null, 40402),
        ("GET /subjects/a/versions/0", Value::Null, 42202),
        ("GET /schemas/ids/9", Value::Null, 40403),
        ("GET /nothing", Value::Null, 404),
        ("POST /subjects/a/versions", json!({"schema": "{"}), 42201),
        ("POST /subjects/n/versions", json!({"schema": ""}), 42201),
        ("POST /subjects/a/versions", json!({"schema": "\"int\"", "schemaType": "XML"}), 42201),
        ("POST /subjects/a/versions", json!([1]), 400),
        ("POST /subjects/a%0Ab/versions", json!({"schema": "\"int\""}), 42208),
        ("PUT /subjects/a", Value::Null, 405),
    ] {
        assert_eq!(registry.code(line, &body), code, "{line} {body}");
    }
    let strange = "%3F%23%20%2F%C3%A4+%25";
    assert_eq!(registry.register(strange, "\"int\"").0, 200);
    assert_eq!(registry.get(&format!("/subjects/{strange}/versions/1")).1["subject"], "?# /ä+%");
}

/// A record with a field of the type that [`record`] declares.
const OUTER: &str = r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#;

#[test]
fn a_context_in_the_url_holds_for_subjects_ids_settings_and_references() {
    let mut registry = Registry::default();
    registry.register("inner", "\"string\"");
    assert_eq!(
        registry.code("POST /contexts/.c/subjects/inner/versions", &json!({ "schema": record(&[]) })),
        200
    );
    let outer = json!({ "schema": OUTER, "references": [{ "name": "R", "subject": "inner", "version": 1 }] });
    assert_eq!(registry.code("POST /contexts/c/subjects/outer/versions", &outer), 200);
    assert_eq!(registry.get("/contexts/.c/subjects").1, json!([":.c:inner", ":.c:outer"]));
    assert_eq!(registry.get("/contexts/.c/schemas/ids/1/schema").1, record(&[]));
    assert_eq!(registry.code("DELETE /subjects/:.c:inner", &Value::Null), 42206);
    assert_eq!(registry.code("DELETE /subjects/inner", &Value::Null), 200);
    registry.request("PUT /contexts/.c/config", &json!({ "compatibility": "NONE" }));
    assert_eq!(registry.get("/config/:.c:").1["compatibilityLevel"], "NONE");
    assert_eq!(registry.get("/config").1["compatibilityLevel"], "BACKWARD");
}

#[test]
fn an_alias_stands_for_its_subject() {
    let mut registry = Registry::default();
    registry.register("real", &record(&[]));
    registry.request("PUT /config/other", &json!({ "alias": "real" }));
    assert_eq!(registry.register("other", &record(&["x"])).1["version"], 2);
    assert_eq!(registry.get("/subjects/other/versions/1").1["subject"], "real");
    assert_eq!(registry.get("/schemas?subjectPrefix=oth&aliases=true").1[0]["aliases"], json!(["other"]));
}

#[test]
fn a_schema_that_another_registry_wrote_keeps_its_id_and_guid() {
    let mut registry = Registry::default();
    let text = "syntax = \"proto3\";\n\n// As another printer has it.\nmessage M { int32 a = 1; }\n";
    let value =
        json!({ "id": 7, "md5": "q6urq6urq6urq6urq6urqw==", "schemaType": "PROTOBUF", "schema": text });
    let key = super::Key::Schema { subject: "a".into(), version: 1 };
    registry.apply(&key.bytes(), Some(value.to_string().as_bytes()));
    let body = json!({ "schemaType": "PROTOBUF", "schema": text });
    let guid = "abababab-abab-abab-abab-abababababab";
    assert_eq!(registry.request("POST /subjects/a", &body).1["id"], 7);
    assert_eq!(
        registry.request("POST /subjects/a/versions", &body).1,
        json!({ "id": 7, "version": 1, "guid": guid, "schemaType": "PROTOBUF", "schema": text })
    );
    registry.request("DELETE /subjects/a/versions/1", &Value::Null);
    assert_eq!(registry.get(&format!("/schemas/guids/{guid}")).1["schema"], text);
}

#[test]
fn whether_a_request_writes_does_not_depend_on_names_or_their_coding() {
    let writes = |path| Request { method: Method::Post, path, query: "", body: &[] }.is_writing();
    assert!(writes("/subjects/a/%76ersions") && writes("/contexts/.c/subjects/a/versions/"));
    assert!(!writes("/subjects/versions-value") && !writes("/compatibility/subjects/a/versions"));
}

#[test]
fn an_import_neither_replaces_a_version_nor_makes_ids_wrap() {
    let mut registry = Registry::default();
    registry.request("PUT /mode/a", &json!({ "mode": "IMPORT" }));
    let imported = |id: i32, field| json!({ "schema": record(&[field]), "id": id, "version": 1 });
    assert_eq!(registry.code("POST /subjects/a/versions", &imported(i32::MAX, "x")), 200);
    assert_eq!(registry.code("POST /subjects/a/versions", &imported(5, "y")), 42207);
    assert_eq!(registry.register("b", &record(&[])).0, 42205);
}

#[test]
fn rules_and_reserved_names_are_checked() {
    let mut registry = Registry::default();
    let rule = json!({ "name": "r", "type": "CEL", "mode": "WRITE" });
    for (rules, code) in [
        (json!({ "domainRules": [rule, rule] }), 42210),
        (json!({ "migrationRules": [rule] }), 42210),
        (json!({ "domainRules": [rule] }), 200),
    ] {
        assert_eq!(
            registry.code("POST /subjects/a/versions", &json!({ "schema": record(&[]), "ruleSet": rules })),
            code
        );
    }
    registry.request("PUT /config", &json!({ "validateFields": true }));
    for (field, reserved, code) in [("x", "y, z", 200), ("y", "y, z", 409), ("w", "y", 409)] {
        let body = json!({ "schema": record(&[field]), "metadata": { "properties": { "confluent:reserved": reserved } } });
        assert_eq!(registry.code("POST /subjects/b/versions", &body), code, "{field}");
    }
    assert_eq!(registry.get("/schemas?ruleType=CEL").1.as_array().unwrap().len(), 1);
}

#[test]
fn apicurios_artifacts_are_subjects() {
    let mut registry = Registry::default();
    registry.register("inner", &record(&[]));
    let references = json!([{ "groupId": "default", "artifactId": "inner", "version": "1", "name": "R" }]);
    let content = json!({ "content": OUTER, "references": references });
    let body = json!({ "artifactId": "a", "artifactType": "AVRO", "firstVersion": { "content": content } });
    let version = registry.request("POST /apis/registry/v3/groups/g/artifacts", &body).1["version"].take();
    assert_eq!(version["contentId"], registry.get("/subjects/g:a/versions/1").1["id"]);
    assert_eq!(registry.code("POST /apis/registry/v3/groups/g/artifacts", &body), 409);
    assert_eq!(registry.get("/apis/registry/v3/groups/g/artifacts/a/versions/branch%3Dlatest").1, version);
    assert_eq!(registry.get("/apis/registry/v3/ids/contentIds/2/references").1, references);
    let search = "POST /apis/registry/v3/search/versions?groupId=g&artifactId=a";
    assert_eq!(registry.request(search, &OUTER.parse().unwrap()).1["versions"], json!([version]));
    assert_eq!(registry.request(search, &json!("int")).1["count"], 0);
}
