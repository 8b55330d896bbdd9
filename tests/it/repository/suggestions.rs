//! The suggested commands in the source, including those that no test provokes.

use super::tidy::{report, sources};
use crate::support::suggestions::{parse, split_command, suggested};
use crate::support::tree::flag;

/// These only show the form of a command, and have no value of the user's that needs quotes.
const PATTERNS: [&str; 2] = ["klamm {name} --help", "klamm serve --node {node_id} --quorum ID@HOST:PORT,…"];

/// Each file's code, with the lines of its strings joined.
fn code() -> Vec<(String, String)> {
    let mut files = Vec::new();
    for source in sources() {
        // The answers to other tools' flags are tables with tests of their own.
        if source.path.ends_with("tests.rs") || source.path.starts_with("cli/flag_aliases/") {
            continue;
        }
        let lines = Vec::from_iter(source.code().into_iter().map(|(_, line)| line.trim_start()));
        files.push((source.path.clone(), lines.join("\n").replace("\\\n", "")));
    }
    files
}

#[test]
fn every_suggestion_has_the_flags_of_its_command() {
    let mut findings = Vec::new();
    let mut count = 0;
    for (path, code) in code() {
        for call in code.split("suggest!(").skip(1) {
            let template = call.split('"').nth(1).unwrap().replace("{}", "VALUE");
            let rest = call.split_once(')').unwrap().1.trim_start_matches(')');
            let more = if rest.trim_start().starts_with(".with_arguments(") { " MORE" } else { "" };
            findings
                .extend(parse(&format!("klamm {template}{more}")).err().map(|why| format!("{path}: {why}")));
            count += 1;
        }
    }
    assert!(count > 80, "{count}");
    report(&findings);
}

/// Whether `line`, as it stands, would be sent to whichever cluster is the default.
fn lacks_its_target(line: &str) -> bool {
    let words = shlex::split(line).unwrap();
    let (command, arguments) = split_command(&words);
    // These parse without their arguments, or have nothing to do with the command that names them.
    let is_a_name = ["produce", "consume", "registry", "run"].contains(&command.get_name())
        || line == "klamm topics delete";
    let has_target = arguments.iter().any(|word| ["-b", "-d", "DIR", "DIR…"].contains(&word.as_str()));
    flag(command, "bootstrap").is_some()
        && !is_a_name
        && !has_target
        && command.clone().no_binary_name(true).try_get_matches_from(arguments).is_ok()
}

#[test]
fn a_command_with_a_value_or_a_target_comes_from_suggest() {
    let mut findings = Vec::new();
    for (path, code) in code() {
        for line in suggested(&code).into_iter().filter(|line| !PATTERNS.contains(line)) {
            if line.contains('{') || lacks_its_target(line) {
                findings.push(format!("{path}: '{line}' needs suggest!"));
            } else if let Err(why) = parse(line) {
                findings.push(format!("{path}: {why}"));
            }
        }
    }
    report(&findings);
}
