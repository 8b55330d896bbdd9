//! The examples of `-h` and `--help`, as someone types them.

use std::path::Path;
use std::process::Command;

use crate::support::{KLAMM, klamm, run};

/// These do not end soon, or need a terminal.
const NOT_RUN: [&str; 6] = ["serve", "tail", "registry", "bench", "users add", "users passwd"];
/// The group, the transaction and the user that the examples name.
const SETUP: &str = "echo a:1 | klamm produce orders -K : --transactional-id import -d data
    klamm consume orders -g billing -e -d data; echo a-long-password | klamm users add anna -d data";

fn help(path: &str, flag: &str) -> String {
    run(klamm().args(path.split_whitespace()).arg(flag)).succeeded()
}

fn paths(command: &clap::Command, path: &str) -> Vec<String> {
    let below =
        command.get_subcommands().flat_map(|it| paths(it, format!("{path} {}", it.get_name()).trim()));
    std::iter::once(path.to_owned()).chain(below).collect()
}

#[test]
fn the_first_example_of_each_summary_works_on_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let search =
        format!("{}:{}", Path::new(KLAMM).parent().unwrap().display(), std::env::var("PATH").unwrap());
    let shell = |line: &str| {
        let output = run(Command::new("sh").args(["-ec", line]).current_dir(&dir).env("PATH", &search));
        // 4 is the answer no.
        assert!(matches!(output.code, Some(0 | 4)), "{line}: {}", output.err);
    };
    shell(SETUP);
    for path in paths(&klamm_cli::command(), "") {
        let summary = help(&path, "-h");
        let example = summary.split_once("Examples:\n").unwrap().1.lines().next().unwrap();
        assert!(example.contains("klamm "), "{path}: {example}");
        if summary.contains("-d, --dir") {
            assert!(example.contains(" -d data"), "{example}");
            if !NOT_RUN.iter().any(|it| path.starts_with(it)) {
                shell(example);
            }
        }
    }
}

#[test]
fn the_long_help_splits_no_example() {
    let after =
        klamm_cli::command().find_subcommand("consume").unwrap().get_after_help().unwrap().to_string();
    assert!(help("consume", "--help").trim_end().ends_with(after.split_once("Examples:").unwrap().1));
}
