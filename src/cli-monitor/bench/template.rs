//! A pre-encoded Produce request. Resending it only requires patching the correlation id and, for an idempotent
//! producer, the producer fields and the CRC.
//!
//! The CRC is patched instead of recomputed. CRCs are linear, so flipping bit `b` of those fields flips a set of CRC
//! bits that depends only on `b` and the batch length. These sets are precomputed.

use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, ProducerState, advance_sequence};

/// The correlation id follows the size, the API key and the version.
const CORRELATION_ID_AT: usize = 4 + 2 + 2;
/// Positions in a batch: the CRC, and the first byte that it covers.
const CRC_AT: usize = 17;
const CRC_COVERS_FROM: usize = 21;
/// Position of the producer id, epoch and base sequence, which are contiguous.
const PRODUCER_AT: usize = 43;
const PRODUCER_BYTES: usize = 8 + 2 + 4;

#[derive(Debug, Clone)]
pub struct Template {
    pub frame: Vec<u8>,
    /// Position of the batch in `frame`.
    pub batch_at: usize,
    pub batch_bytes: usize,
    pub records: u32,
}

impl Template {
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

    /// Precomputes the CRC change for each bit of the producer fields, lowest bit first.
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

pub fn set_correlation_id(frame: &mut [u8], id: i32) {
    frame[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&id.to_be_bytes());
}

/// The CRC bits that each bit of the producer fields flips.
#[derive(Debug, Clone)]
pub struct ProducerPatch {
    flips: [u32; 8 * PRODUCER_BYTES],
}

impl ProducerPatch {
    /// Sets a batch's producer id, epoch and base sequence, and updates its CRC.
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

/// Recomputes a batch's CRC after its records were modified.
pub fn seal(batch: &mut [u8]) {
    let crc = klamm_record::crc32c(&batch[CRC_COVERS_FROM..]);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

/// The sequence after a batch of `records`, wrapping around as Kafka does.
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
            let id = ProducerId(id);
            let epoch = ProducerEpoch(epoch);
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
