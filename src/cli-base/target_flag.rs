//! Repeats a command's `-b` or `-d` in the commands that its messages suggest.

use std::path::Path;

use crate::args::{Connection, Target};

impl Connection {
    /// The flag that selects the same cluster or directory for another command, with a leading space. A directory is
    /// named even if it comes from `KLAMM_DIR`, which `klamm transactions` does not read.
    #[must_use]
    pub fn target_flag(&self) -> String {
        match (&self.bootstrap, self.target()) {
            (Some(bootstrap), _) => format!(" -b {}", shell_word(bootstrap)),
            (None, Ok(Target::Dir(dir))) => directory_flag(&dir),
            (None, _) => String::new(),
        }
    }
}

pub(crate) fn directory_flag(dir: &Path) -> String {
    format!(" -d {}", shell_word(&dir.display().to_string()))
}

fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "/.,:_-".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}
