//! Avro.

use klamm_schemas::avro::decode::Options;
use klamm_schemas::avro::{self, Document, parse::parse};
use klamm_schemas::exact::{Json, Tape};
use klamm_schemas::{Kind, Parsed, Referenced, Unreadable, Unwritable};
use serde_json::{Value, json};

use super::{assert_rejected, differences, joined, nested, on_deep_stack, read};

pub(super) const ENDLESS: &str =
    r#"{"type":"record","name":"Node","fields":[{"name":"next","type":["null","Node"],"default":{}}]}"#;
const LIST: &str =
    r#"{"type":"record","name":"Node","fields":[{"name":"next","type":["null","Node"],"default":null}]}"#;

fn encode(document: &Document, value: &Value) -> Result<Vec<u8>, Unwritable> {
    avro::encode::encode(document, Tape::from(&Json::from(value)).root(), false)
}

fn decode(document: &Document, bytes: &[u8]) -> Result<Value, Unreadable> {
    let decoded = avro::decode::decode(document, bytes, &Options::default())?;
    Ok(serde_json::from_slice(&decoded.json).unwrap())
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

/// A union of the records R0, R1, …, each with `width` fields of the one before it.
fn chain(length: usize, width: usize) -> String {
    let field = |n: usize, at| format!(r#"{{"name":"f{at}","type":"R{}","default":{{}}}}"#, n - 1);
    format!(
        "[{}]",
        joined(length, ",", |n| record(&format!("R{n}"), &joined(width * n.min(1), ",", |at| field(n, at))))
    )
}

/// The last record of such a chain, which is a reference.
fn end_of_chain(length: usize, width: usize) -> Parsed {
    let reference = Referenced { name: "chain", text: &chain(length, width), ..Referenced::default() };
    Parsed::read(Kind::Avro, &format!(r#""R{}""#, length - 1), &[reference], true).unwrap()
}

fn document(parsed: Parsed) -> Document {
    let Parsed::Avro(document) = parsed else { panic!("no Avro") };
    document
}

#[test]
fn a_default_that_contains_itself_is_rejected_and_one_that_is_stored_writes_no_record() {
    let mutual = record(
        "A",
        &format!(
            r#"{{"name":"b","default":{{}},"type":{}}}"#,
            record("B", r#"{"name":"a","type":"A","default":{}}"#)
        ),
    );
    let in_array = record("T", r#"{"name":"children","type":{"type":"array","items":"T"},"default":[{}]}"#);
    for text in [ENDLESS, &mutual, &in_array] {
        assert_rejected(read(Kind::Avro, text), "contains itself");
        assert_rejected(encode(&parse(text, &[], false).unwrap(), &json!({})), "limit of 300 levels");
    }
    let finite = record("Node", r#"{"name":"next","type":["null","Node"],"default":{"next":{"next":null}}}"#);
    assert_eq!(encode(&document(read(Kind::Avro, &finite).unwrap()), &json!({})).unwrap(), [2, 2, 0]);
}

#[test]
fn types_that_double_at_each_level_are_read_but_their_records_are_rejected() {
    assert!(read(Kind::Avro, &chain(100, 2)).is_ok());
    let document = document(end_of_chain(100, 2));
    assert_rejected(encode(&document, &json!({})), "steps");
    assert_rejected(decode(&document, &[]), "limit of 64 MiB");
}

#[test]
fn a_chain_of_named_types_is_compared_and_resolved_up_to_the_limit() {
    let long = end_of_chain(4_990, 1);
    assert_eq!(differences(&long, &long), [""; 0]);
    assert!(on_deep_stack(|| long.formatted("resolved")).unwrap().unwrap().contains(r#""name":"R0""#));
    let longer = end_of_chain(20_000, 1);
    assert!(differences(&longer, &longer)[0].contains("limit of 5000 levels"));
    assert_rejected(on_deep_stack(|| longer.formatted("resolved")), "limit of 5000 levels");
    assert_rejected(decode(&document(longer), &[]), "limit of 300 levels");
    assert_rejected(
        read(Kind::Avro, &nested(100_000, r#"{"type":"array","items":"#, r#""int""#, "}")),
        "limit",
    );
}

#[test]
fn types_that_are_used_before_their_definition_are_limited_by_the_depth_of_the_stored_text() {
    let forward = |length| {
        let link =
            |n| record(&format!("R{n}"), &format!(r#"{{"name":"next","type":"R{}"}}"#, (n + 1) % length));
        read(Kind::Avro, &format!("[{}]", joined(length, ",", link)))
    };
    let stored = on_deep_stack(|| forward(300).unwrap().canonical());
    assert!(read(Kind::Avro, &stored).is_ok());
    assert_rejected(forward(400), "limit of 1000 levels");
    assert_rejected(forward(40_000), "limit of 1000 levels");
}

#[test]
fn wide_enums_records_and_unions_are_read_and_compared() {
    let symbols = format!(
        r#"{{"type":"enum","name":"E","symbols":[{}]}}"#,
        joined(200_000, ",", |n| format!(r#""S{n}""#))
    );
    let fields = record("R", &joined(50_000, ",", |n| format!(r#"{{"name":"f{n}","type":"int"}}"#)));
    for text in [symbols, fields, chain(50_000, 0)] {
        let schema = read(Kind::Avro, &text).unwrap();
        assert_eq!(differences(&schema, &schema), [""; 0]);
    }
}

#[test]
fn a_long_namespace_is_not_repeated_without_limit() {
    let aliases = joined(100_000, ",", |_| r#""a""#.to_owned());
    let text =
        format!(r#"{{"type":"fixed","name":"{}.F","size":1,"aliases":[{aliases}]}}"#, "n".repeat(1 << 20));
    assert_rejected(read(Kind::Avro, &text), "limit of 64 MiB");
}

#[test]
fn the_deepest_json_is_written_and_read_and_deeper_records_are_rejected() {
    let document = parse(LIST, &[], true).unwrap();
    let value: Value = serde_json::from_str(&nested(127, r#"{"next":"#, "null", "}")).unwrap();
    assert_eq!(decode(&document, &encode(&document, &value).unwrap()).unwrap(), value);
    assert_rejected(decode(&document, &[2; 100_000]), "limit of 300 levels");
}

#[test]
fn values_without_bytes_are_counted_over_the_whole_record() {
    let document = parse(&nested(2, r#"{"type":"array","items":"#, r#""null""#, "}"), &[], true).unwrap();
    let million = [0x80, 0x89, 0x7a, 0];
    assert_eq!(
        decode(&document, &[&[2], &million[..], &[0]].concat()).unwrap()[0].as_array().unwrap().len(),
        1_000_000
    );
    assert_rejected(decode(&document, &[&[20], &million.repeat(10)[..], &[0]].concat()), "limit of 64 MiB");
}

#[test]
fn unions_of_similar_records_are_not_tried_in_every_combination() {
    let fields = |next: &str, leaf: &str| {
        format!(r#"{{"name":"next","type":["null","A",{next}]}},{{"name":"leaf","type":"{leaf}"}}"#)
    };
    let document =
        parse(&record("A", &fields(&record("B", &fields(r#""B""#, "string")), "int")), &[], true).unwrap();
    let value = |innermost| {
        let text =
            format!(r#"{{"next":{},"leaf":1}}"#, nested(100, r#"{"next":"#, innermost, r#","leaf":"b"}"#));
        serde_json::from_str::<Value>(&text).unwrap()
    };
    assert_eq!(decode(&document, &encode(&document, &value("null")).unwrap()).unwrap(), value("null"));
    assert_rejected(encode(&document, &value("7")), "null or A or B is expected, not 7");
}

#[test]
fn a_decimal_is_not_padded_to_a_terabyte() {
    let document =
        parse(r#"{"type":"fixed","name":"F","size":1099511627776,"logicalType":"decimal"}"#, &[], true)
            .unwrap();
    assert_rejected(encode(&document, &json!(1)), "1099511627776 bytes");
}
