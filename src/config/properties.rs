//! Java's properties syntax, used by `server.properties` and `meta.properties`.
//!
//! `#` and `!` start a comment. A key ends at `=`, `:` or white space. A backslash at the end of a line continues it,
//! and otherwise escapes the next character; `\uXXXX`, `\t`, `\n`, `\r` and `\f` are supported. Lines end with `\n`,
//! `\r` or both.

use std::str::Chars;

pub use super::error::shortened;
use super::error::{ConfigError, Warning};

/// Keys and values in file order. If a key repeats, the last value applies.
pub type Pairs = Vec<(String, String)>;

/// Parses a file of unknown encoding. Java assumes ISO 8859-1, but most files are UTF-8; a setting that differs between
/// the two gets a warning.
pub fn parse_bytes(bytes: &[u8]) -> Result<(Pairs, Option<Warning>), ConfigError> {
    let as_java = parse(&bytes.iter().copied().map(char::from).collect::<String>())?;
    let Ok(text) = std::str::from_utf8(bytes) else { return Ok((as_java, None)) };
    let pairs = parse(text)?;
    let differing = pairs.iter().zip(&as_java).filter(|(ours, javas)| ours != javas);
    let names: Vec<String> = differing.map(|((name, _), _)| name.clone()).collect();
    Ok((pairs, (!names.is_empty()).then_some(Warning::Encoding(names))))
}

pub fn parse(text: &str) -> Result<Pairs, ConfigError> {
    parse_written(text).iter().map(Written::unescaped).collect()
}

/// A key and its value that still have their backslashes.
pub struct Written {
    pub line: usize,
    pub key: String,
    pub value: String,
}

impl Written {
    pub fn unescaped(&self) -> Result<(String, String), ConfigError> {
        let plain = |text| unescape(text).map_err(|why| ConfigError::Syntax { line: self.line, why });
        Ok((plain(&self.key)?, plain(&self.value)?))
    }
}

pub fn parse_written(text: &str) -> Vec<Written> {
    let mut written = Vec::new();
    let mut lines = LogicalLines::of(text);
    while let Some((line, pair)) = lines.next_line() {
        let (key, value) = split_pair(&pair);
        written.push(Written { line, key: key.to_owned(), value: value.to_owned() });
    }
    written
}

/// The number of the line whose value of `key` applies.
pub fn line_of(text: &str, key: &str) -> Option<usize> {
    let has_key = |written: &&Written| written.unescaped().is_ok_and(|(name, _)| name == key);
    parse_written(text).iter().rfind(has_key).map(|written| written.line)
}

/// Parses the text after a key's `=`, given on its own. Unlike in a file, a line break without a backslash does not end it.
pub fn parse_value(text: &str) -> Result<String, String> {
    let mut joined = String::with_capacity(text.len());
    let mut is_continued = true;
    for line in text.split_inclusive('\n') {
        let line = if is_continued { line.trim_start_matches(is_blank) } else { line };
        let content = line.trim_end_matches(['\n', '\r']);
        is_continued = ends_with_continuation(content);
        joined.push_str(if is_continued { &content[..content.len() - 1] } else { line });
    }
    unescape(&joined)
}

/// Escapes a value as ASCII, because Java does not read the file as UTF-8.
pub fn escape(value: &str) -> String {
    let mut written = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            '\\' => written.push_str("\\\\"),
            ' ' if written.is_empty() => written.push_str("\\ "),
            ' '..='~' => written.push(c),
            other => {
                let mut units = [0; 2];
                other.encode_utf16(&mut units).iter().for_each(|unit| written += &format!("\\u{unit:04x}"));
            }
        }
    }
    written
}

/// Lines with their continuations joined, without comments and blank ones.
struct LogicalLines<'a> {
    rest: &'a str,
    number: usize,
}

impl<'a> LogicalLines<'a> {
    fn of(text: &'a str) -> Self {
        Self { rest: text.strip_prefix('\u{feff}').unwrap_or(text), number: 0 }
    }

    fn next_physical(&mut self) -> Option<&str> {
        if self.rest.is_empty() {
            return None;
        }
        self.number += 1;
        let end = self.rest.find(['\n', '\r']).unwrap_or(self.rest.len());
        let (line, rest) = self.rest.split_at(end);
        self.rest = rest.strip_prefix("\r\n").or_else(|| rest.strip_prefix(['\n', '\r'])).unwrap_or(rest);
        Some(line.trim_start_matches(is_blank))
    }

