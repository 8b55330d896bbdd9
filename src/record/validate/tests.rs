//! Kafka's error codes for valid and invalid produced batches.

use klamm_types::{LeaderEpoch, ProducerEpoch, ProducerId};
use proptest::prelude::*;

use super::super::header::{ATTRIBUTES_AT, BATCH_HEADER_SIZE, MAX_TIMESTAMP_AT, seal};
use super::super::reader::HeaderRef;
use super::super::rewrite::{rewrite, stamp};
use super::super::{BatchBuilder, ProducerState, batches};
use super::*;

const NOW_MS: i64 = 1_700_000_000_000;

fn rules() -> ValidationRules {
    ValidationRules { now_ms: NOW_MS, ..ValidationRules::default() }
}

fn batch(codec: Codec, count: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec.into());
    for i in 0..count {
        let value = vec![b'v'; 100];
        let header = HeaderRef { key: b"h", value: (i % 2 == 0).then_some(b"x".as_slice()) };
        builder.append(NOW_MS + i64::from(i % 7), Some(b"k"), Some(&value), [header, header]);
    }
    builder.build().unwrap().to_vec()
}

/// The batch with `bytes` written at `at`, and a new CRC.
fn patched(mut batch: Vec<u8>, at: usize, bytes: &[u8]) -> Vec<u8> {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    seal(&mut batch);
    batch
}

