//! The description of a missing log directory, for startup errors and warnings.

use std::fmt;

use klamm_types::{TopicPartition, Uuid, abbreviated_list};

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
