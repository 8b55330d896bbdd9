//! The values of `share.auto.offset.reset`.

use jiff::{Span, SpanRelativeTo};

/// Where a share group starts in a partition that it has not read yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareOffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl ShareOffsetReset {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => {
                let span = text.strip_prefix("by_duration:").filter(|span| span.starts_with(['P', 'p']))?;
                let span =
                    span.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
                i64::try_from(span.as_millis()).ok().map(Self::ByDuration)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_read_as_iso_8601_without_months_or_a_sign() {
        let parse = |span: &str| ShareOffsetReset::parse(&format!("by_duration:{span}"));
        assert_eq!(parse("P1DT2H0.5S"), Some(ShareOffsetReset::ByDuration(93_600_500)));
        assert_eq!(["P1M", "-PT1H", "1h", "P", ""].map(parse), [None; 5]);
    }
}
