//! What queries see of records with a schema: their type, their decimals and the names of their fields.

use serde_json::json;

use super::files::Project;

const EVENTS: &str = "syntax = 'proto3'; package shop;
    message Paid { int64 net_sum = 1; repeated Line all_lines = 2; map<string, Line> tags = 3; google.protobuf.Struct more = 4; }
    message Refunded { int64 net_sum = 1; }
    message Line { string item_id = 1; }";
const PAID: &str = "--schema ./events.proto --message Paid";
/// A `Paid` of 100 and a `Refunded` of 40, as Confluent's serializer writes them.
const FIRST_TYPE: &[u8] = b"\0\0\0\0\x01\0\x08\x64";
const SECOND_TYPE: &[u8] = b"\0\0\0\0\x01\x02\x02\x08\x28";

fn with_events(topics: &[(&str, &[&[u8]])]) -> Project {
    let project = Project::new();
    project.write("events.proto", EVENTS);
    for (topic, values) in topics {
        project.store(topic, &Vec::from_iter(values.iter().copied().map(Some)));
    }
    project
}

#[test]
fn a_record_whose_prefix_names_another_type_does_not_fit() {
    let names: [&[u8]; 4] = [
        b"\0\0\0\0\x01\x0a\x0a\x08Refunded\x08\x28",
        b"\0\0\0\0\x01\x06\x0a\x04Paid\x08\x3c",
        b"\0\0\0\0\x02\x0b\x0a\x09shop.Paid\x08\x28",
        b"\0\0\0\0\x01\x07\x0a\x05Other\x08\x28",
    ];
    let project = with_events(&[("indexes", &[FIRST_TYPE, SECOND_TYPE]), ("names", &names)]);
    for (topic, expected) in [("indexes", "1\t100\n"), ("names", "2\t100\n")] {
        let counted = project.run(&format!("count {topic} {PAID} --sum .netSum"));
        assert!(counted.failed(1).contains("its prefix") && counted.out == expected, "{counted:?}");
    }

    project.store("avro", &[Some(b"\xc3\x0112345678\x0e\x08anna")]);
    let read = project.run("consume avro -e --schema sale.avsc");
    assert!(read.failed(1).contains("fingerprint") && read.out.is_empty(), "{read:?}");
}

#[test]
fn erase_keeps_another_type_also_if_it_comes_first() {
    let project = with_events(&[("t", &[SECOND_TYPE, FIRST_TYPE])]);
    assert!(project.run(&format!("consume t -e {PAID}")).failed(1).contains("probably misread"));
    project.run(&format!("erase t {PAID} --where '.netSum > 0' --execute")).failed(1);
    assert!(project.run("consume t -e -f '%o '").succeeded().starts_with("0 "));
}

#[test]
fn a_record_with_a_field_of_another_type_does_not_fit() {
    let line = b"\x0a\x04book";
    let project = with_events(&[("t", &[b"\x08\x04", line])]);
    let counted = project.run(&format!("count t {PAID} --mean .netSum"));
    assert!(counted.failed(1).contains("wire type") && counted.out == "1\t4\n", "{counted:?}");
    project.run(&format!("erase t {PAID} --where '.netSum < 10' --execute")).failed(1);
    assert!(project.run("consume t -e").succeeded().contains("book"));
}

#[test]
fn a_query_fails_on_a_value_with_an_id_whose_schema_is_not_known() {
    let project = with_events(&[("t", &[b"\0\0\0\0\x01\0\x08\xc8\x01"])]);
    for command in [
        "count t --where .netSum",
        "count t --by netSum",
        "dump-segment t --where .netSum",
        "consume t -e -g g --where .netSum",
    ] {
        assert!(project.run(command).failed(1).contains("seems to have a schema ID"), "{command}");
    }
    assert_eq!(project.run(&format!("consume t -e -g g {PAID} --jq .netSum")).succeeded(), "200\n");
    assert_eq!(project.run("count t --where .netSum --parse json").succeeded(), "0\n");
}

#[test]
fn what_only_a_registry_could_tell_gets_one_warning() {
    let project = with_events(&[
        ("reordered", &[SECOND_TYPE, SECOND_TYPE]),
        ("versions", &[FIRST_TYPE, b"\0\0\0\0\x02\0\x08\x01"]),
        ("avro", &[b"\0\0\0\0\x01\x02\0", b"\0\0\0\0\x02\x04\0", b"\0\0\0\0\x03\x06\0"]),
    ]);
    for (line, expected, warnings) in [
        (format!("reordered versions {PAID} --sum .netSum"), "4\t181\n", 1),
        (format!("versions {PAID} --sum .netSum"), "2\t101\n", 0),
        ("avro --schema sale.avsc --sum .id".to_owned(), "3\t6\n", 1),
    ] {
        let counted = project.run(&format!("count {line}"));
        assert_eq!(
            (counted.succeeded().as_str(), counted.err.lines().count()),
            (expected, warnings),
            "{counted:?}"
        );
    }
}

