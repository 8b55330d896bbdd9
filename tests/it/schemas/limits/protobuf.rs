//! Protobuf.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_schemas::protobuf::record::{Form, decode};
use klamm_schemas::{Kind, Parsed};

use super::{assert_rejected, differences, joined, nested, read};

const WITH_OPTION: &str = r#"import "google/protobuf/descriptor.proto"; message O { optional O a = 1; repeated O r = 2; }
    extend google.protobuf.FileOptions { optional O o = 1000; }"#;

fn proto3(source: &str) -> Result<Parsed, String> {
    read(Kind::Protobuf, &format!("syntax = \"proto3\"; {source}"))
}

pub(super) fn with_option(option: &str) -> String {
    format!("{WITH_OPTION} option (o){option};")
}

/// A field that has a length.
fn field(tag: &[u8], value: &[u8]) -> Vec<u8> {
    let mut bytes = tag.to_vec();
    let mut length = value.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes, &[length as u8][..], value].concat()
}

fn decoded(schema: &Parsed, bytes: &[u8]) -> Result<(), String> {
    let Parsed::Protobuf(document) = schema else { panic!("no Protobuf") };
    decode(document.message(&[0]).unwrap(), bytes, Form::Plain).map(drop).map_err(|error| error.to_string())
}

#[test]
fn options_are_nested_up_to_the_limit_whatever_the_brackets() {
    for (open, close) in [("a<", ">"), ("a{", "}"), ("r:[<", ">]"), ("a< # >\n", ">"), ("a< /*/ > */", ">")] {
        let option = |depth| with_option(&format!(" = {{ {} }}", nested(depth, open, "", close)));
        assert!(read(Kind::Protobuf, &option(30)).unwrap().normalized().contains("option (o)"), "{open}");
        assert_rejected(read(Kind::Protobuf, &option(300_000)), "limit of 64 levels");
    }
    assert!(read(Kind::Protobuf, &with_option(&format!("{} = {{}}", ".a".repeat(63)))).is_ok());
    assert_rejected(
        read(Kind::Protobuf, &with_option(&format!("{} = {{}}", ".a".repeat(300_000)))),
        "limit of 64 levels",
    );
    assert_rejected(proto3(&format!("option {} = 1;", nested(300_000, "(", "a", ")"))), "expected the name");
    assert_rejected(proto3(&nested(100_000, "message M {", "", "}")), "limit of 64 levels");
}

#[test]
fn a_descriptor_has_the_same_limits_as_a_source() {
    let descriptor = |depth| {
        let name = field(b"\x0a", b"M");
        let message =
            (1..depth).fold(name.clone(), |inner, _| [name.clone(), field(b"\x1a", &inner)].concat());
        read(Kind::Protobuf, &STANDARD.encode(field(b"\x22", &message)))
    };
    assert!(descriptor(64).is_ok());
    assert_rejected(descriptor(65), "limit of 64 levels");
    assert_rejected(descriptor(3_000), "limit of 128 levels");
}

#[test]
fn many_values_of_one_option_are_merged() {
    let options = joined(30_000, " ", |n| format!("option (confluent.file_meta).tags = \"{n}\";"));
    assert_eq!(proto3(&options).unwrap().normalized().lines().count(), 30_006);
}

#[test]
fn a_long_chain_of_messages_is_compared_to_its_end() {
    let chain = |last: &str| {
        let messages = joined(20_000, " ", |n| format!("message M{n} {{ M{} next = 1; }}", n + 1));
        proto3(&format!("{messages} message M20000 {{ {last} last = 1; }}")).unwrap()
    };
    let found = differences(&chain("string"), &chain("int32"));
    assert!(found.len() == 1 && found[0].contains("FIELD_SCALAR_KIND_CHANGED"), "{found:?}");
}

#[test]
fn a_map_whose_values_are_its_own_entries_is_printed_and_compared() {
    let schema = proto3("message M { map<string, AEntry> a = 1; }").unwrap();
    assert!(schema.canonical().contains("map<string, AEntry> a = 1;"));
    assert_eq!(differences(&schema, &schema), [""; 0]);
}

#[test]
fn messages_may_be_wide_but_names_have_a_limit() {
    let fields = |count| {
        format!(
            "message M {{ {} }}",
            joined(count, " ", |n| format!("optional int32 f{n} = {};", n + 20_000))
        )
    };
    let wide = proto3(&fields(30_000)).unwrap();
    assert_eq!((differences(&wide, &wide), wide.canonical().lines().count()), (vec![], 30_004));
    assert_rejected(proto3(&format!("package a{};", ".a".repeat(100_000))), "limit of 1024 bytes");
}

#[test]
fn a_file_full_of_errors_is_rejected_with_the_first() {
    assert_rejected(
        proto3(&joined(30_000, "\n", |n| format!("message M{n} {{ Missing x = 1; }}"))),
        "'Missing' is not defined",
    );
}

#[test]
fn deep_records_are_rejected_inside_any_too() {
    let schema = proto3(
        r#"import "google/protobuf/any.proto"; message M { M next = 1; google.protobuf.Any any = 2; }"#,
    )
    .unwrap();
    let plain = |depth| (0..depth).fold(Vec::new(), |inner, _| field(b"\x0a", &inner));
    let url = field(b"\x0a", b"type.googleapis.com/M");
    let packed = |depth| {
        (0..depth).fold(Vec::new(), |inner, _| field(b"\x12", &[&url[..], &field(b"\x12", &inner)].concat()))
    };
    assert!(decoded(&schema, &plain(99)).is_ok() && decoded(&schema, &packed(60)).is_ok());
    assert_rejected(decoded(&schema, &plain(5_000)), "limit of 128 levels");
    assert_rejected(decoded(&schema, &packed(5_000)), "limit of 128 levels");
}

#[test]
fn empty_messages_do_not_expand_without_limit() {
    let fields = joined(1_000, " ", |n| format!("int32 f{n} = {};", n + 2));
    let schema = proto3(&format!("message M {{ repeated M all = 1; {fields} }}")).unwrap();
    assert!(decoded(&schema, &b"\x0a\0".repeat(100)).is_ok());
    assert_rejected(decoded(&schema, &b"\x0a\0".repeat(500)), "limit of 64 MiB");
}
