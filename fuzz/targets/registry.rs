//! The schema registry without its sockets: one request a line, as `METHOD PATH?QUERY BODY`, each on the state that the earlier ones
//! have left. A line with another first word is a record of `_schemas`, as `KEY VALUE`.
#![no_main]

use klamm_schemas::prefix;
use klamm_schemas::registry::{Method, Request, State};
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 4] = [
    (
        0,
        r#"POST /subjects/a%2Fb/versions {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"}
POST /subjects/c/versions?normalize=true {"schema":"[\"F\"]","references":[{"name":"F","subject":"a/b","version":-1}]}
POST /compatibility/subjects/c/versions/latest?verbose=true {"schema":"\"int\""}
GET /schemas/ids/2?format=resolved
GET /subjects/a%2Fb/versions/1/referencedby
DELETE /subjects/c
DELETE /subjects/c/versions/1?permanent=true"#,
    ),
    (
        0,
        r#"PUT /mode/:.x:s?force=true {"mode":"IMPORT"}
POST /contexts/.x/subjects/s/versions {"schema":"{}","schemaType":"JSON","id":7,"version":3,"metadata":{"properties":{"a":"b"}}}
PUT /config/t {"compatibility":"FULL_TRANSITIVE","alias":":.x:s","validateFields":true}
GET /subjects/t/metadata?key=a&value=b
GET /schemas?subjectPrefix=:*:&offset=0&limit=1&deleted=true
GET /contexts"#,
    ),
    (
        0,
        r#"POST /apis/registry/v3/groups/default/artifacts?ifExists=FIND_OR_CREATE_VERSION {"artifactId":"a","artifactType":"AVRO","firstVersion":{"content":{"content":"\"int\""}}}
GET /apis/registry/v3/ids/contentIds/1
GET /apis/registry/v3/groups/default/artifacts/a/versions/branch=latest"#,
    ),
    (
        0,
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schema":"\"int\"","deleted":false}
POST /subjects/s/versions {"schema":"\"long\""}
{"keytype":"DELETE_SUBJECT","subject":"s","magic":0} {"subject":"s","version":1}
GET /subjects?deleted=true"#,
    ),
];

fuzz_target!(init: klamm_fuzz::write_texts("registry", &SEEDS), |data: &[u8]| {
    let _ = (prefix::split(data), prefix::split_indexes(data));
    for before in [prefix::Before::Avro, prefix::Before::Protobuf, prefix::Before::ExactProtobuf] {
        assert!(prefix::readings(before, data).all(|reading| data.ends_with(reading.data)));
    }
    let Some(Ok(text)) = data.get(1..).map(str::from_utf8) else { return };
    let mut state = State::default();
    for line in text.lines() {
        let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
        let Some(method) = Method::of_name(first) else {
            state.apply(first.as_bytes(), Some(rest.as_bytes()), 0);
            continue;
        };
        let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = Request { method, path, query, body: body.as_bytes() };
        let Ok(decision) = state.decide(&request) else { continue };
        assert!(decision.records.is_empty() || request.is_writing(), "a request that only needs to read writes");
        for record in decision.records {
            state.apply(&record.key.bytes(), record.value.map(|value| value.to_string()).as_deref().map(str::as_bytes), 0);
        }
    }
});
