//! Every command that only reads takes `t:0,2-4`, `web*` and `^web`, and no command that deletes takes a pattern.

use std::collections::BTreeSet;

use tempfile::TempDir;

use crate::support::{CommandOutput, Server, klamm, run, run_with_input};

/// A command and its argument, the rest of a line in which `{}` is that argument, and the flags of the targets to try.
const READERS: &[(&str, &str, &str)] = &[
    ("consume topics", "{} -e", "-d"),
    ("consume topics", "{} --skip-damaged", "-d"),
    ("tail topics", "{} -e", "-b"),
    ("count topics", "{} --by $topic --by $partition", "-d"),
    ("get topic", "{} --table", "-b -d"),
    ("dump-segment paths", "{} -f %s", "-d"),
    ("verify paths", "{}", "-b -d"),
    ("verify paths", "{} --against copy", "-b"),
    ("verify paths", "{} --against copy --records", "-b"),
    ("offsets get partitions", "{}", "-b -d"),
    ("topics list topics", "{} --json", "-d"),
    ("topics describe topics", "{}", "-b"),
    ("log-dirs topics", "{} --partitions", "-b -d"),
    ("groups lag topic", "--topic {}", "-b"),
    ("groups export topic", "g --topic {}", "-d"),
    ("transactions producers partitions", "{}", "-b -d"),
    ("metrics topics", "--topics {}", "-b"),
    ("check topic", "--topic {}", "-b"),
    ("mirror status topics", "{} --partitions", "mirror"),
];

/// Readers whose output does not show what they have selected.
const QUIET_READERS: &[(&str, &str, &str)] = &[
    ("transactions find-hanging partitions", "{}", "-b"),
    ("reassign plan topics", "{} --json", "-b"),
    ("reassign status sources", "{}", "-b"),
    ("bench consume topics", "{}", "-b"),
    ("bench connect topics", "{} -t 1ms", "-b"),
];

/// Readers for which partitions have no meaning.
const OF_WHOLE_TOPICS: &[(&str, &str, &str)] =
    &[("configs get entity", "topic:{}", "-b -d"), ("mirror status exclude", "--exclude {}", "mirror")];

/// Likewise. They fail after reading, because the fixture has no audit counts.
const AUDITS: &[(&str, &str, &str)] =
    &[("audit topic", "{}", "-d"), ("audit topics", "other --topic {}", "-d")];

/// Commands that write, and take patterns of whole topics.
const WRITERS: &[(&str, &str, &str)] = &[
    ("backup topics", "new-NUMBER {}", "-b -d"),
    ("restore topics", "copy {}", "new"),
    ("mirror run topics", "{} --once --from SOURCE", "mirror"),
    ("mirror promote topics", "{} --force", "mirror"),
    ("topics alter topics", "{} -p 9 --dry-run", "-b"),
];

/// Arguments that leave topics out.
const EXCLUDERS: &[(&str, &str, &str)] = &[
    ("backup exclude", "new-NUMBER --exclude {}", "-b -d"),
    ("restore exclude", "copy --exclude {}", "new"),
    ("mirror run exclude", "--exclude {} --once --from SOURCE", "mirror"),
    ("mirror promote exclude", "--exclude {} --force", "mirror"),
    ("mirror status exclude", "--exclude {}", "mirror"),
];

const PATTERNS: [&str; 2] = ["^web", "web*"];

const DELETERS: &[(&str, &str, &str)] = &[
    ("topics delete topics", "{} --execute", "-b"),
    ("offsets trim trims", "{}=end --execute", "-b"),
    ("groups delete-offsets partitions", "g {} --execute", "-b"),
    ("erase topic", "{} --key k --execute", "copy"),
    ("verify paths", "{} --repair", "copy"),
];

/// Commands and arguments that write, and `metrics --exclude-topics`, which is tested separately.
const OTHERS: &[&str] = &[
    "serve",
    "registry",
    "produce",
    "pipe",
    "work",
    "consume audit",
    "restore name",
    "topics create",
    "configs set",
    "configs unset",
    "groups reset",
    "transactions abort",
    "reassign run",
    "reassign cancel",
    "log-dirs move",
    "cluster elect-leaders",
    "bench produce",
    "bench latency",
    "bench transactions",
    "bench share",
    "metrics exclude_topics",
];

fn topic_arguments(command: &clap::Command, path: &str, found: &mut BTreeSet<String>) {
    for argument in command.get_arguments().filter(|it| it.get_action().takes_values()) {
        let id = argument.get_id().as_str();
        let is_topic = argument.get_value_names().into_iter().flatten().any(|name| name.contains("TOPIC"));
        if is_topic || id.ends_with("topic") || id.ends_with("topics") {
            found.insert(format!("{path}{id}"));
        }
    }
    for below in command.get_subcommands() {
        topic_arguments(below, &format!("{path}{} ", below.get_name()), found);
    }
}

