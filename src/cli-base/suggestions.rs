//! The commands that messages suggest, in the parts that need no [`Connection`](crate::args::Connection).

use std::path::Path;

/// Explains that an open transaction ends a read at `offset`. `target` is a `-b` or `-d` flag.
pub(crate) fn open_transaction(offset: i64, target: &str) -> String {
    format!(
        "an open transaction hides the records from offset {offset} on, unless they are read with --uncommitted; \
         'klamm transactions list{target}' shows its id, and 'klamm transactions terminate ID --execute{target}' \
         aborts it"
    )
}

pub(crate) fn directory_flag(dir: &Path) -> String {
    format!(" -d {}", shell_word(&dir.display().to_string()))
}

pub fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "/.,:_-".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}
