//! Up-converts messages of formats 0 and 1 to record batches of format 2. Brokers send segments written before Kafka
//! 0.11 unchanged, and the rest of the client handles only format 2.

use bytes::Bytes;
use klamm_record::{BatchError, BatchFrame, Codec, LegacyMessage, MAGIC, Scratch};
use klamm_types::Offset;

/// Returns `bytes` unchanged if they contain only format 2. Otherwise returns all complete entries, with each legacy
/// message converted to an uncompressed batch.
///
/// Fails only if the first entry is corrupt or truncated. A later error ends the result, so that the valid data is
/// delivered first.
pub fn up_convert(bytes: &Bytes) -> Result<Bytes, BatchError> {
    if !has_older(bytes) {
        return Ok(bytes.clone());
    }
    let mut out = Vec::with_capacity(bytes.len());
    let mut scratch = Scratch::new();
    let mut rest = &**bytes;
    while !rest.is_empty() {
        match put_first(rest, &mut scratch, &mut out) {
            Ok(size) => rest = &rest[size..],
            Err(_) if !out.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(out.into())
}

fn has_older(bytes: &[u8]) -> bool {
    let mut rest = bytes;
    while let Ok(frame) = BatchFrame::parse(rest) {
        if frame.magic < MAGIC {
            return true;
        }
        rest = rest.get(frame.size()..).unwrap_or_default();
    }
    false
}

/// Converts the first entry of `bytes` into `out`, and returns its original size.
fn put_first(bytes: &[u8], scratch: &mut Scratch, out: &mut Vec<u8>) -> Result<usize, BatchError> {
    let frame = BatchFrame::parse(bytes)?;
    let truncated = BatchError::Truncated { needed: frame.size(), available: bytes.len() };
    let whole = bytes.get(..frame.size()).ok_or(truncated)?;
    if frame.magic == MAGIC {
        out.extend_from_slice(whole);
        return Ok(whole.len());
    }
    LegacyMessage::first(whole)?.convert(Offset::ZERO, Codec::None, scratch, out)?;
    Ok(whole.len())
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression, DecompressionLimits, RecordErrorKind, batches};
    use klamm_types::LeaderEpoch;

    use super::*;

    /// Offset, timestamp, key and value of every record.
    type Seen = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

    fn read(bytes: &Bytes) -> Vec<Seen> {
        let mut seen = Vec::new();
        let mut scratch = Scratch::new();
        for batch in batches(&up_convert(bytes).unwrap()) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
            while let Some(record) = records.next() {
                let record = record.unwrap();
                let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
                seen.push((record.offset.0, record.timestamp_ms, owned(record.key), owned(record.value)));
            }
        }
        seen
    }

    /// A message of format 0 or 1, as Kafka's old producers wrote it.
    fn message(magic: u8, offset: i64, codec: Codec, value: &[u8]) -> Vec<u8> {
        let mut rest = vec![magic, codec as u8];
        if magic == 1 {
            rest.extend(7i64.to_be_bytes());
        }
        rest.extend((-1i32).to_be_bytes());
        rest.extend(i32::try_from(value.len()).unwrap().to_be_bytes());
        rest.extend(value);
        let mut crc = flate2::Crc::new();
        crc.update(&rest);
        let size = i32::try_from(rest.len() + 4).unwrap();
        [&offset.to_be_bytes()[..], &size.to_be_bytes(), &crc.sum().to_be_bytes(), &rest].concat()
    }

    #[test]
    fn segments_that_kafka_wrote_in_formats_0_and_1_are_read_compressed_or_not() {
        for (dir, stamps) in [("magic-0-0", [-1; 3]), ("magic-1-0", [0, 1, 2])] {
            let path = format!("../../testdata/kafka/old-magic/{dir}/00000000000000000000.log");
            let seen = read(&std::fs::read(path).unwrap().into());
            let offsets: Vec<i64> = seen.iter().map(|one| one.0).collect();
            assert_eq!(offsets, (0..i64::try_from(seen.len()).unwrap()).collect::<Vec<_>>(), "{dir}");
            assert!(seen.len() > 3, "{dir} has compressed messages behind the plain ones");
            for (one, stamp) in seen.iter().zip(stamps) {
                let expected = if stamp < 0 { -1 } else { 1_700_000_000_000 + stamp };
                assert_eq!(one.1, expected, "{dir}");
            }
            assert_eq!(seen[0].2.as_deref(), Some(&b"k0"[..]));
            assert_eq!((&seen[1].2, &seen[2].3), (&None, &None), "null stays null");
        }
    }

    #[test]
    fn reading_continues_after_an_old_message_and_stops_at_a_truncated_one() {
        let mut new = BatchBuilder::new(Compression::NONE).at(Offset(2), LeaderEpoch(3));
        new.append(9, None, Some(b"c"), []);
        let new = new.build().unwrap();
        let old = [message(0, 0, Codec::None, b"a"), message(1, 1, Codec::None, b"b")].concat();
        let whole: Bytes = [&old[..], &new, &old].concat().into();
        let seen = |bytes: &Bytes| read(bytes).into_iter().map(|one| one.0).collect::<Vec<_>>();
        assert_eq!(seen(&whole.slice(..whole.len() - 1)), [0, 1, 2, 0]);
        assert_eq!(up_convert(&new), Ok(new.clone()));
        let cut = Bytes::from(old).slice(..20);
        assert!(matches!(up_convert(&cut), Err(BatchError::Truncated { .. })));
    }

    #[test]
    fn a_damaged_old_message_is_named_and_intact_earlier_ones_are_kept() {
        let mut damaged = message(1, 1, Codec::None, b"b");
        *damaged.last_mut().unwrap() ^= 1;
        assert!(matches!(up_convert(&damaged.clone().into()), Err(BatchError::CrcMismatch { .. })));
        let behind = [message(1, 0, Codec::None, b"a"), damaged].concat();
        assert_eq!(read(&behind.into()).len(), 1);
    }

    #[test]
    fn inner_messages_keep_their_gaps_and_must_be_in_order() {
        let wrapped = |offsets: [i64; 2]| {
            let inner = offsets.map(|offset| message(0, offset, Codec::None, b"a")).concat();
            let packed = klamm_record::compress(Codec::Gzip.into(), &inner).unwrap();
            Bytes::from(message(0, offsets[1], Codec::Gzip, &packed))
        };
        assert_eq!(read(&wrapped([5, 9])).iter().map(|one| one.0).collect::<Vec<_>>(), [5, 9]);
        for second in [5, 4, i64::MAX, i64::MIN] {
            let kind = RecordErrorKind::OffsetOutOfOrder(second);
            assert_eq!(up_convert(&wrapped([5, second])), Err(BatchError::Record { index: 1, kind }));
        }
    }

    /// Kafka's format 0 producers included the magic number in the checksum of an LZ4 frame header.
    #[test]
    fn lz4_of_format_0_is_read_in_spite_of_its_header_checksum() {
        let inner = message(0, 5, Codec::None, b"a");
        let packed = klamm_record::compress(Codec::Lz4.into(), &inner).unwrap();
        let mut wrong = packed.to_vec();
        wrong[6] ^= 0x55;
        assert_eq!(read(&message(0, 5, Codec::Lz4, &wrong).into())[0].0, 5);
    }
}
