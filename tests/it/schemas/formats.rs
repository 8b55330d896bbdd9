//! A topic's format, from a log directory's file, from `-F` and from a named cluster.

use std::fs;
use std::io::Read as _;
use std::process::Stdio;

use nix::pty::openpty;

use super::files::{ANNA, ANNA_AVRO, ANNA_PROTOBUF, Project};
use crate::support::{CommandOutput, Process, Server, run};

const FILE: &str = "data/formats.properties";
const FORMATS: &str = r"# As on the command line.
topic.prod-orders.schema=../order.proto
topic.prod-s*.schema = ../sale.avsc
topic.^prod-(app|web).parse=^(?<id>\d+) (?<who>\S+)
topic.counts.key-schema=long
topic.counts.schema=double
";
const TOPICS: [&str; 4] = ["prod-app", "prod-json", "prod-orders", "prod-sales"];

impl Project {
    /// Each of [`TOPICS`] has the same record, with the key `k`.
    fn with_formats() -> Self {
        let project = Self::new();
        // The file may precede the first record.
        project.write(FILE, FORMATS);
        let values = [b"7 anna", ANNA.trim_end().as_bytes(), ANNA_PROTOBUF, ANNA_AVRO];
        for (topic, value) in TOPICS.into_iter().zip(values) {
            assert_eq!(project.pipe(value, &format!("produce {topic} -k k -D ''")).err, "");
        }
        project
    }

    /// The output of a command that has no message.
    #[track_caller]
    fn quietly(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(output.err, "", "{line}");
        output.succeeded()
    }

    fn on_terminal(&self, line: &str) -> CommandOutput {
        let terminal = openpty(None, None).unwrap();
        let output =
            run(self.command(line).env("NO_COLOR", "1").stdout(terminal.slave).stderr(Stdio::piped()));
        let mut out = String::new();
        // A terminal without a writer ends with an error.
        let _ = fs::File::from(terminal.master).read_to_string(&mut out);
        CommandOutput { out, ..output }
    }
}

#[test]
fn every_query_reads_each_topic_by_its_own_format() {
    let project = Project::with_formats();
    let each = |line: &str| TOPICS.map(|topic| line.replace("TOPIC", topic)).concat();
    for (line, expected) in [
        ("consume ^prod -e --jq .who", each("anna\n")),
        ("consume ^prod --reverse --jq .who", each("anna\n")),
        ("consume ^prod -e --csv", format!("id,who\n{}", each("7,anna\n"))),
        ("consume ^prod -e --columns who,.id+1", format!("who,id+1\n{}", each("anna,8\n"))),
        ("tail ^prod -e --where '.id == 7' -f '%t\\n'", each("TOPIC\n")),
        ("tail ^prod -e -f '%s{.who}\\n'", each("anna\n")),
        ("get ^prod k -f '%k{.who}%s{.who}\\n'", each("anna\n")),
        ("dump-segment ^prod -f '%s{.who}\\n'", each("anna\n")),
        ("count ^prod --by .who --sum .id", "anna\t4\t28\n".to_owned()),
        ("count ^prod --grep '\"who\"'", "3\n".to_owned()),
        ("get ^prod k --jq .who", each("anna\n")),
        ("get ^prod --table --jq .who", each("anna\n")),
        ("dump-segment ^prod --where '.id == 7' -f '%t\\n'", each("TOPIC\n")),
    ] {
        assert_eq!(project.quietly(line), expected, "{line}");
    }
    for topic in TOPICS {
        let erased = project.run(&format!("erase {topic} --where '.who == \"anna\"'")).succeeded();
        assert_eq!(erased, format!("{topic}-0 offset 0\n"));
    }
    project.run("erase prod-sales --grep '\"id\":7' --execute").succeeded();
    assert_eq!(project.quietly("count ^prod --where '.id == 7'"), "3\n");

    for path in ["data/prod-orders-0", "data/prod-app-0/00000000000000000000.log"] {
        for command in ["consume", "dump-segment"] {
            let mut command = project.command(&format!("{command} {path} --where '.id == 7' -f %o"));
            assert_eq!(run(command.env_remove("KLAMM_DIR")).succeeded(), "0", "{command:?}");
        }
    }
}

