//! Compares two records field by field, whatever their offsets and batches.

use std::hash::{Hash as _, Hasher as _};

use klamm_record::{HeaderRef, RecordRef};
use siphasher::sip::SipHasher13;

use crate::verify::comparison::read::{Finding, Kind, describe_bytes};

/// In the order in which they are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    Key,
    Value,
    Headers,
    Timestamp,
}

/// Two records that should be the same.
#[derive(Debug, Clone)]
pub(super) struct Mismatch {
    pub(super) field: Field,
    pub(super) offsets: [i64; 2],
    pub(super) finding: Finding,
}

impl Field {
    #[inline]
    pub(super) fn first_differing([one, other]: [&RecordRef<'_>; 2]) -> Option<Self> {
        if one.key != other.key {
            Some(Self::Key)
        } else if one.value != other.value {
            Some(Self::Value)
        } else if !one.headers.iter().eq(other.headers.iter()) {
            Some(Self::Headers)
        } else if one.timestamp_ms != other.timestamp_ms {
            Some(Self::Timestamp)
        } else {
            None
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
            Self::Headers => "headers",
            Self::Timestamp => "timestamp",
        }
    }
}

impl Mismatch {
    /// It quotes no key and no value, which may be large or secret.
    pub(super) fn new(field: Field, records: [&RecordRef<'_>; 2]) -> Self {
        let [one, other] = records;
        let same_headers =
            one.headers.iter().zip(other.headers).take_while(|(one, other)| one == other).count();
        let describe = |record: &RecordRef<'_>| {
            let held = match field {
                Field::Key => describe_bytes(record.key),
                Field::Value => describe_bytes(record.value),
                Field::Headers => describe_header(same_headers, record.headers.iter().nth(same_headers)),
                Field::Timestamp => record.timestamp_ms.to_string(),
            };
            format!("offset {} has {held}", record.offset.0)
        };
        let verb = if field == Field::Headers { "differ" } else { "differs" };
        let finding = Finding {
            kind: Kind::Difference,
            offset: one.offset.0,
            last_offset: one.offset.0,
            what: format!("the {} {verb}", field.name()),
            held: vec![(vec![0], describe(one)), (vec![1], describe(other))],
        };
        Self { field, offsets: [one.offset.0, other.offset.0], finding }
    }
}

fn describe_header(index: usize, header: Option<HeaderRef<'_>>) -> String {
    let number = index + 1;
    match header {
        Some(HeaderRef { key, value }) => {
            format!("header {number} {:?} with {}", String::from_utf8_lossy(key), describe_bytes(value))
        }
        None => format!("no header {number}"),
    }
}

/// A hash of all fields.
pub(super) fn fingerprint(record: &RecordRef<'_>) -> u64 {
    let mut hasher = SipHasher13::new();
    (record.key, record.value, record.timestamp_ms).hash(&mut hasher);
    for header in record.headers {
        (header.key, header.value).hash(&mut hasher);
    }
    hasher.finish()
}
