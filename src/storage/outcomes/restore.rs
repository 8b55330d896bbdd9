//! Restores a damaged transaction marker from its checksum. A marker is short and most of its bytes are fixed, so the
//! candidates are few enough that a match proves the original.

use klamm_record::{BatchBuilder, BatchHeader, BatchRef, LOG_OVERHEAD, MAGIC, crc32c};

use crate::fillers::{MARKER_BYTES, MarkerBatch};
use crate::producer_state::Marker;

const LENGTH: std::ops::Range<usize> = 8..LOG_OVERHEAD;
const MAGIC_AT: usize = 16;
const CRC: std::ops::Range<usize> = 17..21;
/// The low byte of the attributes, and its transactional and control flags.
const FLAGS_AT: usize = 22;
const MARKER_FLAGS: u8 = 0x30;
/// The producer epoch is the last field of the header that varies.
const VARIABLE_HEADER_BYTES: usize = 53;
const COORDINATOR_EPOCH: std::ops::Range<usize> = 73..77;
/// More candidates would make an accidental match likelier than one in 500,000.
const COORDINATOR_EPOCHS_TRIED: i32 = 4_096;

/// The marker that `bytes` start with, if one of its bytes was changed or its record is lost. The base offset and the
/// leader epoch are left as they are, because the checksum does not cover them.
pub(crate) fn restore_marker(bytes: &[u8]) -> Option<MarkerBatch> {
    let length = ((MARKER_BYTES - LOG_OVERHEAD) as i32).to_be_bytes();
    if bytes.len() < VARIABLE_HEADER_BYTES
        || (bytes[LENGTH] != length && bytes[FLAGS_AT] & MARKER_FLAGS != MARKER_FLAGS)
    {
        return None;
    }
    let mut damaged = [0; MARKER_BYTES];
    let count = bytes.len().min(MARKER_BYTES);
    damaged[..count].copy_from_slice(&bytes[..count]);
    damaged[LENGTH].copy_from_slice(&length);
    damaged[MAGIC_AT] = MAGIC as u8;
    with_one_byte_changed(damaged).or_else(|| with_new_record(&damaged))
}

fn with_one_byte_changed(damaged: MarkerBatch) -> Option<MarkerBatch> {
    let changes = (CRC.start..MARKER_BYTES).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte)));
    let mut candidates = changes.map(|(at, byte)| {
        let mut candidate = damaged;
        candidate[at] = byte;
        candidate
    });
    candidates.find(is_marker)
}

fn with_new_record(damaged: &MarkerBatch) -> Option<MarkerBatch> {
    let BatchHeader { producer_id, producer_epoch, base_timestamp_ms, .. } =
        BatchHeader::parse(damaged).ok()?;
    for commits in [false, true] {
        let built =
            BatchBuilder::end_marker(producer_id, producer_epoch, base_timestamp_ms, commits, 0).ok()?;
        let mut candidate = MarkerBatch::try_from(&built[..]).ok()?;
        candidate[..CRC.end].copy_from_slice(&damaged[..CRC.end]);
        for coordinator_epoch in 0..COORDINATOR_EPOCHS_TRIED {
            candidate[COORDINATOR_EPOCH].copy_from_slice(&coordinator_epoch.to_be_bytes());
            if is_marker(&candidate) {
                return Some(candidate);
            }
        }
    }
    None
}

fn is_marker(bytes: &MarkerBatch) -> bool {
    crc32c(&bytes[CRC.end..]).to_be_bytes() == bytes[CRC]
        && BatchRef::first(bytes).is_ok_and(|batch| Marker::read(&batch).is_some())
}
