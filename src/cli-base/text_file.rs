//! Reads text files that may have a byte-order mark, or be in UTF-16 or a legacy code page.
//!
//! All encoding detection is in this module. Text with a byte-order mark is decoded. Other encodings are not guessed:
//! they are rejected with the command that converts them.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, anyhow};

/// The limit of a file that is read whole. A larger one has data, and was named by mistake.
pub const WHOLE_BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ByteOrderMark {
    Utf8,
    /// As written by Windows.
    Utf16Little,
    Utf16Big,
}

impl ByteOrderMark {
    const ALL: [Self; 3] = [Self::Utf8, Self::Utf16Little, Self::Utf16Big];

    pub fn bytes(self) -> &'static [u8] {
        match self {
            Self::Utf8 => b"\xef\xbb\xbf",
            Self::Utf16Little => b"\xff\xfe",
            Self::Utf16Big => b"\xfe\xff",
        }
    }

    /// The mark at the start of `text`.
    pub fn of(text: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|mark| text.starts_with(mark.bytes()))
    }

    /// Whether `text` is a proper prefix of a mark, so that more input is needed.
    pub fn may_follow(text: &[u8]) -> bool {
        Self::ALL.into_iter().any(|mark| text.len() < mark.bytes().len() && mark.bytes().starts_with(text))
    }
}

/// Detects UTF-16 without a mark by its alternating zero bytes, and returns the name that `iconv` uses for it.
pub fn unmarked_utf16(text: &[u8]) -> Option<&'static str> {
    match text {
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some("UTF-16LE"),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some("UTF-16BE"),
        _ => None,
    }
}

/// Reads and decodes a whole file; `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<String> {
    read_with(path, decode)
}

/// Like [`read`], for a source whose comments may be in a legacy code page. Their other characters are replaced.
pub fn read_source(path: &Path) -> anyhow::Result<String> {
    read_with(path, |bytes| match ByteOrderMark::of(bytes) {
        None | Some(ByteOrderMark::Utf8) => decode(String::from_utf8_lossy(bytes).as_bytes()),
        Some(_) => decode(bytes),
    })
}

fn read_with(path: &Path, decode: fn(&[u8]) -> Result<String, String>) -> anyhow::Result<String> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let bytes = if is_stdin { read_limited(io::stdin()) } else { read_bytes(path) };
    decode(&bytes.with_context(|| name.clone())?).map_err(|why| anyhow!("{name}: {why}"))
}

/// Reads a whole file of at most [`WHOLE_BYTES_MAX`].
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    check_size(file.metadata()?.len())?;
    read_limited(file)
}

fn read_limited(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(WHOLE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    check_size(bytes.len() as u64)?;
    Ok(bytes)
}

fn check_size(len: u64) -> io::Result<()> {
    if len <= WHOLE_BYTES_MAX {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "larger than the limit of {} MiB for a schema, a plan or settings; check that this is the right file",
        WHOLE_BYTES_MAX >> 20
    )))
}

/// Decodes `bytes` and drops the mark. Lone `\r` line endings, which spreadsheets write for classic Mac OS, become
/// `\n`.
///
/// The error names the detected encoding and how to convert it.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = characters(bytes)?;
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

/// Warns about leading or trailing whitespace, which editors do not show. The password is not trimmed.
pub fn password_warning(password: &str) -> Option<&'static str> {
    (password.trim() != password).then_some(
        "the password begins or ends with whitespace, which is part of it; some clients, such as kcat, trim values in \
         their properties files and then fail to authenticate",
    )
}

fn characters(bytes: &[u8]) -> Result<String, String> {
    let mark = ByteOrderMark::of(bytes);
    let text = &bytes[mark.map_or(0, |mark| mark.bytes().len())..];
    match mark.and_then(Utf16Decoder::new) {
        Some(mut decoder) => decoder.decode(text, true).map_err(str::to_owned),
        None => utf8(text),
    }
}

/// Decodes UTF-16 that arrives in pieces.
#[derive(Debug)]
pub struct Utf16Decoder {
    unit: fn([u8; 2]) -> u16,
    /// The start of a character whose end is in the next piece.
    rest: Vec<u8>,
}

impl Utf16Decoder {
    /// `None` for the mark of UTF-8.
    pub fn new(mark: ByteOrderMark) -> Option<Self> {
        let unit: fn([u8; 2]) -> u16 = match mark {
            ByteOrderMark::Utf16Little => u16::from_le_bytes,
            ByteOrderMark::Utf16Big => u16::from_be_bytes,
            ByteOrderMark::Utf8 => return None,
        };
        Some(Self { unit, rest: Vec::new() })
    }

    pub fn decode(&mut self, piece: &[u8], is_last: bool) -> Result<String, &'static str> {
        self.rest.extend_from_slice(piece);
        let mut units: Vec<u16> = self.rest.as_chunks().0.iter().copied().map(self.unit).collect();
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        self.rest.drain(..2 * units.len());
        let text = String::from_utf16(&units).ok().filter(|_| !is_last || self.rest.is_empty());
        text.ok_or("invalid UTF-16 after a UTF-16 byte-order mark; save it as UTF-8")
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
