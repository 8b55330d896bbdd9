//! What the commands do with the records of a schema file.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use std::process::Stdio;

use nix::pty::openpty;

use super::{ANNA, ANNA_AVRO, ANNA_PROTOBUF, Project};
use crate::support::ports::closed_port;
use crate::support::tree::{commands, flag};
use crate::support::{Server, run};

#[test]
fn every_command_that_takes_a_registry_for_records_takes_the_same_files() {
    let project = Project::new();
    project.write(
        "api.proto",
        "syntax = 'proto3'; message Key { string name = 1; } message Value { int32 n = 1; }",
    );
    let files = "--schema ./api.proto --message Value --key-schema ./api.proto --key-message Key";
    let uses = [
        ("produce", "t -K |", ""),
        ("consume", "t -e -K |", r#"{"name":"k"}|{"n":5}"#),
        ("tail", "t -e --jq '[$key, .n]'", r#"["{\"name\":\"k\"}",5]"#),
        ("get", r#"t '{"name":"k"}' --csv"#, "n\n5"),
        ("count", "t --by .n --where '.n > 4'", "5\t1"),
        ("dump-segment", "t", r#"key: {"name":"k"} payload: {"n":5}"#),
        ("erase", r#"t --key '{"name":"k"}' --where '.n == 5'"#, "t-0 offset 0"),
    ];
    for (name, command) in commands() {
        let handles_records = flag(command, "schemas").is_some() && !name.starts_with("schemas");
        assert_eq!(uses.iter().any(|(known, ..)| *known == name), handles_records, "{name}");
        for long in ["schema", "key-schema", "message", "key-message"] {
            assert!(flag(command, long).is_some() || !handles_records, "{name} lacks --{long}");
        }
    }
    for (name, arguments, expected) in uses {
        let input = if name == "produce" { r#"{"name":"k"}|{"n":5}"# } else { "" };
        let printed = project.pipe(input, &format!("{name} {arguments} {files}")).succeeded();
        assert!(printed.contains(expected), "{name}: {printed}");
        let error =
            project.run(&format!("{name} {arguments} {}", files.replace("--key-message Key", ""))).failed(2);
        assert!(error.contains("'--key-message NAME': Key, Value"), "{name}: {error}");
    }
    assert_eq!(project.hex("t"), "0805 ");
}

#[test]
fn records_are_written_plain_and_read_with_or_without_a_prefix() {
    let project = Project::new();
    project.pipe(ANNA, "produce orders --schema ./order.proto").succeeded();
    project.pipe(ANNA, "produce sales --schema ./sale.avsc").succeeded();
    assert_eq!([project.hex("orders"), project.hex("sales")], ["08071204616e6e61 ", "0e08616e6e61 "]);

    let with_id = [b"\0\0\0\0\x09\0", ANNA_PROTOBUF].concat();
    project.store("orders", &[Some(&with_id), Some(b""), None]);
    let orders = project.run("consume orders -e -Z --schema order.proto");
    assert_eq!(
        (orders.succeeded(), orders.err),
        (format!("{ANNA}{ANNA}{{\"id\":0,\"who\":\"\"}}\nNULL\n"), String::new())
    );

    let with_id = [b"\0\0\0\0\x09", ANNA_AVRO].concat();
    let single_object = [b"\xc3\x01\x27\x24\x5b\x5c\x6c\x0c\x9a\xb6", ANNA_AVRO].concat();
    // Its first five bytes would pass for a prefix, and the rest for a record.
    let like_a_prefix = b"\0\x0aabc\x02\0";
    project.store("sales", &[Some(&with_id), Some(&single_object), Some(like_a_prefix)]);
    let last = "{\"id\":0,\"who\":\"abc\\u0002\\u0000\"}\n";
    assert_eq!(project.run("consume sales -e --schema sale.avsc").succeeded(), ANNA.repeat(3) + last);

    project.write("bytes.avsc", "\"bytes\"");
    project.pipe("\"ab\"", "produce bytes --schema ./bytes.avsc").succeeded();
    assert_eq!(project.hex("bytes"), "046162 ");
    assert_eq!(project.run("consume bytes -e --schema bytes.avsc").succeeded(), "\"ab\"\n");
}

/// The exit code and stderr of a command whose stdout is a terminal.
fn on_terminal(project: &Project, line: &str) -> (Option<i32>, String) {
    let terminal = openpty(None, None).unwrap();
    let output = run(project.command(line).stdout(terminal.slave).stderr(Stdio::piped()));
    (output.code, output.err)
}

#[test]
fn a_misfit_fails_and_a_type_that_only_seems_to_fit_gets_one_warning() {
    let project = Project::new();
    project.store("t", &[Some(ANNA_PROTOBUF), Some(b"\x12\x7fshort"), Some(ANNA_PROTOBUF)]);
    for command in ["consume t -e", "count t", "dump-segment t", "erase t --where '.id == 8'"] {
        let error = project.run(&format!("{command} --schema order.proto")).failed(1);
        assert!(
            error.contains("offset 1: the value: the data is not a valid shop.Order")
                || command.starts_with("erase"),
            "{error}"
        );
    }
    assert_eq!(on_terminal(&project, "tail t -e --schema order.proto").0, Some(1));

    project.write("other.proto", "syntax = 'proto3'; message Other { int32 size = 1; }");
    project.store("u", &[Some(ANNA_PROTOBUF), Some(ANNA_PROTOBUF)]);
    let warning = "u: offset 0 has fields that Other does not declare; check '--message', or update the file";
    assert_eq!(project.run("consume u -e --schema other.proto").failed(0), format!("warning: {warning}\n"));
    // The text is among the undeclared fields.
    assert!(
        project
            .run("erase u --grep anna --schema other.proto --execute")
            .failed(1)
            .contains("cannot read 2 records")
    );
    assert_eq!(project.run("count u").succeeded(), "2\n");
}

#[test]
fn transaction_markers_are_not_decoded() {
    let project = Project::new();
    project.pipe(ANNA, "produce t --schema ./order.proto --transactional-id x").succeeded();
    for command in ["consume t -e --control-records", "dump-segment t"] {
        assert_eq!(project.run(&format!("{command} --schema order.proto")).failed(0), "");
    }
}

#[test]
fn decoded_records_are_copied_only_by_encoding_them_again() {
    let project = Project::new();
    project.write("text.avsc", r#"["null","string"]"#);
    for (topic, file, values) in [("a", "./order.proto", ANNA), ("b", "./text.avsc", "\"x\"\nnull\n")] {
        project.pipe(values, &format!("produce {topic} --schema {file}")).succeeded();
        let consumed = project.run(&format!("consume {topic} -e --json --schema {file}")).succeeded();
        let dump = format!("dump-segment {topic} --skip-record-metadata --json --schema {file}");
        for lines in [&consumed, &project.run(&dump).succeeded()] {
            let error = project.pipe(lines, &format!("produce copy-{topic} --json")).failed(1);
            assert!(error.contains("encode it again with '--schema FILE'"), "{error}");
        }
        project.pipe(consumed, &format!("produce copy-{topic} --json --schema {file}")).succeeded();
        assert_eq!(project.hex(&format!("copy-{topic}")), project.hex(topic));
    }
}

#[test]
fn a_key_is_found_in_any_partition_and_any_spelling() {
    let project = Project::new();
    project.run("topics create t -p 7").succeeded();
    let lines = String::from_iter((1..=5).map(|id| format!("{{\"id\":{id}}}|value {id}\n")));
    project.pipe(lines, "produce t -K | --key-schema ./order.proto").succeeded();
    for id in 1..=5 {
        let found = project.run(&format!(r#"get t '{{"id": "{id}"}}' --key-schema order.proto"#));
        assert_eq!(found.succeeded(), format!("value {id}\n"));
    }
    assert!(
        project
            .run(r#"get t '{"di":1}' --key-schema order.proto"#)
            .failed(2)
            .contains("not a valid shop.Order")
    );

    // The number -28 is stored as the character 7.
    project.write("long.avsc", "\"long\"");
    project.pipe("7|seven\n-28|other\n", "produce u -K | --key-schema ./long.avsc").succeeded();
    assert_eq!(project.run("erase u --key 7 --key-schema long.avsc").succeeded(), "u-0 offset 0\n");
    assert!(
        project
            .run("get t 7 --key-schema long.avsc")
            .failed(1)
            .contains("the key: the data is not a valid long")
    );
}

#[test]
fn a_bare_name_stays_a_subject_wherever_a_registry_could_be_meant() {
    let project = Project::new();
    let registry = closed_port();
    let broker = Server::start(&["--registry", &registry]);
    let url = broker.registry_url();
    project.run(&format!("schemas register order.proto order.proto --schemas {url}")).succeeded();
    let as_default = |address: &str| format!("-X klamm.connect.to=localhost:8081={address}");
    for flags in [format!("--schemas {url}"), as_default(&registry), as_default(&closed_port())] {
        project.pipe(ANNA, &format!("produce t --schema order.proto {flags}")).succeeded();
    }
    project.pipe(ANNA, &format!("produce t --schema ./order.proto --schemas {url}")).succeeded();
    project.pipe(ANNA, &format!("produce t --schema sale.avsc {}", as_default(&registry))).succeeded();
    let (plain, with_id) = ("08071204616e6e61", "00000000010008071204616e6e61");
    assert_eq!(project.hex("t"), format!("{with_id} {with_id} {plain} {plain} 0e08616e6e61 "));

    let unavailable = TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = as_default(&unavailable.local_addr().unwrap().to_string());
    std::thread::spawn(move || {
        for mut stream in unavailable.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n").unwrap();
        }
    });
    assert!(
        project
            .pipe(ANNA, &format!("produce t --schema order.proto {flags}"))
            .failed(1)
            .contains("error 503")
    );

    let error =
        project.pipe(ANNA, &format!("produce t --schema sale.avsc -b {}", broker.address())).failed(1);
    assert!(error.contains("'--schema ./sale.avsc'") && error.contains("klamm schemas register"), "{error}");
}

#[test]
fn tail_tells_a_terminal_once_how_to_decode_binary_values() {
    let project = Project::new();
    project.store("t", &[Some(ANNA_PROTOBUF), Some(ANNA_PROTOBUF)]);
    project.store("ids", &[Some(b"\0\0\0\0\x01\x02")]);
    project.store("text", &[Some("\x1b[1mbold\x1b[0m\tünd\r".as_bytes()), None]);
    let note = "note: values are binary; '--schema FILE' decodes Protobuf and Avro, '--schema long' Kafka's numbers, '-f %v{hex}' shows the bytes\n";
    assert_eq!(on_terminal(&project, "tail t -e").1, note);
    assert!(on_terminal(&project, "tail ids -e").1.contains("'--schemas URL'"));
    for line in ["text", "t --json", "t --raw", "t -f %s", "t --no-schemas", "t --schema order.proto"] {
        assert_eq!(on_terminal(&project, &format!("tail {line} -e")), (Some(0), String::new()), "{line}");
    }
    assert_eq!(project.run("tail t -e").err, "");
}
