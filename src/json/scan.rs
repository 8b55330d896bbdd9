//! Checks JSON text and finds the members of an object, without building values.
//!
//! It accepts RFC 8259 and nothing else, except that strings are not checked for UTF-8. That grammar allows half a
//! surrogate pair, which JavaScript writes for a string that was cut within an emoji. A parser that builds values or
//! explains errors takes its tokens from [`skip_space`], [`string`], [`number`] and [`literal`].
//!
//! The functions that check one part of a text return what follows it.

/// Whether `json` is one value, with arrays and objects nested at most `depth_max` deep.
pub fn is_valid(json: &[u8], depth_max: usize) -> bool {
    value(skip_space(json), depth_max).is_some_and(|rest| skip_space(rest).is_empty())
}

/// Like [`is_valid`], but refuses half a surrogate pair, as many parsers do. For text that klamm embeds in JSON of its own.
pub fn is_portable(json: &[u8], depth_max: usize) -> bool {
    is_valid(json, depth_max) && (!json.contains(&b'\\') || has_whole_characters(json))
}

fn has_whole_characters(mut json: &[u8]) -> bool {
    while let Some(at) = json.iter().position(|byte| *byte == b'\\') {
        json = match &json[at + 1..] {
            [b'u', digits @ ..] => match character(digits) {
                Some((Some(_), rest)) => rest,
                _ => return false,
            },
            [_, rest @ ..] | rest => rest,
        };
    }
    true
}

/// Calls `each` with the key (between its quotes, still escaped) and the value of each member of an object. Returns
/// `None`, possibly after some calls, if `json` is not an object whose values are nested at most `depth_max` deep.
#[inline]
pub fn members<'a>(json: &'a [u8], depth_max: usize, each: impl FnMut(Key<'a>, &'a [u8])) -> Option<()> {
    let rest = leading_members(skip_space(json), depth_max, each)?;
    skip_space(rest).is_empty().then_some(())
}

/// Like [`members`], for the object that `json` begins with.
#[inline]
pub fn leading_members<'a>(
    json: &'a [u8],
    depth_max: usize,
    each: impl FnMut(Key<'a>, &'a [u8]),
) -> Option<&'a [u8]> {
    object(json.strip_prefix(b"{")?, depth_max, each)
}

/// Like [`members`], for the elements of an array.
pub fn elements<'a>(json: &'a [u8], depth_max: usize, mut each: impl FnMut(&'a [u8])) -> Option<()> {
    read_elements(json, |rest| {
        let after = value(rest, depth_max)?;
        each(&rest[..rest.len() - after.len()]);
        Some(after)
    })
}

/// Like [`elements`], but `read` gets the text from each element on, and checks that element itself.
#[inline]
pub fn read_elements<'a>(json: &'a [u8], read: impl FnMut(&'a [u8]) -> Option<&'a [u8]>) -> Option<()> {
    let rest = array(skip_space(json).strip_prefix(b"[")?, read)?;
    skip_space(rest).is_empty().then_some(())
}

#[derive(Debug, Clone, Copy)]
pub struct Key<'a> {
    pub text: &'a [u8],
    pub has_escapes: bool,
}

