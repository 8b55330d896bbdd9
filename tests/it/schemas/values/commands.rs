//! Exact values, unions, contexts and older records in `produce` and `consume`.

use std::fs;

use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::{CommandOutput, Server, klamm, run};

/// A broker with a registry.
pub(super) struct Shell {
    pub(super) broker: Server,
    url: String,
    files: TempDir,
}

impl Shell {
    pub(super) fn start() -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let broker = Server::start(&["--registry", &address]);
        Self { broker, url: format!("--schemas=http://{address}"), files: tempfile::tempdir().unwrap() }
    }

    pub(super) fn with_file(&self, words: &[&str], name: &str, content: &[u8]) -> CommandOutput {
        fs::write(self.files.path().join(name), content).unwrap();
        let address = self.broker.address();
        run(klamm()
            .current_dir(&self.files)
            .args(words)
            .args([name, &self.url])
            .env("KLAMM_BOOTSTRAP", address))
    }

    pub(super) fn register(&self, subject: &str, file: &str, schema: &str, more: &[&str]) {
        self.with_file(&[&["schemas", "register", subject], more].concat(), file, schema.as_bytes())
            .succeeded();
    }

    pub(super) fn produce(&self, words: &[&str], lines: &str) -> CommandOutput {
        self.with_file(&[&["produce"], words].concat(), "records", lines.as_bytes())
    }

    pub(super) fn consume(&self, words: &[&str]) -> String {
        self.consumed(words).succeeded()
    }

    pub(super) fn consumed(&self, words: &[&str]) -> CommandOutput {
        self.broker.run(&[&["consume", "-e", &self.url], words].concat())
    }

    /// Stores schema 1 as older releases did, without a GUID.
    fn store_legacy(&self, kind: &str, schema: &str) {
        let key = r#"{"keytype":"SCHEMA","subject":"old","version":1,"magic":1}"#;
        let value = serde_json::json!({ "id": 1, "schemaType": kind, "schema": schema }).to_string();
        self.produce(&["_schemas", "--json"], &serde_json::json!({ "key": key, "value": value }).to_string())
            .succeeded();
        // A write waits until the registry has read the whole topic.
        self.register("later", "a.avsc", r#""int""#, &[]);
    }
}

fn record(name: &str, field: &str, kind: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"{field}","type":{kind}}}]}}"#)
}