#[test]
fn a_terminal_shows_decoded_records_and_a_pipe_gets_the_stored_bytes() {
    let project = Project::with_formats();
    let shown = project.on_terminal("tail ^prod -e").succeeded();
    assert_eq!(shown.matches(ANNA.trim_end()).count(), 3, "{shown}");
    assert!(project.on_terminal("get prod-orders k").succeeded().contains(ANNA.trim_end()));
    for command in
        ["consume prod-orders -e", "tail prod-orders -e", "get prod-orders k", "dump-segment prod-orders"]
    {
        assert_eq!(project.quietly(&format!("{command} -f %s")).as_bytes(), ANNA_PROTOBUF, "{command}");
        assert_eq!(project.quietly(&format!("{command} -f '%s\\n' --schemas auto")), ANNA, "{command}");
    }

    project.pipe(ANNA, "produce prod-orders").succeeded();
    assert_eq!(project.quietly("consume prod-orders -e -o 1"), ANNA);
    let shown = project.on_terminal("tail prod-orders -e");
    assert_eq!(shown.succeeded().matches(ANNA.trim_end()).count(), 2);
    assert!(
        shown.err.contains("check topic.prod-orders.schema (data/formats.properties: line 2)"),
        "{}",
        shown.err
    );
    assert!(project.run("count prod-orders --by .id").failed(1).contains("skipped the record at offset 1"));
    project.run("erase prod-orders --grep bert").failed(1);
}

#[test]
fn flags_win_for_their_side_and_a_users_file_wins_over_the_directorys() {
    let project = Project::with_formats();
    project.write("number.proto", "syntax = 'proto3'; message Other { int64 number = 1; string name = 2; }");
    project
        .write("mine/client.properties", "\u{feff}topic.*s.schema=../number.proto\r\ntopic.*app.parse=\r\n");
    project.pipe("42|1.5", "produce counts -K | --key-schema long --schema double").succeeded();
    for (line, expected) in [
        ("prod-orders --schema number.proto --jq .number", "7\n"),
        ("prod-orders -F mine/client.properties --jq .number", "7\n"),
        ("prod-orders -R --jq length", "8\n"),
        ("prod-app --parse '(?<first>.)' --jq .", "{\"first\":7}\n"),
        ("counts --jq '[$key, .]'", "[\"42\",1.5]\n"),
        ("counts --schema long --jq '[$key, . > 2]'", "[\"42\",true]\n"),
        ("counts --key-schema double --jq '[$key == \"42\", .]'", "[false,1.5]\n"),
    ] {
        assert_eq!(project.quietly(&format!("consume -e {line}")), expected, "{line}");
    }
    for line in ["prod-orders --no-schemas", "prod-app --no-schemas", "prod-app -F mine/client.properties"] {
        assert!(project.run(&format!("consume -e {line} --jq .id")).failed(1).contains("not JSON"), "{line}");
    }
    let dumped = project.quietly("dump-segment counts --schemas auto --value-decoder-class hex -f '%k %s'");
    assert_eq!(dumped, "42 3ff8000000000000");
}

#[test]
fn a_key_is_sought_by_the_format_of_each_topic() {
    let project = Project::with_formats();
    project.pipe("42|1.5", "produce counts -K | --key-schema long --schema double").succeeded();
    project.pipe("42|text\nanna|name", "produce cuts -K |").succeeded();
    for command in ["get counts 42", "get counts 42 --all", "get counts --table"] {
        let stored = project.quietly(&format!("{command} -f '%k{{hex}} %s{{hex}}'"));
        assert_eq!(stored, "000000000000002a 3ff8000000000000", "{command}");
        assert_eq!(
            project.quietly(&format!("{command} --json")),
            project.quietly("consume counts -e --json")
        );
        assert_eq!(project.quietly(&format!("{command} -K : --schemas auto")), "42:1.5\n");
    }
    assert_eq!(project.quietly("get counts 000000000000002a --key-encoding hex --jq ."), "1.5\n");
    assert_eq!(project.quietly("get c*ts 42 -f '%t '"), "counts cuts ");
    assert_eq!(project.quietly("get c*ts anna"), "name\n");
    assert!(project.run("get counts anna").failed(2).contains("line 5: topic.counts.key-schema"));
    assert_eq!(project.run("erase counts --key 42").succeeded(), "counts-0 offset 0\n");
}

