//! `cargo install --git URL` looks at every manifest of the repository, in a workspace or not, and refuses to choose between two that
//! have a binary. `.ci/run install` runs the README's line itself.

use std::fs;
use std::path::{Path, PathBuf};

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
