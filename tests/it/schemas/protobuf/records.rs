//! Values between JSON and records.

use klamm_schemas::exact::Tape;
use klamm_schemas::protobuf::Document;
use klamm_schemas::protobuf::record::{self, Form};

use super::{parsed, proto3};

fn encode(document: &Document, value: &str) -> Result<Vec<u8>, String> {
    let value = Tape::parse(value.as_bytes(), 100).unwrap();
    record::encode(document.message(&[0]).unwrap(), value.root()).map_err(|error| error.to_string())
}

fn decode_as(document: &Document, bytes: &[u8], form: Form) -> Result<String, String> {
    let decoded = record::decode(document.message(&[0]).unwrap(), bytes, form);
    decoded.map(|decoded| decoded.json).map_err(|error| error.to_string())
}

fn decode(document: &Document, bytes: &[u8]) -> Result<String, String> {
    decode_as(document, bytes, Form::Plain)
}

/// A message with one field `v`.
fn holder(declaration: &str) -> Document {
    proto3(&format!(
        "package google.protobuf; message M {{ {declaration} v = 1; }} enum E {{ A = 0; B = 1; }}"
    ))
}

#[test]
fn values_come_back_with_every_digit() {
    for (declaration, given, shown) in [
        ("int64", "-9223372036854775808", None),
        ("uint64", "18446744073709551615", None),
        ("sint64", "9007199254740993.0", Some("9007199254740993")),
        ("fixed64", "\"1.8e19\"", Some("18000000000000000000")),
        ("float", "0.1", None),
        ("float", "3.4028235e+38", None),
        ("float", "1.00000005960464477539062500001", Some("1.0000001")),
        ("double", "-0.0", None),
        ("double", "2.2250738585072014e-308", None),
        ("repeated double", r#"["NaN","-Infinity",0.0]"#, None),
        ("repeated E", r#"["B",7,"A"]"#, None),
        ("map<bool, E>", r#"{"true":-1,"false":"A"}"#, None),
        ("bytes", "\"_-8\"", Some("\"/+8=\"")),
        ("FloatValue", "\"NaN\"", None),
        ("Timestamp", "\"2026-01-31T13:00:00.000000001+01:00\"", Some("\"2026-01-31T12:00:00.000000001Z\"")),
        ("Timestamp", r#"{"seconds":253402300800,"nanos":0}"#, None),
        ("repeated Timestamp", r#"["0001-01-01T00:00:00Z","1969-12-31T23:59:59.500Z"]"#, None),
        ("repeated Timestamp", r#"["1970-01-01T00:00:00Z","9999-12-31T23:59:59.999999Z"]"#, None),
        ("repeated Duration", r#"["-0.500s","0s","3.000010s","-7.000000001s"]"#, None),
        ("Duration", r#"{"seconds":1,"nanos":-1}"#, None),
        ("FieldMask", "\"aB.c,d\"", None),
        ("FieldMask", r#"{"paths":["aB"]}"#, None),
        ("Value", "null", None),
        ("Struct", r#"{"a":[1.5,null,{}],"b":"NaN"}"#, None),
        ("Any", "{}", None),
        ("Any", r#"{"@type":"type.googleapis.com/absent.Type","@value":"CAE="}"#, None),
        ("Any", r#"{"@type":"type.googleapis.com/google.protobuf.Duration","value":"1s"}"#, None),
        ("Any", r#"{"@type":"x/google.protobuf.M","v":{}}"#, None),
        ("Any", r#"{"@type":"x/google.protobuf.Empty"}"#, None),
        (
            "Any",
            r#"{"@type":"x/google.protobuf.Empty","value":{}}"#,
            Some(r#"{"@type":"x/google.protobuf.Empty"}"#),
        ),
    ] {
        let document = holder(declaration);
        let bytes = encode(&document, &format!("{{\"v\":{given}}}")).unwrap();
        assert_eq!(decode(&document, &bytes).unwrap(), format!("{{\"v\":{}}}", shown.unwrap_or(given)));
    }
}

#[test]
fn a_value_that_would_change_is_rejected_with_its_field() {
    for (declaration, given, message) in [
        ("float", "1e300", ".v: 1e300 is outside the range of float"),
        ("float", "\"1e39\"", ".v: \"1e39\" is outside"),
        ("double", "1e-400", ".v: 1e-400 is outside"),
        ("int64", "9223372036854775808", ".v: 9223372036854775808 is outside the range of int64"),
        ("repeated uint32", "[1,-1]", ".v[1]: -1 is outside"),
        ("int64", "1.00000000000000000001", ".v: expected int64"),
        ("map<string, M>", r#"{"a b":{"w":1}}"#, ".v.\"a b\".w: google.protobuf.M has no such field"),
        ("E", "\"C\"", ".v: expected a value of google.protobuf.E"),
        ("Struct", r#"{"id":9007199254740993}"#, ".v.id: 9007199254740993 would lose digits"),
        ("Timestamp", "\"2026-01-31T12:00:00.0000000001Z\"", ".v: expected a time"),
        ("Timestamp", "\"2026-01-31T12:00:00\"", ".v: expected a time"),
        ("Any", r#"{"@type":"x/absent.Type","a":1}"#, ".v.\"@type\": the schema has no type"),
        ("M", r#"{"@unknown":"CgA="}"#, ".v.\"@unknown\": the field 1 is not unknown"),
    ] {
        let error = encode(&holder(declaration), &format!("{{\"v\":{given}}}")).unwrap_err();
        assert!(error.starts_with(message), "{error}");
    }
    let document = proto3("message M { oneof o { int32 a = 1; int32 b_c = 2; } }");
    assert_eq!(encode(&document, r#"{"a":0,"bC":1}"#).unwrap_err(), ".bC: the oneof o already has a");
    assert_eq!(encode(&document, r#"{"b_c":0,"bC":1}"#).unwrap_err(), ".bC: the field is also given as b_c");
}

#[test]
fn a_required_field_must_be_given_but_a_record_without_it_is_read() {
    let document = parsed(
        "message M { repeated group G = 1 { required int32 id = 2; } extensions 9; }
        extend M { optional bool more = 9; }",
    );
    assert_eq!(
        encode(&document, r#"{"g":[{"id":0},{"id":null}]}"#).unwrap_err(),
        ".g[1].id: the field is required"
    );
    let bytes = encode(&document, r#"{"[more]":false,"g":[{"id":0}]}"#).unwrap();
    assert_eq!(bytes, b"\x0b\x10\x00\x0c\x48\x00");
    assert_eq!(decode(&document, &bytes).unwrap(), r#"{"g":[{"id":0}],"[more]":false}"#);
    assert_eq!(decode(&document, b"\x0b\x0c").unwrap(), r#"{"g":[{}]}"#);
}

#[test]
fn fields_that_the_schema_lacks_are_shown_and_written_again() {
    let document = holder("M");
    let bytes = b"\x0a\x02\x10\x07\x1b\x08\x01\x1c";
    let shown = decode(&document, bytes).unwrap();
    assert_eq!(shown, r#"{"v":{"@unknown":"EAc="},"@unknown":"GwgBHA=="}"#);
    assert_eq!(encode(&document, &shown).unwrap(), bytes);
}

#[test]
fn repeated_occurrences_are_merged_as_protobuf_specifies() {
    let document =
        proto3("message M { oneof o { M m = 1; int32 n = 2; } repeated int32 all = 3; int32 last = 4; }");
    let bytes = b"\x0a\x02\x18\x09\x10\x01\x0a\x02\x18\x01\x20\x01\x0a\x04\x1a\x02\x02\x03\x20\x02";
    assert_eq!(decode(&document, bytes).unwrap(), r#"{"m":{"all":[1,2,3],"last":0},"all":[],"last":2}"#);
    let error = decode(&document, b"\x0a\x03\x22\x01a").unwrap_err();
    assert_eq!(error, "the data is not a valid M: .m.last: the wire type is 2, which no int32 has");
}

/// An entry of the map `v` whose key and value are strings.
fn entry(key: &str, value: &str) -> Vec<u8> {
    let field = |tag: u8, bytes: &[u8]| [&[tag, bytes.len() as u8], bytes].concat();
    field(0x0a, &[field(0x0a, key.as_bytes()), field(0x12, value.as_bytes())].concat())
}

#[test]
fn a_repeated_key_keeps_its_first_place_and_its_last_value() {
    for count in [1, 3, 40] {
        let mut bytes: Vec<u8> = (0..count).flat_map(|n| entry(&format!("k{n}"), "old")).collect();
        bytes.extend(entry("k0", "new"));
        let others: String = (1..count).map(|n| format!(r#","k{n}":"old""#)).collect();
        let shown = decode(&holder("map<string, string>"), &bytes).unwrap();
        assert_eq!(shown, format!(r#"{{"v":{{"k0":"new"{others}}}}}"#));
    }
}

#[test]
fn a_struct_is_sorted_by_its_keys_and_not_by_their_escapes() {
    let document = holder("Struct");
    let first = encode(&document, r#"{"v":{"b":1,"A":{"z":null,"y":[]},"\n":2}}"#).unwrap();
    let second = encode(&document, r#"{"v":{"b":"\b"}}"#).unwrap();
    let shown = decode(&document, &[first, second].concat()).unwrap();
    assert_eq!(shown, r#"{"v":{"\n":2.0,"A":{"y":[],"z":null},"b":"\b"}}"#);
}

#[test]
fn a_nested_value_of_any_length_comes_back() {
    let document = proto3("message M { M m = 1; string text = 2; }");
    for length in (120..130).chain(16_375..16_386) {
        let value = format!(r#"{{"m":{{"text":"{}"}},"text":"after"}}"#, "x".repeat(length));
        assert_eq!(decode(&document, &encode(&document, &value).unwrap()).unwrap(), value);
    }
}

#[test]
fn fields_with_the_same_json_name_stay_apart() {
    let document = proto3("message M { int32 a_b = 1; int32 aB = 2; }");
    let value = r#"{"a_b":1,"aB":2}"#;
    assert_eq!(decode(&document, &encode(&document, value).unwrap()).unwrap(), value);
    let twice = proto3("message M { int32 a = 1; int32 b = 1; }");
    assert!(decode(&twice, b"").unwrap_err().contains("two fields with the number 1"));
}

#[test]
fn filters_see_decimals_as_numbers() {
    let document =
        proto3("message M { confluent.type.Decimal a = 1; google.type.Decimal b = 2; float c = 3; }");
    let bytes =
        encode(&document, r#"{"a":{"value":"/gw=","scale":2},"b":{"value":"2.50"},"c":"NaN"}"#).unwrap();
    assert_eq!(
        decode_as(&document, &bytes, Form::Numbers).unwrap(),
        r#"{"a":-5.00,"b":{"value":2.50},"c":NaN}"#
    );
    assert_eq!(encode(&document, r#"{"a":-5.00,"b":{"value":2.50},"c":"NaN"}"#).unwrap(), bytes);
}

#[test]
fn a_message_is_found_by_its_full_name_first() {
    let document =
        proto3("package p; message A { message B { message C {} } } message B {} message p { message B {} }");
    for (name, indexes) in [
        ("B", &[1][..]),
        ("p.B", &[1]),
        (".p.A.B", &[0, 0]),
        ("A.B", &[0, 0]),
        ("B.C", &[0, 0, 0]),
        ("p.p.B", &[2, 0]),
    ] {
        assert_eq!(document.named_message(name).unwrap(), indexes, "{name}");
    }
    assert_eq!(document.named_message("D"), None);
    for data in [&b"\x03\x0a\x01B!"[..], b"\x02\x02!"] {
        assert_eq!(document.split_message(data), Some((vec![1], &b"!"[..])));
    }
    let wrapper =
        Document::parse("import public \"a.proto\";", &[("a.proto", "package q; message A {} message B {}")]);
    assert_eq!(wrapper.unwrap().named_message("q.B"), Some(vec![1]));
}

#[test]
fn what_protobufs_own_parser_reads_is_shown_and_comes_back() {
    let latin = parsed("syntax = \"proto2\"; message M { optional string v = 1; }");
    for (document, bytes) in [
        (holder("Value"), &b"\x0a\x09\x11\0\0\0\0\0\0\xf8\x7f"[..]),
        (latin, b"\x0a\x01\xe9"),
        (holder("int32"), b"\x0a\x01a"),
        (holder("map<int32, int32>"), b"\x0a\x06\x08\x01\x10\x02\x18\x03"),
    ] {
        let decoded = record::decode_leniently(document.message(&[0]).unwrap(), bytes, Form::Plain).unwrap();
        let shown = decoded.json;
        assert!(shown.contains("@unknown"), "{shown}");
        assert_eq!(encode(&document, &shown).unwrap(), bytes, "{shown}");
    }
}

#[test]
fn every_field_of_a_closed_enum_needs_one_of_its_values() {
    let document = parsed(
        "syntax = \"proto2\"; enum E { A = 1; }
         message M { required E e = 1; optional E o = 2; repeated E r = 3; map<string, E> m = 4; }",
    );
    assert_eq!(encode(&document, r#"{"e":1,"r":[1]}"#).unwrap(), b"\x08\x01\x18\x01");
    for value in [r#"{"e":7}"#, r#"{"e":1,"o":7}"#, r#"{"e":1,"r":[1,7]}"#, r#"{"e":1,"m":{"k":7}}"#] {
        assert!(encode(&document, value).unwrap_err().contains("closed enum E"), "{value}");
    }
}

#[test]
fn a_json_name_may_begin_with_an_at_sign() {
    let document = proto3(
        r#"message M { string t = 1 [json_name = "@timestamp"]; string u = 2 [json_name = "@type"]; }"#,
    );
    let value = r#"{"@timestamp":"a","u":"b"}"#;
    assert_eq!(decode(&document, &encode(&document, value).unwrap()).unwrap(), value);
}
