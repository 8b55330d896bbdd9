//! Writes small files atomically and with a given mode, such as those that hold keys or passwords.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use super::open_keeping_owner;

/// Creates a file that has `mode` before its first byte is written.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).truncate(true).mode(mode);
    let mut file = open_keeping_owner(options, path)?;
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Replaces a file atomically.
pub fn replace_with_mode(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let draft = path.with_extension(format!("{}.new", std::process::id()));
    write(&draft, text, mode)?;
    fs::rename(&draft, path)
}

/// Creates a secret file atomically, unless it exists. If several processes race, the first one wins.
pub fn create_secret_file(path: &Path, text: &str) -> io::Result<()> {
    let draft = path.with_extension(format!("{}.new", std::process::id()));
    write(&draft, text, 0o600)?;
    let linked = fs::hard_link(&draft, path);
    fs::remove_file(&draft)?;
    linked.or_else(|error| if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
}
