//! Kafka's own numbers as keys and values.

use super::files::Project;

#[test]
fn every_number_is_written_and_read_as_kafka_stores_it() {
    let project = Project::new();
    for (name, lines, stored) in [
        ("short", "-32768\n", "8000 "),
        ("integer", "1234\n", "000004d2 "),
        ("long", "9223372036854775807\n-1\n", "7fffffffffffffff ffffffffffffffff "),
        ("float", "0.1\n\"NaN\"\n", "3dcccccd 7fc00000 "),
        ("double", "-2.5\n\"-Infinity\"\n", "c004000000000000 fff0000000000000 "),
    ] {
        project.pipe(lines, &format!("produce {name} --schema {name}")).succeeded();
        assert_eq!(project.hex(name), stored);
        assert_eq!(project.run(&format!("consume {name} -e --schema {name}")).succeeded(), lines);
        let dump = project.run(&format!("dump-segment {name} --value-decoder-class {name}")).succeeded();
        assert!(
            lines.lines().all(|line| dump.contains(&format!("payload: {}\n", line.trim_matches('"')))),
            "{dump}"
        );
    }
    assert_eq!(project.run("count double --schema double --where '. < -3'").succeeded(), "1\n");
}

#[test]
fn every_command_takes_numbers_by_their_names_and_by_kafkas_flags() {
    let project = Project::new();
    let classes = "--key-serializer IntegerSerializer --property value.serializer=a.LongSerializer";
    project.pipe("7:1234\r\n-8:1e3\r\n", &format!("produce t -K : {classes}")).succeeded();
    let long = "org.apache.kafka.common.serialization.LongDeserializer";
    for (line, expected) in [
        (format!("consume t -e --value-deserializer {long}"), "1234\n1000\n"),
        (
            format!(
                "consume t -e --property print.key=true --property key.deserializer=IntegerDeserializer --schema {long}"
            ),
            "7\t1234\n-8\t1000\n",
        ),
        (
            format!("tail t -e --value-deserializer {long} --jq '[$type, . + 1]'"),
            "[\"long\",1235]\n[\"long\",1001]\n",
        ),
        (format!("count t --value-deserializer {long} --sum ."), "2\t2234\n"),
        (format!("get t -8 --key-encoding integer --value-deserializer {long}"), "1000\n"),
        ("get t 7 --key-schema integer --schema long".to_owned(), "1234\n"),
        ("erase t --key -8 --key-encoding integer".to_owned(), "t-0 offset 1\n"),
        ("erase t --where '. > 1000' --schema long".to_owned(), "t-0 offset 0\n"),
    ] {
        assert_eq!(project.run(&line).succeeded(), expected, "{line}");
    }
    let numbers = "--key-schema integer --schema long";
    let records = project.run(&format!("consume t -e --json {numbers}")).succeeded();
    project.pipe(&records, "produce copy --json").failed(1);
    project.pipe(&records, &format!("produce copy --json {numbers}")).succeeded();
    assert_eq!(project.hex("copy"), project.hex("t"));
}

#[test]
fn what_is_not_such_a_number_is_neither_rounded_nor_cut() {
    let project = Project::new();
    for (name, line) in
        [("short", "32768"), ("long", "1.5"), ("integer", "x"), ("float", "1e39"), ("double", "inf")]
    {
        let error = project.pipe(line, &format!("produce t --schema {name}")).failed(1);
        assert!(error.contains("expected a") && error.contains(line), "{error}");
    }
    project.store("t", &[Some(b"\0\0\0\x07"), Some(b"\0\0\0\0\0\0\0\x08"), None]);
    let read = project.run("consume t -e -Z --schema long");
    assert!(read.failed(1).contains("the data has 4 bytes, and Kafka's long has 8"), "{read:?}");
    assert_eq!(read.out, "8\nNULL\n");
    assert!(project.run("consume t -e --schema int").failed(2).contains("short, integer, long"));
    assert!(project.run("consume t -e --schema long --message M").failed(2).contains("./long"));
    assert!(project.run("consume t -e --value-deserializer a.Other").failed(2).contains("Short, Integer"));
    project.run("get t 2147483648 --key-encoding integer").failed(2);
}
