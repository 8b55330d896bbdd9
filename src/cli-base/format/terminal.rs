//! Escapes record data for display on a terminal.
//!
//! This applies to all control characters except tab and newline (C0, DEL and C1), to those that change the direction of
//! text, and to all bytes that are not UTF-8.
//! Pipes, files and `--raw` get the exact bytes, so callers check
//! [`Output::is_terminal`](crate::output::Output::is_terminal) first.

use std::borrow::Cow;
use std::io::Write as _;

use klamm_observe::acts;

/// Writes a carriage return as `\r` and other unsafe bytes as `\xNN`, the escapes that delimiters and format strings
/// accept.
pub fn escape_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    escape(bytes, is_escaped, write_control)
}

/// Like [`escape_text`], and writes a line break as `\n` and a tab as `\t`.
pub fn escape_line(bytes: &[u8]) -> Cow<'_, [u8]> {
    escape(bytes, acts, write_control)
}

fn write_control(control: char, out: &mut Vec<u8>) {
    match control {
        '\n' => out.extend_from_slice(b"\\n"),
        '\r' => out.extend_from_slice(b"\\r"),
        '\t' => out.extend_from_slice(b"\\t"),
        _ => write_hex(control.encode_utf8(&mut [0; 4]).as_bytes(), out),
    }
}

/// Escapes compact JSON without changing its value. JSON allows most of them in strings; they become `\uNNNN`.
pub fn escape_json(json: &[u8]) -> Cow<'_, [u8]> {
    escape(json, is_escaped, |control, out| {
        // Writing to memory cannot fail.
        let _ = write!(out, "\\u{:04x}", u32::from(control));
    })
}

/// Applies [`escape_text`] or [`escape_json`] to `buffer[start..]`.
pub fn escape_from(buffer: &mut Vec<u8>, start: usize, escape: fn(&[u8]) -> Cow<'_, [u8]>) {
    if let Cow::Owned(escaped) = escape(&buffer[start..]) {
        buffer.truncate(start);
        buffer.extend_from_slice(&escaped);
    }
}

/// Whether more than a quarter of the bytes are not text. Colored lines have fewer.
pub fn is_binary(bytes: &[u8]) -> bool {
    let is_foreign = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
    // Words without control characters are text in some encoding, also after the zeros that a crash leaves in a log file.
    let text = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    if text.contains(&b' ') && !text.iter().any(is_foreign) {
        return false;
    }
    let invalid: usize = bytes.utf8_chunks().map(|chunk| chunk.invalid().len()).sum();
    invalid + bytes.iter().copied().filter(is_foreign).count() > bytes.len() / 4
}

fn is_escaped(character: char) -> bool {
    acts(character) && !matches!(character, '\t' | '\n')
}

/// Without an early return, the compiler tests many bytes at once.
#[inline]
pub fn is_printable_ascii(bytes: &[u8]) -> bool {
    bytes.iter().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'))
}

/// Whether it has the first byte of a character that [`acts`]. Most scripts have none.
fn may_act(bytes: &[u8]) -> bool {
    bytes.iter().fold(false, |may, byte| may | matches!(byte, ..b' ' | 0x7f | 0xc2 | 0xd8 | 0xe2))
}

fn escape(
    bytes: &[u8],
    is_escaped: fn(char) -> bool,
    write_control: fn(char, &mut Vec<u8>),
) -> Cow<'_, [u8]> {
    let is_escaped = |character| !matches!(character, ' '..='~') && is_escaped(character);
    let is_harmless = |text: &str| !may_act(bytes) || !text.contains(is_escaped);
    if is_printable_ascii(bytes) || str::from_utf8(bytes).is_ok_and(is_harmless) {
        return Cow::Borrowed(bytes);
    }
    let mut out = Vec::with_capacity(bytes.len() + 16);
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if is_escaped(character) {
                write_control(character, &mut out);
            } else {
                out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        write_hex(chunk.invalid(), &mut out);
    }
    Cow::Owned(out)
}

fn write_hex(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        let _ = write!(out, "\\x{byte:02x}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_in_another_encoding_or_after_zeros_are_not_binary() {
        assert!(!is_binary(b"db \xce\xf8\xe8\xe1\xea\xe0") && !is_binary(b"\0\0\0\0 a line"));
        assert!(is_binary(b"\0\0\0\0") && is_binary(b"\xff\xff") && is_binary(b"\x01 \xff\x02"));
    }

    #[test]
    fn control_characters_and_stray_bytes_are_escaped_and_text_stays() {
        let cases: [(&[u8], &str); 6] = [
            ("plain\ttext ä 漢字 👩‍💻 \\n\n".as_bytes(), "plain\ttext ä 漢字 👩‍💻 \\n\n"),
            (b"a\x1b]0;x\x07b\x1b[31m", "a\\x1b]0;x\\x07b\\x1b[31m"),
            (b"a\rb\0\x7f", "a\\rb\\x00\\x7f"),
            ("\u{9b}31m".as_bytes(), "\\xc2\\x9b31m"),
            (b"\x9b31m\xff", "\\x9b31m\\xff"),
            (b"cut \xe6\xbc", "cut \\xe6\\xbc"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(escape_text(bytes), expected.as_bytes(), "{expected}");
        }
    }

    #[test]
    fn every_character_that_acts_is_noticed_by_its_bytes() {
        for character in (char::MIN..=char::MAX).filter(|character| acts(*character)) {
            assert!(may_act(character.to_string().as_bytes()), "{character:?}");
        }
    }

    #[test]
    fn json_keeps_its_value() {
        let text = "a\x1b\x7f\u{9b}\u{202e}ä";
        let json = serde_json::to_vec(text).unwrap();
        assert_eq!(escape_json(&json), "\"a\\u001b\\u007f\\u009b\\u202eä\"".as_bytes());
        assert_eq!(serde_json::from_slice::<String>(&escape_json(&json)).unwrap(), text);
    }
}
