//! The records of `__share_group_state`. A key starts with a two-byte record type and a value with a two-byte version.
//! They are byte-compatible with Kafka's for a share partition that has never had a delay mark.

use bytes::Bytes;
use klamm_protocol::messages::share_snapshot_key::ShareSnapshotKey;
use klamm_protocol::messages::share_snapshot_value::ShareSnapshotValue;
use klamm_protocol::messages::share_update_key::ShareUpdateKey;
use klamm_protocol::messages::share_update_value::ShareUpdateValue;
use klamm_protocol::{DecodeError, EncodeError, Message, Str};
use klamm_record::{Compression, ProducerState};
use thiserror::Error;

use super::api::{State, StateError};
use super::fields::WireBatch;
use crate::log::{LogError, build_batches};
use crate::records::{prefix, read, write};
use crate::share::{Progress, ShareKey};

const SNAPSHOT: i16 = <ShareSnapshotKey as Message>::TYPE;
const UPDATE: i16 = <ShareUpdateKey as Message>::TYPE;
/// The encoded size of a state batch.
const STATE_BATCH_BYTES: usize = 20;
/// An upper bound for the rest of a one-record batch, excluding the group id.
const FRAME_BYTES: usize = 256;

/// One record of `__share_group_state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateRecord {
    pub key: ShareKey,
    pub change: Change,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The full state. The two timestamps differ if the snapshot was only rewritten to allow pruning.
    Snapshot {
        snapshot_epoch: i32,
        created_ms: i64,
        written_ms: i64,
        state: State,
    },
    /// The changed batches, and all other fields except the state epoch.
    Update {
        snapshot_epoch: i32,
        state: State,
    },
    Tombstone,
}

#[derive(Debug, Error)]
pub(super) enum RecordError {
    #[error("its key or its value is truncated")]
    Truncated,
    #[error("its type {0} is unknown")]
    Type(i16),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error(transparent)]
    Invalid(#[from] StateError),
}

impl StateRecord {
    /// An upper bound for the size of a batch with one record that has this many state batches.
    pub(super) fn bytes_max(key: &ShareKey, state_batches: usize) -> usize {
        FRAME_BYTES + key.group.len() + state_batches * STATE_BATCH_BYTES
    }

    pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Self, RecordError> {
        let prefix = |bytes| prefix(bytes).ok_or(RecordError::Truncated);
        let change = match (prefix(key)?, value) {
            (SNAPSHOT, None) => Change::Tombstone,
            (SNAPSHOT, Some(value)) => snapshot_of(&read(value, prefix(value)?)?)?,
            (UPDATE, Some(value)) => update_of(&read(value, prefix(value)?)?)?,
            (UPDATE, None) => return Err(RecordError::Truncated),
            (other, _) => return Err(RecordError::Type(other)),
        };
        // The keys of both types have the same fields.
        let ShareSnapshotKey { group_id, topic_id, partition } = read(key, 0)?;
        Ok(Self { key: ShareKey { group: (*group_id).into(), topic_id, partition }, change })
    }

    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let (record_type, value) = match self.change {
            Change::Snapshot { snapshot_epoch, created_ms, written_ms, ref state } => {
                let value = ShareSnapshotValue {
                    snapshot_epoch,
                    state_epoch: state.progress.state_epoch,
                    leader_epoch: state.leader_epoch,
                    start_offset: state.progress.start_offset,
                    delivery_complete_count: state.progress.complete_count,
                    create_timestamp: created_ms,
                    write_timestamp: written_ms,
                    state_batches: WireBatch::encode_all(&state.progress.batches),
                    unknown_tags: state.tags(),
                };
                (SNAPSHOT, Some(write(0, &value, 0)?))
            }
            Change::Update { snapshot_epoch, ref state } => {
                let value = ShareUpdateValue {
                    snapshot_epoch,
                    leader_epoch: state.leader_epoch,
                    start_offset: state.progress.start_offset,
                    delivery_complete_count: state.progress.complete_count,
                    state_batches: WireBatch::encode_all(&state.progress.batches),
                    unknown_tags: state.tags(),
                };
                (UPDATE, Some(write(0, &value, 0)?))
            }
            Change::Tombstone => (SNAPSHOT, None),
        };
        let ShareKey { ref group, topic_id, partition } = self.key;
        let key = ShareSnapshotKey { group_id: Str::from(&**group), topic_id, partition };
        Ok((write(record_type, &key, 0)?, value))
    }
}

fn snapshot_of(value: &ShareSnapshotValue) -> Result<Change, StateError> {
    let progress = Progress {
        state_epoch: value.state_epoch,
        start_offset: value.start_offset,
        complete_count: value.delivery_complete_count,
        batches: WireBatch::decode_all(&value.state_batches)?,
        delay: None,
    };
    Ok(Change::Snapshot {
        snapshot_epoch: value.snapshot_epoch,
        created_ms: value.create_timestamp,
        written_ms: value.write_timestamp,
        state: State::tagged(value.leader_epoch, progress, &value.unknown_tags),
    })
}

fn update_of(value: &ShareUpdateValue) -> Result<Change, StateError> {
    let progress = Progress {
        start_offset: value.start_offset,
        complete_count: value.delivery_complete_count,
        batches: WireBatch::decode_all(&value.state_batches)?,
        ..Progress::default()
    };
    let state = State::tagged(value.leader_epoch, progress, &value.unknown_tags);
    Ok(Change::Update { snapshot_epoch: value.snapshot_epoch, state })
}

/// Records as batches, each of at most `batch_bytes_max`.
pub fn batches_of(
    records: &[StateRecord],
    now_ms: i64,
    compression: Compression,
    batch_bytes_max: usize,
) -> Result<Vec<Bytes>, LogError> {
    let encoded = records.iter().map(StateRecord::encode);
    build_batches(ProducerState::NONE, encoded, now_ms, compression, batch_bytes_max)
}