#[test]
fn a_decimal_is_a_number_in_every_query_and_cell() {
    let project = Project::new();
    let record = |kind: &str| {
        format!(r#"{{"type":"record","name":"R","fields":[{{"name":"p","type":["null",{kind}]}}]}}"#)
    };
    project
        .write("fixed.avsc", record(r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#));
    project.write(
        "debezium.avsc",
        record(
            r#"{"type":"record","name":"io.debezium.data.VariableScaleDecimal",
                "fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}"#,
        ),
    );
    project.write("confluent.proto", "syntax = 'proto3'; message R { confluent.type.Decimal p = 1; }");
    project.write(
        "debezium.proto",
        "syntax = 'proto3';
         message R { VariableScaleDecimal p = 1; message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } }",
    );
    let scaled = |bytes: [&str; 3]| bytes.map(|it| format!(r#"{{"scale":2,"value":"{it}"}}"#));
    for (file, values) in [
        ("fixed.avsc", ["9.5", "250", "-40"].map(str::to_owned)),
        ("debezium.avsc", scaled(["\\u0003\\u00b6", "a\\u00a8", "\\u00f0`"])),
        ("confluent.proto", scaled(["A7Y=", "Yag=", "8GA="])),
        ("debezium.proto", scaled(["A7Y=", "Yag=", "8GA="])),
    ] {
        let (topic, schema) = (file.replace('.', "-"), format!("--schema ./{file}"));
        let lines = values.map(|value| format!("{{\"p\":{value}}}\n")).concat();
        project.pipe(lines, &format!("produce {topic} {schema}")).succeeded();
        let run = |command: &str| project.run(&format!("{command} {topic} {schema}")).succeeded();
        for (command, expected) in [
            ("consume -e --jq 'select(.p > 100)'", "{\"p\":250.00}\n"),
            ("consume -e --jq '.p | tonumber * 2'", "19\n500\n-80\n"),
            ("consume -e -f '%s{.p * 2} '", "19 500 -80 "),
            ("dump-segment -f '%s{.p * 2} '", "19 500 -80 "),
            ("consume -e --csv", "p\n9.50\n250.00\n-40.00\n"),
            (
                "consume -e --columns 'p,.p > 100' --separator ';' --decimal-comma",
                "p;p > 100\n9,50;false\n250,00;true\n-40,00;false\n",
            ),
            ("count --where '.p < 100' --sum .p --min .p", "2\t-30.50\t-40.00\n"),
            ("count --by '.p > 100'", "false\t2\ntrue\t1\n"),
        ] {
            assert_eq!(run(command), expected, "{file}: {command}");
        }
        for (output, input) in [("--jq .", ""), ("--csv", "--csv")] {
            let copy = format!("{topic}-copy{}", input.len());
            let printed = run(&format!("consume -e {output}"));
            project.pipe(printed, &format!("produce {copy} {schema} {input}")).succeeded();
            let copied = project.run(&format!("consume {copy} -e {schema}")).succeeded();
            assert_eq!(copied, run("consume -e"), "{file}: {output}");
        }
        let is_string = file == "fixed.avsc";
        assert!(run("consume -c 1 --where '.p > 0'").starts_with(if is_string {
            r#"{"p":"9.50"}"#
        } else {
            r#"{"p":{"#
        }));
        let (of_printed, expected) =
            if is_string { (r#".p | split(".")[1]"#, "50\n") } else { (".p.scale", "2\n") };
        assert_eq!(run(&format!("consume -c 1 --jq '{of_printed}'")), expected, "{file}");
    }
    // As strings, these would be joined.
    for program in [r#""sum " + (.p + .p)"#, r#""sum " + ([.p, .p] | add)"#] {
        project.run(&format!("consume fixed-avsc -e --schema fixed.avsc --jq '{program}'")).failed(1);
    }
}

#[test]
fn a_declared_name_is_refused_where_another_is_printed() {
    let project = with_events(&[("t", &[b"\x08\x64"])]);
    for (command, printed) in [
        ("count t --where '.net_sum != 100'", "netSum"),
        ("count t --by net_sum", "netSum"),
        ("count t --sum '.all_lines | length'", "allLines"),
        ("consume t -e --jq '.allLines | map({item_id})'", "itemId"),
        ("consume t -e --columns net_sum", "netSum"),
        ("consume t -e --columns .tags.any_key.item_id", "itemId"),
        ("tail t -e -f '%s{.net_sum}'", "netSum"),
        ("get t k --jq .net_sum", "netSum"),
        ("dump-segment t --where .net_sum", "netSum"),
        ("dump-segment t -f '%s{.net_sum}'", "netSum"),
        ("erase t --where '.net_sum != 100' --execute", "netSum"),
        ("consume t -e -f '%k{.item_id}' --key-schema events.proto --key-message Line", "itemId"),
        ("count t --by '$key | fromjson.item_id' --key-schema events.proto --key-message Line", "itemId"),
    ] {
        let output = project.run(&format!("{command} {PAID}"));
        assert!(
            output.failed(2).contains(&format!("write {printed}")) && output.out.is_empty(),
            "{command}: {output:?}"
        );
    }
    for program in [".tags.net_sum", ".more.net_sum.item_id", "{net_sum: .netSum} | .net_sum", ".net_sum = 1"]
    {
        project.run(&format!("consume t -e {PAID} --jq '{program}'")).succeeded();
    }
}

#[test]
fn a_declared_name_of_a_registered_schema_ends_the_command_before_it_commits() {
    let project = with_events(&[("t", &[FIRST_TYPE, FIRST_TYPE])]);
    let key = json!({ "keytype": "SCHEMA", "subject": "t-value", "version": 1, "magic": 1 });
    let value =
        json!({ "subject": "t-value", "version": 1, "id": 1, "schemaType": "PROTOBUF", "schema": EVENTS });
    project.pipe(format!("{key}|{value}"), "produce _schemas -K |").succeeded();
    for command in ["count t", "consume t -e -g g", "erase t --execute"] {
        let error = project.run(&format!("{command} --where '.net_sum != 100'")).failed(1);
        assert_eq!(error.matches("write netSum").count(), 1, "{command}: {error}");
    }
    assert_eq!(project.run("consume t -e -g g --jq .netSum").succeeded(), "100\n100\n");
}
