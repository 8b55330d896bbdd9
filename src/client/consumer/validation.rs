//! Validates the batches of a Fetch response, and finds the offset after a corrupt one.
//!
//! A batch's CRC covers neither its base offset nor its length, so these are checked against the neighboring batches.

use klamm_record::{BatchError, BatchRef, batches};

use super::ConsumeError;
use super::partition_state::PartitionState;

/// The valid batches at the start of a response.
pub(super) struct ValidPrefix {
    /// Their length.
    pub(super) bytes: usize,
    /// The corruption that follows them, if any.
    pub(super) damage: Option<ConsumeError>,
}

/// Accepts complete batches up to the end offset, and advances the position past them.
pub(super) fn valid_prefix(
    state: &mut PartitionState,
    bytes: &[u8],
    high_watermark: i64,
    checks_crcs: bool,
) -> ValidPrefix {
    let mut valid = ValidPrefix { bytes: 0, damage: None };
    let mut all = batches(bytes).peekable();
    let mut previous_end = i64::MIN;
    while let Some(batch) = all.next() {
        let offset = state.position;
        let batch = match batch {
            Ok(batch) => batch,
            // The broker truncates a response at the size limit.
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => {
                valid.damage = Some(ConsumeError::Corrupt { offset, next: None, why: error.to_string() });
                break;
            }
        };
        let following = all.peek().and_then(|next| next.as_ref().ok()).map(|next| next.header.base_offset.0);
        let base = batch.header.base_offset.0;
        let end = batch.header.next_offset().0;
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
        // Nothing confirms a gap before the last batch. The broker checks it once that batch is the first of a response.
        if base > offset && following.is_none() && previous_end == offset {
            break;
        }
        valid.bytes += batch.bytes.len();
        previous_end = end;
        // A broker may include a batch before the position; it does not move the position.
        if end > offset {
            let epoch = batch.header.leader_epoch.0;
            if (0..epoch).contains(&state.leader_epoch) {
                // The segment was copied in from another log. The leader would take this epoch for a truncation.
                state.history.forget();
            } else {
                state.history.read(offset, epoch);
            }
            state.recent.iter_mut().for_each(|recent| recent.push(batch.header));
            state.position = end;
        }
        if state.is_at_end() {
            break;
        }
    }
    valid
}

/// The offset after a corrupt batch at `offset`: the next batch's base offset or, if plausible, what its own header
/// says.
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
