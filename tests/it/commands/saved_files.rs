//! Files as people save them, and text as clients choose it.

use std::fs::{self, File};
use std::process::Stdio;

use crate::support::{CommandOutput, Server, klamm, run};

/// UTF-16 as Windows saves it, with its mark.
fn utf16(text: &str) -> Vec<u8> {
    "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

fn marked(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").into_bytes()
}

/// A directory with a log directory in it and room for files.
struct WorkingDir(tempfile::TempDir);

impl WorkingDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn save(&self, name: &str, content: &[u8]) -> String {
        let path = self.0.path().join(name);
        fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// `klamm`, on the log directory, with `stdin` from a file.
    fn klamm(&self, arguments: &[&str], stdin: Option<&str>) -> CommandOutput {
        let input = stdin.map_or(Stdio::null(), |path| File::open(path).unwrap().into());
        run(klamm().args(arguments).arg("-d").arg(self.0.path().join("data")).stdin(input))
    }

    /// Sends a file, which must go well, and returns what is in the topic then, and what was said.
    #[track_caller]
    fn sent(&self, topic: &str, content: &[u8], flags: &[&str]) -> (String, String) {
        let input = self.save("input", content);
        let sent = self.klamm(&[&["produce", topic], flags].concat(), Some(&input));
        assert_eq!(sent.code, Some(0), "{sent:?}");
        let read = self.klamm(&["consume", topic, "-e", "-f", "%k=%v|"], None).succeeded();
        (read, sent.err)
    }
}

#[test]
fn a_byte_order_mark_is_no_part_of_the_first_record() {
    let cwd = WorkingDir::new();
    assert_eq!(cwd.sent("lines", &marked("a\nb\n"), &[]), ("=a|=b|".to_owned(), String::new()));
    assert_eq!(cwd.sent("keys", &marked("k1:v\n"), &["-K", ":"]).0, "k1=v|");
    assert_eq!(cwd.sent("format", &marked("k1:v\n"), &["-f", "%k:%v\\n"]).0, "k1=v|");
    let two = marked("{\"key\":\"a\",\"value\":\"1\"}\r\n");
    assert_eq!(cwd.sent("json", &[two.clone(), two].concat(), &["--json"]).0, "a=1|a=1|");
    // What is sent as it is keeps it.
    assert_eq!(cwd.sent("whole", &marked("a"), &["-D", ""]).0, "=\u{feff}a|");
}

#[test]
fn windows_line_ends_are_sent_unchanged_and_reported() {
    let cwd = WorkingDir::new();
    let windows = b"a\r\nb\r\nc\n";
    let (read, message) = cwd.sent("as-it-came", windows, &[]);
    assert_eq!(read, "=a\r|=b\r|=c|");
    assert!(message.contains("2 of 3 records end in \\r") && message.contains(r"-D '\r\n'"), "{message}");
    assert_eq!(message.lines().count(), 1, "{message}");
    assert_eq!(cwd.sent("meant", b"a\r\nb\r\n", &["-D", "\\r\\n"]), ("=a|=b|".to_owned(), String::new()));
    let (read, message) = cwd.sent("format", b"k:v\r\n", &["-f", "%k:%v\\n"]);
    assert!(read == "k=v\r|" && message.contains(r"'\r\n' in -f"), "{read:?} {message}");
}

#[test]
fn utf16_is_rejected_before_anything_is_sent_with_the_command_that_mends_it() {
    let cwd = WorkingDir::new();
    let clean = cwd.save("clean.txt", b"a\n");
    let wide = cwd.save("wide.txt", &utf16("a\nb\n"));
    for arguments in [&["produce", "t", &clean, &wide][..], &["produce", "t", "--json"], &["produce", "t"]] {
        let message = cwd.klamm(arguments, Some(&wide)).failed(1);
        assert!(message.contains("UTF-16") && message.contains("iconv -f UTF-16 -t UTF-8"), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }
    cwd.klamm(&["produce", "t", "-D", ""], Some(&wide)).succeeded();
    assert_eq!(
        cwd.klamm(&["consume", "t", "-e", "-f", "%v{hex}|"], None).succeeded(),
        "fffe61000a0062000a00|"
    );
    let unmarked = cwd.save("unmarked.txt", b"a\0b\0\n\0");
    let message = cwd.klamm(&["produce", "t", &unmarked], None).failed(1);
    assert!(message.contains("iconv -f UTF-16LE -t UTF-8"), "{message}");
}

#[test]
fn json_that_is_not_one_object_a_line_names_the_command_that_makes_it_so() {
    let cwd = WorkingDir::new();
    for (saved, remedy) in [
        ("{\n  \"value\": \"a\"\n}\n", "jq -c ."),
        ("[\n  {\"value\": \"a\"}\n]\n", "jq -c .[]"),
        ("[{\"value\":\"a\"}]\n", "jq -c .[]"),
        ("{\"payload\":{\"id\":1}}\n", "jq -c \".payload |= tojson\""),
    ] {
        let message =
            cwd.klamm(&["produce", "t", "--json"], Some(&cwd.save("in", saved.as_bytes()))).failed(1);
        assert!(message.lines().next().unwrap().contains(remedy), "{saved}: {message}");
    }
}

#[test]
fn plans_offsets_and_properties_read_the_same_however_they_were_saved() {
    let cwd = WorkingDir::new();
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    let plan =
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["any"]}]}"#;
    let printed = format!(
        "Current partition replica assignment\r\n{plan}\r\n\r\nProposed partition reassignment configuration\r\n{plan}\r\n"
    );
    let offsets = ["g,t,0,0", "g;t;0;0\r\n", "g\tt\t0\t0\r\n"];
    let properties = "client.id=me\r\n";
    let save = [|text: &str| text.as_bytes().to_vec(), marked, utf16];
    for save in save {
        for plan in [plan, &printed] {
            broker.run(&["reassign", "run", &cwd.save("plan.json", &save(plan))]).succeeded();
        }
        for offsets in offsets {
            let file = cwd.save("offsets.csv", &save(offsets));
            let shown = broker.run(&["groups", "reset", "g", "--from-file", &file, "--csv"]).succeeded();
            assert_eq!(shown, "t,0,0\n");
        }
        let file = cwd.save("client.properties", &save(properties));
        assert_eq!(broker.run(&["topics", "list", "--command-config", &file]).succeeded(), "t\n");
    }
}

