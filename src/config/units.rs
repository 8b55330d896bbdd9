//! Converts values with a unit, such as `retention.ms=7d` and `segment.bytes=1GiB`, to the plain numbers that Kafka
//! expects.

use std::time::Duration;

use klamm_types::{ByteSize, Period};

/// The suffixes of duration keys, with their units.
const TIME_UNITS: [(&str, Duration); 6] = [
    ("ms", Duration::from_millis(1)),
    ("millis", Duration::from_millis(1)),
    ("secs", Duration::from_secs(1)),
    ("seconds", Duration::from_secs(1)),
    ("minutes", Duration::from_secs(60)),
    ("hours", Duration::from_secs(3_600)),
];

/// Keys that count bytes without having that word in their name.
const SIZE_ENDINGS: [&str; 3] = [".buffer.size", ".receive.size", ".throttled.rate"];

/// `value` as a number in the unit of `key`. Any other value is returned unchanged, for the broker to validate.
pub fn without_unit(key: &str, value: &str) -> String {
    let has_unit = value.trim_end().ends_with(char::is_alphabetic);
    let number = has_unit.then(|| duration(key, value).or_else(|| size(key, value))).flatten();
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// The units that `key` accepts, if `value` is a number with another one.
pub fn valid_units(key: &str, value: &str) -> Option<String> {
    let has_unit = value.starts_with(|it: char| it.is_ascii_digit()) && value.ends_with(char::is_alphabetic);
    let units = match time_unit(key) {
        _ if !has_unit || without_unit(key, value) != value => return None,
        Some((word, _)) => {
            format!(
                "ms, s, m (minutes), h, d, w, mo (31 days) and y (366 days), for a whole number of {word}"
            )
        }
        None if counts_bytes(key) => "B, kB, MB, GB, TB, KiB, MiB, GiB and TiB".to_owned(),
        None => return None,
    };
    Some(format!("klamm's commands accept the units {units}"))
}

fn time_unit(key: &str) -> Option<&'static (&'static str, Duration)> {
    TIME_UNITS.iter().find(|(word, _)| Some(*word) == key.rsplit('.').next())
}

fn counts_bytes(key: &str) -> bool {
    key.split('.').any(|word| word == "bytes") || SIZE_ENDINGS.iter().any(|ending| key.ends_with(ending))
}

fn duration(key: &str, value: &str) -> Option<u64> {
    let (_, unit) = time_unit(key)?;
    let period: Period = value.parse().ok()?;
    let count = period.length.div_duration_f64(*unit);
    let is_whole = (count - count.round()).abs() < 1e-9 * count.max(1.0);
    is_whole.then_some(count.round() as u64)
}

fn size(key: &str, value: &str) -> Option<u64> {
    value.parse().ok().filter(|_| counts_bytes(key)).map(|ByteSize(bytes)| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_become_numbers_in_the_unit_of_their_key() {
        for (key, value, number) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1.5h", "5400000"),
            ("flush.ms", "7ms", "7"),
            ("log.retention.hours", "1mo", "744"),
            ("log.retention.hours", "2w", "336"),
            ("offsets.retention.minutes", "1d", "1440"),
            ("retention.bytes", "1GiB", "1073741824"),
            ("max.message.bytes", "10 MB", "10000000"),
            ("log.cleaner.dedupe.buffer.size", "1MiB", "1048576"),
        ] {
            assert_eq!(without_unit(key, value), number, "{key}={value}");
        }
    }

    #[test]
    fn plain_ambiguous_and_unrelated_values_are_unchanged() {
        for (key, value) in [
            ("retention.ms", "90"),
            ("retention.ms", "-1"),
            ("retention.ms", "1M"),
            ("retention.ms", "1GiB"),
            ("retention.bytes", "7d"),
            ("log.retention.hours", "30m"),
            ("flush.messages", "10k"),
            ("cleanup.policy", "compact"),
        ] {
            assert_eq!(without_unit(key, value), value, "{key}");
        }
    }
}
