//! The build script: generates the structs of Kafka's messages from the tables in `messages/*.txt`.
//!
//! `table` parses the tables, `names` converts Kafka's names, and `emit` writes `$OUT_DIR/messages.rs`. An invalid row
//! fails the build with its file and line.
#![allow(clippy::print_stdout, reason = "cargo reads a build script's standard output")]

mod emit;
mod names;
mod table;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

const TABLES: &str = "messages";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={TABLES}");
    println!("cargo::rerun-if-changed=build");
    let mut files: Vec<PathBuf> = fs::read_dir(TABLES)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    files.sort();
    let mut messages = Vec::new();
    for file in files {
        messages.extend(read(&file)?);
    }
    let out = Path::new(&env::var("OUT_DIR")?).join("messages.rs");
    fs::write(out, emit::messages(&messages))?;
    Ok(())
}

fn read(file: &Path) -> Result<Vec<table::Message>, Box<dyn Error>> {
    let family = file.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let text = fs::read_to_string(file)?;
    table::read(&family, &text)
        .map_err(|error| format!("{}:{}: {}", file.display(), error.line, error.why).into())
}