/// The position of the first byte that a string must escape; 8 if there is none.
#[inline]
pub fn first_special(bytes: [u8; 8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let word = u64::from_le_bytes(bytes);
    // Subtracting sets the top bit of a smaller byte. A borrow can only mark bytes after the first match.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit));
    let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let found = (below(word, b' ') | equal(b'"') | equal(b'\\')) & !word & (ONES << 7);
    found.trailing_zeros() as usize / 8
}

#[inline]
pub fn skip_space(mut json: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = json {
        json = rest;
    }
    json
}

#[inline]
fn value(json: &[u8], depth_max: usize) -> Option<&[u8]> {
    match json.split_first()? {
        (b'"', rest) => Some(string(rest).ok()?.0),
        (b'0'..=b'9', _) => unsigned_number(json).ok(),
        _ => other_value(json, depth_max),
    }
}

fn other_value(json: &[u8], depth_max: usize) -> Option<&[u8]> {
    match json.split_first()? {
        (b'-', rest) => unsigned_number(rest).ok(),
        (b'{', rest) => object(rest, depth_max.checked_sub(1)?, |_, _| {}),
        (b'[', rest) => {
            let depth_max = depth_max.checked_sub(1)?;
            array(rest, |element| value(element, depth_max))
        }
        _ => Some(literal(json)?.0),
    }
}

/// Also returns the value: a Boolean, or `None` for `null`.
#[inline]
pub fn literal(json: &[u8]) -> Option<(&[u8], Option<bool>)> {
    match json.split_first()? {
        (b't', rest) => Some((rest.strip_prefix(b"rue")?, Some(true))),
        (b'f', rest) => Some((rest.strip_prefix(b"alse")?, Some(false))),
        (b'n', rest) => Some((rest.strip_prefix(b"ull")?, None)),
        _ => None,
    }
}

#[inline]
fn object<'a>(json: &'a [u8], depth_max: usize, mut each: impl FnMut(Key<'a>, &'a [u8])) -> Option<&'a [u8]> {
    let mut rest = skip_space(json);
    if let [b'}', rest @ ..] = rest {
        return Some(rest);
    }
    loop {
        let key = rest.strip_prefix(b"\"")?;
        let (after_key, has_escapes) = string(key).ok()?;
        let member = skip_space(skip_space(after_key).strip_prefix(b":")?);
        rest = value(member, depth_max)?;
        let text = &key[..key.len() - after_key.len() - 1];
        each(Key { text, has_escapes }, &member[..member.len() - rest.len()]);
        match skip_space(rest).split_first()? {
            (b',', next) => rest = skip_space(next),
            (b'}', rest) => return Some(rest),
            _ => return None,
        }
    }
}

fn array<'a>(json: &'a [u8], mut read: impl FnMut(&'a [u8]) -> Option<&'a [u8]>) -> Option<&'a [u8]> {
    let mut rest = skip_space(json);
    if let [b']', rest @ ..] = rest {
        return Some(rest);
    }
    loop {
        match skip_space(read(rest)?).split_first()? {
            (b',', next) => rest = skip_space(next),
            (b']', rest) => return Some(rest),
            _ => return None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StringError {
    Unterminated,
    ControlCharacter,
    InvalidEscape,
}

/// Starts after the opening quote. Also returns whether the string has escapes.
#[inline]
pub fn string(mut json: &[u8]) -> Result<(&[u8], bool), StringError> {
    let mut has_escapes = false;
    loop {
        while let Some(word) = json.first_chunk() {
            let plain = first_special(*word);
            if plain < word.len() {
                json = &json[plain..];
                break;
            }
            json = &json[word.len()..];
        }
        json = match json {
            [b'"', rest @ ..] => return Ok((rest, has_escapes)),
            [] | [b'\\'] => return Err(StringError::Unterminated),
            [b'\\', rest @ ..] => {
                has_escapes = true;
                escape(rest).ok_or(StringError::InvalidEscape)?.1
            }
            [..b' ', ..] => return Err(StringError::ControlCharacter),
            [_, rest @ ..] => rest,
        };
    }
}

/// The text of a value that the scan has accepted. `None` if it is no string, or has half a surrogate pair.
pub fn unescape(json: &[u8]) -> Option<Vec<u8>> {
    unescape_with(json, None)
}

/// Like [`unescape`], but half a surrogate pair becomes U+FFFD.
pub fn unescape_lossy(json: &[u8]) -> Option<Vec<u8>> {
    unescape_with(json, Some(char::REPLACEMENT_CHARACTER))
}

fn unescape_with(json: &[u8], replacement: Option<char>) -> Option<Vec<u8>> {
    let mut rest = json.strip_prefix(b"\"")?;
    let mut text = Vec::with_capacity(json.len());
    loop {
        // JSON in a string has an escape every few bytes, so whole words are copied, and cut afterwards.
        while let Some(word) = rest.first_chunk() {
            let plain = first_special(*word).min(word.len());
            text.extend_from_slice(word);
            text.truncate(text.len() - word.len() + plain);
            rest = &rest[plain..];
            if plain < word.len() {
                break;
            }
        }
        let byte;
        (byte, rest) = match rest {
            [b'"', ..] => return Some(text),
            [b'\\', b'u', after @ ..] => {
                let found;
                (found, rest) = character(after)?;
                text.extend_from_slice(found.or(replacement)?.encode_utf8(&mut [0; 4]).as_bytes());
                continue;
            }
            [b'\\', letter, after @ ..] => (unescaped(*letter), after),
            _ => rest.split_first().map(|(byte, after)| (*byte, after))?,
        };
        text.push(byte);
    }
}

fn unescaped(letter: u8) -> u8 {
    match letter {
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        other => other,
    }
}

/// Starts after the `u` of an escape. There is no character for half a surrogate pair.
fn character(json: &[u8]) -> Option<(Option<char>, &[u8])> {
    let (first, rest) = code_unit(json)?;
    if (0xd800..0xdc00).contains(&first)
        && let Some((second @ 0xdc00..0xe000, rest)) = rest.strip_prefix(b"\\u").and_then(code_unit)
    {
        return Some((char::from_u32(0x1_0000 + ((first - 0xd800) << 10) + second - 0xdc00), rest));
    }
    Some((char::from_u32(first), rest))
}

/// Starts after the backslash. Also returns the UTF-16 code unit that the escape stands for.
#[inline]
pub fn escape(json: &[u8]) -> Option<(u32, &[u8])> {
    if let [letter @ (b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't'), rest @ ..] = json {
        return Some((unescaped(*letter).into(), rest));
    }
    code_unit(json.strip_prefix(b"u")?)
}

fn code_unit(json: &[u8]) -> Option<(u32, &[u8])> {
    let (hex, rest) = json.split_first_chunk::<4>()?;
    let unit = hex.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))?;
    Some((unit, rest))
}

