//! The house rules that a machine can check: that the map in `ARCHITECTURE.md` is what the manifests say, what pure
//! modules may not touch, that every file says what it is, and that no file grows without bound.

use std::fs;
use std::path::{Path, PathBuf};

/// The only files of `cli` that may name `server`: every other command goes through `client` or reads.
const SERVER_DOORS: &[&str] = &["cli/serve/mod.rs", "cli/embedded/broker.rs", "cli/embedded/holder.rs"];

/// Modules that decide and do not act, and the files among them that may act.
const PURE: &[(&str, &[&str])] = &[
    ("types", &["types/clock.rs", "types/random.rs", "types/task.rs"]),
    ("config", &[]),
    ("security", &[]),
    ("record", &[]),
    ("protocol", &["protocol/build/main.rs"]),
    ("schemas", &[]),
    ("query", &["query/limits.rs"]),
    ("metadata", &[]),
    ("coordinator", &[]),
    ("replication", &["replication/manager.rs", "replication/fetcher.rs", "replication/fetchers.rs"]),
    (
        "controller",
        &[
            "controller/lib.rs",
            "controller/driver.rs",
            "controller/forward.rs",
            "controller/member/mod.rs",
            "controller/member/peers.rs",
            "controller/member/start.rs",
        ],
    ),
];

/// What a pure file may not say outside its tests.
const IMPURE_WORDS: &[&str] = &[
    "tokio",
    "async fn",
    ".await",
    "std::fs",
    "std::net",
    "std::thread",
    "SystemTime",
    "Instant::now",
    "getrandom",
    "random::",
];

/// Words that a file outside `types/clock.rs` may not say: time is read through `Clock`.
const CLOCK_WORDS: &[&str] = &["tokio::time", "SystemTime::now", "thread::sleep"];

/// Files that are one table; everything else stays below [`LINES_MAX`].
const TABLES: &[&str] = &["config/table.rs", "protocol/errors.rs", "protocol/apis.rs"];

const LINES_MAX: usize = 700;

struct Source {
    /// Path below `src/`, with `/`.
    path: String,
    text: String,
}

impl Source {
    fn module(&self) -> &str {
        self.path.split('/').next().unwrap_or_default().trim_end_matches(".rs")
    }

    /// The lines before the test module, comments left out, with their numbers.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text
            .lines()
            .enumerate()
            .take_while(|(_, line)| line.trim() != "#[cfg(test)]")
            .filter(|(_, line)| !line.trim_start().starts_with("//"))
            .map(|(index, line)| (index + 1, line))
    }
}

fn sources() -> Vec<Source> {
    sources_below("src")
}

fn sources_below(folder: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut found = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        let mut entries: Vec<PathBuf> =
            fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort();
        for path in entries {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let relative = path.strip_prefix(&root).unwrap().to_str().unwrap().replace('\\', "/");
                found.push(Source { path: relative, text: fs::read_to_string(&path).unwrap() });
            }
        }
    }
    assert!(!found.is_empty());
    found
}

fn report(findings: &[String]) {
    assert!(findings.is_empty(), "{} finding(s):\n{}", findings.len(), findings.join("\n"));
}

/// The modules in the order of the map, each with what its manifest lets it name.
fn manifests() -> Vec<(String, Vec<String>)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let listed = |text: &str, table: &str| -> Vec<String> {
        let section = text.split_once(table).map_or("", |(_, rest)| rest.split("\n[").next().unwrap());
        let names = section.lines().filter_map(|line| line.strip_prefix("klamm-"));
        names.map(|name| name.split(['.', ' ']).next().unwrap().to_owned()).collect()
    };
    let workspace = fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let named = |module: &String| {
        let manifest = fs::read_to_string(root.join("src").join(module).join("Cargo.toml")).unwrap();
        listed(&manifest, "[dependencies]")
    };
    let modules = listed(&workspace, "[workspace.dependencies]");
    modules.into_iter().map(|module| (module.clone(), named(&module))).collect()
}

