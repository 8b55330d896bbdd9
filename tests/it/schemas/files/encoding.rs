//! Which bytes a schema file gives a row or a value.

use std::process::Command;

use super::Project;
use crate::support::run;

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;

fn record(fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, kind)| format!(r#"{{"name":"{name}","type":{kind}}}"#));
    format!(r#"{{"type":"record","name":"R","fields":[{}]}}"#, Vec::from_iter(fields).join(","))
}

/// A field of a descriptor whose content is shorter than 128 bytes.
fn delimited(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, u8::try_from(content.len()).unwrap()], content].concat()
}

/// A descriptor set with `message M { repeated int32 r = 1; }`, and with `more` fields of its file.
fn descriptor_set(more: &[u8]) -> Vec<u8> {
    let field = [&delimited(1, b"r")[..], b"\x18\x01\x20\x03\x28\x05"].concat();
    let message = [delimited(1, b"M"), delimited(2, &field)].concat();
    delimited(1, &[&delimited(1, b"m.proto")[..], &delimited(4, &message), more].concat())
}

#[test]
fn decimal_commas_apply_to_the_numbers_of_a_schema_and_not_to_its_texts() {
    let project = Project::new();
    let fixed = r#"{"type":"fixed","name":"F","size":8,"logicalType":"decimal","precision":9,"scale":2}"#;
    let of = |kind: &str| record(&[("p", kind), ("s", "\"string\"")]);
    for (file, schema, printed) in [
        ("bytes.avsc", of(DECIMAL), ["\"1200.00\"", "\"12.50\""]),
        ("fixed.avsc", of(&format!(r#"["null",{fixed}]"#)), ["\"1200.00\"", "\"12.50\""]),
        ("union.avsc", format!(r#"["null",{}]"#, of(DECIMAL)), ["\"1200.00\"", "\"12.50\""]),
        ("double.avsc", of("\"double\""), ["1200.0", "12.5"]),
        (
            "a.proto",
            "syntax = 'proto3'; message R { double p = 1; string s = 2; }".to_owned(),
            ["1200.0", "12.5"],
        ),
    ] {
        project.write(file, schema);
        let line = format!("produce of-{file} --csv --decimal-comma --schema ./{file}");
        let said = project.pipe("p;s\n1.200;1.200\n12,50;12,50\n1.5;x\n", &line).failed(1);
        assert!(said.contains("stdin:4: \"1.5\" in column p"), "{said}");
        assert_eq!(
            project.run(&format!("consume of-{file} -e --schema {file}")).succeeded(),
            format!("{{\"p\":{},\"s\":\"1.200\"}}\n{{\"p\":{},\"s\":\"12,50\"}}\n", printed[0], printed[1])
        );
    }
}

#[test]
fn a_date_without_dashes_and_a_column_in_another_case_are_named() {
    let project = Project::new();
    project.write("day.avsc", record(&[("id", r#"["null",{"type":"int","logicalType":"date"}]"#)]));
    let produce = |rows: &str| project.pipe(rows, "produce t --csv --schema ./day.avsc").failed(1);
    assert!(produce("id\n20260304\n1970-01-02\n2\n").contains("stdin:2: \"20260304\" in column id"));
    assert!(produce("ID\n3\n").contains("\"ID\""));
    assert_eq!(project.hex("t"), "0202 0204 ");
}

#[test]
fn a_decimal_whose_scale_exceeds_its_precision_is_bytes() {
    let project = Project::new();
    project.write("a.avsc", record(&[("p", &DECIMAL.replace('9', "1"))]));
    project.store("t", &[Some(b"\x02A")]);
    assert_eq!(project.run("consume t -e --schema a.avsc").succeeded(), "{\"p\":\"A\"}\n");
}

#[test]
fn a_source_is_read_as_protoc_reads_it() {
    let project = Project::new();
    let fields = r#"optional int32 a = 1 [json_name = "gr\u00f6\U000000dfe"]; optional E e = 3;
        optional int32 b = 2 [json_name = "\303\xa4\ud83d\ude42"];"#;
    project
        .write("m.proto", [b"// K\xf6ln\nenum E { A = 1; } message M {", fields.as_bytes(), b"}"].concat());
    project.pipe("{\"a\":1,\"b\":2}\n{\"e\":7}\n", "produce t --schema ./m.proto").failed(1);
    assert_eq!(project.run("consume t -e --schema m.proto").succeeded(), "{\"größe\":1,\"ä🙂\":2}\n");
}

#[test]
fn a_descriptor_set_may_be_compressed_have_any_comments_and_be_of_an_edition() {
    let project = Project::new();
    let comment = delimited(9, &delimited(1, &delimited(3, b"K\xf6ln")));
    let edition = [&delimited(12, b"editions")[..], b"\x70\xe8\x07"].concat();
    // `option features.repeated_field_encoding = EXPANDED`
    let expanded = [edition.clone(), delimited(8, b"\x92\x03\x02\x18\x02")].concat();
    project.write("comment.binpb", descriptor_set(&comment));
    project.write("expanded.binpb", descriptor_set(&expanded));
    project.write("edition.binpb.zst", zstd::encode_all(&descriptor_set(&edition)[..], 3).unwrap());
    project.write("edition.binpb", descriptor_set(&edition));
    run(Command::new("gzip").arg(project.0.path().join("edition.binpb"))).succeeded();
    for file in ["comment.binpb", "expanded.binpb", "edition.binpb.zst", "edition.binpb.gz"] {
        project.pipe(r#"{"r":[1,2]}"#, &format!("produce t --schema ./{file}")).succeeded();
    }
    assert_eq!(project.hex("t"), "08010802 08010802 0a020102 0a020102 ");
}
