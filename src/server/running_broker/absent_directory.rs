//! The description of a missing log directory, for startup errors and warnings.

use std::fmt;

use klamm_types::{TopicPartition, Uuid};

/// How many items of a list a message names.
const NAMED_MAX: usize = 8;

/// A log directory that holds partitions according to the metadata, but that the node was not started with.
#[derive(Debug)]
pub struct AbsentDirectory {
    pub id: Uuid,
    pub partitions: Vec<TopicPartition>,
}

impl fmt::Display for AbsentDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id;
        let partitions = abbreviated_list(self.partitions.iter());
        write!(
            f,
            "the log directory with directory.id={id} in its meta.properties is missing; it holds {partitions}"
        )
    }
}

/// The first few items, then "and N more".
pub fn abbreviated_list(items: impl ExactSizeIterator<Item = impl fmt::Display>) -> String {
    let more = items.len().saturating_sub(NAMED_MAX);
    let named = items.take(NAMED_MAX).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}
