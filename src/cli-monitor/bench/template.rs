//! A produce request that was encoded beforehand: sending it again costs a patch of its correlation id and,
//! for an idempotent producer, of who writes the batch and the CRC over it.
//!
//! The CRC is patched, not computed: CRCs are linear, so flipping bit `b` of those fields flips a set of CRC
//! bits that depends on `b` and the batch's length alone. These sets are computed at the start.

use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, ProducerState, advance_sequence};

/// Where the correlation id stands: behind size, API key and version.
const CORRELATION_ID_AT: usize = 4 + 2 + 2;
/// Where the CRC stands in a batch, and what it covers begins.
const CRC_AT: usize = 17;
const CRC_COVERS_FROM: usize = 21;
/// Where producer id, epoch and base sequence stand in a batch, one behind the other.
const PRODUCER_AT: usize = 43;
const PRODUCER_BYTES: usize = 8 + 2 + 4;

/// The frame, and where its batch begins.
#[derive(Debug, Clone)]
pub struct Template {
    pub frame: Vec<u8>,
    /// Where the batch begins in `frame`.
    pub batch_at: usize,
    /// How long the batch is.
    pub batch_bytes: usize,
    /// How many records it holds.
    pub records: u32,
}

impl Template {
    /// Puts the frame together around its batch.
    #[must_use]
    pub fn new(before: &[Bytes], batch: &[u8], after: &[Bytes], records: u32) -> Self {
        assert!(batch.len() >= BATCH_HEADER_SIZE, "a batch has a header");
        let mut frame = before.concat();
        let batch_at = frame.len();
        frame.extend_from_slice(batch);
        for piece in after {
            frame.extend_from_slice(piece);
        }
        Self { frame, batch_at, batch_bytes: batch.len(), records }
    }

    /// How the CRC changes with each bit of the producer's fields, lowest bit first.
    #[must_use]
    pub fn producer_patch(&self) -> ProducerPatch {
        let mut covered = vec![0; self.batch_bytes - CRC_COVERS_FROM];
        let at = PRODUCER_AT - CRC_COVERS_FROM;
        let of_zeros = klamm_record::crc32c(&covered);
        let flips = std::array::from_fn(|bit| {
            put_producer(&mut covered[at..], 1 << bit);
            klamm_record::crc32c(&covered) ^ of_zeros
        });
        ProducerPatch { flips }
    }
}

/// Sets the correlation id of a frame.
pub fn set_correlation_id(frame: &mut [u8], id: i32) {
    frame[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&id.to_be_bytes());
}

/// The CRC bits that each bit of the producer's fields flips.
#[derive(Debug, Clone)]
pub struct ProducerPatch {
    flips: [u32; 8 * PRODUCER_BYTES],
}

impl ProducerPatch {
    /// Sets id, epoch and base sequence of a batch, and its CRC with them.
    pub fn set(&self, batch: &mut [u8], producer: ProducerState) {
        let fields = &mut batch[PRODUCER_AT..PRODUCER_AT + PRODUCER_BYTES];
        let mut old = [0; 16];
        old[16 - PRODUCER_BYTES..].copy_from_slice(fields);
        let id = u128::from(u64::from_be_bytes(producer.id.0.to_be_bytes()));
        let epoch = u128::from(u16::from_be_bytes(producer.epoch.0.to_be_bytes()));
        let sequence = u128::from(u32::from_be_bytes(producer.base_sequence.to_be_bytes()));
        let new = id << 48 | epoch << 32 | sequence;
        put_producer(fields, new);
        let mut changed = u128::from_be_bytes(old) ^ new;
        let mut crc = word(batch, CRC_AT);
        while changed != 0 {
            crc ^= self.flips[changed.trailing_zeros() as usize];
            changed &= changed - 1;
        }
        batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }
}

fn put_producer(fields: &mut [u8], value: u128) {
    fields[..PRODUCER_BYTES].copy_from_slice(&value.to_be_bytes()[16 - PRODUCER_BYTES..]);
}

/// Computes the CRC of a batch anew, after its records were changed.
pub fn seal(batch: &mut [u8]) {
    let crc = klamm_record::crc32c(&batch[CRC_COVERS_FROM..]);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

/// The sequence after a batch of `records`, as Kafka wraps it.
#[must_use]
pub fn next_sequence(sequence: i32, records: u32) -> i32 {
    advance_sequence(sequence, i32::try_from(records).unwrap_or(i32::MAX))
}

fn word(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

#[cfg(test)]
mod tests {
    use klamm_types::{ProducerEpoch, ProducerId};

    use super::*;

    #[test]
    fn a_patched_producer_leaves_a_valid_crc() {
        let mut batch: Vec<u8> = (0..200u8).collect();
        seal(&mut batch);
        let template = Template::new(&[Bytes::from_static(b"head")], &batch, &[], 1);
        let patch = template.producer_patch();
        for (id, epoch, sequence) in
            [(0, 0, 0), (1, 2, 3), (i64::MAX, i16::MAX, 0x7fff_ffff), (77, 5, 0x1234_5678), (-1, -1, -1)]
        {
            let (id, epoch) = (ProducerId(id), ProducerEpoch(epoch));
            patch.set(
                &mut batch,
                ProducerState { id, epoch, base_sequence: sequence, is_transactional: false },
            );
            let fields = [&id.0.to_be_bytes()[..], &epoch.0.to_be_bytes(), &sequence.to_be_bytes()].concat();
            assert_eq!(batch[PRODUCER_AT..PRODUCER_AT + PRODUCER_BYTES], fields);
            assert_eq!(word(&batch, CRC_AT), klamm_record::crc32c(&batch[CRC_COVERS_FROM..]), "{sequence}");
        }
    }
}
