//! The records of `__transaction_state`.

use bytes::Bytes;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;

use super::fixture::{BY_BROKER, BY_CLIENT, END_TXN_V1, END_TXN_V2, Fixture};
use crate::transactions::{MarkerResult, RecordError, Shard, Status, TransactionRecord};

#[test]
fn values_have_the_version_that_the_cluster_agreed_on() {
    let mut fixture = Fixture::new(0);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_CLIENT, producer, &[("a", 0)]);
    fixture.end(END_TXN_V1, producer, true).unwrap();
    let record = |fixture: &Fixture, version| {
        let transaction = fixture.shard.transaction("copier").cloned();
        let (key, value) = TransactionRecord::new("copier".into(), transaction, version).encode().unwrap();
        assert_eq!(&key[..], b"\0\0\0\x06copier");
        value.unwrap()
    };
    assert_eq!(&record(&fixture, 0)[..2], [0, 0]);
    assert_eq!(&record(&fixture, 2)[..2], [0, 1]);
    let loaded = fixture.loaded();
    let known = loaded.transaction("copier").unwrap();
    assert_eq!((known.status, known.previous_producer_id), (Status::PrepareCommit, -1));
    assert!(known.partitions.contains(&("a".into(), 0)));
}

#[test]
fn the_cluster_may_change_the_version_between_two_transactions() {
    let mut fixture = Fixture::new(0);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_CLIENT, producer, &[("a", 0)]);
    fixture.end(END_TXN_V1, producer, true).unwrap();
    fixture.set_version(2);
    fixture.elect();
    fixture.mark(MarkerResult::Written);
    let next = fixture.transact(producer, true);
    fixture.add(BY_BROKER, next, &[("a", 0)]);
    fixture.set_version(1);
    fixture.elect();
    assert!(fixture.end(END_TXN_V2, next, true).is_ok());
    fixture.mark(MarkerResult::Written);
    fixture.set_version(0);
    fixture.elect();
    let producer = fixture.init(None).unwrap();
    assert_eq!(fixture.add(BY_CLIENT, producer, &[("a", 0)]), [klamm_protocol::ErrorCode::None]);
}

#[test]
fn transactional_ids_are_text_and_nothing_else() {
    let mut fixture = Fixture::new(2);
    for id in ["../../etc/passwd", "a\0b", "grün-🦀", " "] {
        let request = InitProducerIdRequest { transactional_id: Some(id.into()), ..Default::default() };
        assert!(fixture.init_with(5, request, None).is_ok());
        assert!(fixture.loaded().transaction(id).is_some(), "{id:?}");
    }
}

#[test]
fn records_of_a_newer_kafka_are_skipped_and_counted() {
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
