//! What stands in the log.

use bytes::Bytes;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;

use super::world::{BY_BROKER, BY_CLIENT, FIRST, SECOND, World};
use crate::transactions::{
    MarkerResult, RecordError, Shard, Status, TransactionRecord, transaction_partition,
};

#[test]
fn ids_live_where_kafka_looks_for_them() {
    // String.hashCode: "a" is 97; that of "polygenelubricants" is the least integer.
    assert_eq!(transaction_partition("a", 50), 47);
    assert_eq!(transaction_partition("polygenelubricants", 50), 0);
}

#[test]
fn values_have_the_version_that_the_cluster_agreed_on() {
    let mut world = World::new(0);
    let producer = world.init(None).unwrap();
    world.add(BY_CLIENT, producer, &[("a", 0)]);
    world.end(FIRST, producer, true).unwrap();
    let record = |world: &World, version| {
        let transaction = world.shard.transaction("copier").cloned();
        let (key, value) = TransactionRecord::new("copier".into(), transaction, version).encode().unwrap();
        assert_eq!(&key[..], b"\0\0\0\x06copier");
        value.unwrap()
    };
    assert_eq!(&record(&world, 0)[..2], [0, 0]);
    assert_eq!(&record(&world, 2)[..2], [0, 1]);
    let loaded = world.loaded();
    let known = loaded.transaction("copier").unwrap();
    assert_eq!((known.status, known.previous_producer_id), (Status::PrepareCommit, -1));
    assert!(known.partitions.contains(&("a".into(), 0)));
}

#[test]
fn the_cluster_may_change_the_version_between_two_transactions() {
    let mut world = World::new(0);
    let producer = world.init(None).unwrap();
    world.add(BY_CLIENT, producer, &[("a", 0)]);
    world.end(FIRST, producer, true).unwrap();
    world.set_version(2);
    world.elect();
    world.mark(MarkerResult::Written);
    let next = world.transact(producer, true);
    world.add(BY_BROKER, next, &[("a", 0)]);
    world.set_version(1);
    world.elect();
    assert!(world.end(SECOND, next, true).is_ok());
    world.mark(MarkerResult::Written);
    world.set_version(0);
    world.elect();
    let producer = world.init(None).unwrap();
    assert_eq!(world.add(BY_CLIENT, producer, &[("a", 0)]), [klamm_protocol::ErrorCode::None]);
}

#[test]
fn limits_transactional_ids_are_text_and_nothing_else() {
    let mut world = World::new(2);
    for id in ["../../etc/passwd", "a\0b", "grün-🦀", " "] {
        let request = InitProducerIdRequest { transactional_id: Some(id.into()), ..Default::default() };
        assert!(world.init_with(5, request, None).is_ok());
        assert!(world.loaded().transaction(id).is_some(), "{id:?}");
        assert!((0..50).contains(&transaction_partition(id, 50)));
    }
}

#[test]
fn what_a_later_kafka_wrote_is_passed_over_and_counted() {
    let read = |key: &'static [u8], value: Option<&'static [u8]>| {
        TransactionRecord::decode(Some(&Bytes::from_static(key)), value.map(Bytes::from_static).as_ref())
    };
    let mut shard = Shard::new();
    for record in [read(b"\0\x09more", None), read(b"\0\0\0\x01x", Some(b"\0\x07more"))] {
        assert!(matches!(record, Ok(TransactionRecord::Unread { .. })), "{record:?}");
        shard.replay(&record.unwrap());
    }
    assert_eq!((shard.unread_count(), shard.transaction_count()), (2, 0));
    assert_eq!(TransactionRecord::decode(None, None), Err(RecordError::NoKey));
    assert_eq!(read(b"\0\0\0\x01x", Some(b"\0")), Err(RecordError::NoVersion));
    assert!(matches!(read(b"\0\0\0\x05x", None), Err(RecordError::Malformed(_))));
}
