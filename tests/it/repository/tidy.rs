//! The rules of `CONTRIBUTING.md` that a machine can check: the crate map, the layout of modules, what pure modules may not
//! use, and the size of files and functions.

use std::fs;
use std::path::{Path, PathBuf};

/// Modules that decide and do not act, and the files among them that may act.
const PURE: &[(&str, &[&str])] = &[
    ("types", &["types/clock.rs", "types/random.rs", "types/task.rs"]),
    ("config", &[]),
    ("security", &[]),
    ("record", &[]),
    ("protocol", &["protocol/build/main.rs"]),
    ("json", &[]),
    ("schemas", &[]),
    ("query", &["query/limits.rs"]),
    ("metadata", &[]),
    ("coordinator", &[]),
    (
        "replication",
        &[
            "replication/first_use.rs",
            "replication/manager/deferred.rs",
            "replication/manager/mod.rs",
            "replication/manager/removal.rs",
            "replication/state_limits.rs",
            "replication/fetcher/",
            "replication/fetchers.rs",
            "replication/refetch.rs",
        ],
    ),
    (
        "controller",
        &[
            "controller/lib.rs",
            "controller/job.rs",
            "controller/thread.rs",
            "controller/member/standalone.rs",
            "controller/forward.rs",
            "controller/trial.rs",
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

/// The paths that sort long lists or sort often, or cannot use `klamm_types::Order`.
const OWN_SORTS: &[&str] = &[
    "cli-base/render/",
    "cli-inspect/verify/comparison/",
    "cli-monitor/top/view.rs",
    "cli-records/audit",
    "cli-records/count/rank.rs",
    "cli-records/get/",
    "cli-records/read/",
    "client/consumer/",
    "client/share/",
    "controller/quorum/role.rs",
    "coordinator/assignor/",
    "coordinator/group/streams/assignor.rs",
    "coordinator/share/partition/",
    "protocol/build/",
    "query/",
    "schemas/protobuf/record/",
    "storage/log/aborted.rs",
    "test-support/",
    "types/order.rs",
];

/// Files that are one table; everything else stays below [`LINES_MAX`].
const TABLES: &[&str] = &["config/table.rs", "protocol/errors.rs", "protocol/messages/apis.rs"];

const LINES_MAX: usize = 700;
const FUNCTION_LINES_MAX: usize = 70;

pub(super) struct Source {
    /// Path below `src/`, with `/`.
    pub(super) path: String,
    pub(super) text: String,
}

impl Source {
    fn module(&self) -> &str {
        self.path.split('/').next().unwrap_or_default().trim_end_matches(".rs")
    }

    /// The numbered lines, without comments and without the items that are under `#[cfg(test)]`.
    pub(super) fn code(&self) -> Vec<(usize, &str)> {
        let mut code = Vec::new();
        let mut lines = (1..).zip(self.text.lines()).peekable();
        while let Some((number, line)) = lines.next() {
            if line.trim() == "#[cfg(test)]" {
                // The lines of a long string may begin anywhere.
                let is_module = lines.peek().is_some_and(|(_, next)| *next == "mod tests {");
                let is_end = |next: &str| if is_module { next == "}" } else { ends_item(next) };
                lines.find(|(_, next)| indent(next) == indent(line) && is_end(next));
            } else if !line.trim_start().starts_with("//") {
                code.push((number, line));
            }
        }
        code
    }

    /// A finding for each line of code that contains one of `words`.
    fn uses_of(&self, words: &[&str]) -> Vec<String> {
        let lines = self.code().into_iter().filter(|(_, line)| words.iter().any(|word| line.contains(word)));
        lines.map(|(number, line)| format!("src/{}:{number}: {}", self.path, line.trim())).collect()
    }
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// In formatted code, an item ends on a line that is indented as its first one.
fn ends_item(line: &str) -> bool {
    !line.trim_start().starts_with("//") && line.ends_with(['}', ';', ','])
}

pub(super) fn sources() -> Vec<Source> {
    sources_below("src")
}

pub(super) fn sources_below(directory: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let mut found = Vec::new();
    let mut directories = vec![root.clone()];
    while let Some(directory) = directories.pop() {
        let mut entries: Vec<PathBuf> =
            fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort();
        for path in entries {
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let relative = path.strip_prefix(&root).unwrap().to_str().unwrap().replace('\\', "/");
                found.push(Source { path: relative, text: fs::read_to_string(&path).unwrap() });
            }
        }
    }
    assert!(!found.is_empty());
    found
}

pub(super) fn report(findings: &[String]) {
    assert!(findings.is_empty(), "{} finding(s):\n{}", findings.len(), findings.join("\n"));
}

/// The modules in the order of the map, each with what its manifest lets it name.
pub(super) fn manifests() -> Vec<(String, Vec<String>)> {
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
fn the_crate_map_matches_the_manifests() {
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
fn code_after_a_test_item_is_checked_too() {
    let text = "#[cfg(test)]\nmod tests;\nfn a() {}\n#[cfg(test)]\nmod b {\n    fn c() {}\n}\nfn d() {}";
    let source = Source { path: String::new(), text: text.to_owned() };
    assert_eq!(source.code(), [(3, "fn a() {}"), (8, "fn d() {}")]);
}

/// Fails if a file for which `applies` holds uses one of `words`.
fn forbid(words: &[&str], applies: impl Fn(&Source) -> bool) {
    let sources = sources().into_iter().filter(applies);
    report(&sources.flat_map(|source| source.uses_of(words)).collect::<Vec<_>>());
}

/// So that the command crates compile beside the broker, and a change in the broker does not rebuild them.
#[test]
fn command_crates_do_not_depend_on_the_broker() {
    for (name, dependencies) in manifests().iter().filter(|(name, _)| name.starts_with("cli-")) {
        assert!(!dependencies.iter().any(|other| other == "server" || other == "node"), "{name}");
    }
}

#[test]
fn pure_modules_touch_no_clock_file_socket_or_thread() {
    let paths: Vec<String> = sources().into_iter().map(|source| source.path).collect();
    for exception in PURE.iter().flat_map(|(_, exceptions)| *exceptions) {
        assert!(paths.iter().any(|path| path.starts_with(exception)), "src/{exception} does not exist");
    }
    forbid(IMPURE_WORDS, |source| {
        let is_exception = |exceptions: &[&str]| exceptions.iter().any(|path| source.path.starts_with(path));
        PURE.iter().any(|(name, exceptions)| *name == source.module() && !is_exception(exceptions))
    });
}

#[test]
fn time_is_read_through_the_clock() {
    forbid(CLOCK_WORDS, |source| source.path != "types/clock.rs");
}

#[test]
fn only_hot_paths_compile_a_sort_of_their_own() {
    let sorts = [".sort(", ".sort_by(", ".sort_by_key(", ".sort_unstable"];
    let has_own =
        |path: &str| path.contains("/tests/") || OWN_SORTS.iter().any(|start| path.starts_with(start));
    forbid(&sorts, |source| !has_own(&source.path));
}

#[test]
fn system_calls_and_unsafe_stay_in_their_modules() {
    forbid(&["unsafe "], |source| {
        !["storage/disk/mod.rs", "cli-base/process.rs"].contains(&source.path.as_str())
    });
    forbid(&["std::fs"], |source| source.module() == "storage" && !source.path.starts_with("storage/disk/"));
}

#[test]
fn anyhow_stays_in_the_command_line() {
    forbid(&["anyhow"], |source| !source.module().starts_with("cli") && source.module() != "directory");
}

#[test]
fn crates_go_by_their_real_names_and_share_no_files() {
    let aliases: Vec<String> =
        manifests().iter().map(|(name, _)| format!("use klamm_{} as ", name.replace('-', "_"))).collect();
    forbid(&aliases.iter().map(String::as_str).chain(["#[path"]).collect::<Vec<_>>(), |_| true);
}

#[test]
fn crate_roots_are_lib_rs_and_a_module_with_a_directory_is_its_mod_rs() {
    for subdirectory in ["src", "tests/it"] {
        let paths: Vec<String> = sources_below(subdirectory).into_iter().map(|source| source.path).collect();
        for path in &paths {
            let directory = path.replace(".rs", "/");
            assert!(
                !paths.iter().any(|other| other.starts_with(&directory)),
                "move {subdirectory}/{path} to {directory}mod.rs"
            );
        }
    }
    for (name, _) in manifests() {
        assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/{name}/lib.rs")).exists(), "{name}");
    }
}

#[test]
fn functions_fit_on_a_screen() {
    let mut findings = Vec::new();
    for source in sources().iter().filter(|source| !source.path.contains("tests")) {
        let code = source.code();
        for (at, (first, line)) in code.iter().enumerate() {
            if !line.split_whitespace().take(4).any(|word| word == "fn") {
                continue;
            }
            let end = code[at..]
                .iter()
                .find(|(_, next)| indent(next) <= indent(line) && next.ends_with(['}', ';']));
            if let Some((last, _)) = end.filter(|(last, _)| last - first >= FUNCTION_LINES_MAX) {
                findings.push(format!("src/{}:{first}: {} lines", source.path, last - first + 1));
            }
        }
    }
    report(&findings);
}

#[test]
fn every_file_states_its_subject_and_stays_readable() {
    let mut findings = Vec::new();
    for directory in ["src", "tests/it", "benches"] {
        for source in sources_below(directory) {
            if !source.text.starts_with("//!") {
                findings.push(format!("{directory}/{}: begins with no `//!` doc", source.path));
            }
            let lines = source.text.lines().count();
            let is_table = directory == "src" && TABLES.contains(&&*source.path);
            if lines > LINES_MAX && !is_table {
                findings.push(format!("{directory}/{}: {lines} lines; {LINES_MAX} is the most", source.path));
            }
        }
    }
    report(&findings);
}
