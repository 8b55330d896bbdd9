//! Messages with suggested commands that several commands share.

use klamm_bucket::Location;
use klamm_types::{TargetFlags, suggest};

pub fn no_such_topic(name: &str) -> String {
    let list = suggest!("topics list");
    format!("topic {name} does not exist{}; {list} shows the existing topics", partition_hint(name))
}

/// The end of a message about a missing topic whose name is like that of a partition's directory; otherwise empty.
pub fn partition_hint(name: &str) -> String {
    match name.rsplit_once('-') {
        Some((topic, number)) if !topic.is_empty() && number.parse::<u16>().is_ok() => {
            format!("; partition {number} of topic {topic} is written {topic}:{number}")
        }
        _ => String::new(),
    }
}

/// Explains that an open transaction ends a read at `offset`.
pub fn open_transaction(offset: i64, target: &TargetFlags) -> String {
    format!(
        "{}; {} shows its id, and {} aborts it",
        hidden_records(offset),
        suggest!("transactions list").at(target),
        suggest!("transactions terminate ID --execute").at(target)
    )
}

/// Nothing can end a transaction in a bucket.
pub(crate) fn open_transaction_in(location: &Location, offset: i64) -> String {
    if location.is_bucket() {
        format!("{}; its end has not been uploaded", hidden_records(offset))
    } else {
        open_transaction(offset, &TargetFlags::default().with("-d", location.path()))
    }
}

fn hidden_records(offset: i64) -> String {
    format!(
        "an open transaction hides the records from offset {offset} on, unless they are read with --uncommitted"
    )
}
