//! Parses and prints values as Java does, so that a value means the same in klamm and in Apache Kafka.

/// The zero of each Unicode decimal digit range that fits one UTF-16 unit; Java parses integers in all of them.
const ZEROS: [char; 37] = [
    '0', '\u{660}', '\u{6f0}', '\u{7c0}', '\u{966}', '\u{9e6}', '\u{a66}', '\u{ae6}', '\u{b66}', '\u{be6}',
    '\u{c66}', '\u{ce6}', '\u{d66}', '\u{de6}', '\u{e50}', '\u{ed0}', '\u{f20}', '\u{1040}', '\u{1090}',
    '\u{17e0}', '\u{1810}', '\u{1946}', '\u{19d0}', '\u{1a80}', '\u{1a90}', '\u{1b50}', '\u{1bb0}',
    '\u{1c40}', '\u{1c50}', '\u{a620}', '\u{a8d0}', '\u{a900}', '\u{a9d0}', '\u{a9f0}', '\u{aa50}',
    '\u{abf0}', '\u{ff10}',
];

/// `String.trim`: strips spaces and control characters, but no other white space.
pub(super) fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// Splits at commas and trims the white space around them.
pub(super) fn split_list(text: &str) -> Vec<String> {
    let is_space = |c| matches!(c, ' ' | '\t'..='\r');
    let items = text.split(',').map(|item| item.trim_matches(is_space).to_owned());
    if text.is_empty() { Vec::new() } else { items.collect() }
}

/// `Long.parseLong`
pub(super) fn integer(text: &str) -> Option<i64> {
    let ascii = |c: char| {
        let zero = ZEROS[..ZEROS.partition_point(|zero| *zero <= c)].last()?;
        char::from_digit(u32::from(c) - u32::from(*zero), 10)
    };
    text.chars().map(|c| ascii(c).unwrap_or(c)).collect::<String>().parse().ok()
}

/// `Double.parseDouble`, except for its hexadecimal form.
pub(super) fn double(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    match unsigned {
        "NaN" => Some(f64::NAN),
        "Infinity" => text.parse().ok(),
        _ => {
            let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
            let is_decimal = |c: char| matches!(c, '0'..='9' | '.' | 'e' | 'E' | '+' | '-');
            digits.chars().all(is_decimal).then(|| digits.parse().ok())?
        }
    }
}

/// `Double.toString`: from 10^7 on, and below 10^-3, with an exponent, and always with a fraction.
pub(super) fn print_double(value: f64) -> String {
    let size = value.abs();
    if size.is_finite() && size != 0.0 && !(1e-3..1e7).contains(&size) {
        let text = format!("{value:E}");
        return match text.split_once('E') {
            Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
            _ => text,
        };
    }
    if value.fract() == 0.0 { format!("{value:.1}") } else { value.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_print_as_java_prints_them() {
        assert_eq!(print_double(f64::MAX), "1.7976931348623157E308");
        assert_eq!(print_double(1e7), "1.0E7");
        assert_eq!(print_double(0.5), "0.5");
        assert_eq!(print_double(1.0), "1.0");
        assert_eq!(print_double(f64::NAN), "NaN");
    }
}