/// Cargo sees to the directions; this sees to it that the map shows them. `UPDATE=1` writes its last column.
#[test]
fn the_map_says_what_the_manifests_say() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("ARCHITECTURE.md");
    let text = fs::read_to_string(&path).unwrap();
    let mut drawn = text.clone();
    for (module, names) in manifests() {
        let row = text.lines().find(|line| line.starts_with(&format!("| `{module}/` |")));
        let row = row.unwrap_or_else(|| panic!("ARCHITECTURE.md: the map has no row for {module}"));
        let what = row.trim_end_matches('|').trim_end().rsplit_once('|').unwrap().0;
        let names = if names.is_empty() { "–".to_owned() } else { names.join(", ") };
        drawn = drawn.replace(row, &format!("{what}| {names} |"));
    }
    if std::env::var_os("UPDATE").is_some() {
        fs::write(path, drawn).unwrap();
    } else {
        assert_eq!(drawn, text, "the map is stale: UPDATE=1 cargo test --test it tidy");
    }
}

#[test]
fn only_the_doors_of_the_command_line_name_the_server() {
    let mut findings = Vec::new();
    let inside = |source: &&Source| source.module() == "cli" && !SERVER_DOORS.contains(&&*source.path);
    for source in sources().iter().filter(inside) {
        let named = |line: &str| line.contains("crate::server") || line.contains("klamm_server::");
        for (number, _) in source.code().filter(|(_, line)| named(line)) {
            findings.push(format!("src/{}:{number}: only {SERVER_DOORS:?} may name server", source.path));
        }
    }
    report(&findings);
}

/// What a broker does by itself does not depend on what it is asked.
#[test]
fn tasks_and_coordinators_name_no_handler() {
    let below = |path: &str| path.starts_with("server/tasks/") || path.starts_with("server/coordinators/");
    let mut findings = Vec::new();
    for source in sources().iter().filter(|source| below(&source.path)) {
        for (number, line) in source.code().filter(|(_, line)| line.contains("handlers::")) {
            findings.push(format!("src/{}:{number}: names a handler: {}", source.path, line.trim()));
        }
    }
    report(&findings);
}

#[test]
fn pure_modules_touch_no_clock_file_socket_or_thread() {
    let mut findings = Vec::new();
    for source in sources() {
        let Some((_, acting)) = PURE.iter().find(|(name, _)| *name == source.module()) else { continue };
        if acting.contains(&&*source.path) {
            continue;
        }
        for (number, line) in source.code() {
            for word in IMPURE_WORDS.iter().filter(|word| line.contains(**word)) {
                findings.push(format!("src/{}:{number}: a pure module may not say `{word}`", source.path));
            }
        }
    }
    report(&findings);
}

#[test]
fn time_is_read_through_the_clock() {
    let mut findings = Vec::new();
    for source in sources().iter().filter(|s| s.path != "types/clock.rs") {
        for (number, line) in source.code() {
            for word in CLOCK_WORDS.iter().filter(|word| line.contains(**word)) {
                findings.push(format!("src/{}:{number}: `{word}` outside types/clock.rs", source.path));
            }
        }
    }
    report(&findings);
}

#[test]
fn system_calls_and_unsafe_stay_in_storage_disk() {
    let mut findings = Vec::new();
    for source in sources().iter().filter(|s| s.path != "storage/disk/mod.rs") {
        for (number, line) in source.code() {
            let touches_files = source.module() == "storage"
                && !source.path.starts_with("storage/disk/")
                && line.contains("std::fs");
            if line.contains("unsafe ") || touches_files {
                findings.push(format!(
                    "src/{}:{number}: belongs in storage/disk/mod.rs: {}",
                    source.path,
                    line.trim()
                ));
            }
        }
    }
    report(&findings);
}

#[test]
fn anyhow_stays_in_the_command_line() {
    let mut findings = Vec::new();
    for source in sources().iter().filter(|s| s.module() != "cli" && s.path != "main.rs") {
        for (number, _) in source.code().filter(|(_, line)| line.contains("anyhow")) {
            findings.push(format!("src/{}:{number}: anyhow outside cli", source.path));
        }
    }
    report(&findings);
}

#[test]
fn every_file_says_what_it_is_and_stays_readable() {
    let mut findings = Vec::new();
    for folder in ["src", "tests/it", "benches"] {
        for source in sources_below(folder) {
            if !source.text.starts_with("//!") {
                findings.push(format!("{folder}/{}: begins with no `//!` doc", source.path));
            }
            let lines = source.text.lines().count();
            let is_table = folder == "src" && TABLES.contains(&&*source.path);
            if lines > LINES_MAX && !is_table {
                findings.push(format!("{folder}/{}: {lines} lines; {LINES_MAX} is the most", source.path));
            }
        }
    }
    report(&findings);
}
