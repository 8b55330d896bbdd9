//! Aborts the transactions that were open at the source. Their coordinator is not in the backup, so nothing else would
//! end them, and `read_committed` consumers would stop at the first one.

use klamm_record::BatchBuilder;
use klamm_types::{LeaderEpoch, Offset, ProducerId};

use crate::error::AppendError;
use crate::log::Log;
use crate::producer_state::AppendOrigin;

/// Appends an abort marker for each open transaction, and returns their producers and first offsets. `epoch` must be
/// above that of every batch.
pub fn abort_open_transactions(
    log: &mut Log,
    epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<Vec<(ProducerId, Offset)>, AppendError> {
    let open: Vec<_> =
        log.active_producers().filter_map(|it| Some((it, it.transaction_first_offset?))).collect();
    for (producer, _) in &open {
        let coordinator_epoch = producer.coordinator_epoch.max(0);
        let marker =
            BatchBuilder::end_marker(producer.producer_id, producer.epoch, now_ms, false, coordinator_epoch)
                .map_err(|source| AppendError::Batch { position: 0, source })?;
        log.append_as_leader(
            &marker,
            epoch,
            AppendOrigin::TransactionMarker { transaction_version: 0 },
            now_ms,
        )?;
    }
    Ok(open.into_iter().map(|(producer, first)| (producer.producer_id, first)).collect())
}
