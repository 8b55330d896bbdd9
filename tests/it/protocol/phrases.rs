//! The parts of brokers' messages that clients recognize. Released clients look for them too, so none may change.

use klamm_protocol::mirror::MirrorState;
use klamm_protocol::phrases::{
    BEING_PROMOTED, BEING_RESTORED, DISK_FULL, MISSING_KEY, TIMESTAMP_OUT_OF_RANGE, TIMESTAMP_TOO_EARLY,
    TIMESTAMP_TOO_LATE, TOO_FEW_INODES, has_any,
};
use klamm_storage::AppendError;
use klamm_storage::disk::Shortage;

use crate::support::in_process::{TestBroker, batch, batch_at, now_ms};

#[test]
fn a_read_only_topic_and_a_full_disk_are_named_as_clients_expect() {
    assert!(MirrorState::Restore.remedy().contains(BEING_RESTORED));
    assert!(MirrorState::Stopping.remedy().contains(BEING_PROMOTED));
    assert!(!has_any(MirrorState::Mirror.remedy(), &[BEING_RESTORED, BEING_PROMOTED]));
    assert!(AppendError::DiskFull.to_string().contains(DISK_FULL));
    assert!(
        Shortage::Inodes.cause().contains(DISK_FULL) && Shortage::Inodes.cause().contains(TOO_FEW_INODES)
    );
}

#[tokio::test]
async fn invalid_records_are_named_as_clients_expect() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let limits = [("message.timestamp.before.max.ms", "60000"), ("message.timestamp.after.max.ms", "60000")];
    client.create_topic("timed", 1, &limits).await;
    client.create_topic("compacted", 1, &[("cleanup.policy", "compact")]).await;
    let value = [&b"v"[..]];
    for (topic, batch, phrases) in [
        ("compacted", batch(value), [MISSING_KEY[0]; 2]),
        ("timed", batch_at(1, value), [TIMESTAMP_OUT_OF_RANGE[0], TIMESTAMP_TOO_EARLY]),
        ("timed", batch_at(2 * now_ms(), value), [TIMESTAMP_OUT_OF_RANGE[0], TIMESTAMP_TOO_LATE]),
    ] {
        let response = client.produce(topic, 0, batch).await;
        let message = response.record_errors[0].batch_index_error_message.as_deref().unwrap();
        assert!(phrases.iter().all(|phrase| message.contains(phrase)), "{message}");
    }
}
