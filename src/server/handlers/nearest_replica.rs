//! The preferred read replica (KIP-392): one in the consumer's rack, if `replica.selector.class` is Kafka's
//! RackAwareReplicaSelector. Among several, the highest log end offset wins, then the most recently caught up.

use klamm_protocol::Str;
use klamm_replication::{Partition, ReadableReplica};
use klamm_types::Offset;

use crate::core::Core;

/// The only supported selector.
pub const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The consumer's rack, if it sent one and the selector is enabled.
pub fn rack_of(core: &Core, rack_id: &Str) -> Option<String> {
    if rack_id.is_empty() {
        return None;
    }
    let config = core.config();
    let is_aware = config.replication.selector_class.as_deref() == Some(RACK_AWARE);
    is_aware.then(|| rack_id.to_string())
}

/// The follower to read `fetch_offset` from; `None` if this broker is as good as any, or is not the leader.
pub fn choose(core: &Core, partition: &Partition, fetch_offset: Offset, rack: &str) -> Option<i32> {
    let image = core.image();
    let is_near = |id: i32| {
        image.broker(id).is_some_and(|broker| !broker.fenced && broker.rack.as_deref() == Some(rack))
    };
    if is_near(core.id.0) {
        return None;
    }
    let replicas = partition.readable_replicas(fetch_offset);
    best(replicas.into_iter().filter(|replica| is_near(replica.node)))
}

fn best(replicas: impl Iterator<Item = ReadableReplica>) -> Option<i32> {
    replicas.max_by_key(|replica| (replica.log_end_offset, replica.caught_up_ms)).map(|replica| replica.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replica_that_has_the_most_is_chosen_and_then_the_one_that_caught_up_last() {
        let replica =
            |node, end, caught_up_ms| ReadableReplica { node, log_end_offset: Offset(end), caught_up_ms };
        assert_eq!(best([replica(1, 5, 9), replica(2, 7, 3), replica(3, 7, 4)].into_iter()), Some(3));
        assert_eq!(best(std::iter::empty()), None);
    }
}
