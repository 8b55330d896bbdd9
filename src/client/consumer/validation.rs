//! Which batches of an answer are sound, and where reading could continue behind one that is not.
//!
//! A batch's CRC covers neither its base offset nor its length, so these are checked against its neighbours.

use klamm_record::{BatchError, BatchRef, batches};

use super::ConsumeError;
use super::partition_state::PartitionState;

/// The sound batches at the front of an answer.
pub(super) struct ValidPrefix {
    /// Their length.
    pub(super) bytes: usize,
    /// What stands behind them, where that is damaged.
    pub(super) damage: Option<ConsumeError>,
}

/// Takes whole batches up to the end that is wanted, and moves the position behind the last one.
pub(super) fn valid_prefix(
    state: &mut PartitionState,
    bytes: &[u8],
    high_watermark: i64,
    checks_crcs: bool,
) -> ValidPrefix {
    let mut valid = ValidPrefix { bytes: 0, damage: None };
    let (mut all, mut previous_end) = (batches(bytes).peekable(), i64::MIN);
    while let Some(batch) = all.next() {
        let offset = state.position;
        let batch = match batch {
            Ok(batch) => batch,
            // The broker cuts an answer where its size is reached.
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => {
                valid.damage = Some(ConsumeError::Corrupt { offset, next: None, why: error.to_string() });
                break;
            }
        };
        let following = all.peek().and_then(|next| next.as_ref().ok()).map(|next| next.header.base_offset.0);
        let (base, end) = (batch.header.base_offset.0, batch.header.next_offset().0);
        let is_too_high = base > offset
            && (following.is_some_and(|following| following < end && following > offset)
                || (offset < high_watermark && high_watermark <= base));
        let why = match checks_crcs.then(|| batch.check_crc()) {
            Some(Err(error)) => Some(error.to_string()),
            _ if base < previous_end || is_too_high => {
                Some(format!("its base offset {base} is out of order"))
            }
            _ => None,
        };
        if let Some(why) = why {
            let next = next_offset(&batch, offset, following, high_watermark);
            valid.damage = Some(ConsumeError::Corrupt { offset, next, why });
            break;
        }
        (valid.bytes, previous_end) = (valid.bytes + batch.bytes.len(), end);
        // A batch before the position is what a broker may send along, and moves nothing.
        if end > offset {
            state.history.read(offset, batch.header.leader_epoch.0);
            state.position = end;
        }
        if state.is_at_end() {
            break;
        }
    }
    valid
}

/// Behind a damaged batch at `offset`: where the following one begins, else where its own header says, if that can be.
fn next_offset(
    batch: &BatchRef<'_>,
    offset: i64,
    following: Option<i64>,
    high_watermark: i64,
) -> Option<i64> {
    let end = batch.header.next_offset().0;
    let by_length = offset.saturating_add(end.saturating_sub(batch.header.base_offset.0));
    following.into_iter().chain([end, by_length]).find(|next| offset < *next && *next <= high_watermark)
}
