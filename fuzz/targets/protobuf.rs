//! Protobuf files, their comparison, and their records (see `schemas::run`). With a first byte of 255, the rest is a descriptor before
//! base64.
#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_fuzz::schemas;
use klamm_schemas::exact::Tape;
use klamm_schemas::protobuf::Document;
use klamm_schemas::protobuf::record::{self, Form};
use klamm_schemas::{Kind, Parsed, VALUE_DEPTH_MAX};
use libfuzzer_sys::fuzz_target;

const DESCRIPTOR: u8 = 255;
const SEEDS: [(u8, &str); 4] = [
    (
        0,
        r#"import "google/protobuf/descriptor.proto"; message O { optional O o = 1; repeated int32 n = 2; }
        extend google.protobuf.MessageOptions { optional O x = 1000; }
        message M { option (x) = { o < n: [1, 2] > }; optional group G = 1 { optional string s = 2 [default = "a\n"]; }
        extensions 10 to max; reserved 3 to 5; } service S { rpc R (stream M) returns (M); }"#,
    ),
    (
        1,
        concat!(
            r#"syntax = "proto3"; import "google/protobuf/any.proto";
        message M { google.protobuf.Any a = 1; map<string, M> m = 2; oneof o { bytes b = 3; sint64 n = 4; } }"#,
            "\0",
            r#"{"a":{"@type":"type.googleapis.com/M","n":-1},"m":{"k":{"b":"AA=="}}}"#
        ),
    ),
    (
        2,
        concat!(
            r#"syntax = "proto3"; message M { M m = 1; repeated E e = 2; enum E { A = 0; } }"#,
            "\0",
            "\0\x0a\x04\x12\x02\0\x01"
        ),
    ),
    (
        2,
        concat!(
            r#"syntax = "proto3"; message M { message I { float f = 1; } }"#,
            "\0",
            "\x04\0\0\x0d\0\0\0\0"
        ),
    ),
];

/// Each of [`SEEDS`], and the descriptor of its file.
fn write_seeds() {
    let descriptor = |(_, seed): (u8, &str)| {
        let source = seed.split('\0').next().unwrap_or_default();
        let document = Document::parse(source, &[]).expect("a seed that compiles");
        (DESCRIPTOR, STANDARD.decode(document.serialized()).expect("base64"))
    };
    let sources = SEEDS.map(|(mode, seed)| (mode, seed.as_bytes().to_vec()));
    schemas::write_seeds("protobuf", Kind::Protobuf, &[sources, SEEDS.map(descriptor)].concat());
}

fuzz_target!(init: write_seeds(), |data: &[u8]| {
    if let Some(descriptor) = data.strip_prefix(&[DESCRIPTOR]) {
        let text = STANDARD.encode(descriptor);
        return schemas::run(Kind::Protobuf, format!("\0{text}\0{text}").as_bytes(), records);
    }
    schemas::run(Kind::Protobuf, data, records);
});

fn records(schema: &Parsed, bytes: &[u8], is_json: bool) {
    let Parsed::Protobuf(document) = schema else { return };
    if is_json {
        if let (Some(message), Ok(value)) = (document.message(&[0]), Tape::parse(bytes, VALUE_DEPTH_MAX))
            && let Ok(written) = record::encode(message, value.root())
        {
            let _ = record::decode(message, &written, Form::Plain);
        }
    } else if let Some((indexes, data)) = document.split_message(bytes)
        && let Some(message) = document.message(&indexes)
    {
        let _ = record::decode(message, data, Form::Numbers);
    }
}
