//! Repeats a command's `-b`, `-F` or `-d` in the commands that its messages suggest.

use crate::args::{Connection, Target};
use crate::client_settings::variable;
use klamm_directory::suggestions::{directory_flag, shell_word};

impl Connection {
    /// The flags that select the same cluster or directory for another command, with a leading space. A directory is
    /// named even if it comes from `KLAMM_DIR`, which `klamm transactions` does not read.
    pub fn target_flag(&self) -> String {
        let named = || self.properties.command_config.iter().flatten();
        let file = named().find_map(|it| it.path.as_ref()?.to_str());
        let file = file.map(|path| format!(" -F {}", shell_word(path))).unwrap_or_default();
        match (&self.bootstrap, self.target()) {
            (Some(bootstrap), _) => format!(" -b {}{file}", shell_word(bootstrap)),
            (None, Ok(Target::Dir(dir))) => directory_flag(&dir),
            // The variable may have been set for this command only. It may name a cluster as `@NAME`.
            (None, _) => {
                match variable("KLAMM_BOOTSTRAP").filter(|_| named().all(|it| it.bootstrap.is_none())) {
                    Some(bootstrap) => format!(" -b {}{file}", shell_word(&bootstrap.to_string_lossy())),
                    None => file,
                }
            }
        }
    }
}
