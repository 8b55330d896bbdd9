//! Values through the encoder and the decoder, and the rules of schemas that affect both.

use super::decode::{Form, Options, decode};
use super::encode::encode;
use super::parse::parse;
use crate::exact::Tape;

fn written(schema: &str, value: &str, has_branches: bool) -> Result<Vec<u8>, String> {
    let value = Tape::parse(value.as_bytes(), 10).unwrap();
    encode(&parse(schema, &[], true).unwrap(), value.root(), has_branches).map_err(|error| error.to_string())
}

fn read(schema: &str, bytes: &[u8], form: Form) -> Result<String, String> {
    let decoded =
        decode(&parse(schema, &[], true).unwrap(), bytes, &Options { form, has_bytes_length: false });
    decoded.map(|decoded| String::from_utf8(decoded.json).unwrap()).map_err(|error| error.to_string())
}

fn returned(schema: &str, value: &str, form: Form) -> String {
    read(schema, &written(schema, value, false).unwrap(), form).unwrap()
}

fn decimal(precision: usize, scale: usize) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

fn record(name: &str, field: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"x","type":{field}}}]}}"#)
}

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":"long"},
    {"name":"note","type":["null","string"],"default":null},
    {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
    {"name":"tags","type":{"type":"array","items":"string"},"default":[]},
    {"name":"counts","type":{"type":"map","values":"int"},"default":{}},
    {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"NEW"},
    {"name":"weight","type":"double","default":1.5}]}"#;