#[test]
fn a_format_string_queries_decoded_records_and_a_search_of_stored_bytes_says_so() {
    let project = Project::with_formats();
    let server =
        Server::at(&project.0.path().join("data"), &["--listen", "127.0.0.1:0", "--registry", "127.0.0.1:0"]);
    let url = server.registry_url();
    project.run(&format!("schemas register ids-value order.proto --schemas {url}")).succeeded();
    project
        .pipe(ANNA, &format!("produce ids --schema ids-value -b {} --schemas {url}", server.address()))
        .succeeded();
    drop(server);
    for (topic, stored) in [("prod-orders", "08071204616e6e61"), ("ids", "00000000010008071204616e6e61")] {
        for command in ["consume -e", "tail -e", "dump-segment"] {
            let printed = project.quietly(&format!("{command} {topic} -f '%s{{.who}} %s{{hex}}'"));
            assert_eq!(printed, format!("anna {stored}"), "{command}");
        }
        for command in ["consume -e", "consume --reverse", "tail -e"] {
            let line = format!("{command} {topic} prod-sales --grep '\"who\":'");
            let searched = project.run(&line);
            assert_eq!(
                (searched.succeeded().as_str(), searched.err.matches("'--schemas auto'").count()),
                ("", 1)
            );
            assert_eq!(project.quietly(&format!("{line} --schemas auto")), ANNA.repeat(2));
            assert_eq!(project.quietly(&format!("{line} -f %s{{.id}}")), "77");
            assert_eq!(project.quietly(&format!("{line} --no-schemas")), "");
        }
    }
    assert!(project.run("consume ids -e --grep who").err.contains("the stored bytes of ids"));
    project.quietly("consume prod-app prod-json -e --grep anna");
    project.quietly("consume prod-orders -e --grep k:x");
}

#[test]
fn a_part_that_nothing_reads_spoils_no_record() {
    let project = Project::new();
    project.pipe("abc:5\nde:6", "produce keys -K : --schema long").succeeded();
    project.pipe("7:abc\n8:de", "produce values -K : --key-schema long").succeeded();
    project.write(FILE, "topic.*.schema=long\ntopic.*.key-schema=long");
    for (line, expected) in [
        ("count keys --sum .", "2\t11\n"),
        ("count keys --sum . --key-schema long", "2\t11\n"),
        ("consume keys -e -K : --schemas auto", "abc:5\nde:6\n"),
        ("erase keys --where '. == 6'", "keys-0 offset 1\n"),
    ] {
        let output = project.run(line);
        assert_eq!(
            (output.succeeded().as_str(), output.err.matches("taken as bytes").count()),
            (expected, 1)
        );
    }
    assert!(project.on_terminal("tail keys -e").succeeded().contains("abc 5"));
    assert!(project.on_terminal("tail values -e").succeeded().contains("7 abc"));
    for line in ["erase keys --key 5", "erase keys --where '$key == \"5\"'", "erase keys --grep k:5"] {
        assert!(project.run(line).failed(1).contains("cannot read 2 records"), "{line}");
    }
    project.run("count keys --by '$key' --key-schema long").failed(1);

    for flags in ["", "--schema long"] {
        for (line, expected) in [
            ("count values --sum '$size'", "2\t21\n"),
            ("count values --grep k:7", "1\n"),
            ("consume values -e --columns '$key'", "key\n7\n8\n"),
            ("dump-segment values --where '$offset == 1' -f %k", "8"),
            ("erase values --where '$offset == 1'", "values-0 offset 1\n"),
            ("erase values --where '$key == \"7\"'", "values-0 offset 0\n"),
        ] {
            assert_eq!(project.run(&format!("{line} {flags}")).succeeded(), expected, "{line} {flags}");
        }
        for line in ["count values --by '$type'", "consume values -e --where '$offset == 1'"] {
            project.run(&format!("{line} {flags}")).failed(1);
        }
    }
}

