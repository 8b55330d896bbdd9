//! Schemas and records that other programs accept, and that are rare in hand-written ones.

use serde_json::json;

use super::commands::Shell;

/// The bytes of each record after its schema ID, in hex.
fn payloads(shell: &Shell, topic: &str) -> Vec<String> {
    let lines = shell.broker.run(&["consume", topic, "-e", "-f", "%v{hex}\\n"]).succeeded();
    lines.lines().map(|line| line[10..].to_owned()).collect()
}

/// Whether `produce` accepts each value.
fn accepted<const N: usize>(shell: &Shell, subject: &str, values: [&str; N]) -> [bool; N] {
    values.map(|value| shell.produce(&["t", "--schema", subject], value).code == Some(0))
}

#[test]
fn a_big_decimal_is_written_as_its_number() {
    let shell = Shell::start();
    shell.register("t-value", "a.avsc", r#"["null",{"type":"bytes","logicalType":"big-decimal"}]"#, &[]);
    shell.produce(&["t", "--schema=t-value"], "\"12.5\"\n12.5\n").succeeded();
    shell.produce(&["t", "--schema=t-value"], &shell.consume(&["t", "-c", "1"])).succeeded();
    // The branch, the length, 125 with its length, and the scale 1.
    assert_eq!(payloads(&shell, "t"), ["0206027d02"; 3]);
    assert_eq!(accepted(&shell, "t-value", ["\"twelve\""]), [false]);
}

#[test]
fn branches_that_look_alike_get_a_warning() {
    let shell = Shell::start();
    let wrapper = |name: &str, kind: &str| json!({"type": "record", "name": name, "fields": [{"name": "value", "type": kind}]});
    shell.register(
        "t-value",
        "a.avsc",
        &json!([wrapper("A", "bytes"), wrapper("B", "string")]).to_string(),
        &[],
    );
    assert!(
        shell
            .produce(&["t", "--schema=t-value"], "{\"value\":\"a\"}\n")
            .failed(0)
            .contains("--union-branches")
    );
}

#[test]
fn a_record_that_cannot_be_decoded_does_not_hide_the_later_ones() {
    let shell = Shell::start();
    shell.register("t-value", "a.avsc", r#""int""#, &[]);
    // A value that is too long, one with an ID that the registry does not have, and a good one.
    shell.produce(&["t"], "\0\0\0\0\x01\x02\x02\n\0\0\0\0\x63\x02\n\0\0\0\0\x01\x04\n").succeeded();
    let output = shell.consumed(&["t"]);
    assert_eq!((output.code, output.out.as_str()), (Some(1), "2\n"));
    assert!(output.err.contains("offset 0") && output.err.contains("offset 1"), "{}", output.err);

    // Only a group stops where the registry may be the wrong one.
    shell.produce(&["other"], "\0\0\0\0\x63\x02\n\0\0\0\0\x01\x04\n").succeeded();
    assert_eq!(shell.consumed(&["other"]).out, "2\n");
    assert_eq!(shell.consumed(&["other", "-g", "g"]).out, "");
}

#[test]
fn a_schema_may_have_four_mebibytes() {
    let shell = Shell::start();
    let with_doc = |size: usize| {
        json!({"type": "record", "name": "R", "doc": "x".repeat(size), "fields": []}).to_string()
    };
    shell.register("large", "a.avsc", &with_doc(4_000_000), &[]);
    let refused =
        shell.with_file(&["schemas", "register", "larger"], "a.avsc", with_doc(4_300_000).as_bytes());
    assert!(refused.failed(1).contains("4 MiB"));
}

#[test]
fn a_reference_is_resolved_against_the_nearest_id() {
    let shell = Shell::start();
    let bundle = |kind: &str| {
        let address = json!({"$id": "urn:a", "properties": {"zip": {"$ref": "#/$defs/code"}}, "$defs": {"code": {"type": kind}}});
        let schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "properties": {"to": {"$ref": "urn:a"}},
            "$defs": {"code": {}, "a": address},
        });
        schema.to_string()
    };
    shell.register("s", "a.json", &bundle("string"), &["--type=JSON"]);
    assert_eq!(accepted(&shell, "s", [r#"{"to":{"zip":"x"}}"#, r#"{"to":{"zip":1}}"#]), [true, false]);
    let changed =
        shell.with_file(&["schemas", "register", "s", "--type=JSON"], "a.json", bundle("integer").as_bytes());
    assert!(changed.failed(1).contains("compatible"));
}

#[test]
fn produce_resolves_the_references_that_the_registry_does() {
    let shell = Shell::start();
    let register = |subject: &str, schema: serde_json::Value, references: &[(&str, &str)]| {
        let flags = references.iter().map(|(name, subject)| format!("--reference={name}={subject}:1"));
        let flags: Vec<String> = flags.chain(["--type=JSON".to_owned()]).collect();
        shell.register(
            subject,
            "a.json",
            &schema.to_string(),
            &flags.iter().map(String::as_str).collect::<Vec<_>>(),
        );
    };
    register("number", json!({"type": "number"}), &[]);
    register("text", json!({"type": "string"}), &[]);
    for (at, name) in
        ["urn:x:money", "/common/money.json", "classpath:/money.json", "money.json"].into_iter().enumerate()
    {
        let subject = format!("named-{at}");
        register(&subject, json!({"$id": "/s/order", "items": {"$ref": name}}), &[(name, "number")]);
        assert_eq!(accepted(&shell, &subject, ["[1]", "[\"a\"]"]), [true, false], "{name}");
    }
    // Each has its own `money.json`.
    register("line", json!({"items": {"$ref": "money.json"}}), &[("money.json", "number")]);
    register("note", json!({"items": {"$ref": "money.json"}}), &[("money.json", "text")]);
    let both = json!({"properties": {"l": {"$ref": "common/line.json"}, "n": {"$ref": "note.json"}}});
    register("both", both, &[("common/line.json", "line"), ("note.json", "note")]);
    assert_eq!(
        accepted(&shell, "both", [r#"{"l":[1],"n":["a"]}"#, r#"{"l":["a"]}"#, r#"{"n":[1]}"#]),
        [true, false, false]
    );
    // Each has its own version of one `$id`.
    for kind in ["number", "string"] {
        register(&format!("id-{kind}"), json!({"$id": "urn:m", "type": kind}), &[]);
        register(
            &format!("of-{kind}"),
            json!({"items": {"$ref": "urn:m"}}),
            &[("m.json", &format!("id-{kind}"))],
        );
    }
    register(
        "versions",
        json!({"items": [{"$ref": "a"}, {"$ref": "b"}]}),
        &[("a", "of-number"), ("b", "of-string")],
    );
    assert_eq!(accepted(&shell, "versions", [r#"[[1],["a"]]"#, "[[1],[1]]"]), [true, false]);
}

/// `message M { repeated group Line = 2 { optional int32 n = 3; } }`, as protoc describes it, but with this type of field.
fn descriptor_with_line(field_type: u8) -> String {
    use base64::Engine as _;
    let part = |tag: u8, bytes: &[u8]| [&[tag, u8::try_from(bytes.len()).unwrap()], bytes].concat();
    let line =
        [part(0x0a, b"Line"), part(0x12, &[&part(0x0a, b"n")[..], b"\x18\x03\x20\x01\x28\x05"].concat())];
    let field = [&part(0x0a, b"line")[..], b"\x18\x02\x20\x03\x28", &[field_type], &part(0x32, b".M.Line")];
    let message = [part(0x0a, b"M"), part(0x12, &field.concat()), part(0x1a, &line.concat())];
    let file = [part(0x0a, b"m.proto"), part(0x22, &message.concat())].concat();
    base64::engine::general_purpose::STANDARD.encode(file)
}

const TYPE_GROUP: u8 = 10;
const TYPE_MESSAGE: u8 = 11;

#[test]
fn a_descriptor_in_which_a_message_field_has_become_a_group_is_a_new_and_incompatible_version() {
    let shell = Shell::start();
    shell.register("t-value", "a.proto", &descriptor_with_line(TYPE_MESSAGE), &[]);
    let update = descriptor_with_line(TYPE_GROUP);
    let registered = shell.with_file(&["schemas", "register", "t-value"], "a.proto", update.as_bytes());
    assert!(registered.code != Some(0) && registered.err.contains("FIELD_KIND_CHANGED"), "{registered:?}");
}

#[test]
fn a_group_of_a_descriptor_is_written_as_a_group() {
    let shell = Shell::start();
    shell.register("t-value", "a.proto", &descriptor_with_line(TYPE_GROUP), &[]);
    shell.produce(&["t", "--schema=t-value"], "{\"line\":[{\"n\":5}]}\n").succeeded();
    // The source is what a user registers if the groups of a stored text are unknown.
    shell.register(
        "t-value",
        "a.proto",
        "message M { repeated group Line = 2 { optional int32 n = 3; } }",
        &[],
    );
    shell.produce(&["t", "--schema=t-value"], "{\"line\":[{\"n\":5}]}\n").succeeded();
    assert_eq!(payloads(&shell, "t"), ["0013180514"; 2]);
}

#[test]
fn a_default_of_a_big_decimal_is_a_number_and_a_fixed_is_none() {
    let shell = Shell::start();
    let fields = json!([
        {"name": "a", "type": {"type": "bytes", "logicalType": "big-decimal"}, "default": "12.5"},
        {"name": "b", "type": {"type": "fixed", "name": "F", "size": 1, "logicalType": "big-decimal"}},
    ]);
    shell.register(
        "t-value",
        "a.avsc",
        &json!({"type": "record", "name": "R", "fields": fields}).to_string(),
        &[],
    );
    shell.produce(&["t", "--schema=t-value"], r#"{"b":"x"}"#).succeeded();
    assert_eq!(payloads(&shell, "t"), ["06027d0278"]);
}
