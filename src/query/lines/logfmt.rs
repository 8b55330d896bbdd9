//! Pairs such as `level=info msg="two words" ms=12`.

use std::collections::HashSet;

use klamm_json::scan;

use super::{Object, quoted, write_bytes, write_value};

/// A pair, or a word by itself.
struct Item<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
    is_quoted: bool,
    is_in_first_line: bool,
}

/// A line fits if it has a pair. A word by itself is true. It may be part of a message without quotes, and further lines may be a
/// stack trace, so neither replaces the value of a pair of the first line.
pub(super) fn parse(line: &[u8], object: &mut Object<'_>) -> Option<()> {
    let mut has_pair = false;
    let mut keys = None;
    for_each_item(line, |Item { key, value, is_quoted, is_in_first_line }| {
        has_pair |= value.is_some();
        let is_written = object.wants(key)
            && match (value, is_in_first_line) {
                (Some(_), true) => true,
                (None, false) => false,
                _ => !keys.get_or_insert_with(|| keys_of_first_line(line)).contains(key),
            };
        match value.unwrap_or(b"true") {
            _ if !is_written => {}
            value if is_quoted => write_escaped(value, object.begin(key)),
            value @ (b"true" | b"false" | b"null") => object.begin(key).extend_from_slice(value),
            value => write_value(Some(value), object.begin(key)),
        }
    })?;
    has_pair.then_some(())
}

fn keys_of_first_line(line: &[u8]) -> HashSet<&[u8]> {
    let mut keys = HashSet::new();
    for_each_item(line, |item| {
        keys.extend((item.is_in_first_line && item.value.is_some()).then_some(item.key));
    });
    keys
}

/// Returns `None` at a quote that is not closed.
#[inline]
fn for_each_item<'a>(line: &'a [u8], mut each: impl FnMut(Item<'a>)) -> Option<()> {
    let mut is_in_first_line = true;
    let mut rest = line.trim_ascii();
    while !rest.is_empty() {
        let (key, after) = split_before(rest, |byte| matches!(byte, b'=' | b' ' | b'\t' | b'\r' | b'\n'));
        let (value, is_quoted, after) = match after {
            [b'=', b'"', ..] => quoted(&after[1..]).map(|(value, after)| (Some(value), true, after))?,
            [b'=', after @ ..] => {
                let (value, after) = split_before(after, |byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
                (Some(value), false, after)
            }
            _ => (None, false, after),
        };
        if !key.is_empty() {
            each(Item { key, value, is_quoted, is_in_first_line });
        }
        rest = after.trim_ascii_start();
        is_in_first_line &= after[..after.len() - rest.len()].iter().all(|byte| *byte != b'\n');
    }
    Some(())
}

#[inline]
fn split_before(text: &[u8], is_end: impl Fn(&u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(is_end).unwrap_or(text.len()))
}

/// The escapes are those of JSON, or of Go. Text with others stays as it is.
fn write_escaped(text: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    [b"\"", text, b"\""].iter().for_each(|part| out.extend_from_slice(part));
    if text.iter().all(|byte| matches!(byte, b' '..=b'~') && *byte != b'\\') {
        return;
    }
    if str::from_utf8(text).is_err() || !scan::is_portable(&out[start..], 0) {
        out.truncate(start);
        write_bytes(unescape_as_go(text).as_deref().unwrap_or(text), out);
    }
}

#[cold]
fn unescape_as_go(mut text: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::with_capacity(text.len());
    while let Some(at) = memchr::memchr(b'\\', text) {
        plain.extend_from_slice(&text[..at]);
        let letter = *text.get(at + 1)?;
        text = &text[at + 2..];
        let mut number = |count: usize| {
            let digits = text.split_off(..count)?;
            digits.iter().try_fold(0, |number, digit| Some(number << 4 | char::from(*digit).to_digit(16)?))
        };
        match letter {
            b'x' => plain.push(u8::try_from(number(2)?).ok()?),
            b'u' | b'U' => {
                let character = char::from_u32(number(if letter == b'u' { 4 } else { 8 })?)?;
                plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            b'"' | b'\\' | b'/' => plain.push(letter),
            _ => plain.push(b"\x07\x08\t\n\x0b\x0c\r"[memchr::memchr(letter, b"abtnvfr")?]),
        }
    }
    plain.extend_from_slice(text);
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::super::tests::json;

    #[test]
    fn pairs_have_the_types_of_their_text() {
        assert_eq!(
            json(
                "logfmt",
                r#"at=info  msg="a \"b\"\n" n=-1.5 id=007 q="7" ok=false flag none= url=/?a=b dir="c:\q""#
            )
            .unwrap(),
            r#"{"at":"info","msg":"a \"b\"\n","n":-1.5,"id":"007","q":"7","ok":false,"flag":true,"none":"","url":"/?a=b","dir":"c:\\q"}"#
        );
        assert_eq!(
            json("logfmt", "level=error msg=cannot set level").unwrap(),
            r#"{"level":"error","msg":"cannot","set":true}"#
        );
        for line in ["", "plain words", "== title ==", r#"msg="open"#] {
            assert_eq!(json("logfmt", line), None, "{line}");
        }
    }

    #[test]
    fn a_tab_separates_pairs_and_the_escapes_of_go_are_read() {
        assert_eq!(json("logfmt", "a=1\tb=2").unwrap(), r#"{"a":1,"b":2}"#);
        assert_eq!(
            json("logfmt", r#"m="\"hi\" \x1b[0m\a\v\n\U0001f642\u00e4\xc3\xb6" short="\x4""#).unwrap(),
            r#"{"m":"\"hi\" \u001b[0m\u0007\u000b\n🙂äö","short":"\\x4"}"#
        );
    }
}
