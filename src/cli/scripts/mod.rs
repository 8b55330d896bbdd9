//! Runs klamm under the names of Kafka's scripts: a link to the binary named `kafka-topics` or `kafka-topics.sh` is
//! `klamm topics`. [`super::flag_aliases`] then translates the flags, and rejects unsupported actions with a hint.
//!
//! Kafka's scripts apply changes immediately and their callers rely on that, so `--execute` is added where klamm would
//! default to a dry run.

pub(crate) mod differences;

use std::ffi::{OsStr, OsString};
use std::path::Path;

/// Rows of script name without `kafka-`, its action if any, and the equivalent klamm arguments.
const SCRIPTS: &[(&str, &str, &[&str])] = &[
    ("acls", "", &["acls"]),
    ("broker-api-versions", "", &["cluster", "nodes"]),
    ("cluster", "cluster-id", &["cluster", "id"]),
    ("cluster", "list-endpoints", &["cluster", "nodes"]),
    ("cluster", "unregister", &["cluster", "unregister", "--execute"]),
    ("cluster", "", &["cluster"]),
    ("configs", "", &["configs"]),
    ("console-consumer", "", &["consume"]),
    ("console-producer", "", &["produce"]),
    ("console-share-consumer", "", &["work"]),
    ("consumer-groups", "--delete", &["groups", "delete", "--execute"]),
    ("consumer-groups", "--delete-offsets", &["groups", "delete-offsets", "--execute"]),
    ("consumer-groups", "", &["groups"]),
    ("consumer-perf-test", "", &["bench", "consume"]),
    ("delete-records", "", &["offsets", "trim"]),
    ("dump-log", "", &["dump-segment"]),
    ("features", "describe", &["cluster", "features"]),
    ("features", "upgrade", &["cluster", "set-feature", "--execute"]),
    ("features", "downgrade", &["cluster", "set-feature", "--downgrade", "--execute"]),
    ("features", "", &["cluster"]),
    ("get-offsets", "", &["offsets", "get"]),
    ("leader-election", "", &["cluster", "elect-leaders", "--execute"]),
    ("log-dirs", "", &["log-dirs"]),
    ("metadata-quorum", "describe", &["cluster", "quorum"]),
    ("metadata-quorum", "add-controller", &["cluster", "add-voter"]),
    ("metadata-quorum", "remove-controller", &["cluster", "remove-voter", "--execute"]),
    ("metadata-quorum", "", &["cluster"]),
    ("producer-perf-test", "", &["bench", "produce"]),
    ("reassign-partitions", "", &["reassign"]),
    ("server-start", "", &["serve"]),
    ("share-consumer-perf-test", "", &["bench", "share"]),
    ("share-groups", "--list", &["groups", "list", "--type=share"]),
    ("share-groups", "--reset-offsets", &["groups", "reset", "--share"]),
    ("share-groups", "--delete", &["groups", "delete", "--execute"]),
    ("share-groups", "--delete-offsets", &["groups", "delete-offsets", "--execute"]),
    ("share-groups", "", &["groups"]),
    ("topics", "--delete", &["topics", "delete", "--execute"]),
    ("topics", "", &["topics"]),
    ("transactions", "abort", &["transactions", "abort", "--execute"]),
    ("transactions", "", &["transactions"]),
];

/// Script flags that suppress one of the arguments above.
const OVERRIDES: [(&str, &str); 2] = [("--dry-run", "--execute"), ("--unsafe", "--downgrade")];

/// The flags of `kafka-producer-perf-test` that take producer properties, and the properties that are flags in klamm.
const PROPERTIES: [&str; 2] = ["--producer-props", "--command-property"];
const FLAGS: [(&str, &str); 3] =
    [("bootstrap.servers", "--bootstrap"), ("acks", "--acks"), ("compression.type", "--compression")];

/// Replaces a script name with the equivalent klamm command.
pub(super) fn expand_script_name(line: Vec<OsString>) -> Vec<OsString> {
    let Some(script) = line.first().and_then(|program| script(program)) else { return line };
    let mut rest = line[1..].to_vec();
    let mut rows = SCRIPTS.iter().filter(|(name, ..)| *name == script);
    let found = rows.find_map(|(_, action, words)| match *action {
        "" => Some((None, words)),
        action => rest.iter().position(|word| word == action).map(|at| (Some(at), words)),
    });
    let Some((action, words)) = found else { return line };
    if let Some(at) = action {
        rest.remove(at);
    }
    match script.as_str() {
        "producer-perf-test" => rest = with_properties(rest),
        "console-share-consumer" => rest = with_printer(rest),
        // In this script -d is a directory id, not a log directory.
        "metadata-quorum" => {
            rest.iter_mut().filter(|word| *word == "-d").for_each(|word| *word = "--directory".into());
        }
        _ => {}
    }
    let mut words = words.to_vec();
    // With klamm's arguments in place of Kafka's file, these are previews.
    let is_applied = match script.as_str() {
        "configs" | "topics" => has_flag(&rest, "--alter") && !has_flag(&rest, "--validate-only"),
        "delete-records" => has_flag(&rest, "--offset-json-file"),
        "reassign-partitions" => has_flag(&rest, "--cancel") && has_flag(&rest, "--reassignment-json-file"),
        _ => false,
    };
    if is_applied && !has_flag(&rest, "--execute") && !has_flag(&rest, "--dry-run") {
        rest.push("--execute".into());
    }
    // Kafka's script refuses a line that selects nothing, which klamm would take for all partitions.
    let selects = ["--topic", "--all-topic-partitions", "--path-to-json-file"].map(|it| has_flag(&rest, it));
    if has_flag(&rest, "--election-type") && !selects.contains(&true) {
        words.retain(|word| *word != "--execute");
    }
    for (theirs, ours) in OVERRIDES {
        if rest.iter().any(|word| word == theirs) {
            words.retain(|word| *word != ours);
        }
    }
    [OsString::from("klamm")].into_iter().chain(words.into_iter().map(OsString::from)).chain(rest).collect()
}

