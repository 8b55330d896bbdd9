//! The commands that messages suggest.

use std::path::Path;

use klamm_bucket::Location;

pub fn no_such_topic(name: &str) -> String {
    format!("topic {name} does not exist; 'klamm topics list' shows the existing topics")
}

/// Explains that an open transaction ends a read at `offset`. `target` is a `-b` or `-d` flag.
pub fn open_transaction(offset: i64, target: &str) -> String {
    format!(
        "{}; 'klamm transactions list{target}' shows its id, and 'klamm transactions terminate ID --execute{target}' \
         aborts it",
        hidden_records(offset)
    )
}

/// Nothing can end a transaction in a bucket.
pub(crate) fn open_transaction_in(location: &Location, offset: i64) -> String {
    if location.is_bucket() {
        format!("{}; its end has not been uploaded", hidden_records(offset))
    } else {
        open_transaction(offset, &directory_flag(location.path()))
    }
}

fn hidden_records(offset: i64) -> String {
    format!(
        "an open transaction hides the records from offset {offset} on, unless they are read with --uncommitted"
    )
}

pub fn directory_flag(dir: &Path) -> String {
    format!(" -d {}", shell_word(&dir.display().to_string()))
}

pub fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "/.,:_-".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}