#[test]
fn a_message_flag_chooses_from_the_formats_file_and_warnings_name_what_has_chosen() {
    let project = Project::new();
    project.write("two.proto", "syntax = 'proto3'; message A { string a = 2; } message B { int64 b = 1; }");
    project
        .pipe(r#"{"id":7}|{"id":8}"#, "produce t -K | --key-schema ./order.proto --schema ./order.proto")
        .succeeded();
    project.pipe("text", "produce plain").succeeded();
    project.write(FILE, "topic.t*.schema=../two.proto\ntopic.t.message=A\ntopic.t.key-schema=../two.proto");
    assert_eq!(project.quietly("count t --by '$type' --message B --key-message B"), "B\t1\n");
    for command in ["consume t -e", "dump-segment t"] {
        let printed = project.quietly(&format!("{command} -f %k%s --message B --key-message B"));
        assert_eq!(printed, r#"{"b":7}{"b":8}"#);
    }
    assert!(project.run("consume t -e --message C").failed(2).contains("'--message C'"));
    assert!(project.run("consume plain -e --message A").failed(2).contains("needs '--schema FILE'"));
    assert!(project.run("consume t -e --message A").err.contains("check '--message'"));
    let warning = project.run("count t --by .a --key-message B").err;
    assert!(
        warning.contains("check topic.t.message, or update the file (data/formats.properties: line 2)"),
        "{warning}"
    );
}

#[test]
fn programs_get_the_stored_bytes() {
    let project = Project::with_formats();
    project.run("pipe prod-orders copy -g g -e -- cat").succeeded();
    assert_eq!(project.hex("copy"), project.hex("prod-orders"));
    let worked = project.run("work prod-orders -g jobs -e -- cat").succeeded();
    assert_eq!(worked.trim_end().as_bytes(), ANNA_PROTOBUF);
}

#[test]
fn no_record_is_missed_by_the_threads_and_searches_of_stored_bytes() {
    let project = Project::with_formats();
    let many = |line: &str| format!("{line}\n").repeat(3_000);
    let json = many(r#"{"id":1,"who":"enough for several threads"}"#);
    project.pipe(&json, "produce prod-json").succeeded();
    project
        .pipe(json + ANNA + &many(r#"{"id":1}"#), "produce prod-orders --schema ./order.proto")
        .succeeded();
    project.pipe(many("1 enough-for-several-threads") + "7 anna", "produce prod-app").succeeded();
    assert_eq!(project.quietly("count ^prod --where '.id == 7'"), "6\n");
    assert_eq!(project.quietly("count ^prod --grep '\"id\":7'"), "4\n");
    for command in ["consume -e", "consume --reverse", "tail -e", "tail -e -n +1", "consume -e --context 0"] {
        let found = project.quietly(&format!("{command} ^prod --grep '\"id\":7' --jq .who"));
        assert_eq!(found, "anna\n".repeat(4), "{command}");
    }
}

#[test]
fn a_follower_reads_a_later_topic_by_its_format() {
    let project = Project::with_formats();
    project.write(FILE, format!("{FORMATS}topic.prod-sx.schema=absent.proto"));
    let mut follower = Process::start(&mut project.command("tail prod-s* --jq .who"));
    assert_eq!(follower.line(), "anna");
    project.store("prod-stock", &[Some(b"\x02\x08bert")]);
    assert_eq!(follower.line(), "bert");
    project.store("prod-sx", &[Some(b"{}")]);
    assert!(follower.wait().failed(2).contains("line 7: topic.prod-sx.schema"));
}

#[test]
fn a_named_cluster_has_formats_and_its_broker_ignores_those_of_its_directory() {
    let project = Project::with_formats();
    let server = Server::at(&project.0.path().join("data"), &["--listen", "127.0.0.1:0"]);
    let formats = FORMATS.replace("../sale", "~/sale");
    project.write("klamm/prod.properties", format!("bootstrap.servers={}\n{formats}", server.address()));
    let run = |line: &str| {
        run(project.command(line).env("XDG_CONFIG_HOME", project.0.path()).env("HOME", project.0.path()))
    };
    assert_eq!(run("count ^prod --sum .id -b @prod").succeeded(), "4\t28\n");
    assert_eq!(run("consume prod-sales -e --schemas auto -F klamm/prod.properties").succeeded(), ANNA);
    assert_eq!(run("consume prod-sales -e -f %s -b @prod").succeeded().as_bytes(), ANNA_AVRO);
    let group = "consume prod-app prod-orders -g g -e -X auto.offset.reset=earliest --jq .id -b @prod";
    assert_eq!(run(group).succeeded(), "7\n7\n");
    assert!(
        run(&format!("consume prod-sales -e --jq .id -b {}", server.address()))
            .failed(1)
            .contains("not JSON")
    );
    let listed = run("topics list -b @prod");
    assert_eq!((listed.succeeded().lines().count(), listed.err.as_str()), (4, ""));
}

#[test]
fn a_registry_decodes_what_a_format_leaves_and_its_flag_wins_for_records_with_an_id() {
    let project = Project::with_formats();
    let arguments = ["--listen", "127.0.0.1:0", "--registry", "127.0.0.1:0"];
    let server = Server::at(&project.0.path().join("data"), &arguments);
    let flags = format!("-b {} --schemas {}", server.address(), server.registry_url());
    project
        .write("cents.avsc", r#"{"type":"record","name":"Price","fields":[{"name":"cents","type":"long"}]}"#);
    project
        .run(&format!("schemas register price cents.avsc --schemas {}", server.registry_url()))
        .succeeded();
    let price = r#"{"cents":5}"#;
    project.pipe(price, &format!("produce prod-sales --schema price {flags}")).succeeded();
    let keyed = format!("produce prod-orders -K | --key-schema price --schema ./order.proto {flags}");
    project.pipe(format!("{price}|{ANNA}"), &keyed).succeeded();

    let sales = project.quietly(&format!("consume prod-sales -e -F {FILE} {flags}"));
    assert_eq!(sales, format!("{ANNA}{price}\n"));
    assert_eq!(project.quietly("consume prod-orders -e -o 1 --jq '$key, .id'"), format!("{price}\n7\n"));
}

#[test]
fn a_mistake_is_named_with_its_line_and_stops_only_who_needs_the_format() {
    let project = Project::with_formats();
    project.write("two.proto", "syntax = 'proto3'; message A {} message B {}");
    for (text, expected) in [
        (
            "bootstrap.servers=localhost:1",
            "\"bootstrap.servers\" is no format; this file can set only topic.NAME",
        ),
        ("schema.registry.url=x", "\"schema.registry.url\" is no format"),
        (
            "topic.prod-app.shema=x",
            "unknown property topic.prod-app.shema; did you mean topic.prod-app.schema?",
        ),
        ("topic.prod-app.key.schema=long", "topic.prod-app.key.schema: write topic.prod-app.key-schema"),
        ("topic.^prod-(?:n|x).schema=long", "the key ends after \"topic.^prod-(?\", since a colon"),
        ("topic.^prod(.parse=json", "topic.^prod(.parse: not a regular expression: unclosed group"),
        ("topic.prod-app.parse=nginx", "topic.prod-app.parse: expected json, combined"),
        (
            "topic.prod-app.parse=json\ntopic.prod-app.schema=long",
            "topic.prod-app.parse is for lines of text",
        ),
        ("topic.prod-*.schema=absent.proto", "topic.prod-*.schema: data/absent.proto: No such file"),
        ("topic.prod-app.message=A", "topic.prod-app.message has no schema: add topic.prod-app.schema=FILE"),
        (
            "topic.prod-app.message=C\ntopic.*.schema=../two.proto",
            "'topic.prod-app.message=C': data/../two.proto has no such",
        ),
    ] {
        project.write(FILE, format!("# A comment.\n{text}"));
        let expected = format!("data/formats.properties: line 2: {expected}");
        let output = project.run("tail ^prod -e --jq .id");
        assert!(output.failed(2).contains(&expected) && output.out.is_empty(), "{}", output.err);
        let verified = project.run("verify");
        assert!((verified.succeeded() + &verified.err).contains("formats.properties: line 2: "), "{text}");
    }
    assert_eq!(project.quietly("count prod-json --by .id --no-schemas"), "7\t1\n");
    project.write(FILE, "topic.prod-app.parse=(\ntopic.prod-orders.schema=absent.proto");
    assert_eq!(project.quietly("count prod-json --by .id"), "7\t1\n");
    project.write(FILE, [0xff, 0]);
    assert_eq!(project.quietly("consume prod-app -e"), "7 anna\n");
    project.pipe("8 bert", "produce prod-app").succeeded();

    project.write(FILE, FORMATS);
    let error = project.run("count prod-app --by .woh").failed(2);
    assert!(
        error.contains("line 4: topic.^prod-(app|web).parse has no field woh; it has id, who"),
        "{error}"
    );
    project.pipe("no number", "produce prod-app").succeeded();
    assert!(project.run("count prod-app --by .id").err.contains("it does not fit the topic's format"));
    assert!(
        project.run("count prod-app --where .id").err.contains("1 line that did not fit the topic's format")
    );
}

#[test]
fn the_tools_for_a_directorys_files_leave_its_formats_alone() {
    let project = Project::with_formats();
    for line in ["verify", "verify --repair", "dump-segment data", "erase prod-app --grep anna"] {
        let output = project.run(line);
        assert!(!(output.succeeded() + &output.err).contains("formats"), "{line}");
    }
    for dir in ["copy", "restored"] {
        project.write(&format!("{dir}/formats.properties"), FORMATS);
    }
    for line in ["backup copy", "backup copy", "verify copy", "restore copy -d restored --execute"] {
        project.run(line).succeeded();
    }
    for dir in ["data", "copy", "restored"] {
        assert_eq!(project.quietly(&format!("count ^prod --sum .id -d {dir}")), "4\t28\n", "{dir}");
    }
}