/// A number lacks a digit this many bytes before the end of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingDigit {
    pub remaining: usize,
}

#[inline]
pub fn number(json: &[u8]) -> Result<&[u8], MissingDigit> {
    unsigned_number(json.strip_prefix(b"-").unwrap_or(json))
}

#[inline]
fn unsigned_number(json: &[u8]) -> Result<&[u8], MissingDigit> {
    let mut rest = json.strip_prefix(b"0").map_or_else(|| digits(json), Ok)?;
    if let [b'.', fraction @ ..] = rest {
        rest = digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => digits(exponent),
        _ => Ok(rest),
    }
}

#[inline]
fn digits(json: &[u8]) -> Result<&[u8], MissingDigit> {
    match leading_digits(json) {
        0 => Err(MissingDigit { remaining: json.len() }),
        count => Ok(&json[count..]),
    }
}

#[inline]
pub(crate) fn leading_digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_special_byte_is_found_whatever_surrounds_it() {
        let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\');
        for (filler, byte) in (0..=u8::MAX).flat_map(|filler| (0..=u8::MAX).map(move |byte| (filler, byte))) {
            for at in [0, 3, 7] {
                let mut word = [filler; 8];
                word[at] = byte;
                assert_eq!(first_special(word), word.iter().position(is_special).unwrap_or(8), "{word:?}");
            }
        }
    }

    #[test]
    fn half_a_surrogate_pair_is_valid_and_has_no_exact_text() {
        for (json, text) in [
            (r#""ok \ud83d""#, "ok \u{fffd}"),
            (r#""\ude42\ud83d\u0041""#, "\u{fffd}\u{fffd}A"),
            (r#""\ud83d\ud83d\ude42\n""#, "\u{fffd}🙂\n"),
        ] {
            let json = json.as_bytes();
            assert!(is_valid(json, 0) && !is_portable(json, 0), "{text}");
            assert_eq!(unescape(json), None, "{text}");
            assert_eq!(unescape_lossy(json), Some(text.into()));
        }
        assert!(is_portable(br#"["\\ud83d", "\ud83d\ude42"]"#, 1));
    }

    #[test]
    fn members_are_found_with_their_text() {
        let mut found = Vec::new();
        let json = br#" { "a" : [1, {"b":"}"}] ,"c\n":-1.50e+3}"#;
        assert_eq!(members(json, 2, |key, value| found.push((key.text, key.has_escapes, value))), Some(()));
        assert_eq!(found, [(&b"a"[..], false, &br#"[1, {"b":"}"}]"#[..]), (br"c\n", true, b"-1.50e+3")]);
        assert_eq!(members(json, 1, |_, _| {}), None);
    }
}
