//! Reads a damaged log once before it is restored, to report what is left out, and to learn from its batches what its other
//! files may have wrong.

use std::ops::Range;

use bytes::Bytes;
use klamm_log_reader::LogReader;
use klamm_record::{assign_offsets, batches};
use klamm_storage::outcomes::{InterruptedTransaction, TransactionOutcome};
use klamm_storage::{Damage, DamageKind, StorageError, epoch_at};
use klamm_types::{LeaderEpoch, Offset};

use super::READ_BYTES;

/// A longer gap comes from a corrupt base offset or checkpoint: no segment spans that many offsets.
pub const GAP_MAX: i64 = i32::MAX as i64;
/// A higher epoch is corrupt, and would leave the target no room for its own.
const EPOCH_MAX: LeaderEpoch = LeaderEpoch(1 << 30);

pub(super) struct Survey {
    pub(super) end: Offset,
    /// No checksum covers a batch's leader epoch. Unlike those, these never fall.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
    pub(super) interrupted: Vec<InterruptedTransaction>,
    pub(super) losses: Vec<Range<Offset>>,
}

impl Survey {
    pub(super) fn of(
        reader: &LogReader,
        offsets: Range<Offset>,
        on_damage: impl Fn(&Damage),
    ) -> Result<Self, StorageError> {
        let mut end = offsets.end;
        let mut epochs = vec![(LeaderEpoch(0), Offset::ZERO)];
        let mut has_transactions = false;
        let mut losses = Vec::new();
        let mut cursor = reader.cursor(offsets.start).checking_segments();
        loop {
            let bytes = match cursor.read(READ_BYTES, end) {
                Ok(Some(bytes)) => bytes,
                Ok(None) => break,
                Err(StorageError::Damaged(damage)) => {
                    on_damage(&damage);
                    losses.push(damage.offsets.clone());
                    if damage.offsets.end - damage.offsets.start > GAP_MAX {
                        end = end.min(damage.offsets.start);
                        let why = format!("nothing is restored from offset {end} on, after so long a gap");
                        on_damage(&Damage::new(DamageKind::Corrupt, reader.dir(), end..end, why));
                    }
                    continue;
                }
                Err(error) => return Err(error),
            };
            for header in batches(&bytes).map_while(Result::ok).map(|batch| batch.header) {
                has_transactions |= header.is_transactional();
                if header.leader_epoch < EPOCH_MAX
                    && epochs.last().is_some_and(|it| it.0 < header.leader_epoch)
                {
                    epochs.retain(|(_, start)| *start < header.base_offset);
                    epochs.push((header.leader_epoch, header.base_offset));
                }
            }
        }
        if end - cursor.next_offset() > GAP_MAX {
            end = cursor.next_offset();
        }
        let interrupted =
            if has_transactions { reader.transaction_outcomes()?.interrupted().to_vec() } else { Vec::new() };
        for transaction in interrupted.iter().filter(|it| it.outcome == TransactionOutcome::Unknown) {
            let why = format!(
                "{}. It is aborted; 'klamm consume --uncommitted' prints its records",
                transaction.describe_unknown()
            );
            on_damage(&Damage::new(DamageKind::Corrupt, reader.dir(), end..end, why));
        }
        Ok(Self { end, epochs, interrupted, losses })
    }
}

/// Gives the batches in `chunk` the leader epochs that `epochs` lists for their offsets, or else keeps theirs from falling below
/// `highest`. The target's recovery would truncate its log where they fall.
pub(super) fn with_epochs(
    chunk: Bytes,
    epochs: &[(LeaderEpoch, Offset)],
    highest: &mut LeaderEpoch,
) -> Bytes {
    let mut changed: Option<Vec<u8>> = None;
    let mut position = 0;
    for header in batches(&chunk).map_while(Result::ok).map(|batch| batch.header) {
        *highest = header.leader_epoch.max(*highest);
        let own = if header.leader_epoch == LeaderEpoch::UNKNOWN { header.leader_epoch } else { *highest };
        let epoch = epoch_at(epochs, header.base_offset).unwrap_or(own);
        if epoch != header.leader_epoch {
            assign_offsets(
                &mut changed.get_or_insert_with(|| chunk.to_vec())[position..],
                header.base_offset,
                epoch,
            );
        }
        position += header.size();
    }
    changed.map_or(chunk, Bytes::from)
}
