//! Replaces functions of the C library in a command.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::run;

/// Compiles `source` in `dir`, and returns the value for `LD_PRELOAD`.
pub fn library(dir: &Path, source: &str) -> PathBuf {
    let path = dir.join("preloaded.c");
    let library = path.with_extension("so");
    fs::write(&path, source).unwrap();
    run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &path])).succeeded();
    library
}
