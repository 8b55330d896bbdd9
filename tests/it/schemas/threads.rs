//! Records are decoded and formatted on all cores, with the output, the messages and the exit code of one thread.

use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use super::files::Project;
use crate::support::{CommandOutput, preload, run};

const CORES: &str = r#"
    #include <stdlib.h>
    #include <string.h>
    int sched_getaffinity(int process, size_t size, unsigned char *cores) {
        memset(cores, 0, size);
        cores[0] = (1 << atoi(getenv("CORES"))) - 1;
        return 0;
    }"#;
const EVENTS: &str =
    "syntax = 'proto3'; message Paid { int64 id = 1; string who = 2; } message Sent { int64 id = 1; }";
const SALE: &str = r#"{"type":"record","name":"Sale","fields":[{"name":"id","type":"long"},{"name":"who","type":"string"}]}"#;
/// Together they fill several reads, so that the threads get jobs after the first records have shown their schemas.
const RECORDS: usize = 400;
const TEXT_BYTES: usize = 12_000;

struct Machines {
    project: Project,
    library: PathBuf,
}

impl Machines {
    /// The topic `t` has a record with `value(N)` at the time N. Its keys get longer.
    fn with_topic(partitions: usize, value: impl Fn(usize) -> Vec<u8>) -> Self {
        let project = Project::new();
        let line = |number: usize| {
            let record = json!({
                "partition": number % partitions,
                "timestamp": 1_767_225_600_000 + number,
                "key": "k".repeat(1 + number / 170),
                "value_base64": BASE64_STANDARD.encode(value(number)),
            });
            format!("{record}\n")
        };
        project.run(&format!("topics create t --partitions {partitions}")).succeeded();
        project
            .pipe(
                String::from_iter((0..RECORDS).map(line)),
                "produce t --json --keep-partition -X batch.size=60000",
            )
            .succeeded();
        Self { library: preload::library(project.0.path(), CORES), project }
    }

    fn run_on(&self, cores: &str, line: &str) -> CommandOutput {
        run(self.project.command(line).env("LD_PRELOAD", &self.library).env("CORES", cores))
    }

    fn run(&self, line: &str) -> CommandOutput {
        let [one, all] = ["1", "3"].map(|cores| self.run_on(cores, line));
        assert_eq!((all.code, &all.err), (one.code, &one.err), "{line}");
        assert!(all.out == one.out, "{line}");
        all
    }
}

/// `id` is below 64 in all formats.
fn avro(id: usize) -> Vec<u8> {
    [&[id as u8 % 64 * 2, 0xc0, 0xbb, 0x01][..], &[b'x'; TEXT_BYTES]].concat()
}

fn protobuf(id: usize) -> Vec<u8> {
    [&[0x08, id as u8 % 64, 0x12, 0xe0, 0x5d][..], &[b'x'; TEXT_BYTES]].concat()
}

#[test]
fn new_and_unknown_ids_and_bad_records_in_the_middle_are_those_of_one_thread() {
    let machines = Machines::with_topic(2, |number| match number {
        250 => [b"\0\0\0\0\x09", &*avro(number)].concat(),
        290 => b"\0\0\0\0\x01\x02".to_vec(),
        330.. if number % 3 == 0 => [b"\0\0\0\0\x02\0", &*protobuf(number)].concat(),
        370 => format!(r#"{}{{"id": 5}}"#, "\0\0\0\0\x03").into(),
        _ => [b"\0\0\0\0\x01", &*avro(number)].concat(),
    });
    for (id, kind, schema) in [(1, "AVRO", SALE), (2, "PROTOBUF", EVENTS), (3, "JSON", "{}")] {
        machines.project.register_schema("t-value", id, kind, schema);
    }
    let counted = machines.run("count t --by '$type'");
    assert_eq!(counted.failed(1).matches("skipped the record").count(), 2);
    assert_eq!(counted.out, "Sale\t373\nPaid\t24\nnull\t1\n");
    assert_eq!(machines.run("tail t -n +1 -e --color").succeeded().lines().count(), RECORDS);
    assert_eq!(machines.run("tail t -n 300 -e --where '.id == 5' --jq .id").out.lines().count(), 8);
    machines.run("consume t -e --since 2020-01-01 --jq .id -c 250").succeeded();
}

#[test]
fn a_second_type_of_message_changes_the_records_after_it() {
    let machines = Machines::with_topic(1, |number| {
        let indexes: &[u8] = if number == 260 { b"\0" } else { b"\x02\x02" };
        [b"\0\0\0\0\x01", indexes, &*protobuf(number)].concat()
    });
    machines.project.write("events.proto", EVENTS);
    machines.project.write("data/formats.properties", "topic.t.schema=../events.proto\ntopic.t.message=Paid");
    let read = machines.run("consume t -e --jq .id");
    assert!(read.failed(1).contains("the topic has several types"));
    assert_eq!(read.out.lines().count(), 261);
    let found = machines.run("consume t -e --where '.id == 9' --context 1 -f '%o\\n'");
    assert_eq!(found.out.lines().count(), 12);
}

#[test]
fn late_columns_reach_the_earlier_rows_of_a_table() {
    let machines = Machines::with_topic(2, |number| {
        let text = "x".repeat(TEXT_BYTES);
        match number {
            0 => "{}".into(),
            260 => "no JSON".into(),
            300 => format!(r#"{{"late":"a\n\"b","id":{number}}}"#).into(),
            _ => format!(r#"{{"id":{number},"text":"{text}\n"}}"#).into(),
        }
    });
    let merged = machines.run("consume t -e --csv --since 2020-01-01");
    assert!(merged.failed(1).contains("offset 130"));
    assert!(
        merged.out.starts_with("id,text,late\n,,\n1,\"xx")
            && merged.out.contains("x\n\",\n300,,\"a\n\"\"b\"\n301,")
    );
    assert_eq!(machines.run("consume t -e --csv").out.len(), merged.out.len());
    let first = machines.run("consume t -e --columns id,late --since 2020-01-01 -c 250");
    assert!(first.code == Some(0) && first.err.contains("no record has a field late"), "{}", first.err);
}
