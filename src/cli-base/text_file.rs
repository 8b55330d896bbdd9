//! Text as people save it: with a byte-order mark, in UTF-16, in an older code page.
//!
//! What the first bytes say about the rest is looked at here alone. What a text marks is decoded; what it does not mark
//! is not guessed, but refused with the command that mends it.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, anyhow};

/// A byte-order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ByteOrderMark {
    /// Before UTF-8, where it says nothing about any order.
    Utf8,
    /// Before UTF-16, low bytes first, as Windows writes it.
    Utf16Little,
    /// Before UTF-16, high bytes first.
    Utf16Big,
}

impl ByteOrderMark {
    const ALL: [Self; 3] = [Self::Utf8, Self::Utf16Little, Self::Utf16Big];

    /// The mark's own bytes.
    #[must_use]
    pub fn bytes(self) -> &'static [u8] {
        match self {
            Self::Utf8 => b"\xef\xbb\xbf",
            Self::Utf16Little => b"\xff\xfe",
            Self::Utf16Big => b"\xfe\xff",
        }
    }

    /// The mark at the front of `text`.
    #[must_use]
    pub fn of(text: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|mark| text.starts_with(mark.bytes()))
    }

    /// Whether `text` is shorter than a mark that it may begin with.
    #[must_use]
    pub fn may_follow(text: &[u8]) -> bool {
        Self::ALL.into_iter().any(|mark| text.len() < mark.bytes().len() && mark.bytes().starts_with(text))
    }
}

/// What `iconv` calls the UTF-16 that `text` seems to be in without a mark: every other byte of its beginning is zero.
#[must_use]
pub fn unmarked_utf16(text: &[u8]) -> Option<&'static str> {
    match text {
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some("UTF-16LE"),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some("UTF-16BE"),
        _ => None,
    }
}

/// The text of a whole file; `-` is standard input.
///
/// # Errors
/// A file that cannot be read, or that is no text.
pub fn read(path: &Path) -> anyhow::Result<String> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let mut bytes = Vec::new();
    let outcome = match is_stdin {
        true => std::io::stdin().read_to_end(&mut bytes).map(drop),
        false => std::fs::read(path).map(|read| bytes = read),
    };
    outcome.with_context(|| name.clone())?;
    decode(&bytes).map_err(|why| anyhow!("{name}: {why}"))
}

/// The text that `bytes` are, without its mark; lines that end in `\r` alone, as spreadsheets save them for a Macintosh,
/// end in `\n`.
///
/// # Errors
/// What they are instead, and what makes text of them.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = characters(bytes)?;
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

/// A warning for a password with a blank at either end, which an editor does not show. The password is taken as it is.
#[must_use]
pub fn password_warning(password: &str) -> Option<&'static str> {
    (password.trim() != password).then_some(
        "the password begins or ends with whitespace, which is part of it; some clients, such as kcat, trim values in \
         their properties files and then fail to authenticate",
    )
}

fn characters(bytes: &[u8]) -> Result<String, String> {
    let mark = ByteOrderMark::of(bytes);
    let text = &bytes[mark.map_or(0, |mark| mark.bytes().len())..];
    let unit: fn([u8; 2]) -> u16 = match mark {
        Some(ByteOrderMark::Utf16Little) => u16::from_le_bytes,
        Some(ByteOrderMark::Utf16Big) => u16::from_be_bytes,
        Some(ByteOrderMark::Utf8) | None => return utf8(text),
    };
    let (pairs, rest) = text.as_chunks();
    let decoded: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    match decoded {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err("invalid UTF-16 after a UTF-16 byte-order mark; save it as UTF-8".to_owned()),
    }
}

fn utf8(text: &[u8]) -> Result<String, String> {
    if let Some(encoding) = unmarked_utf16(text) {
        return Err(format!(
            "the encoding is {encoding}; 'iconv -f {encoding} -t UTF-8' converts it to UTF-8"
        ));
    }
    match std::str::from_utf8(text) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let line = 1 + text[..error.valid_up_to()].iter().filter(|&&byte| byte == b'\n').count();
            Err(format!(
                "line {line} is not UTF-8; if the file was saved on Windows, 'iconv -f WINDOWS-1252 -t UTF-8' converts it"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marked_text_reads_as_the_same_text_without_a_mark() {
        let text = "{\"a\":\"ä😀\"}\r\n";
        let utf16 = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            [mark, text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>().as_slice()].concat()
        };
        for saved in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            utf16(b"\xff\xfe", u16::to_le_bytes),
            utf16(b"\xfe\xff", u16::to_be_bytes),
        ] {
            assert_eq!(decode(&saved).as_deref(), Ok(text), "{saved:x?}");
        }
        assert_eq!(decode(b"a\rb\r").as_deref(), Ok("a\nb\n"));
    }

    #[test]
    fn unmarked_encodings_are_rejected_with_line_and_remedy() {
        for (bytes, named) in [
            (&b"a\nb\nK\xf6ln"[..], ["line 3", "WINDOWS-1252"]),
            (b"a\0b\0", ["UTF-16LE", "iconv"]),
            (b"\0a\0b", ["UTF-16BE", "iconv"]),
            (b"\xff\xfea\0b", ["UTF-16", "save it as UTF-8"]),
            (b"\xff\xfe\x00\xd8", ["UTF-16", "save it as UTF-8"]),
        ] {
            let error = decode(bytes).unwrap_err();
            assert!(named.iter().all(|named| error.contains(named)), "{error}");
        }
    }

    #[test]
    fn a_partial_byte_order_mark_needs_more_input() {
        assert!(
            ByteOrderMark::may_follow(b"")
                && ByteOrderMark::may_follow(b"\xef\xbb")
                && ByteOrderMark::may_follow(b"\xff")
        );
        assert!(!ByteOrderMark::may_follow(b"a") && !ByteOrderMark::may_follow(b"\xef\xbb\xbf"));
    }
}
