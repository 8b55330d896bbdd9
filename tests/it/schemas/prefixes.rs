//! The prefixes that serializers write before the data, and the types that they choose.

use super::files::Project;

const EVENTS: &str = "syntax = 'proto3'; package shop;
    message Refunded { int64 sum = 1; string why = 2; }
    message Paid { int64 sum = 1; map<string, int32> fees = 2; message Line { string item = 1; } }";
const REFUNDED: &str = "--schema events.proto --message Refunded";
const ID: &[u8] = b"\0\0\0\0\x01";
const LONG_ID: &[u8] = b"\0\0\0\0\0\0\0\0\x07";
const GLUE_ID: &[u8] = b"\x03\x000123456789abcdef";

fn with_events(values: &[&[&[u8]]]) -> Project {
    let project = Project::new();
    project.write("events.proto", EVENTS);
    let values = Vec::from_iter(values.iter().map(|parts| parts.concat()));
    project.store("t", &Vec::from_iter(values.iter().map(|value| Some(&value[..]))));
    project
}

#[test]
fn protobuf_is_read_after_every_prefix() {
    let data: &[u8] = b"\x08\x64";
    let prefixed: [&[&[u8]]; 6] = [
        &[data],
        &[b"\x02", data],
        &[ID, data],
        &[LONG_ID, data],
        &[LONG_ID, b"\x0a\x0a\x08Refunded", data],
        &[GLUE_ID, b"\x03", data],
    ];
    let read = with_events(&prefixed).run(&format!("consume t -e {REFUNDED} --jq .sum"));
    assert_eq!((read.succeeded(), read.err), ("100\n".repeat(6), String::new()));
}

#[test]
fn a_prefix_that_passes_for_fields_or_indexes_changes_no_value() {
    // The length 10 is the tag of a first field, and the tag 18 stands for nine indexes.
    let project = with_events(&[&[b"\x0a\x08\x08\x12\x06reason"], &[ID, b"\x12\x08dddddddd"]]);
    let read = project.run(&format!("consume t -e {REFUNDED} --jq '[.sum, .why]'"));
    assert_eq!((read.succeeded().as_str(), read.err.as_str()), ("[8,\"reason\"]\n[0,\"dddddddd\"]\n", ""));
}

#[test]
fn an_error_describes_the_reading_with_the_prefix() {
    let cases: [(&[&[u8]], &str, &str); 7] = [
        (
            &[b"\x02\x18\x01"],
            REFUNDED,
            "after a length, the data has fields that shop.Refunded does not declare",
        ),
        (&[ID, b"\x18\x01"], REFUNDED, "after a schema ID without indexes, the data has fields"),
        (&[b"\x03\x08\x64"], REFUNDED, "the value: the data is not a valid shop.Refunded"),
        (&[LONG_ID, b"\x06\x0a\x04Paid\x08\x64"], REFUNDED, "its prefix names the type Paid"),
        (
            &[GLUE_ID, b"\x0e\x08an"],
            "--schema sale.avsc",
            "after AWS Glue's schema ID, the data is not a valid Sale: 4 bytes",
        ),
        (&[b"\x03\x050123456789abcdef\x78\x9c"], REFUNDED, "compressed with zlib"),
        (&[b"Obj\x01\x02\x16avro.schema"], "--schema sale.avsc", "an Avro container file"),
    ];
    for (value, flags, words) in cases {
        let read = with_events(&[value]).run(&format!("consume t -e {flags}"));
        assert!(read.failed(1).contains(words) && read.out.is_empty(), "{read:?}");
    }
}

#[test]
fn another_message_of_aws_glue_does_not_fit() {
    let project = with_events(&[&[GLUE_ID, b"\x03\x08\x28"], &[GLUE_ID, b"\0\x08\x64"]]);
    let counted = project.run(&format!("count t {REFUNDED} --sum .sum"));
    assert!(
        counted.failed(1).contains("AWS Glue's message index 0") && counted.out == "1\t40\n",
        "{counted:?}"
    );
}

#[test]
fn old_avro_records_get_the_defaults_of_added_fields() {
    let old: &[u8] = b"\x0e\x08anna";
    let project =
        with_events(&[&[old], &[ID, old], &[LONG_ID, old], &[GLUE_ID, old], &[old, b"\0"], &[b"\x0e"]]);
    project.write(
        "grown.avsc",
        r#"{"type":"record","name":"Sale","fields":[{"name":"id","type":"long"},{"name":"who","type":"string"},
            {"name":"note","type":["null","string"],"default":null},{"name":"currency","type":"string","default":"EUR"}]}"#,
    );
    let read = project.run("consume t -e --schema grown.avsc");
    assert_eq!(read.out, "{\"id\":7,\"who\":\"anna\",\"note\":null,\"currency\":\"EUR\"}\n".repeat(5));
    assert!(read.failed(1).contains("skipped the record at offset 5"), "{read:?}");
    assert_eq!(read.err.matches("ends before the field note of Sale").count(), 1);
}

