//! Groups and offsets that Apache Kafka wrote.

use std::path::Path;

use bytes::Bytes;
use klamm_coordinator::{ClassicState, Group, Shard, replay};
use klamm_types::Offset;

#[test]
fn what_kafka_wrote_of_groups_is_loaded_with_the_ends_of_its_transactions() {
    let log = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testdata/kafka/clean/__consumer_offsets-0/00000000000000000000.log");
    let bytes = Bytes::from(std::fs::read(log).unwrap());
    let mut shard = Shard::new();
    let end = replay(&mut shard, &bytes, Offset(0)).unwrap();
    assert!(end > Offset(30));
    let offset = |group: &str, partition| shard.committed(group, "grouped", partition).map(|it| it.offset);
    assert_eq!((offset("classic-group", 0), offset("classic-group", 1)), (Some(10), Some(10)));
    assert_eq!(offset("forgotten", 0), None, "deleted");
    assert_eq!(offset("transactional-group", 0), Some(5), "the second transaction was aborted");
    assert!(shard.group("forgotten").is_none());
    let kind = |group: &str| shard.group(group).map(|group| group.group_type().name());
    assert_eq!(kind("classic-group"), Some("classic"));
    assert_eq!(kind("consumer-group"), Some("consumer"));
    assert_eq!(kind("share-group"), Some("share"));
    let Some(Group::Classic(group)) = shard.group("static-member") else { panic!("a classic group") };
    assert_eq!((group.generation, group.state), (1, ClassicState::Stable));
    assert_eq!(group.static_members.keys().next().map(|id| &**id), Some("instance-1"));
}