/// A batch of these record bytes, which claims `count` records.
fn raw_batch(records: &[u8], count: i32) -> Vec<u8> {
    let mut out = BatchBuilder::new(Compression::NONE).build().unwrap().to_vec();
    out.extend_from_slice(records);
    let length = (out.len() - 12) as i32;
    out[8..12].copy_from_slice(&length.to_be_bytes());
    out[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    patched(out, 57, &count.to_be_bytes())
}

fn rejected(bytes: &[u8], rules: &ValidationRules) -> ValidationError {
    validate(bytes, rules, &mut Scratch::new()).unwrap_err()
}

fn kind(bytes: &[u8]) -> ValidationErrorKind {
    rejected(bytes, &rules()).kind
}

#[test]
fn a_valid_batch_is_unchanged_in_every_codec() {
    let mut scratch = Scratch::new();
    for codec in Codec::ALL {
        for count in [1, 7, 3_000] {
            let bytes = batch(codec, count);
            let validated = validate(&bytes, &rules(), &mut scratch).unwrap();
            assert_eq!(validated.rewrite, Rewrite::None, "{codec}");
            assert_eq!(validated.header.record_count, count);
            let delta = (count - 1).min(6);
            assert_eq!(validated.max_timestamp_ms, NOW_MS + i64::from(delta));
        }
    }
}

#[test]
fn records_larger_than_the_window_stream_past_it() {
    let mut scratch = Scratch::new();
    let rules = ValidationRules { batch_bytes_max: usize::MAX, ..rules() };
    for codec in Codec::ALL {
        let mut builder = BatchBuilder::new(codec.into());
        for len in [0, 1_000_000, 3, 200_000] {
            let noise: Vec<u8> =
                (0..len as u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
            let header = HeaderRef { key: &noise, value: Some(&noise) };
            builder.append(NOW_MS, Some(&noise), Some(&noise), [header]);
        }
        let bytes = builder.build().unwrap();
        let validated = validate(&bytes, &rules, &mut scratch).unwrap();
        assert!(validated.decompressed_bytes > 4_800_000, "{codec}");
    }
    assert!(format!("{scratch:?}").contains("131072"), "the window did not grow: {scratch:?}");
}

#[test]
fn no_batch_and_two_batches_are_invalid() {
    assert_eq!(kind(&[]), ValidationErrorKind::InvalidRecord);
    let mut two = batch(Codec::None, 2);
    two.extend(batch(Codec::None, 1));
    let error = rejected(&two, &rules());
    assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
    assert!(error.message.contains("more than one"), "{error}");
    let mut tailed = batch(Codec::None, 2);
    tailed.extend([0; 17]);
    assert_eq!(kind(&tailed), ValidationErrorKind::InvalidRecord);
}

#[test]
fn trailing_bytes_too_short_for_a_batch_are_ignored() {
    for codec in [Codec::None, Codec::Zstd] {
        let alone = batch(codec, 2);
        let tailed = [&alone[..], &[0; 16]].concat();
        let mut scratch = Scratch::new();
        let validated = validate(&tailed, &rules(), &mut scratch).unwrap();
        assert_eq!(validated.header.size(), alone.len());
        let stamped = ValidatedBatch { rewrite: Rewrite::Stamp, ..validated };
        assert_eq!(rewrite(&tailed, &stamped, &rules(), &mut scratch).unwrap(), alone);
    }
}

#[test]
fn a_batch_that_exceeds_max_message_bytes_in_the_topics_codec_is_rejected() {
    let bytes = batch(Codec::Zstd, 100);
    let plain = batch(Codec::None, 100).len();
    let mut scratch = Scratch::new();
    for (batch_bytes_max, is_taken) in [(plain, true), (plain - 1, false)] {
        assert!(bytes.len() < batch_bytes_max);
        let rules = ValidationRules { compression: Some(Compression::NONE), batch_bytes_max, ..rules() };
        let validated = validate(&bytes, &rules, &mut scratch).unwrap();
        let rejected = rewrite(&bytes, &validated, &rules, &mut scratch).err().map(|error| error.kind);
        assert_eq!(rejected, (!is_taken).then_some(ValidationErrorKind::RecordTooLarge));
    }
}

#[test]
fn a_batch_stamped_with_log_append_time_becomes_one_of_create_time() {
    let bytes = patched(batch(Codec::None, 3), ATTRIBUTES_AT, &8_i16.to_be_bytes());
    let mut scratch = Scratch::new();
    let validated = validate(&bytes, &rules(), &mut scratch).unwrap();
    assert_eq!(rewrite(&bytes, &validated, &rules(), &mut scratch).unwrap(), batch(Codec::None, 3));
}

#[test]
fn half_a_batch_is_invalid_at_every_length() {
    let whole = batch(Codec::Lz4, 3);
    for len in 0..whole.len() {
        assert_eq!(kind(&whole[..len]), ValidationErrorKind::InvalidRecord, "{len}");
    }
}

#[test]
fn negative_and_giant_lengths_are_rejected() {
    for length in [i32::MIN, -1, 0, 48] {
        let bytes = patched(batch(Codec::None, 1), 8, &length.to_be_bytes());
        assert_eq!(kind(&bytes), ValidationErrorKind::CorruptMessage, "{length}");
    }
    let giant = patched(batch(Codec::None, 1), 8, &i32::MAX.to_be_bytes());
    assert_eq!(kind(&giant), ValidationErrorKind::InvalidRecord);
}

#[test]
fn old_magics_are_named_and_rejected() {
    for magic in [0u8, 1] {
        let error = rejected(&patched(batch(Codec::None, 1), 16, &[magic]), &rules());
        assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
        assert!(error.message.contains(&format!("magic {magic}")), "{error}");
    }
    assert_eq!(kind(&patched(batch(Codec::None, 1), 16, &[3])), ValidationErrorKind::CorruptMessage);
}

#[test]
fn a_wrong_crc_is_corrupt() {
    for codec in Codec::ALL {
        let whole = batch(codec, 2);
        for at in BATCH_HEADER_SIZE..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x10;
            assert_eq!(kind(&bytes), ValidationErrorKind::CorruptMessage, "{codec} at {at}");
        }
    }
}

#[test]
fn counts_and_deltas_that_disagree_are_invalid() {
    for codec in Codec::ALL {
        for (at, value) in [(57, 0), (57, -1), (57, 2), (57, 4), (57, i32::MAX), (23, 1), (23, 3), (23, -1)] {
            let bytes = patched(batch(codec, 3), at, &i32::to_be_bytes(value));
            assert_eq!(kind(&bytes), ValidationErrorKind::InvalidRecord, "{codec}: {value} at {at}");
        }
        // Count and last offset delta agree with each other, but not with the records.
        for count in [2i32, 4] {
            let bytes = patched(batch(codec, 3), 57, &count.to_be_bytes());
            let bytes = patched(bytes, 23, &(count - 1).to_be_bytes());
            assert_eq!(kind(&bytes), ValidationErrorKind::InvalidRecord, "{codec}: {count}");
        }
    }
}

#[test]
fn offset_deltas_out_of_step_name_the_record() {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(NOW_MS, None, None, []);
    builder.append_at(5, NOW_MS, None, None, []);
    let bytes = patched(builder.build().unwrap().to_vec(), 23, &1i32.to_be_bytes());
    let error = rejected(&bytes, &rules());
    assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
    assert_eq!(error.record_errors.len(), 1);
    assert_eq!(error.record_errors[0].index, 1);
}

#[test]
fn a_base_offset_other_than_zero_is_invalid() {
    assert_eq!(
        kind(&patched(batch(Codec::None, 1), 0, &1i64.to_be_bytes())),
        ValidationErrorKind::InvalidRecord
    );
}

#[test]
fn a_clients_control_bit_is_invalid() {
    let marker = BatchBuilder::end_marker(ProducerId(1), ProducerEpoch(0), NOW_MS, true, 0).unwrap();
    let error = rejected(&marker, &rules());
    assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
    assert!(error.message.contains("control"), "{error}");
}

#[test]
fn codecs_that_do_not_exist_and_garbage_are_invalid() {
    for id in [5u8, 6, 7] {
        let bytes = patched(batch(Codec::None, 1), ATTRIBUTES_AT + 1, &[id]);
        let error = rejected(&bytes, &rules());
        assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
        assert!(error.message.contains(&id.to_string()), "{error}");
    }
    for id in 1u8..=4 {
        let bytes = patched(batch(Codec::None, 1), ATTRIBUTES_AT + 1, &[id]);
        assert_eq!(kind(&bytes), ValidationErrorKind::InvalidRecord, "codec {id} over plain bytes");
    }
}

#[test]
fn nested_compression_is_only_bytes() {
    let inner = batch(Codec::Gzip, 3);
    let mut builder = BatchBuilder::new(Codec::Gzip.into());
    builder.append(NOW_MS, None, Some(&inner), []);
    let validated = validate(&builder.build().unwrap(), &rules(), &mut Scratch::new()).unwrap();
    assert_eq!(validated.header.record_count, 1);
}

#[test]
fn timestamps_beyond_the_limit_name_their_records() {
    for codec in Codec::ALL {
        let mut builder = BatchBuilder::new(codec.into());
        let rules = ValidationRules { timestamp_before_max_ms: 1_000, ..rules() };
        for timestamp in [NOW_MS, NOW_MS + 3_600_001, -1, NOW_MS - 1_001, NOW_MS - 1_000, NOW_MS + 3_600_000]
        {
            builder.append(timestamp, None, Some(b"v"), []);
        }
        let error = rejected(&builder.build().unwrap(), &rules);
        assert_eq!(error.kind, ValidationErrorKind::InvalidTimestamp);
        let blamed: Vec<_> = error.record_errors.iter().map(|record| record.index).collect();
        assert_eq!(blamed, [1, 3], "{codec}");
    }
}

#[test]
fn record_errors_are_limited_when_every_record_is_invalid() {
    let rules = ValidationRules { key_required: true, ..rules() };
    let mut builder = BatchBuilder::new(Codec::Zstd.into());
    for _ in 0..5_000 {
        builder.append(NOW_MS, None, None, []);
    }
    let error = rejected(&builder.build().unwrap(), &rules);
    assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
    assert_eq!(error.record_errors.len(), RECORD_ERRORS_MAX);
    assert!(error.message.contains("5000 of 5000"), "{error}");
}

#[test]
fn a_wrong_max_timestamp_is_corrected() {
    for codec in Codec::ALL {
        let lying = patched(batch(codec, 9), MAX_TIMESTAMP_AT, &(NOW_MS + 900).to_be_bytes());
        let mut scratch = Scratch::new();
        let validated = validate(&lying, &rules(), &mut scratch).unwrap();
        assert_eq!(validated.rewrite, Rewrite::Stamp);
        let mended = rewrite(&lying, &validated, &rules(), &mut scratch).unwrap();
        assert_eq!(mended, batch(codec, 9), "{codec}");
    }
}

#[test]
fn log_append_time_is_stamped_in_place() {
    let rules = ValidationRules { timestamp_type: TimestampType::LogAppendTime, ..rules() };
    let mut bytes = batch(Codec::Gzip, 9);
    let validated = validate(&bytes, &rules, &mut Scratch::new()).unwrap();
    assert_eq!(validated.rewrite, Rewrite::Stamp);
    stamp(&mut bytes, validated.timestamp_type, validated.max_timestamp_ms);
    let batch = BatchRef::first(&bytes).unwrap();
    batch.check_crc().unwrap();
    assert_eq!(batch.header.timestamp_type(), TimestampType::LogAppendTime);
    let mut scratch = Scratch::new();
    let mut records = batch.records(&rules.inflate, &mut scratch).unwrap();
    while let Some(record) = records.next() {
        assert_eq!(record.unwrap().timestamp_ms, NOW_MS);
    }
    // The bit is rejected from a producer.
    assert_eq!(rejected(&bytes, &rules).kind, ValidationErrorKind::InvalidTimestamp);
}

#[test]
fn another_codec_than_the_topics_is_recompressed() {
    let mut scratch = Scratch::new();
    for from in Codec::ALL {
        for to in Codec::ALL {
            let rules = ValidationRules { compression: Some(to.into()), ..rules() };
            let bytes = batch(from, 40);
            let validated = validate(&bytes, &rules, &mut scratch).unwrap();
            let expected = if from == to { Rewrite::None } else { Rewrite::Recompress(to.into()) };
            assert_eq!(validated.rewrite, expected);
            let out = rewrite(&bytes, &validated, &rules, &mut scratch).unwrap();
            assert_eq!(out, batch(to, 40), "{from} to {to}");
        }
    }
}

#[test]
fn a_producer_id_requires_a_sequence_number() {
    let by = |base_sequence| {
        let producer = ProducerState {
            id: ProducerId(9),
            epoch: ProducerEpoch(0),
            base_sequence,
            is_transactional: false,
        };
        let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
        builder.append(NOW_MS, None, None, []);
        builder.build().unwrap()
    };
    assert!(validate(&by(0), &rules(), &mut Scratch::new()).is_ok());
    assert_eq!(kind(&by(-1)), ValidationErrorKind::InvalidRecord);
}

#[test]
fn zstd_in_old_versions_and_oversized_batches_are_rejected() {
    let bytes = batch(Codec::Zstd, 2);
    let no_zstd = ValidationRules { zstd_allowed: false, ..rules() };
    assert_eq!(rejected(&bytes, &no_zstd).kind, ValidationErrorKind::UnsupportedCompressionType);
    let small = ValidationRules { batch_bytes_max: bytes.len() - 1, ..rules() };
    assert_eq!(rejected(&bytes, &small).kind, ValidationErrorKind::RecordTooLarge);
    let exact = ValidationRules { batch_bytes_max: bytes.len(), ..rules() };
    assert!(validate(&bytes, &exact, &mut Scratch::new()).is_ok());
}

#[test]
fn records_that_break_the_grammar_are_invalid() {
    // length 6, attributes, deltas, null key, null value, no headers: the valid baseline.
    let good = [0x0c, 0, 0, 0, 1, 1, 0];
    assert!(validate(&raw_batch(&good, 1), &rules(), &mut Scratch::new()).is_ok());
    let bent: &[(&str, &[u8])] = &[
        ("length beyond the batch", &[0x0e, 0, 0, 0, 1, 1, 0]),
        ("length too short", &[0x0a, 0, 0, 0, 1, 1, 0]),
        ("negative length", &[0x01, 0, 0, 0, 1, 1, 0]),
        ("length zero", &[0x00, 0, 0, 0, 1, 1, 0]),
        ("endless varint", &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
        ("key beyond the record", &[0x0c, 0, 0, 0, 8, 1, 0]),
        ("key of 2 GiB", &[0x14, 0, 0, 0, 0xfe, 0xff, 0xff, 0xff, 0x0f, 1, 0]),
        ("value beyond the record", &[0x0c, 0, 0, 0, 1, 8, 0]),
        ("a header that is not there", &[0x0c, 0, 0, 0, 1, 1, 2]),
        ("a negative header count", &[0x0c, 0, 0, 0, 1, 1, 1]),
        ("a null header key", &[0x10, 0, 0, 0, 1, 1, 2, 1, 1]),
        ("bytes after the headers", &[0x0e, 0, 0, 0, 1, 1, 0, 0]),
        ("bytes after the record", &[0x0c, 0, 0, 0, 1, 1, 0, 0]),
        ("nothing at all", &[]),
    ];
    for (what, records) in bent {
        for codec in Codec::ALL {
            let plain = raw_batch(records, 1);
            let limits = DecompressionLimits::default();
            let packed =
                super::super::recompress(&plain, codec.into(), &limits, &mut Scratch::new()).unwrap();
            assert_eq!(kind(&packed), ValidationErrorKind::InvalidRecord, "{what}, {codec}");
            // The reader finds the same, and does not panic.
            let batch = BatchRef::first(&packed).unwrap();
            let mut scratch = Scratch::new();
            let mut found = batch.records(&limits, &mut scratch).and_then(|mut records| {
                while let Some(record) = records.next() {
                    record?;
                }
                Ok(())
            });
            assert!(found.is_err(), "{what}, {codec}");
            found = super::super::Batch::first(&packed.into())
                .unwrap()
                .records(&limits)
                .and_then(|mut records| records.try_for_each(|record| record.map(|_| ())));
            assert!(found.is_err(), "{what}, {codec}");
        }
    }
}

#[derive(Debug, Clone)]
struct Spec {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

fn spec() -> impl Strategy<Value = Spec> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..150);
    let headers = proptest::collection::vec((bytes(), proptest::option::of(bytes())), 0..4);
    (any::<i64>(), proptest::option::of(bytes()), proptest::option::of(bytes()), headers).prop_map(
        |(timestamp, key, value, headers)| Spec { timestamp: timestamp.max(0), key, value, headers },
    )
}

proptest! {
    #[test]
    fn built_batches_validate_and_round_trip(
        specs in proptest::collection::vec(spec(), 1..12), which in 0usize..5, base in 0i64..i64::MAX / 2,
    ) {
        let mut builder = BatchBuilder::new(Codec::ALL[which].into());
        for spec in &specs {
            let headers = spec.headers.iter().map(|(key, value)| HeaderRef { key, value: value.as_deref() });
            builder.append(spec.timestamp, spec.key.as_deref(), spec.value.as_deref(), headers);
        }
        let mut bytes = builder.build().unwrap().to_vec();
        let rules = ValidationRules { timestamp_after_max_ms: i64::MAX, ..rules() };
        let validated = validate(&bytes, &rules, &mut Scratch::new()).unwrap();
        prop_assert_eq!(validated.rewrite, Rewrite::None);
        super::super::assign_offsets(&mut bytes, Offset(base), LeaderEpoch(3));
        let batch = super::super::Batch::first(&bytes.clone().into()).unwrap();
        batch.as_ref().check_crc().unwrap();
        let owned: Vec<_> = batch.records(&rules.inflate).unwrap().map(Result::unwrap).collect();
        prop_assert_eq!(owned.len(), specs.len());
        let mut scratch = Scratch::new();
        let mut lent = batch.as_ref().records(&rules.inflate, &mut scratch).unwrap();
        for (index, (record, spec)) in owned.iter().zip(&specs).enumerate() {
            prop_assert_eq!(&lent.next().unwrap().unwrap().to_record(), record);
            prop_assert_eq!(record.offset, Offset(base + index as i64));
            prop_assert_eq!(record.timestamp_ms, spec.timestamp);
            prop_assert_eq!(record.key.as_deref(), spec.key.as_deref());
            prop_assert_eq!(record.value.as_deref(), spec.value.as_deref());
            let headers: Vec<_> =
                record.headers.iter().map(|h| (h.key.to_vec(), h.value.as_ref().map(|v| v.to_vec()))).collect();
            prop_assert_eq!(&headers, &spec.headers);
        }
        prop_assert!(lent.next().is_none());
    }

    #[test]
    fn no_input_makes_validation_or_readers_panic(tail: Vec<u8>, which in 0u8..8, count in -2i32..5) {
        let mut bytes = raw_batch(&tail, count);
        bytes[ATTRIBUTES_AT + 1] = which;
        seal(&mut bytes);
        let validated = validate(&bytes, &rules(), &mut Scratch::new());
        let mut scratch = Scratch::new();
        for batch in batches(&bytes).flatten() {
            let mut read = batch.records(&DecompressionLimits::default(), &mut scratch);
            let mut seen = 0;
            while let Some(Some(Ok(_))) = read.as_mut().ok().map(|records| records.next()) {
                seen += 1;
            }
            prop_assert!(validated.is_err() || seen == count);
        }
    }
}

#[test]
fn a_record_that_is_too_large_once_decompressed_is_rejected() {
    let mut builder = BatchBuilder::new(Compression::new(Codec::Zstd));
    builder.append(0, None, Some(b"small"), []);
    builder.append(0, None, Some(&vec![0; 10_000]), []);
    let batch = builder.build().unwrap();
    let walk_with = |record_bytes_max| {
        let rules = ValidationRules { record_bytes_max, ..ValidationRules::default() };
        validate(&batch, &rules, &mut Scratch::default())
    };
    assert!(walk_with(10_100).is_ok());
    let error = walk_with(9_999).unwrap_err();
    assert_eq!(error.kind, ValidationErrorKind::InvalidRecord);
    assert!(error.to_string().contains("record 1 is 10"), "{error}");
}

/// Parses these bytes with both parsers, which must agree on the rest and on the fields.
fn both_ways(bytes: &[u8]) -> Option<[(usize, i64, i32, bool); 2]> {
    let (size, short) = step_short(bytes)?;
    let mut rest = bytes;
    let any = step_any(&mut rest).expect("the short way refuses what is broken");
    let fields = |left, record: Stepped| (left, record.timestamp_delta, record.offset_delta, record.has_key);
    Some([fields(bytes.len() - size, short), fields(rest.len(), any)])
}

#[test]
fn the_short_and_general_parsers_agree_whichever_byte_is_changed() {
    let mut taken = 0;
    for (time, key, value, header_count) in [
        (0, None, Some(100), 0),
        (7_000, Some(90), Some(3), 2),
        (-3, Some(2), None, 0),
        (64, None, Some(7_000), 1),
    ] {
        let mut builder = BatchBuilder::new(Compression::NONE);
        for offset in 0..70 {
            let key = key.map(|size| vec![1; size]);
            let value = value.map(|size| vec![2; size]);
            let header = HeaderRef { key: b"h", value: None };
            let headers = std::iter::repeat_n(header, header_count);
            builder.append(NOW_MS + time * i64::from(offset > 0), key.as_deref(), value.as_deref(), headers);
        }
        let batch = builder.build().unwrap();
        let mut rest = &batch[BATCH_HEADER_SIZE..];
        while !rest.is_empty() {
            let mut bytes = rest.to_vec();
            step_any(&mut rest).unwrap();
            for at in 0..16.min(bytes.len()) {
                for flip in [0, 1, 2, 0x40, 0x80, 0xff] {
                    bytes[at] ^= flip;
                    if let Some([short, any]) = both_ways(&bytes) {
                        assert_eq!(short, any, "{at} {flip}");
                        taken += 1;
                    }
                    bytes[at] ^= flip;
                }
            }
        }
    }
    assert!(taken > 10_000, "{taken}");
}
