//! Determines the outcome of transactions by scanning ahead for their markers, without trusting the transaction index.

use std::collections::{HashMap, VecDeque};

use klamm_client::up_convert;
use klamm_log_reader::LogReader;
use klamm_record::{BatchHeader, batches};
use klamm_storage::{DamageKind, StorageError};
use klamm_types::{Offset, ProducerId};

use super::{Finding, Severity};

pub(super) const READ_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnOutcome {
    Open,
    Committed,
    /// Also used if the marker may be among missing records: records are shown only if they are known to be committed.
    Aborted,
}

/// For each producer, the outcome of its batches below an offset.
#[derive(Debug, Default)]
pub(super) struct TxnOutcomes(HashMap<ProducerId, (Offset, TxnOutcome)>);

impl TxnOutcomes {
    /// The outcome of a batch's transaction, according to the log before `end`.
    pub(super) fn of(
        &mut self,
        header: &BatchHeader,
        log: &LogReader,
        end: Offset,
        notices: &mut VecDeque<Finding>,
    ) -> Result<TxnOutcome, StorageError> {
        let (producer, offset) = (header.producer_id, header.base_offset);
        if let Some((_, outcome)) = self.0.get(&producer).filter(|(until, _)| offset < *until) {
            return Ok(*outcome);
        }
        let (until, outcome) = match next_marker(producer, offset, log, end) {
            Ok(None) => return Ok(TxnOutcome::Open),
            Ok(Some(marker)) => marker,
            Err(StorageError::Damaged(damage)) => {
                let text = format!(
                    "skipping the transaction of producer {producer} that starts at offset {offset}: its commit or abort \
                     marker may be among offsets {} to {}; --uncommitted prints it",
                    damage.offsets.start,
                    damage.offsets.end + -1
                );
                notices.push_back(Finding::new(Severity::Damage, text));
                (damage.offsets.end, TxnOutcome::Aborted)
            }
            Err(error) => return Err(error),
        };
        self.0.insert(producer, (until, outcome));
        Ok(outcome)
    }
}

/// The offset and outcome of the next marker of `producer`.
pub(super) fn next_marker(
    producer: ProducerId,
    from: Offset,
    log: &LogReader,
    end: Offset,
) -> Result<Option<(Offset, TxnOutcome)>, StorageError> {
    let mut ahead = log.cursor(from);
    loop {
        let bytes = match ahead.read(READ_BYTES, end) {
            Ok(Some(bytes)) => up_convert(&bytes).unwrap_or_default(),
            Ok(None) => return Ok(None),
            Err(StorageError::Damaged(damage)) if damage.kind == DamageKind::Possible => continue,
            Err(error) => return Err(error),
        };
        let mut own = batches(&bytes).map_while(Result::ok).filter(|it| it.header.producer_id == producer);
        if let Some(marker) = own.find(|batch| batch.header.is_control()) {
            let outcome = if marker.is_abort_marker() { TxnOutcome::Aborted } else { TxnOutcome::Committed };
            return Ok(Some((marker.header.base_offset, outcome)));
        }
    }
}
