//! JSON Schemas, their comparison, and the check of records (see `schemas::run`).
#![no_main]

use klamm_fuzz::schemas;
use klamm_schemas::exact::Tape;
use klamm_schemas::{Kind, VALUE_DEPTH_MAX};
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 3] = [
    (
        1,
        concat!(
            r##"{"type":"object","properties":{"next":{"$ref":"#"},"n":{"$ref":"#/definitions/n"}},
        "patternProperties":{"^x":{"not":{"enum":[1]}}},"definitions":{"n":{"anyOf":[{"minimum":1},{"$ref":"#"}]}}}"##,
            "\0",
            r#"{"next":{"n":0,"x":1}}"#
        ),
    ),
    (
        1,
        concat!(
            r##"{"$schema":"https://json-schema.org/draft/2020-12/schema","$id":"https://example.org/a","$dynamicAnchor":"t",
        "prefixItems":[{"$dynamicRef":"#t"},{"$ref":"b#n"}],"unevaluatedItems":false,"$defs":{"b":{"$id":"b","$anchor":"n"}}}"##,
            "\0",
            "[[],1,2]"
        ),
    ),
    (
        1,
        concat!(
            r##"{"$schema":"https://json-schema.org/draft/2019-09/schema","$recursiveAnchor":true,
        "if":{"required":["a"]},"then":{"additionalProperties":{"$recursiveRef":"#"}}}"##,
            "\0",
            r#"{"a":{}}"#
        ),
    ),
];

fuzz_target!(init: schemas::write_seeds("json_schema", Kind::Json, &SEEDS), |data: &[u8]| {
    schemas::run(Kind::Json, data, |schema, record, _| {
        if let (Ok(Some(validator)), Ok(value)) = (schema.validator(), Tape::parse(record, VALUE_DEPTH_MAX)) {
            let _ = validator.check(value.root());
        }
    });
});
