//! Reads text files: UTF-8, or UTF-16 with a byte-order mark. Other encodings are not guessed.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, anyhow};
use encoding_rs::{Encoding, UTF_8};

/// The limit of a file that is read whole. A larger one has data, and was named by mistake.
pub const WHOLE_BYTES_MAX: u64 = 128 << 20;
pub const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();
/// What is said of text that cannot be decoded.
pub const NOT_UTF8: &str = "is not UTF-8; if the file is in Windows-1252 or UTF-16, 'iconv -f WINDOWS-1252 -t UTF-8' or \
    'iconv -f UTF-16LE -t UTF-8' converts it";

/// Whether `bytes` cannot be in a code page such as ISO 8859-1: they have a byte-order mark, or a zero as UTF-16 does.
pub fn needs_decoding(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some() || bytes.contains(&0)
}

/// Reads and decodes a whole file; `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<String> {
    read_with(path, decode)
}

/// Like [`read`], for a source whose comments may be in a legacy code page. Their other characters are replaced.
pub fn read_source(path: &Path) -> anyhow::Result<String> {
    read_with(path, |bytes| decode(UTF_8.decode(bytes).0.as_bytes()))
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
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_invalid) = UTF_8.decode(bytes);
    if is_invalid || text.contains('\0') {
        let before = text.split(['\0', char::REPLACEMENT_CHARACTER]).next().unwrap_or_default();
        return Err(format!("line {} {NOT_UTF8}", 1 + before.matches('\n').count()));
    }
    Ok(if text.contains('\n') { text.into_owned() } else { text.replace('\r', "\n") })
}

/// Warns about leading or trailing whitespace, which editors do not show. The password is not trimmed.
pub fn password_warning(password: &str) -> Option<&'static str> {
    (password.trim() != password).then_some(
        "the password begins or ends with whitespace, which is part of it; some clients, such as kcat, trim values in \
         their properties files and then fail to authenticate",
    )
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
    fn other_encodings_are_rejected_with_line_and_remedy() {
        for (bytes, line) in [
            (&b"a\nb\nK\xf6ln"[..], 3),
            (b"a\0b\0", 1),
            (b"\0a\0b", 1),
            (b"\xff\xfea\0\n\0b", 2),
            (b"\xff\xfe\x00\xd8", 1),
            (b"\xff\xfe\0\0a\0\0\0", 1),
        ] {
            assert_eq!(decode(bytes), Err(format!("line {line} {NOT_UTF8}")), "{bytes:x?}");
        }
    }
}
