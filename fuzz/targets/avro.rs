//! Avro schemas, their comparison, and their records (see `schemas::run`). What is written can be read.
#![no_main]

use klamm_fuzz::schemas;
use klamm_schemas::avro::decode::{Form, Options, decode};
use klamm_schemas::avro::encode::encode;
use klamm_schemas::exact::Tape;
use klamm_schemas::{Kind, Parsed, VALUE_DEPTH_MAX};
use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 4] = [
    (
        1,
        concat!(
            r#"{"type":"record","name":"a.N","fields":[{"name":"next","type":["null","N"],"default":null},
        {"name":"tags","type":{"type":"map","values":{"type":"enum","name":"E","symbols":["A"]}},"default":{"k":"A"}}]}"#,
            "\0",
            r#"{"next":{"a.N":{"next":{}}}}"#
        ),
    ),
    (
        1,
        concat!(
            r#"[{"type":"fixed","name":"F","size":4,"logicalType":"decimal","scale":2},"double","bytes"]"#,
            "\0",
            r#""-1.5""#
        ),
    ),
    (2, concat!(r#"{"type":"array","items":["null","string","long"]}"#, "\0", "\x06\0\x02\x02a\x04\x07\0")),
    (2, concat!(r#"{"type":"bytes","logicalType":"decimal","scale":3}"#, "\0", "\x04\x7f\x01")),
];

fuzz_target!(init: schemas::write_seeds("avro", Kind::Avro, &SEEDS), |data: &[u8]| {
    schemas::run(Kind::Avro, data, |schema, record, is_json| {
        let Parsed::Avro(document) = schema else { return };
        let options = Options { form: Form::Branches, has_bytes_length: false };
        let text = if is_json { Some(record.to_vec()) } else { decode(document, record, &options).ok().map(|it| it.json) };
        let value = text.as_ref().and_then(|text| Tape::parse(text, VALUE_DEPTH_MAX).ok());
        if let Some(Ok(bytes)) = value.map(|value| encode(document, value.root(), !is_json))
            && let Err(error) = decode(document, &bytes, &options)
        {
            assert!(error.0.contains("limit"), "written but not read: {error}");
        }
    });
});