#[test]
fn decimals_keep_their_digits_and_are_compared_as_numbers() {
    let shell = Shell::start();
    let decimal = r#"["null",{"type":"bytes","logicalType":"decimal","precision":20,"scale":4}]"#;
    shell.register("t-value", "a.avsc", &record("Sale", "amount", decimal), &[]);
    let lines = |amounts: &[&str]| {
        amounts.iter().map(|it| format!("{{\"amount\":{it}}}\n")).collect::<Vec<_>>().concat()
    };
    shell.produce(&["t", "--schema=t-value"], &(lines(&["5", "\"500.00\""]) + "\n")).succeeded();
    shell
        .produce(&["t", "--schema=t-value", "--json"], r#"{"value":{"amount":1234567890123.4567}}"#)
        .succeeded();
    let [small, large, long] = [r#""5.0000""#, r#""500.0000""#, r#""1234567890123.4567""#];
    for (condition, expected) in [
        (".amount > 100", &[large, long][..]),
        (".amount < 100", &[small]),
        ("(.amount | tonumber) == 5", &[small]),
        (".amount | tonumber > 100", &[large, long]),
        (r#".amount == "5.0000""#, &[small]),
        (r#".amount != "5.0000""#, &[large, long]),
        (r#".amount | startswith("5")"#, &[small, large]),
        (".amount == 1234567890123.4567", &[long]),
        (".amount == 1234567890123.4568", &[]),
    ] {
        assert_eq!(shell.consume(&["t", "--where", condition]), lines(expected), "{condition}");
    }
    let mixed = shell.consumed(&["t", "--where", r#".amount > 100 and (.amount | startswith("5"))"#]);
    assert!(mixed.failed(1).contains("a condition failed"), "{mixed:?}");
    let apart = ["t", "--where", ".amount > 100", "--where", r#".amount | startswith("5")"#];
    assert_eq!(shell.consume(&apart), lines(&[large]));
    let named = shell.consume(&["t", "--union-branches", "--where", ".amount < 100"]);
    assert_eq!(named, lines(&[r#"{"bytes":"5.0000"}"#]));
    let message = shell.produce(&["t", "--schema=t-value"], &lines(&["1", "\"-\""])).failed(1);
    assert!(message.contains("records:2: .amount: a decimal number is expected"), "{message}");
}

#[test]
fn json_numbers_and_union_branches_survive_a_copy() {
    let shell = Shell::start();
    shell.register("json", "a.json", r#"{"items":{"multipleOf":0.01}}"#, &[]);
    let events = format!("[{},{}]", record("Created", "id", r#""int""#), record("Deleted", "id", r#""int""#));
    shell.register("avro", "a.avsc", &events, &[]);
    for (name, line) in [("json", "[123456789012345678.90,1e400]\n"), ("avro", "{\"Deleted\":{\"id\":1}}\n")]
    {
        let copy = format!("{name}-copy");
        shell.produce(&[name, "--schema", name], line).succeeded();
        let records = shell.consume(&[name, "--json", "--union-branches"]);
        shell.produce(&[&copy, "--schema", name, "--json", "--union-branches"], &records).succeeded();
        assert_eq!(shell.consume(&[&copy, "--union-branches"]), line);
    }
}

#[test]
fn decoded_records_are_not_copied_as_text() {
    let shell = Shell::start();
    shell.register("t-value", "a.avsc", &record("Sale", "id", r#""int""#), &[]);
    shell.produce(&["t", "--schema=t-value"], "{\"id\":1}\n").succeeded();
    let message = shell.produce(&["copy", "--json"], &shell.consume(&["t", "--json"])).failed(1);
    assert!(message.contains("--no-schemas") && message.contains("--schema SUBJECT"), "{message}");

    let with_registry = |words: &[&str]| {
        let url = shell.url.trim_start_matches("--schemas=");
        run(klamm().args(words).env("KLAMM_BOOTSTRAP", shell.broker.address()).env("KLAMM_SCHEMAS", url))
    };
    let stored = with_registry(&["consume", "t", "-e", "--json", "--no-schemas"]).succeeded();
    shell.produce(&["copy", "--json"], &stored).succeeded();
    assert_eq!(
        with_registry(&["consume", "copy", "-e", "--no-schemas", "-f", "%s{hex}"]).succeeded(),
        "000000000102"
    );

    shell.produce(&["binary", "--json"], r#"{"key":"k","value_base64":"AAAAACo="}"#).succeeded();
    for line in [&["consume", "binary", "-e"][..], &["tail", "binary", "-e"], &["get", "binary", "k"]] {
        assert!(with_registry(line).failed(1).contains("'--no-schemas'"));
        assert_eq!(with_registry(&[line, &["--no-schemas"]].concat()).succeeded(), "\0\0\0\0*\n");
    }
}

#[test]
fn a_topic_is_read_with_the_schemas_of_its_subjects_context() {
    let shell = Shell::start();
    for (context, field) in [("", "plain"), (":.team:", "team")] {
        shell.register(&format!("{context}part"), "a.avsc", &record("Part", field, r#""string""#), &[]);
        let schema = record("Whole", field, r#""Part""#);
        shell.register(&format!("{context}{field}-value"), "a.avsc", &schema, &["--reference=Part=part:1"]);
        let line = format!("{{\"{field}\":{{\"{field}\":\"hi\"}}}}\n");
        let output = shell.produce(&[field, "--schema", &format!("{context}{field}-value")], &line);
        assert!(!output.err.contains("/contexts/"), "{output:?}");
        assert_eq!(shell.consume(&[field]), line);
    }
    let both = shell.consume(&["plain", "team"]);
    assert!(both.contains(r#"{"plain":"hi"}"#) && both.contains(r#"{"team":"hi"}"#), "{both}");

    let output = shell.produce(&["other", "--schema=:.team:part"], r#"{"team":"hi"}"#);
    assert!(output.err.contains("add /contexts/.team to"), "{output:?}");
    let read = shell.broker.run(&["consume", "other", "-e", &format!("{}/contexts/.team", shell.url)]);
    assert_eq!(read.succeeded(), "{\"team\":\"hi\"}\n");
}

#[test]
fn bytes_that_older_releases_wrote_with_a_length_are_read_on_request() {
    let shell = Shell::start();
    shell.register("t-value", "a.avsc", r#""bytes""#, &[]);
    shell.produce(&["t", "-D", ""], "\0\0\0\0\x01\x06old").succeeded();
    shell.produce(&["t", "--schema=t-value"], r#""new""#).succeeded();
    assert_eq!(shell.consume(&["t"]), "\"\\u0006old\"\n\"new\"\n");
    assert_eq!(shell.consume(&["t", "--legacy-encoding"]), "\"old\"\n\"new\"\n");
}

#[test]
fn a_record_of_an_older_schema_is_not_misread_silently() {
    let order = r#"syntax = "proto3"; message Order { map<string, string> tags = 1;
        message Paid { string by = 1; } message Refunded { string why = 1; } }"#;
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}"#;
    let paid = r#"{"by":""}"#;
    let refunded = r#"{"why":""}"#;
    for (kind, schema, [ambiguous, current, legacy], [clear, only]) in [
        ("PROTOBUF", order, ["\x04\0\x02", refunded, paid], ["\x04\0\x04", refunded]),
        ("AVRO", decimal, ["\x02\x04", r#""5.16""#, r#""0.04""#], ["\x07", r#""0.07""#]),
    ] {
        let shell = Shell::start();
        shell.store_legacy(kind, schema);
        shell.produce(&["ambiguous"], &format!("\0\0\0\0\x01{ambiguous}\n").repeat(2)).succeeded();
        shell.produce(&["clear"], &format!("\0\0\0\0\x01{clear}\n")).succeeded();
        for (flags, value) in [(&[][..], current), (&["--legacy-encoding"], legacy)] {
            let output = shell.consumed(&[&["ambiguous"], flags].concat());
            assert_eq!(output.err.matches("--legacy-encoding").count(), 1, "{output:?}");
            assert!(output.err.contains("Confluent's registry, no flag is needed"), "{output:?}");
            assert_eq!(output.succeeded(), format!("{value}\n").repeat(2));
            let output = shell.consumed(&[&["clear"], flags].concat());
            assert!(!output.err.contains("--legacy-encoding"), "{output:?}");
            assert_eq!(output.succeeded(), format!("{only}\n"));
        }
    }
}

#[test]
fn an_id_that_two_contexts_could_mean_is_reported() {
    let shell = Shell::start();
    let register =
        |subject, field| shell.register(subject, "a.avsc", &record("R", field, r#""string""#), &[]);
    let amount = "{\"amount\":\"hi\"}\n";
    let note = "{\"note\":\"hi\"}\n";
    register("common", "amount");
    shell.produce(&["sales", "--schema=common"], amount).succeeded();
    register(":.stage:sales-value", "note");
    let output = shell.consumed(&["sales"]);
    assert!(output.err.contains("'/contexts/.' (the default context) or '/contexts/.stage'"), "{output:?}");
    for (context, line) in [(".", amount), (".stage", note)] {
        let output =
            shell.broker.run(&["consume", "sales", "-e", &format!("{}/contexts/{context}", shell.url)]);
        assert!(!output.err.contains("/contexts/"), "{output:?}");
        assert_eq!(output.succeeded(), line);
    }
    register("sales-value", "other");
    assert_eq!(shell.consume(&["sales"]), amount);
}

#[test]
fn repeated_keys_and_invalid_defaults_are_rejected() {
    let shell = Shell::start();
    let uuid = r#"{"type":"string","logicalType":"uuid"},"default":"""#;
    shell.register("uuid", "a.avsc", &record("R", "d", uuid), &[]);
    shell.register("int", "a.avsc", &record("R", "d", r#""int""#), &[]);
    shell.register("map", "a.proto", r#"syntax = "proto3"; message M { map<int32, int32> m = 1; }"#, &[]);
    for (subject, line, why) in [
        ("uuid", "{}", "records:1: .d: the field is missing and its default is invalid: a UUID"),
        ("int", r#"{"d":1,"d":2}"#, r#"the name "d" is repeated"#),
        ("map", r#"{"m":{"1":1,"01":2}}"#, r#".m."01": the key is also given as "1""#),
    ] {
        let message = shell.produce(&["t", "--schema", subject], line).failed(1);
        assert!(message.contains(why), "{message}");
    }
}

#[test]
fn schemas_get_prints_the_lines_of_a_text() {
    let shell = Shell::start();
    let text = "syntax = \"proto3\";\n\nmessage A {\n  string a = 1;\n}\n";
    shell.register("t-value", "a.proto", text, &[]);
    assert_eq!(run(klamm().args(["schemas", "get", "t-value", &shell.url])).succeeded(), text);
}
