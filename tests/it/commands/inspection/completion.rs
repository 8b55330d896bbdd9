//! The names that the completion scripts offer.

use std::net::TcpListener;
use std::process::Command;

use super::{WorkingDir, of_kafka};
use crate::support::{KLAMM, Server, run};

/// The names at the `|` in `line`; `None` if the shell completes something else there.
fn names(cwd: &WorkingDir, line: &str) -> Option<String> {
    let (typed, rest) = line.split_once('|').unwrap();
    let mut command =
        cwd.command(&["completions", "zsh", "--line", &format!("klamm {typed}"), "--rest", rest]);
    let output = run(command.env("XDG_CONFIG_HOME", cwd.path("")).env("D", of_kafka("clean")));
    assert_eq!(output.err, "", "{line}");
    (output.code != Some(4)).then(|| output.succeeded().lines().collect::<Vec<_>>().join(" "))
}

#[test]
fn names_are_offered_where_an_argument_takes_them() {
    let cwd = WorkingDir::new();
    for (line, expected) in [
        ("consume -d $D tr|", Some("transactions trimmed")),
        ("consume -e binary tri| --dir=$D", Some("trimmed")),
        ("tail -d $D __t|", Some("__transaction_state")),
        ("erase -d $D tri|", Some("trimmed")),
        ("-d $D count tri|", Some("trimmed")),
        ("produce t -z z|", Some("zstd")),
        ("count t --parse l|", Some("logfmt")),
        ("man cons|", Some("consume")),
        ("man groups re|", Some("reset")),
        ("get -d $D tri|", Some("trimmed")),
        ("get -d $D trimmed tri|", None),
        ("pipe -d $D binary tri|", Some("trimmed")),
        ("produce -d $D trimmed tri|", None),
        ("offsets get -d $D tri|", Some("trimmed")),
        ("configs get -d $D topic:tri|", Some("topic:trimmed")),
        ("dump-segment -d $D tri|", Some("trimmed")),
        ("dump-segment tri|", None),
        ("consume -d $D ./|", None),
        ("consume -d |", None),
        ("consume -d $D --gr|", None),
        ("consume -d $D -o |", None),
        ("cons|", None),
        ("consume -d missing |", Some("")),
    ] {
        let may_wait = expected.is_some() && !["dump-segment", "man"].iter().any(|it| line.starts_with(it));
        let line = format!("{line}{}", if may_wait { " --timeout=90s" } else { "" });
        assert_eq!(names(&cwd, &line).as_deref(), expected, "{line}");
    }
    assert_eq!(std::fs::read_dir(cwd.path("")).unwrap().count(), 0);
}

#[test]
fn configuration_keys_are_those_of_what_is_configured() {
    let cwd = WorkingDir::new();
    for (line, expected) in [
        ("configs set topic:t retention.|", Some("retention.bytes= retention.ms=")),
        ("configs get broker:1 num.part|", Some("num.partitions")),
        ("configs unset group:g consumer.sess|", Some("consumer.session.timeout.ms")),
        ("topics create t --config cleanup|", Some("cleanup.policy=")),
        ("serve --set num.part|", Some("num.partitions=")),
        ("configs set user:alice |", None),
        ("consume t -X re|", None),
    ] {
        assert_eq!(names(&cwd, line).as_deref(), expected, "{line}");
    }
}

#[test]
fn a_cluster_that_does_not_respond_has_no_names() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for address in [silent.local_addr().unwrap().to_string(), "unix:none".to_owned(), "@unknown".to_owned()] {
        assert_eq!(names(&WorkingDir::new(), &format!("consume -b {address} |")).unwrap(), "");
    }
}

#[test]
fn bash_gets_odd_group_names_quoted() {
    let broker = Server::start(&[]);
    let cwd = WorkingDir::new();
    cwd.save("klamm/prod.properties", format!("bootstrap.servers={}\n", broker.address()));
    broker.run(&["topics", "create", "t"]).succeeded();
    for group in ["a b", "a$(touch x)", "a\x1b[2J", "--execute"] {
        cwd.klamm(&[
            "groups",
            "reset",
            "-b",
            broker.address(),
            "--to",
            "earliest",
            "--execute",
            "--",
            group,
            "t",
        ])
        .succeeded();
    }
    assert_eq!(names(&cwd, "top -b |").unwrap(), "@prod");
    assert_eq!(names(&cwd, "consume t -b @prod --timeout=90s --group=a\\ |").unwrap(), "--group=a b");
    let script = r#"source <("$0" completions bash); COMP_WORDS=("$0" groups lag --timeout 90s -b @prod ""); COMP_CWORD=7
        _klamm "$0" "" @prod; printf '%s\n' "${COMPREPLY[@]}""#;
    let mut bash = Command::new("bash");
    bash.args(["-c", script, KLAMM]).current_dir(cwd.path(""));
    assert_eq!(run(bash.env("XDG_CONFIG_HOME", cwd.path(""))).succeeded(), "a\\ b\na\\$\\(touch\\ x\\)\n");
    assert!(!cwd.path("x").exists());
}

#[test]
fn no_script_offers_a_hidden_option() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = WorkingDir::new().klamm(&["completions", shell]).succeeded();
        assert!(script.contains("skip-damaged") && !script.contains("For the scripts"), "{shell}");
        assert_eq!(
            script.matches("--rest ").count(),
            usize::from(["bash", "zsh"].contains(&shell)),
            "{shell}"
        );
    }
}
