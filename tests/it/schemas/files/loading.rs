//! How the files of a schema and its type are found, and what is said if they are not.

use std::os::unix::fs::symlink;

use super::{ANNA, ANNA_AVRO, ANNA_PROTOBUF, Project};

fn proto(body: &str) -> String {
    format!("syntax = \"proto3\";\n{body}")
}

fn record(name: &str, field: &str, kind: &str) -> String {
    format!(
        "{{\"type\":\"record\",\"name\":\"{name}\",\n\"fields\":[\n{{\"name\":\"{field}\",\"type\":{kind}}}]}}"
    )
}

/// A field of a descriptor whose content is shorter than 128 bytes.
fn delimited(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, u8::try_from(content.len()).unwrap()], content].concat()
}

impl Project {
    fn with_value(value: &[u8]) -> Self {
        let project = Self::new();
        project.store("t", &[Some(value)]);
        project
    }

    #[track_caller]
    fn decoded(&self, flags: &str) -> String {
        self.run(&format!("consume t -e --schema {flags}")).succeeded()
    }

    #[track_caller]
    fn assert_refused(&self, flags: &str, words: &str) {
        let error = self.run(&format!("consume t -e --schema {flags}")).failed(2);
        assert!(error.contains(words), "{flags}: {error}");
    }
}

#[test]
fn a_message_is_chosen_only_by_a_name_that_leaves_no_doubt() {
    let project = Project::with_value(b"\x08\x07");
    let body =
        "package p; message A { message Line { int32 a = 1; } } message B { message Line { int32 b = 1; } }";
    project.write("two.proto", proto(&format!("{body} message Money {{ int32 cents = 1; }}")));
    project
        .assert_refused("two.proto", "has 3 messages; choose one with '--message NAME': p.A, p.B, p.Money");
    project.assert_refused("two.proto --message Line", "is ambiguous; choose one of p.A.Line, p.B.Line");
    project.assert_refused("two.proto --message Mony", "has no such message; choose one of p.Money, p.A,");
    project.assert_refused("two.proto --message Duration", "has no such message");
    for (name, json) in [("B.Line", "b"), (".p.A.Line", "a"), ("Money", "cents")] {
        assert_eq!(project.decoded(&format!("two.proto --message {name}")), format!("{{\"{json}\":7}}\n"));
    }
    assert_eq!(project.decoded("two.proto --message google.protobuf.Duration"), "\"7s\"\n");
}

#[test]
fn imports_are_found_above_the_file_and_needed_only_for_its_fields() {
    let project = Project::with_value(b"\x0a\x02\x08\x07");
    let imports = "import 'types.proto'; import 'buf/validate/validate.proto';";
    project.write(
        "api/shop/v1/types.proto",
        proto(&format!("{imports}\nmessage Order {{\n Money price = 1; }}")),
    );
    project.assert_refused(
        "api/shop/v1/types.proto",
        "types.proto:4: 'Money' is not defined, in the field Order.price",
    );
    project.assert_refused(
        "api/shop/v1/types.proto",
        "it may be in the import types.proto, buf/validate/validate.proto",
    );
    project.write("api/types.proto", proto("import public 'common/money.proto';"));
    project
        .write("api/common/money.proto", proto("import 'types.proto'; message Money { int32 cents = 1; }"));
    assert_eq!(project.decoded("api/shop/v1/types.proto"), "{\"price\":{\"cents\":7}}\n");
}

#[test]
fn a_name_means_the_type_that_its_file_imports() {
    let project = Project::with_value(b"\x0a\x02\x08\x64");
    let money = |package: &str, kind: &str| {
        proto(&format!("package {package}; message Money {{ {kind} cents = 1; }}"))
    };
    project.write("q/money.proto", money("acme", "int32"));
    project.write("q/legacy.proto", money("acme.orders", "sint32"));
    project.write("q/note.proto", proto("import 'legacy.proto';"));
    let order =
        "package acme.orders; import 'money.proto'; import 'note.proto'; message Order { Money total = 1; }";
    project.write("q/order.proto", proto(order));
    for flags in ["q/order.proto", "q --message Order"] {
        assert_eq!(project.decoded(flags), "{\"total\":{\"cents\":100}}\n", "{flags}");
    }

    project.write(
        "p/a/main.proto",
        proto("import 'common.proto'; import 'b/user.proto'; message Main { User user = 1; }"),
    );
    project.write("p/a/common.proto", proto(""));
    project.write("p/b/user.proto", proto("import 'common.proto'; message User { Role role = 1; }"));
    project.write("p/b/common.proto", proto("enum Role { NONE = 0; ADMIN = 100; }"));
    assert_eq!(project.decoded("p/a/main.proto"), "{\"user\":{\"role\":\"ADMIN\"}}\n");

    project.write("date.proto", proto("package google.type; message Date { bytes year = 1; }"));
    assert_eq!(project.decoded("date.proto"), "{\"year\":\"CGQ=\"}\n");
}