    fn next_line(&mut self) -> Option<(usize, String)> {
        loop {
            let line = self.next_physical()?;
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let mut logical = line.to_owned();
            let number = self.number;
            // Only the last physical line matters: the backslashes before it are paired.
            let mut last_from = 0;
            while ends_with_continuation(&logical[last_from..]) {
                logical.pop();
                last_from = logical.len();
                logical.push_str(self.next_physical().unwrap_or_default());
            }
            return Some((number, logical));
        }
    }
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// An odd number of trailing backslashes continues the line.
fn ends_with_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|&b| b == b'\\').count() % 2 == 1
}

fn split_pair(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let ends_key = |c: char| {
        let ends = !is_escaped && (is_blank(c) || matches!(c, '=' | ':'));
        is_escaped = !is_escaped && c == '\\';
        ends
    };
    let (key, rest) = line.split_at(line.find(ends_key).unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_blank))
}

fn unescape(written: &str) -> Result<String, String> {
    let mut chars = written.chars();
    let mut text = String::new();
    // Java's escapes are UTF-16 units: a pair of them may make one character.
    let mut units: Vec<u16> = Vec::new();
    while let Some(c) = chars.next() {
        let plain = match c {
            '\\' => match chars.next() {
                Some('u') => {
                    units.push(unicode_escape(&mut chars)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        text.push_str(&String::from_utf16_lossy(&std::mem::take(&mut units)));
        text.push(plain);
    }
    text.push_str(&String::from_utf16_lossy(&units));
    Ok(text)
}

fn unicode_escape(chars: &mut Chars<'_>) -> Result<u16, String> {
    let digits: String = chars.by_ref().take(4).collect();
    match u16::from_str_radix(&digits, 16) {
        Ok(unit) if digits.len() == 4 => Ok(unit),
        _ => Err(format!("\\u must be followed by four hexadecimal digits, not {digits:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(text: &str) -> (String, String) {
        let mut pairs = parse(text).unwrap();
        assert_eq!(pairs.len(), 1, "{text:?}");
        pairs.remove(0)
    }

    #[test]
    fn keys_end_at_equals_colon_or_space() {
        for text in ["a=b", "a:b", "a b", "a = b", "  a\t:\tb", "a\\\n  =b", "a=b\r\n", "# x\n\n!y\na=b"] {
            assert_eq!(one(text), ("a".to_owned(), "b".to_owned()), "{text:?}");
        }
        assert_eq!(one("a"), ("a".to_owned(), String::new()));
        assert_eq!(one("a==b"), ("a".to_owned(), "=b".to_owned()));
        assert_eq!(one("a b=c"), ("a".to_owned(), "b=c".to_owned()));
    }

    #[test]
    fn escapes_and_continuations_are_undone() {
        assert_eq!(one("a\\ b\\=c=d\\\\"), ("a b=c".to_owned(), "d\\".to_owned()));
        assert_eq!(one("k=one,\\\n   two,\\\n\tthree"), ("k".to_owned(), "one,two,three".to_owned()));
        assert_eq!(one("k=\\u00e4\\ud83d\\ude00\\t."), ("k".to_owned(), "ä😀\t.".to_owned()));
        assert_eq!(one("k=C:\\temp"), ("k".to_owned(), "C:\temp".to_owned()));
        assert_eq!(one("k=v\\"), ("k".to_owned(), "v".to_owned()));
        assert_eq!(
            parse("a=1\nb=\\u12").unwrap_err().to_string(),
            "line 2: \\u must be followed by four hexadecimal digits, not \"12\""
        );
    }

    #[test]
    fn bytes_are_iso_8859_1_as_for_java_unless_they_are_utf_8() {
        let text = "# f\u{fc}r den Laden\r\nnum.partitions=6\r\nbroker.rack=K\u{f6}ln\r\n";
        let meant = parse(text).unwrap();
        let latin: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        assert_eq!(parse_bytes(&latin).unwrap(), (meant.clone(), None));
        let warning = Some(Warning::Encoding(vec!["broker.rack".to_owned()]));
        assert_eq!(parse_bytes(text.as_bytes()).unwrap(), (meant, warning), "not of the comment");
    }

    proptest::proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "[a\\\\=: \t\n\r#!u0-9ä\u{feff}]{0,40}") {
            let _ = parse(&text);
        }

        #[test]
        fn escaped_pairs_round_trip(key in "[a-z.]{1,20}", value in ".{0,40}") {
            let all: String = value.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect();
            for escaped in [all, escape(&value)] {
                assert!(escaped.is_ascii());
                assert_eq!(parse(&format!("{key}={escaped}")).unwrap(), [(key.clone(), value.clone())]);
            }
        }
    }
}
