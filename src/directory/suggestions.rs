//! Messages with suggested commands that several commands share.

use klamm_bucket::Location;
use klamm_metadata::Image;
use klamm_types::{TargetFlags, TopicPartition, suggest};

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

/// Explains that an open transaction ends a read at `offset`. If a coordinator tracks it, the first command refuses.
pub fn open_transaction(partition: &TopicPartition, offset: i64, target: &TargetFlags) -> String {
    format!(
        "{}. If it has lost its marker, as after a power failure, {} ends it; otherwise {} shows its id, and {} aborts it",
        hidden_records(offset),
        suggest!("transactions abort {}:{}={} --execute", partition.topic, partition.partition, offset)
            .at(target),
        suggest!("transactions list").at(target),
        suggest!("transactions terminate ID --execute").at(target)
    )
}

/// Nothing can end a transaction in a bucket, and only a running node can in a cluster or on several disks.
pub(crate) fn open_transaction_in(
    location: &Location,
    image: Option<&Image>,
    partition: &TopicPartition,
    offset: i64,
) -> String {
    if location.is_bucket() {
        return format!("{}; its end has not been uploaded", hidden_records(offset));
    }
    let needs_broker = image
        .map(Image::brokers)
        .is_some_and(|brokers| brokers.len() > 1 || brokers.values().any(|broker| broker.log_dirs.len() > 1));
    let target = if needs_broker {
        TargetFlags::default().with("-b", "HOST:PORT")
    } else {
        TargetFlags::default().with("-d", location.path())
    };
    open_transaction(partition, offset, &target)
}

fn hidden_records(offset: i64) -> String {
    format!(
        "an open transaction hides the records from offset {offset} on, unless they are read with --uncommitted"
    )
}