#[test]
fn a_folder_is_one_schema_whose_used_types_must_have_one_definition() {
    let any = b"\x0a\x07x/Money\x12\x02\x08\x07";
    let project = Project::with_value(&delimited(1, any));
    project.write("protos/a/event.proto", proto("message Event { google.protobuf.Any body = 1; }"));
    project.write(
        "protos/b/money.proto",
        proto("message Money { int32 cents = 1; } message Bill { Money sum = 1; }"),
    );
    project.write("protos/b/copy.proto", proto("message Money {\n  int32 cents = 1; // Alike.\n}"));
    project.write("protos/.hidden/money.proto", proto("message Money {}"));
    symlink("..", project.0.path().join("protos/a/loop")).unwrap();
    let event = "{\"body\":{\"@type\":\"x/Money\",\"cents\":7}}\n";
    assert_eq!(project.decoded("protos --message Event"), event);
    let error = project.run("erase t --grep cents --schema protos/a/event.proto").failed(1);
    assert!(error.contains("offset 0 has an Any of the undefined type \"x/Money\""), "{error}");

    project.write("protos/broken.proto", proto("message {"));
    let skipping = project.run("consume t -e --schema protos --message Event");
    assert!(
        skipping.succeeded() == event && skipping.err.contains("skipped protos/broken.proto:2:9"),
        "{skipping:?}"
    );

    project.write("protos/b/copy.proto", proto("message Money { int32 euros = 1; }"));
    project.assert_refused(
        "protos --message Bill",
        "protos/b/copy.proto and protos/b/money.proto define Money in different ways",
    );
    assert!(
        project
            .run("consume t -e --schema protos --message Event")
            .failed(1)
            .contains("Money is defined twice")
    );

    // The broken file may have the message that is meant.
    project.write("one/a.proto", proto("message A {}"));
    project.write("one/b.proto", proto("message B {"));
    project.assert_refused("one", "has 1 message in the files that can be read");
}

#[test]
fn a_descriptor_set_keeps_its_groups_and_must_have_the_imports_that_it_needs() {
    let field = |name: &str, kind: u8, type_name: &str| {
        let type_name = if type_name.is_empty() { Vec::new() } else { delimited(6, type_name.as_bytes()) };
        delimited(2, &[delimited(1, name.as_bytes()), vec![0x18, 1, 0x20, 1, 0x28, kind], type_name].concat())
    };
    let message = |name: &str, parts: &[Vec<u8>]| [delimited(1, name.as_bytes()), parts.concat()].concat();
    let (int32, group, of_message) = (5, 10, 11);
    let nested = delimited(3, &message("G", &[field("n", int32, "")]));
    let types =
        [delimited(1, b"types.proto"), delimited(4, &message("T", &[field("g", group, ".T.G"), nested]))]
            .concat();
    let main = [
        delimited(1, b"m.proto"),
        delimited(3, b"types.proto"),
        delimited(4, &message("M", &[field("t", of_message, ".T")])),
    ];
    let project = Project::new();
    project.write("whole.binpb", [delimited(1, &types), delimited(1, &main.concat())].concat());
    project.write("part.binpb", delimited(1, &main.concat()));
    let json = "{\"t\":{\"g\":{\"n\":7}}}\n";
    project.pipe(json, "produce t --schema ./whole.binpb --message M").succeeded();
    assert_eq!(
        (project.hex("t").as_str(), project.decoded("whole.binpb --message M").as_str()),
        ("0a040b08070c ", json)
    );
    project.assert_refused(
        "part.binpb",
        "the import types.proto, which is missing: build the set with 'protoc --include_imports'",
    );
}

