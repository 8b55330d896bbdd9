//! The manual pages in `man/` and the completions in `completions/` are what the clap tree makes of itself.
//! `UPDATE=1 cargo test --test it manual` writes them anew.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Command;
use clap_complete::Shell;
use klamm_config::{Scope, table};

/// Files by name, as they should stand in one directory.
type Files = BTreeMap<String, Vec<u8>>;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(directory: &Path) -> Files {
    let Ok(entries) = fs::read_dir(directory) else { return Files::new() };
    entries
        .map(|entry| {
            let entry = entry.unwrap();
            (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())
        })
        .collect()
}

/// Compares a directory with what it should hold, or makes it so.
fn settle(directory: &str, expected: &Files) {
    let path = root().join(directory);
    if std::env::var_os("UPDATE").is_some() {
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        for (name, content) in expected {
            fs::write(path.join(name), content).unwrap();
        }
        return;
    }
    let found = read(&path);
    let mut stale: Vec<&String> =
        expected.iter().filter(|(k, v)| found.get(*k) != Some(v)).map(|(k, _)| k).collect();
    stale.extend(found.keys().filter(|name| !expected.contains_key(*name)));
    assert!(
        stale.is_empty(),
        "{directory}/ is stale ({stale:?}): run `UPDATE=1 cargo test --test it manual`"
    );
}

#[test]
fn manual_pages_are_fresh() {
    settle("man/man1", &klamm_cli::manual::pages().unwrap().into_iter().collect());
    settle("man/man5", &Files::from([("klamm.properties.5".to_owned(), klamm_cli::manual::settings_page())]));
}

#[test]
fn examples_stand_in_manual_pages_as_they_are_typed() {
    let pages: Files = klamm_cli::manual::pages().unwrap().into_iter().collect();
    let page = String::from_utf8(pages["klamm-groups-reset.1"].clone()).unwrap();
    let (_, examples) = page.split_once(".SH EXAMPLES\n.nf\n").unwrap();
    assert!(examples.starts_with("klamm groups reset billing orders \\-\\-to earliest "), "{examples}");
    assert!(examples.ends_with("\n.fi\n") && !page.contains("EXTRA"), "{examples}");
    let page = String::from_utf8(pages["klamm-consume.1"].clone()).unwrap();
    assert!(page.contains("\\-D \\*(Aq\\*(Aq > picture.png\n"), "{page}");
}

#[test]
fn manual_pages_describe_every_argument_as_the_long_help_does() {
    fn check(command: &Command, name: &str, pages: &Files) {
        let page = String::from_utf8_lossy(&pages[&format!("{name}.1")]).replace("\\*(Aq", "'");
        let words =
            |text: &str| text.replace(['\\', '&'], "").split_whitespace().collect::<Vec<_>>().join(" ");
        let page = words(&page);
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set() && !arg.is_hide_long_help_set()) {
            let help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
            assert!(page.contains(&words(&help)), "{name} does not describe {}", arg.get_id());
        }
        command
            .get_subcommands()
            .for_each(|below| check(below, &format!("{name}-{}", below.get_name()), pages));
    }
    check(&klamm_cli::command(), "klamm", &klamm_cli::manual::pages().unwrap().into_iter().collect());
}

#[test]
fn every_documented_configuration_key_stands_in_the_manual() {
    let page = String::from_utf8(klamm_cli::manual::settings_page()).unwrap().replace("\\-", "-");
    for scope in [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics] {
        for key in table::keys(scope).filter(|key| !key.internal) {
            assert!(
                page.contains(&format!(".TP\n\\fB{}\\fR\n{}; default: ", key.name, key.kind)),
                "{}",
                key.name
            );
        }
    }
}

#[test]
fn completions_are_fresh() {
    let mut expected = Files::new();
    for (shell, name) in [(Shell::Bash, "klamm.bash"), (Shell::Zsh, "_klamm"), (Shell::Fish, "klamm.fish")] {
        expected.insert(name.to_owned(), klamm_cli::completion::script(shell));
    }
    settle("completions", &expected);
}

#[test]
fn every_help_ends_with_examples() {
    fn check(command: &Command, path: &str, missing: &mut Vec<String>) {
        let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        if !after.split_once("Examples:\n  ").is_some_and(|(_, examples)| examples.contains("klamm ")) {
            missing.push(path.to_owned());
        }
        for below in command.get_subcommands() {
            check(below, &format!("{path} {}", below.get_name()), missing);
        }
    }
    let mut missing = Vec::new();
    check(&klamm_cli::command(), "klamm", &mut missing);
    assert!(missing.is_empty(), "no \"Examples:\" at the end of the help of {missing:?}");
}

#[test]
fn the_tree_is_sound() {
    klamm_cli::command().debug_assert();
}