#[test]
fn every_topic_argument_is_in_a_table() {
    let mut found = BTreeSet::new();
    topic_arguments(&klamm_cli::command(), "", &mut found);
    assert!(found.contains("offsets get partitions"), "{found:?}");
    for (argument, ..) in
        [READERS, QUIET_READERS, OF_WHOLE_TOPICS, AUDITS, WRITERS, EXCLUDERS, DELETERS].concat()
    {
        found.remove(argument);
    }
    found.retain(|it| !OTHERS.iter().any(|other| format!("{it} ").starts_with(&format!("{other} "))));
    assert!(found.is_empty(), "add these to a table; one that only reads takes a TopicSelector: {found:?}");
}

/// A broker whose topics have a record in each partition, its backup `copy`, and its mirror.
struct Fixture {
    server: Server,
    mirror: Server,
    home: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self {
            server: Server::start(&[]),
            mirror: Server::start(&[]),
            home: tempfile::tempdir().unwrap(),
        };
        fixture.run("topics create web-a -p 4", "-b").succeeded();
        for place in ["web-a:0", "web-a:1", "web-a:2", "web-a:3", "web-b", "other"] {
            let input = format!("{place}={place}\n");
            run_with_input(&mut fixture.command(&format!("produce {place} -K ="), "-b"), input).succeeded();
        }
        fixture.run("groups reset g web-a web-b other --to latest --execute", "-b").succeeded();
        fixture.run("backup copy", "-b").succeeded();
        fixture.run(&format!("mirror run --once --from {}", fixture.server.address()), "mirror").succeeded();
        fixture
    }

    fn command(&self, line: &str, target: &str) -> std::process::Command {
        let mut command = klamm();
        command.current_dir(&self.home).args(line.split(' ')).args(match target {
            "-b" => ["-b", self.server.address()],
            "-d" => ["-d", self.server.dir().to_str().unwrap()],
            "mirror" => ["-b", self.mirror.address()],
            dir => ["-d", dir],
        });
        command
    }

    fn run(&self, line: &str, target: &str) -> CommandOutput {
        run(&mut self.command(line, target))
    }

    /// Calls `check` for each row and target, with a function that runs the row's line for an argument.
    fn each(&self, rows: &[(&str, &str, &str)], check: impl Fn(&dyn Fn(&str) -> CommandOutput)) {
        for (argument, rest, targets) in rows {
            let line = format!("{} {rest}", argument.rsplit_once(' ').unwrap().0);
            for target in targets.split(' ') {
                eprintln!("{line} {target}");
                check(&|topic| {
                    let number = std::fs::read_dir(&self.home).unwrap().count().to_string();
                    let line = line.replace("NUMBER", &number).replace("SOURCE", self.server.address());
                    self.run(&line.replace("{}", topic), target)
                });
            }
        }
    }
}

fn all_text(output: CommandOutput) -> String {
    output.out + &output.err
}

#[track_caller]
fn assert_has_only_web(text: &str) {
    assert!(text.contains("web-a") && text.contains("web-b") && !text.contains("other"), "{text}");
}

#[test]
fn copies_and_changes_take_both_forms_of_a_pattern() {
    let fixture = Fixture::new();
    fixture.each(WRITERS, |with| {
        for pattern in PATTERNS {
            let output = with(pattern);
            assert_has_only_web(&(output.succeeded() + &output.err));
        }
    });
    fixture.each(EXCLUDERS, |with| {
        for pattern in ["^oth", "*ther"] {
            assert_has_only_web(&with(pattern).succeeded());
        }
    });
}

#[test]
fn a_regular_expression_without_its_caret_is_refused() {
    let fixture = Fixture::new();
    let mut rows = [READERS, QUIET_READERS, OF_WHOLE_TOPICS, AUDITS, WRITERS, EXCLUDERS].concat();
    // These take it for a regular expression, and for a file.
    rows.retain(|row| !["metrics topics", "reassign status sources"].contains(&row.0));
    for row in rows {
        // `check` reports it as a failed step.
        let code = if row.0 == "check topic" { 4 } else { 2 };
        fixture.each(&[row], |with| {
            let refused = with("web-.*");
            assert_eq!(refused.code, Some(code), "{refused:?}");
            assert!(all_text(refused).contains("write 'web-*'"));
        });
    }
    assert!(fixture.run("count web.*", "-b").err.contains("a regular expression that begins with ^"));
}