fn script(program: &OsStr) -> Option<String> {
    let name = Path::new(program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name).strip_prefix("kafka-")?;
    Some(name.to_owned())
}

fn has_flag(words: &[OsString], flag: &str) -> bool {
    words.iter().any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}

/// Adds the script's default group, and a command that prints each record and acknowledges it as `--reject` or
/// `--release` specify.
fn with_printer(mut rest: Vec<OsString>) -> Vec<OsString> {
    let has = |flag: &str| has_flag(&rest, flag);
    let group = (!has("--group")).then_some("--group=console-share-consumer");
    let command: &[&str] = match (has("--reject"), has("--release")) {
        (true, _) => &["--allow-all-failures", "--", "sh", "-c", "cat; exit 2"],
        (_, true) => &["--allow-all-failures", "--retry-after=0s", "--", "sh", "-c", "cat; exit 1"],
        _ => &["--", "cat"],
    };
    rest.retain(|word| word != "--reject" && word != "--release");
    rest.extend(group.iter().chain(&["--batch=500"]).chain(command).map(OsString::from));
    rest
}

/// Converts each property to its own flag; the script takes several after one flag.
fn with_properties(rest: Vec<OsString>) -> Vec<OsString> {
    let mut translated = Vec::new();
    let mut are_properties = false;
    for word in rest {
        let text = word.to_string_lossy();
        if text.starts_with('-') {
            are_properties = PROPERTIES.contains(&&*text);
            if !are_properties {
                translated.push(word);
            }
            continue;
        }
        let flag = text.split_once('=').filter(|_| are_properties).map(|(key, value)| {
            match FLAGS.iter().find(|(name, _)| *name == key) {
                Some((_, flag)) => [(*flag).into(), value.into()],
                None => ["-X".into(), word.clone()],
            }
        });
        match flag {
            Some(flag) => translated.extend(flag),
            None => translated.push(word),
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ours(line: &str) -> String {
        let line = expand_script_name(line.split(' ').map(OsString::from).collect());
        line.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_script_of_kafka_is_a_command_of_klamm() {
        assert_eq!(ours("/opt/kafka/bin/kafka-topics.sh --list"), "klamm topics --list");
        assert_eq!(ours("kafka-get-offsets --topic t"), "klamm offsets get --topic t");
        for line in ["klamm kafka-topics", "./klamm topics list", "kafka-nothing a"] {
            assert_eq!(ours(line), line);
        }
    }

    #[test]
    fn an_action_of_a_script_may_stand_behind_its_flags() {
        for (theirs, expected) in [
            ("kafka-cluster.sh cluster-id", "klamm cluster id"),
            ("kafka-cluster unregister -i 3", "klamm cluster unregister --execute -i 3"),
            ("kafka-topics.sh --topic t --delete", "klamm topics delete --execute --topic t"),
            (
                "kafka-features --bootstrap-server h:1 describe",
                "klamm cluster features --bootstrap-server h:1",
            ),
            (
                "kafka-features downgrade --unsafe --feature a=1",
                "klamm cluster set-feature --execute --unsafe --feature a=1",
            ),
            (
                "kafka-reassign-partitions --cancel --reassignment-json-file f",
                "klamm reassign --cancel --reassignment-json-file f --execute",
            ),
            (
                "kafka-configs --alter --topic t --add-config retention.ms=1",
                "klamm configs --alter --topic t --add-config retention.ms=1 --execute",
            ),
            (
                "kafka-topics --alter --topic t --partitions 2",
                "klamm topics --alter --topic t --partitions 2 --execute",
            ),
            ("kafka-reassign-partitions --cancel t", "klamm reassign --cancel t"),
            (
                "kafka-leader-election --election-type UNCLEAN --all-topic-partitions",
                "klamm cluster elect-leaders --execute --election-type UNCLEAN --all-topic-partitions",
            ),
            (
                "kafka-leader-election --election-type UNCLEAN",
                "klamm cluster elect-leaders --election-type UNCLEAN",
            ),
            ("kafka-features upgrade --dry-run", "klamm cluster set-feature --dry-run"),
            ("kafka-features version-mapping", "klamm cluster version-mapping"),
            ("kafka-metadata-quorum describe --status", "klamm cluster quorum --status"),
            (
                "kafka-metadata-quorum remove-controller -i 3 -d ID",
                "klamm cluster remove-voter --execute -i 3 --directory ID",
            ),
        ] {
            assert_eq!(ours(theirs), expected);
        }
    }

    #[test]
    fn properties_of_a_producer_are_flags() {
        assert_eq!(
            ours("kafka-producer-perf-test --producer-props bootstrap.servers=h:1 acks=1 a=b --topic t"),
            "klamm bench produce --bootstrap h:1 --acks 1 -X a=b --topic t"
        );
    }

    #[test]
    fn every_command_in_the_table_exists() {
        let tree = crate::command();
        for (script, action, words) in SCRIPTS {
            let mut names = words.iter().filter(|word| !word.starts_with('-'));
            let command = names.try_fold(&tree, |command, word| command.find_subcommand(word));
            let command = command.unwrap_or_else(|| panic!("{script} {action}: {words:?}"));
            for flag in words.iter().filter_map(|word| word.strip_prefix("--")?.split('=').next()) {
                assert!(command.get_arguments().any(|known| known.get_long() == Some(flag)), "{words:?}");
            }
        }
    }
}
