//! A log directory, a backup and a bucket decode their records by their own `_schemas` topic.

use std::fs;

use serde_json::json;

use super::files::Project;
use crate::support::Process;
use crate::support::bucket::Bucket;

const FIRST: &[u8] = b"\0\0\0\0\x01\x18";
const SECOND: &[u8] = b"\0\0\0\0\x02\x0e";

impl Project {
    /// Stores a schema as a registry does. Its version is its ID.
    pub(super) fn register_schema(&self, subject: &str, id: i32, kind: &str, schema: &str) {
        let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": id, "magic": 1 });
        let value =
            json!({ "subject": subject, "version": id, "id": id, "schemaType": kind, "schema": schema });
        self.pipe(format!("{key}|{value}"), "produce _schemas -K |").succeeded();
    }

    /// Stores a version of `sales-value` with one field.
    fn register(&self, id: i32, field: &str) {
        let schema =
            json!({ "type": "record", "name": "Sale", "fields": [{ "name": field, "type": "long" }] });
        self.register_schema("sales-value", id, "AVRO", &schema.to_string());
    }

    fn with_sales() -> Self {
        let project = Self::new();
        project.register(1, "amount");
        project.store("sales", &[Some(FIRST)]);
        project
    }
}

#[test]
fn queries_decode_in_a_directory_a_backup_and_a_bucket() {
    let project = Project::with_sales();
    let bucket = Bucket::start();
    let run = |line: &str| crate::support::run(project.command(line).envs(bucket.variables()));
    run("backup copy").succeeded();
    run("backup s3://b/night").succeeded();
    for dir in ["data", "copy", "s3://b/night"] {
        for (line, expected) in [
            ("count sales --sum .amount", "1\t12\n"),
            ("consume sales -e --schemas auto", "{\"amount\":12}\n"),
            ("consume sales -e -f %s{hex}", "000000000118"),
            ("count sales --grep amount --no-schemas", "0\n"),
            ("dump-segment sales --where '.amount > 10' -f %s", "{\"amount\":12}"),
            ("dump-segment sales -f %s{hex}", "000000000118"),
        ] {
            let output = run(&format!("{line} -d {dir}"));
            assert_eq!((output.succeeded().as_str(), output.err.as_str()), (expected, ""), "{line} -d {dir}");
        }
    }
    for path in ["copy/sales-0", "copy/sales-0/00000000000000000000.log"] {
        for command in ["consume -e", "dump-segment"] {
            let mut command = project.command(&format!("{command} {path} --schemas auto -f %s"));
            assert_eq!(crate::support::run(command.env_remove("KLAMM_DIR")).succeeded(), "{\"amount\":12}");
        }
    }
    assert!(
        run("dump-segment --print-data-log --schemas auto").succeeded().contains("payload: {\"amount\":12}")
    );
    assert_eq!(run("erase sales --grep '\"amount\":12'").succeeded(), "sales-0 offset 0\n");
}

#[test]
fn a_follower_reads_the_schemas_that_are_registered_later() {
    let project = Project::with_sales();
    let follower = Process::start(&mut project.command("tail sales --jq ."));
    assert_eq!(follower.line(), "{\"amount\":12}");
    project.register(2, "cents");
    project.store("sales", &[Some(SECOND)]);
    assert_eq!(follower.line(), "{\"cents\":7}");
}

#[test]
fn an_unknown_id_fails_only_where_a_schema_is_to_be_expected() {
    let project = Project::with_sales();
    project.store("sales", &[Some(SECOND)]);
    let error = project.run("count sales --by .amount").failed(1);
    assert!(
        error.contains("offset 1: the value: schema 2: Schema 2 not found in the topic _schemas of data"),
        "{error}"
    );

    // The second number begins like the ID 1.
    project.store("numbers", &[Some(&7_i64.to_be_bytes()), Some(&17_000_000_i64.to_be_bytes())]);
    assert_eq!(project.run("count numbers --by '$partition'").succeeded(), "0\t2\n");
    project.run("consume numbers -e --schemas auto").failed(1);
    project.run("erase numbers --grep secret").succeeded();
    project.store("long", &[Some(b"\0\0\0\0\x09as a UUID's")]);
    project.run("erase long --grep secret -d data").failed(1);
    assert_eq!(project.run("consume sales -c 1 -R --where true -f %s{hex}").succeeded(), "000000000118");

    project.run("backup copy --exclude _schemas").succeeded();
    assert!(project.run("erase sales --grep amount -d copy").failed(1).contains("cannot read 2 records"));
    for selection in ["--grep amount --no-schemas", "--grep k:anna", "--key anna"] {
        project.run(&format!("erase sales {selection} -d copy")).succeeded();
    }
    for command in ["consume sales -e", "dump-segment sales --print-data-log"] {
        assert!(
            project
                .run(&format!("{command} --schemas auto -d copy"))
                .failed(2)
                .contains("copy has no topic _schemas")
        );
    }
}

#[test]
fn only_records_with_an_id_read_the_schemas_and_none_is_missed_among_many_others() {
    let project = Project::with_sales();
    let lines = "{\"amount\":1,\"text\":\"enough for several threads\"}\n".repeat(3_000);
    for topic in ["sales", "json"] {
        project.pipe(&lines, &format!("produce {topic}")).succeeded();
    }
    project.store("sales", &[Some(b"{}"), Some(FIRST)]);
    for selection in ["--where '.amount == 12'", "--grep :12"] {
        assert_eq!(project.run(&format!("count sales {selection}")).succeeded(), "2\n");
    }
    assert_eq!(project.run("tail sales -e -r --grep :12 --jq .amount").succeeded(), "12\n12\n");

    let segment = project.0.path().join("data/_schemas-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(segment, bytes).unwrap();
    let untouched = project.run("count json --where '.amount == 1'");
    assert_eq!((untouched.succeeded().as_str(), untouched.err.as_str()), ("3000\n", ""));
    assert!(project.run("count sales --where '.amount == 12'").failed(1).contains("schemas may be missing"));
}