#[test]
fn readers_take_partitions_and_patterns_and_deleters_take_no_pattern() {
    let fixture = Fixture::new();
    fixture.each(DELETERS, |with| assert!(PATTERNS.iter().all(|it| matches!(with(it).code, Some(1 | 2)))));
    assert!(fixture.run("topics delete web-a:0 --execute", "-b").failed(2).contains("whole topics"));
    fixture.each(READERS, |with| {
        for pattern in PATTERNS {
            assert_has_only_web(&with(pattern).succeeded());
        }
        let (some, one) = (with("web-a:0,2-3").succeeded(), with("web-a:2").succeeded());
        assert_ne!(some, one);
        assert!(one.contains("web-a") && !one.contains("web-b"), "{one}");
    });
    fixture.each(QUIET_READERS, |with| {
        with("^web").succeeded();
        with("web*").succeeded();
        with("web-a:0,2-3").succeeded();
        assert!(with("web-a:4").failed(1).contains("has no partition 4"));
    });
    fixture.each(&[READERS, QUIET_READERS].concat(), |with| {
        assert!(all_text(with("^eb")).contains("no topic matches ^eb"));
        assert!(all_text(with("eb*")).contains("no topic matches eb*"));
        let messages = all_text(with("web-a-9"));
        // The inspection commands take it for a partition's directory.
        assert!(messages.contains("web-a:9") || messages.contains("/web-a-9"), "{messages}");
    });
    fixture.each(AUDITS, |with| {
        assert!(PATTERNS.iter().all(|it| with(it).failed(1).contains("not audit counts")));
        assert!(with("web-a:0").failed(2).contains("partitions cannot be selected"));
    });
    fixture.each(OF_WHOLE_TOPICS, |with| {
        with("^web").succeeded();
        with("web*").succeeded();
        assert!(with("web-a:0").failed(2).contains("partitions cannot be selected"));
    });

    assert_has_only_web(
        &fixture.run("consume web* -g all -e -X auto.offset.reset=earliest", "-b").succeeded(),
    );
    assert_has_only_web(&fixture.run("topics --describe --topic w.*", "-b").succeeded());
    fixture.run("topics list -e web.*", "-b").failed(2);
    assert_has_only_web(&fixture.run("topics delete --regex web.*", "-b").succeeded());
    let page = fixture.run("metrics --topics ^web --exclude-topics web-a:1-2", "-b").succeeded();
    assert!(page.contains("partition=\"3\"") && !page.contains("partition=\"2\""), "{page}");
    assert!(page.contains("kafka_topic_partitions{topic=\"web-a\"} 4"), "{page}");
    assert_eq!(fixture.run("get ^web web-b", "-b").succeeded(), "web-b\n");
    fixture.run("get ^web other", "-b").failed(4);
}

#[test]
fn produce_takes_one_partition_and_existing_names_win() {
    let home = tempfile::tempdir().unwrap();
    let run = |line: &str, input: &str| {
        run_with_input(klamm().current_dir(&home).args(line.split(' ')).args(["-d", "d"]), input)
    };
    run("topics create t -p 2", "").succeeded();
    run("produce t:1", "a").succeeded();
    assert_eq!(run("consume t -e -f %p%s", "").succeeded(), "1a");
    for line in ["produce t:0-1", "produce t:1 -p 0", "produce ^t", "produce t:"] {
        run(line, "").failed(2);
    }
    assert!(run("produce t-1", "b").err.contains("t:1"));
    assert_eq!(run("tail t-1 -e", "").succeeded(), "b\n");
    std::fs::copy(home.path().join("d/t-1-0/00000000000000000000.log"), home.path().join("t:1")).unwrap();
    assert_eq!(run("dump-segment t:1 -f %s", "").succeeded(), "b");
    assert!(run("verify t:1-2", "").failed(1).contains("no partition 2"));
}

#[test]
fn dump_segment_takes_the_ranges_of_consume() {
    let dir = tempfile::tempdir().unwrap();
    let run = |line: &str, input: &str| {
        run_with_input(klamm().env("TZ", "CET-1").args(line.split(' ')).arg("-d").arg(dir.path()), input)
    };
    run("produce t -f %T,%s;", "0,a;3600000,b;7200000,c;").succeeded();
    for (flags, expected) in [
        ("-o 1", "bc"),
        ("--offset 1:2", "b"),
        ("-o 0@2", "c"),
        ("-o -1", "c"),
        ("--since 1970-01-01T02:00", "bc"),
        ("--until 1970-01-01T02:00", "a"),
    ] {
        assert_eq!(run(&format!("dump-segment t -f %s {flags}"), "").succeeded(), expected, "{flags}");
    }
}
