//! What is accepted, and the text that is stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_schemas::difference::Sides;
use klamm_schemas::protobuf::Document;
use klamm_schemas::protobuf::compatibility::differences;

use super::{parsed, proto3};

macro_rules! file {
    ($name:literal) => {
        include_str!(concat!("../../../../testdata/schemas/protobuf/", $name))
    };
}

#[test]
fn the_stored_texts_are_those_of_confluents_registry() {
    let document = parsed(file!("shop.proto"));
    document.check().unwrap();
    assert_eq!(document.canonical(), file!("shop.stored"));
    assert_eq!(document.normalized(), file!("shop.normalized"));
    assert_eq!(parsed(file!("shop.stored")).canonical(), file!("shop.stored"));
    assert_eq!(parsed(file!("shop.normalized")).normalized(), file!("shop.normalized"));
    let bare = document.without_extensions();
    assert!(bare.contains("field_meta") && !bare.contains("exten") && !bare.contains("(limits)"), "{bare}");
}

#[test]
fn the_text_of_a_descriptor_has_the_entries_of_maps_and_no_edition() {
    let document = parsed(file!("edition.base64"));
    assert_eq!(document.canonical(), file!("edition.stored"));
    assert_eq!(parsed(&document.serialized()).canonical(), file!("edition.stored"));
    assert!(document.normalized().contains("  map<string, int32> counts = 2;\n"));
}

#[test]
fn a_descriptor_has_the_declared_messages_before_the_entries_of_maps() {
    let sent = parsed(
        &proto3("message M { map<string, N> all = 1; optional N one = 2; message N {} }").serialized(),
    );
    assert_eq!(sent.named_message("M.N"), Some(vec![0, 0]));
    assert_eq!(sent.named_message("M.AllEntry"), Some(vec![0, 1]));
    assert!(sent.canonical().contains("  repeated AllEntry all = 1;\n  optional N one = 2;\n"));
}

#[test]
fn what_protoc_would_not_compile_is_accepted_and_compared() {
    for declarations in [
        r#"message M { int32 a = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }]; }"#,
        r#"import "checks/absent.proto"; message M { int32 a = 1 [(checks.rules).int32.gt = 0]; }"#,
        "message M { int32 a = 1; google.protobuf.Timestamp at = 2; confluent.type.Variant any = 3; }",
        r#"package io.confluent.x; message M { int32 a = 1 [(confluent.field_meta).rules = { expr: "true" }]; }"#,
        "extend google.protobuf.FeatureSet { int32 x = 9995; } message M { int32 a = 1; }",
        "enum A { UNKNOWN = 0; } enum B { UNKNOWN = 0; } message M { int32 a = 1; B b = 2; }",
        "package pg-1.shop; message M { int32 a = 1; map<string, Absent> all = 2; }",
    ] {
        let old = proto3(declarations);
        let new = proto3(&declarations.replace("int32 a", "string a"));
        assert_eq!(old.check(), Ok(()), "{declarations}");
        let sides = Sides { reader: "new", writer: "old" };
        assert_eq!(differences(&old, &parsed(&old.normalized()), sides), [], "{declarations}");
        assert_eq!(differences(&new, &old, sides)[0].kind, "FIELD_SCALAR_KIND_CHANGED");
    }
}

#[test]
fn what_only_protoc_reads_is_accepted() {
    let text = "\u{feff}package a . b; option (x) = { n < v: - 1e+3 > # comment\n [a . b / c.D] { } l [{}] };
        message M { optional group G = 010 { message N {} oneof o { a .b.M m = 1; ; } } }";
    let stored = parsed(text).canonical();
    for part in ["package a.b;", "v: -1e+3", "[a.b/c.D]: {", "group G = 8 {", "a.b.M m = 1;"] {
        assert!(stored.contains(part), "{part} in {stored}");
    }
    assert_eq!(parsed(&stored).canonical(), stored);
}

#[test]
fn an_error_has_its_location() {
    for (text, message) in [
        ("syntax = \"proto3\";\nmessage M {\nint32 x 1;\n}", "schema.proto:3:9: expected '=', but found '1'"),
        ("message M { int32 x = 1; }", "schema.proto:1:13: a field of proto2 needs optional"),
        ("message M {} enum M {}", "schema.proto:1:14: 'M' is defined twice"),
        ("message M { map<float, M> m = 1; }", "schema.proto:1:17: expected an integer type"),
        ("option a = \"ü", "schema.proto:1:12: the string has no end"),
        ("edition = \"2023\";", "schema.proto:1:1: editions are accepted only as descriptors"),
        ("message M { /* ", "schema.proto:1:13: expected a type, but found a comment without an end"),
        ("message", "schema.proto:1:8: expected the name of the message"),
    ] {
        let error = Document::parse(text, &[]).unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
    }
    let error = proto3("package a; message M { strin x = 1; }").check().unwrap_err().to_string();
    assert!(error.starts_with("'strin' is not defined, in the field a.M.x"), "{error}");
    let injected = STANDARD.encode(b"\x22\x10\x0a\x0eA {} message B");
    assert!(Document::parse(&injected, &[]).unwrap_err().to_string().contains("not a valid name"));
}

#[test]
fn the_strict_check_wants_imports_and_distinct_fields() {
    let check = |declarations: &str| {
        let text = format!("syntax = \"proto3\"; {declarations}");
        let references = [("b.proto", "message B {}"), ("all.proto", "import public \"b.proto\";")];
        let document = Document::parse(&text, &references).unwrap();
        document.check().unwrap();
        document.check_fields().map_err(|error| error.to_string())
    };
    assert_eq!(check("import \"all.proto\"; message M { map<string, B> b = 1; }"), Ok(()));
    assert!(check("message M { map<string, B> b = 1; }").unwrap_err().contains("import \"b.proto\""));
    assert!(check("message M { int32 a = 1; int32 b = 1; }").unwrap_err().contains("the number 1"));
}

#[test]
fn tags_are_added_to_and_removed_from_the_options() {
    let mut document = proto3(
        r#"package p; message M { message N { oneof o { string a = 1 [json_name = "x",
        (confluent.field_meta).tags = "OLD", (confluent.field_meta).doc = "d"]; } } }"#,
    );
    document.edit_tags(".M.N.o.a", true, |tags| *tags = vec![format!("{}ER", tags[0])]).unwrap();
    document.edit_tags("M", false, |tags| tags.push("PII".to_owned())).unwrap();
    let expected = [("M", false, "PII"), ("M.N.a", true, "OLDER")];
    let expected = expected.map(|(path, is_field, tag)| (path.to_owned(), is_field, vec![tag.to_owned()]));
    assert_eq!(parsed(&document.canonical()).tags(), expected);
    for (path, is_field) in [("M", false), ("M.N.a", true)] {
        document.edit_tags(path, is_field, Vec::clear).unwrap();
    }
    let plain = r#"package p; message M { message N { oneof o { string a = 1
        [(confluent.field_meta) = { doc: "d" }, json_name = "x"]; } } }"#;
    assert_eq!(document.canonical(), proto3(plain).canonical());
    assert!(document.edit_tags("M.a", true, Vec::clear).is_err());
}