#[test]
fn without_a_message_each_prefix_chooses_one() {
    let project = with_events(&[
        &[ID, b"\0\x08\x28"],
        &[ID, b"\x02\x02\x08\x64"],
        &[ID, b"\x02\x02\x08\x01"],
        &[ID, b"\x04\x02\0\x0a\x03tea"],
        &[GLUE_ID, b"\x02\x0a\x03tea"],
        &[LONG_ID, b"\x06\x0a\x04Paid\x08\x02"],
    ]);
    let read = project.run("consume t -e --schema events.proto --jq '$type[5:]'");
    assert_eq!(read.succeeded(), "Refunded\nPaid\nPaid\nPaid.Line\nPaid.Line\nPaid\n");
    assert_eq!(read.err.matches("the message indexes [1] are read as shop.Paid,").count(), 1, "{read:?}");
    let paid = r#"--schema events.proto --where '$type == "shop.Paid"'"#;
    assert_eq!(project.run(&format!("count t {paid} --sum .sum")).succeeded(), "3\t103\n");
    assert_eq!(project.run(&format!("dump-segment t {paid} -f %o")).succeeded(), "125");
    project.run(&format!("erase t {paid} --execute")).succeeded();
    assert_eq!(project.run("consume t -e -f %o").succeeded(), "034");

    project.store("t", &[Some(b"\x08\x01"), Some(b"\0\0\0\0\x01\x02\x08"), Some(b"\0\0\0\0\x01\0")]);
    let read = project.run("consume t -e --schema events.proto -f %o");
    assert!(
        read.failed(1).contains("no prefix names its message") && read.err.contains("[4], where"),
        "{read:?}"
    );
    assert_eq!(read.out, "0348");
}

#[test]
fn a_header_and_a_name_choose_a_message_but_indexes_choose_no_file() {
    let project = with_events(&[&[ID, b"\x06\x0a\x04Gift"], &[ID, b"\0"]]);
    project.write("gift.proto", "syntax = 'proto3'; message Gift {}");
    let read = project.run("consume t -e --schema . --jq '$type'");
    assert!(read.failed(1).contains("names no file") && read.out == "Gift\n", "{read:?}");

    let format = r"-f '%v{hex} %H %h{%k=%v{hex};}\n'";
    let header = format!("0864 1 __value_schema_id=01{}0202;\n", "ab".repeat(16));
    project.pipe(header, &format!("produce u {format}")).succeeded();
    assert_eq!(project.run("consume u -e --schema events.proto --jq '$type'").succeeded(), "shop.Paid\n");
}

#[test]
fn a_cursor_passes_no_topic_whose_message_is_not_chosen() {
    let project = with_events(&[&[b"\x08\x64"]]);
    assert!(project.run("consume t -e --cursor at --schema events.proto").failed(2).contains("--message"));
    assert_eq!(project.run(&format!("consume t -e --cursor at {REFUNDED} --jq .sum")).succeeded(), "100\n");
}

#[test]
fn registered_schemas_name_their_types_and_need_no_indexes() {
    let project =
        with_events(&[&[ID, b"\x02\x02\x08\x64"], &[ID, b"\x08\x28"], &[b"\0\0\0\0\x02\x02\x0e"], &[b"{}"]]);
    project.register_schema("t-value", 1, "PROTOBUF", EVENTS);
    let union = r#"["string",{"type":"record","name":"a.Ping","fields":[{"name":"sum","type":"int"}]}]"#;
    project.register_schema("t-value", 2, "AVRO", union);
    let read = project.run(r#"consume t -e --jq '"\($type) \(.sum)"'"#);
    assert_eq!(read.succeeded(), "shop.Paid 100\nshop.Refunded 40\na.Ping 7\nnull null\n");
    assert_eq!(read.err.matches("are read as the first one, shop.Refunded").count(), 1, "{read:?}");

    project.store("t", &[Some(b"\0\0\0\0\0\0\x04\xd2"), Some(LONG_ID)]);
    let error = project.run("consume t -e --schemas auto").failed(1);
    assert!(error.contains("'--schema long'") && error.contains("Apicurio 2"), "{error}");
}