#[test]
fn a_file_of_client_properties_gives_the_target_unless_a_flag_does() {
    let cwd = WorkingDir::new();
    let file = cwd.save("client.properties", b"bootstrap.servers=127.0.0.1:1\nacks=1\n");
    let invoke = |more: &[&str]| {
        run(klamm().args(["topics", "list", "--timeout", "100ms", "--command-config", &file]).args(more))
    };
    assert!(invoke(&[]).failed(1).contains("127.0.0.1:1"));
    assert!(invoke(&["-d", "testdata/kafka/cluster-node"]).succeeded().contains("replicated"));
    let secret = cwd.save("secret.properties", b"security.protocol=SASL_SSL\n");
    let rejected = run(klamm().args(["topics", "list", "--command-config", &secret]));
    assert!(rejected.failed(2).contains("sasl.mechanism"));
}

#[test]
fn names_that_clients_choose_cannot_draw_on_the_terminal() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    let chosen = "g\x1b[2J\n\u{202e}x";
    let shown = "g\\u{1b}[2J\\n\\u{202e}x";
    broker.run(&["consume", "t", "-e", "-g", chosen, "-X", "group.protocol=consumer"]).succeeded();
    let table = broker.run(&["groups", "list"]).succeeded();
    assert!(table.contains(shown) && table.lines().count() == 2, "{table}");
    let listed = broker.run(&["groups", "list", "--json"]);
    assert!(!listed.out.contains(['\x1b', '\u{202e}']), "{listed:?}");
    assert_eq!(listed.json()[0]["group"], chosen);
    let rejected = broker.run(&["groups", "describe", &format!("{chosen}?")]).failed(1);
    assert!(rejected.contains(shown) && rejected.lines().count() == 1, "{rejected}");
    // A file's name is somebody's choice too; records stay what they are.
    let cwd = WorkingDir::new();
    let error = cwd.klamm(&["produce", "t", "no\x1b[2Jfile"], None).failed(1);
    assert!(error.contains("no\\u{1b}[2Jfile"), "{error}");
    let usage = run(klamm().args(["consume", "t", "--\x1b[2J"])).failed(2);
    assert!(usage.contains("--\\u{1b}[2J") && !usage.contains("as a value"), "{usage}");
    assert_eq!(cwd.sent("raw", b"\x1b[1mbold\n", &[]).0, "=\x1b[1mbold|");
}

#[test]
fn client_properties_of_one_long_line_are_rejected_with_a_short_message() {
    let cwd = WorkingDir::new();
    let long = "x".repeat(4 << 20);
    let continued = format!("a={}", "\\\\\\\n".repeat(1 << 20));
    for text in [format!("linger.ms={long}"), long, continued] {
        let file = cwd.save("client.properties", text.as_bytes());
        let message = run(klamm().args(["topics", "list", "-b", "unix:nowhere", "-F", &file])).failed(2);
        assert!(message.len() < 500, "{message:.500}");
    }
}
