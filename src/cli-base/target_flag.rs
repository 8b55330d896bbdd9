//! Repeats a command's `-b` or `-d` in the commands that its messages suggest.

use crate::args::{Connection, Target};
use crate::suggestions::{directory_flag, shell_word};

impl Connection {
    /// The flag that selects the same cluster or directory for another command, with a leading space. A directory is
    /// named even if it comes from `KLAMM_DIR`, which `klamm transactions` does not read.
    pub fn target_flag(&self) -> String {
        match (&self.bootstrap, self.target()) {
            (Some(bootstrap), _) => format!(" -b {}", shell_word(bootstrap)),
            (None, Ok(Target::Dir(dir))) => directory_flag(&dir),
            (None, _) => String::new(),
        }
    }
}
