//! Finds and reads the source files of schemas.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use klamm_types::Order as _;

use crate::exit::{bad_file, in_one_line};
use crate::output::warn_directly;
use crate::text_file;

pub(super) const PROTOBUF: &str = "proto";
pub(super) const AVRO: &str = "avsc";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    OneFolder,
    Any,
}

pub(super) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// The folder of a file, which is `.` for a bare name.
pub(super) fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The `.proto` and `.avsc` files in `folder`, each once. Links are followed. Hidden entries are left out, since they are the copies
/// of editors, of version control and of Kubernetes' volumes.
pub(super) fn find(folder: &Path, depth: Depth) -> anyhow::Result<Vec<PathBuf>> {
    let mut open = entries(folder).map_err(|error| bad_file(format!("{}: {error}", folder.display())))?;
    let mut seen: HashSet<PathBuf> = folder.canonicalize().into_iter().collect();
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        let is_folder = path.is_dir();
        let is_source = has_extension(&path, PROTOBUF) || has_extension(&path, AVRO);
        let is_wanted = if is_folder { depth == Depth::Any } else { is_source };
        // A broken link stays, so that reading it reports it.
        if !is_wanted || path.canonicalize().is_ok_and(|real| !seen.insert(real)) {
            continue;
        }
        if !is_folder {
            found.push(path);
            continue;
        }
        match entries(&path) {
            Ok(entries) => open.extend(entries),
            Err(error) => warn_of_skipped(&format!("{}: {error}", path.display())),
        }
    }
    Ok(found)
}

/// In descending order, for a stack.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.order_by(|one, other| other.cmp(one));
    Ok(paths)
}

/// `parse` gets the file's name and text. An error begins with the name.
pub(super) fn read<T>(path: &Path, parse: impl FnOnce(&str, &str) -> Result<T, String>) -> Result<T, String> {
    let read = if has_extension(path, PROTOBUF) { text_file::read_source } else { text_file::read };
    let text = read(path).map_err(|error| in_one_line(&error))?;
    parse(&path.to_string_lossy(), &text)
}

/// The files that could be read, and whether that is all of them. Each of the others gets a warning.
pub(super) fn readable<T>(files: impl IntoIterator<Item = Result<T, String>>) -> (Vec<T>, bool) {
    let mut is_complete = true;
    let mut readable = Vec::new();
    for file in files {
        match file {
            Ok(file) => readable.push(file),
            Err(why) => {
                is_complete = false;
                warn_of_skipped(&why);
            }
        }
    }
    (readable, is_complete)
}

pub(super) fn warn_of_skipped(why: &str) {
    warn_directly(format_args!("skipped {why}"));
}