#[test]
fn avro_types_are_found_by_the_contents_of_the_files_beside_the_schema() {
    let project = Project::with_value(b"\x0e");
    project.write("avro/main.avsc", record("a.Main", "outer", "\"Outer\""));
    project.assert_refused("avro/main.avsc", "avro/main.avsc:3: the type a.Outer is not defined");
    project.write("avro/1.avsc", record("a.Outer", "inner", "\"Inner\""));
    // An older version of the main type does not matter, although its file has a definition that is needed.
    let inner = record("Inner", "n", "\"int\"");
    project.write("avro/2.avsc", format!("[{inner},{}]", record("a.Main", "old", "\"int\"")));
    project.write("avro/3.avsc", &inner);
    project.write("avro/broken.avsc", "{");
    let found = project.run("consume t -e --schema avro/main.avsc");
    assert_eq!((found.succeeded().as_str(), found.err.as_str()), ("{\"outer\":{\"inner\":{\"n\":7}}}\n", ""));
    assert_eq!(project.decoded("avro --message Outer"), "{\"inner\":{\"n\":7}}\n");
    assert_eq!(project.decoded("avro/2.avsc --message Main"), "{\"old\":7}\n");

    project.write("avro/3.avsc", record("Inner", "n", "\"long\""));
    project.assert_refused("avro/main.avsc", "avro/2.avsc and avro/3.avsc define Inner in different ways");
}

#[test]
fn a_broken_file_is_named_with_its_line_before_anything_is_written() {
    let project = Project::new();
    let cases = [
        ("a.proto", proto("message A {\n  int32 a = ;\n}"), "a.proto:3:13: "),
        (
            "b.proto",
            proto("\nmessage A { int32 a = 1; int32 b = 1; }"),
            "b.proto:3: the message A has two fields with the number 1",
        ),
        ("c.proto", "edition = \"2023\";".to_owned(), "protoc --include_imports -o FILE"),
        ("d.proto", proto("enum E { A = 0; }"), "has no message"),
        (
            "e.avsc",
            "{\n\"type\": }".to_owned(),
            "e.avsc: the schema is not valid JSON: a value is expected at line 2",
        ),
        (
            "f.avsc",
            record("A", "a", "[\"int\",\n\"int\"]"),
            "f.avsc:4: a union cannot have the same type twice",
        ),
        ("g.json", record("A", "a", "\"int\""), "this is no descriptor set"),
    ];
    for (name, text, words) in cases {
        project.write(name, text);
        let error = project.pipe("{}", &format!("produce t --schema ./{name}")).failed(2);
        assert!(error.contains(words), "{error}");
    }
    for name in ["data.bin", "data.proto", "data.avsc"] {
        std::fs::File::create(project.0.path().join(name)).unwrap().set_len(900 << 20).unwrap();
        project.assert_refused(name, "larger than the limit of 128 MiB");
    }
    project.assert_refused("absent.proto", "'--schema absent.proto': No such file");
    project.assert_refused("http://localhost:1", "'--schemas http://localhost:1'");
    assert!(!project.0.path().join("data").exists());
}

#[test]
fn files_may_have_byte_order_marks_and_other_flags_point_to_the_right_one() {
    let project = Project::with_value(ANNA_PROTOBUF);
    let utf16 =
        format!("\u{feff}{}\r\n", super::ORDER).encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    project.write("Windows.PROTO", utf16);
    assert_eq!(project.decoded("Windows.PROTO"), ANNA);
    project.store("u", &[Some(ANNA_AVRO)]);
    project.write("marked.avsc", format!("\u{feff}{}", super::SALE));
    assert_eq!(project.run("consume u -e --schema marked.avsc").succeeded(), ANNA);

    for (flag, meant) in [
        ("--schemas", "'--schema order.proto'"),
        ("--proto-file", "'--schema <FILE>'"),
        ("--type", "'--message <NAME>'"),
    ] {
        let error = project.run(&format!("consume t -e {flag} order.proto")).failed(2);
        assert!(error.contains(meant), "{error}");
    }
}
