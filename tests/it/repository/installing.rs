//! The ways to build klamm.
//!
//! `cargo install --git URL` looks at every manifest of the repository, in a workspace or not, and refuses to choose between two that
//! have a binary. `.ci/run install` runs the README's line itself.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{klamm, run};

/// The directories with a manifest, at `directory` and below it.
fn packages(directory: &Path) -> Vec<PathBuf> {
    let is_source = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        path.is_dir() && !name.starts_with('.') && name != "target" && name != "node_modules"
    };
    let below = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).filter(is_source);
    let own = directory.join("Cargo.toml").is_file().then(|| directory.to_owned());
    own.into_iter().chain(below.flat_map(|inner| packages(&inner))).collect()
}

fn has_binary(package: &Path) -> bool {
    let manifest = fs::read_to_string(package.join("Cargo.toml")).unwrap();
    manifest.contains("[[bin]]")
        || ["src/main.rs", "src/bin"].iter().any(|location| package.join(location).exists())
}

#[test]
fn only_the_root_package_has_a_binary() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let with_binary: Vec<_> = packages(root).into_iter().filter(|package| has_binary(package)).collect();
    assert_eq!(with_binary, [root], "make the other programs examples, as fuzz/Cargo.toml does");
}

/// Each package of a build, with its features.
fn features(edges: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["tree", "--frozen", "--prefix=none", "--format={p} {f}", "--edges", edges]);
    run(&mut cargo).succeeded().lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_compile_nothing_again_that_cargo_run_has_compiled() {
    let (of_binary, of_tests) = (features("normal,build"), features("normal,build,dev"));
    let changed: Vec<_> = of_binary.difference(&of_tests).collect();
    assert!(changed.is_empty(), "a dev-dependency adds features to {changed:?}; add them in Cargo.toml too");
}

#[test]
fn only_an_unoptimized_binary_says_so_with_its_version() {
    let version = run(klamm().arg("--version"));
    assert_eq!(version.succeeded(), concat!("klamm ", env!("CARGO_PKG_VERSION"), "\n"));
    assert_eq!(version.err.contains("not optimized"), cfg!(debug_assertions), "{version:?}");
}