#[test]
fn written_values_read_back_unchanged() {
    let full = r#"{"id":-3,"note":"a","price":"-12.30","tags":["x","y"],"counts":{"a":1},"state":"PAID","weight":2.25}"#;
    assert_eq!(returned(ORDER, full, Form::Plain), full);
    assert_eq!(
        returned(ORDER, r#"{"id":1,"price":3,"note":{"string":"b"}}"#, Form::Plain),
        r#"{"id":1,"note":"b","price":"3.00","tags":[],"counts":{},"state":"NEW","weight":1.5}"#
    );
}

#[test]
fn the_field_that_does_not_fit_is_named() {
    for (value, words) in [
        (r#"{"id":"x","price":1}"#, ".id: long is expected, not \"x\""),
        (r#"{"id":1}"#, ".price: the field is missing"),
        (r#"{"id":1,"price":1,"tags":["a",2]}"#, ".tags[1]: string"),
        (r#"{"id":1,"price":1,"state":"OLD"}"#, ".state: one of NEW, PAID"),
        (r#"{"id":1,"price":1,"colour":1}"#, ".colour: the schema has no such field"),
        (r#"{"id":1,"price":"1.234"}"#, ".price: a decimal with at most 2 digits after the point"),
        ("[1]", "an object (Order)"),
    ] {
        let message = written(ORDER, value, false).unwrap_err();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn numbers_keep_every_digit() {
    let wide = format!("-{}.{}", "9".repeat(38), "8".repeat(38));
    let fixed = r#"{"type":"fixed","name":"F","size":32,"logicalType":"decimal","precision":76,"scale":38}"#;
    for (schema, value, expected) in [
        (&*decimal(20, 4), "1234567890123.4567", "1234567890123.4567"),
        (&decimal(9, 8), "0.00000001", "0.00000001"),
        (&decimal(9, 2), "\"15e-1\"", "1.50"),
        (&decimal(76, 38), &wide, &wide),
        (fixed, &wide, &wide),
        (fixed, "-1e-38", &format!("-0.{}1", "0".repeat(37))),
        ("long", "9007199254740993.0", "9007199254740993"),
        ("long", "-9223372036854775808", "-9223372036854775808"),
        ("float", "0.1", "0.1"),
        // By way of a double this would round to 1.
        ("float", "1.00000005960464477539062500001", "1.0000001"),
        ("double", "-0.0", "-0.0"),
        ("double", "\"-Infinity\"", "-Infinity"),
    ] {
        assert_eq!(returned(schema, value, Form::Numbers), expected, "{schema}");
    }
    assert_eq!(read(&logical("bytes", "big-decimal"), &[4, 1, 0, 4], Form::Numbers).unwrap(), "2.56");
}

#[test]
fn values_that_their_type_cannot_hold_are_rejected() {
    for (schema, values) in [
        (&*decimal(4, 2), &["\"\"", "\"-\"", "\"123456.78\"", "100", "0.001", "1e999999999999", "true"][..]),
        ("float", &["1e300", "1e-60", "\"1.5\""]),
        ("double", &["1e400", "1e-400"]),
        ("int", &["2147483648", "1.5", "\"1\""]),
        ("long", &["9223372036854775808", "1.0000000000000000001"]),
        ("bytes", &["\"€\""]),
        (&logical("string", "uuid"), &["\"nope\"", "\"0f8fad5bd9cb469fa16570867728950e\""]),
        (
            &logical("int", "time-millis"),
            &["-1", "86400000", "\"09:30:00.0001\"", "\"09:30+02:00\"", "\"23:59:60\""],
        ),
        (&logical("int", "date"), &["\"2024-02-30\"", "\"2024-05-17T09:30\"", "\"20240517\""]),
        (&logical("long", "timestamp-millis"), &["\"2024-05-17T09:30:00\"", "\"2024-05-17T09:30:00.0001Z\""]),
        (&logical("long", "timestamp-nanos"), &["\"2400-01-01T00:00:00Z\""]),
        (&logical("long", "local-timestamp-millis"), &["\"2024-05-17T09:30:00+02:00\""]),
    ] {
        for value in values {
            assert!(
                written(schema, value, false).unwrap_err().contains("is expected, not"),
                "{value} as {schema}"
            );
        }
    }
}

#[test]
fn dates_and_times_may_be_written_in_iso_8601() {
    for (base, name, text, count) in [
        ("int", "date", "1969-12-31", "-1"),
        ("int", "time-millis", "00:01:00.5", "60500"),
        ("long", "time-micros", "23:59:59.999999", "86399999999"),
        ("long", "timestamp-millis", "1970-01-01T02:00:01+02:00", "1000"),
        ("long", "timestamp-micros", "9999-12-31T23:59:59Z", "253402300799000000"),
        ("long", "timestamp-nanos", "1969-12-31T23:59:59.999999999Z", "-1"),
        ("long", "local-timestamp-millis", "1970-01-02 00:00:00", "86400000"),
    ] {
        let schema = format!(r#"["null",{}]"#, logical(base, name));
        assert_eq!(returned(&schema, &format!("{text:?}"), Form::Plain), count, "{name}");
    }
}

#[test]
fn a_union_takes_the_branch_that_keeps_the_value() {
    let records = format!("[{},{}]", record("A", r#""double""#), record("B", r#""long""#));
    let with_map = r#"["string",{"type":"map","values":"string"}]"#;
    for (schema, value, branch) in [
        (r#"["double","long"]"#, "1152921504606846977", "long"),
        (r#"["double","long"]"#, "5", "long"),
        (r#"["long","double"]"#, "5.0", "double"),
        (r#"["float","double"]"#, "0.1", "double"),
        (r#"["float","double"]"#, "0.5", "float"),
        (r#"["int","long"]"#, "2147483648", "long"),
        (&records, r#"{"x":1152921504606846977}"#, "B"),
        (with_map, r#"{"string":"x"}"#, "map"),
        (&format!(r#"[{},"string"]"#, decimal(4, 2)), r#""1.5""#, "string"),
        (&format!(r#"[{},"string"]"#, logical("int", "date")), r#""2024-05-17""#, "string"),
    ] {
        assert_eq!(returned(schema, value, Form::Branches), format!(r#"{{"{branch}":{value}}}"#), "{schema}");
    }
    let pair =
        r#"{"type":"record","name":"P","fields":[{"name":"a","type":"float"},{"name":"b","type":"long"}]}"#;
    let value = r#"{"a":0.1,"b":9223372036854775807}"#;
    assert_eq!(
        returned(&format!(r#"[{{"type":"map","values":"double"}},{pair}]"#), value, Form::Plain),
        value
    );
    assert_eq!(
        returned(r#"["float","double"]"#, "0.12345678901234567890", Form::Plain),
        "0.12345678901234568"
    );
}

#[test]
fn named_branches_are_kept() {
    let events = format!(r#"["null",{},{}]"#, record("Created", r#""int""#), record("a.Deleted", r#""int""#));
    let with_map = r#"["string",{"type":"map","values":"string"}]"#;
    for (schema, value) in [
        (&*events, r#"{"a.Deleted":{"x":1}}"#),
        (&events, "null"),
        (with_map, r#"{"string":"x"}"#),
        (with_map, r#"{"map":{"string":"x"}}"#),
    ] {
        assert_eq!(read(schema, &written(schema, value, true).unwrap(), Form::Branches).unwrap(), value);
    }
    assert!(written(&events, r#"{"x":1}"#, true).unwrap_err().contains("BRANCH"));
}

#[test]
fn a_value_of_the_schema_bytes_has_no_length() {
    assert_eq!(written("bytes", r#""abc""#, false).unwrap(), b"abc");
    assert_eq!(read("bytes", b"\x04AB", Form::Plain).unwrap(), r#""\u0004AB""#);
    assert_eq!(written(&decimal(5, 0), "128", false).unwrap(), [0, 128]);
    assert_eq!(written(r#"["bytes"]"#, r#""abc""#, false).unwrap(), b"\x00\x06abc");
}

#[test]
fn invalid_bytes_are_rejected_with_their_location() {
    for (schema, bytes, words) in [
        (r#"{"type":"array","items":"null"}"#, &[&[0xfe; 9][..], &[1]].concat()[..], "limit"),
        ("long", &[&[0xff; 9][..], &[2]].concat(), "more than 64 bits"),
        ("string", &[200, 1, 65], "at byte 2"),
        ("string", &[2, 65, 0], "follow"),
        (r#"{"type":"map","values":"null"}"#, &[2, 2, 0xff, 0], "not UTF-8"),
    ] {
        let message = read(schema, bytes, Form::Plain).unwrap_err();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn schemas_that_avros_parser_accepts_get_its_text() {
    let size = |size: u8| format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#);
    let pair = |x: &str, y: &str| {
        format!(
            r#"{{"type":"record","name":"R","fields":[{{"name":"x","type":{x}}},{{"name":"y","type":{y}}}]}}"#
        )
    };
    let with_default = |default: &str| record("R", &format!(r#""double","default":{default}"#));
    let deep = (0..100)
        .fold(r#""int""#.to_owned(), |inner, n| record(&format!("R{n}"), &format!(r#"["null",{inner}]"#)));
    for (text, canonical) in [
        ("/* a */ \"int\" // b".to_owned(), r#""int""#.to_owned()),
        (pair(r#""F""#, &size(1)), pair(&size(1), r#""F""#)),
        (pair(&size(1), &size(1)), pair(&size(1), r#""F""#)),
        (with_default(r#""1.5""#), with_default("1.5")),
        (with_default(r#""NaN""#), with_default(r#""NaN""#)),
        (with_default("1e10"), with_default("1.0E10")),
        (with_default("123456789012345678901234567890"), with_default("123456789012345678901234567890")),
        (deep.clone(), deep),
    ] {
        assert_eq!(parse(&text, &[], true).unwrap().canonical(), canonical);
    }
    assert!(parse(&pair(&size(1), &size(2)), &[], true).unwrap_err().what.contains("defined twice"));
}

#[test]
fn only_a_new_schema_needs_a_valid_namespace() {
    let text = record("pg-1.shop.R", r#""int""#);
    assert!(parse(&text, &[], true).is_err() && parse(&text, &[], false).is_ok());
    assert!(parse(&record("shop.R-1", r#""int""#), &[], false).is_err());
}

#[test]
fn the_order_of_aliases_does_not_count_when_normalized() {
    let [one, other] = [r#"["B","A"]"#, r#"["A","B","A"]"#].map(|aliases| {
        let field = format!(r#"{{"name":"x","type":"int","aliases":{aliases}}}"#);
        parse(&format!(r#"{{"type":"record","name":"R","aliases":{aliases},"fields":[{field}]}}"#), &[], true)
            .unwrap()
    });
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
}
