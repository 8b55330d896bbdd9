//! The record header that sets the earliest time at which a share group receives the record.
//!
//! Its value is text, so that any client or console tool can write it: milliseconds since the Unix epoch, or RFC 3339.

use jiff::Timestamp;

use super::reader::RecordRef;

pub const NOT_BEFORE_HEADER: &str = "klamm-not-before";

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the header {NOT_BEFORE_HEADER} is not a valid time; write it as text: milliseconds since 1970, or as in 2027-01-31T08:00:00Z"
)]
pub struct InvalidNotBefore;

impl RecordRef<'_> {
    /// The time in the record's last such header.
    pub fn not_before_ms(&self) -> Result<Option<i64>, InvalidNotBefore> {
        let header = self.headers.iter().filter(|header| header.key == NOT_BEFORE_HEADER.as_bytes()).last();
        header.and_then(|header| header.value).map(|value| parse(value).ok_or(InvalidNotBefore)).transpose()
    }
}

fn parse(value: &[u8]) -> Option<i64> {
    let text = str::from_utf8(value).ok()?.trim_ascii();
    text.parse().ok().or_else(|| {
        let time: Timestamp = text.parse().ok()?;
        // Round up, so that a record is never delivered early.
        Some(time.as_millisecond() + i64::from(time.subsec_nanosecond() % 1_000_000 > 0))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_milliseconds_or_rfc_3339_with_its_zone() {
        assert_eq!(parse(b"1500\n"), Some(1500));
        assert_eq!(parse(b"1970-01-01T01:00:01.5+01:00"), Some(1500));
        assert_eq!(parse(b"1970-01-01 00:00:01.500001Z"), Some(1501));
        for wrong in [&b""[..], b"soon", b"1970-01-01T00:00:01", &1500_i64.to_be_bytes()] {
            assert_eq!(parse(wrong), None);
        }
    }
}
