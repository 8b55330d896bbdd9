//! Tells from the first bytes of an input that it has no lines: UTF-16, tar archives, binary files and indented JSON.
//!
//! These heuristics apply only to input that is read as lines of text. With other delimiters, any bytes are valid.

use encoding_rs::{Encoding, UTF_8};
use klamm_cli_base::format::input::Splitter;
use klamm_cli_base::output::Severity;
use klamm_cli_base::text_file::UTF8_MARK;
use klamm_types::shell_word;

use super::parser::Syntax;
use super::signatures::Compressed;

/// The number of leading bytes that are examined.
pub(crate) const HEAD_BYTES: usize = 8 << 10;
const TAR_MAGIC_AT: usize = 257;
const TAR_MAGIC: &[u8] = b"ustar";
/// The first bytes of common formats that have no lines.
const FORMATS: [(&[u8], &str); 7] = [
    (b"%PDF-", "PDF"),
    (b"\x89PNG\r\n\x1a", "PNG"),
    (b"\xff\xd8\xff", "JPEG"),
    (b"\x7fELF", "ELF"),
    (b"PAR1\x15", "Parquet"),
    (b"Obj\x01", "Avro"),
    (b"SQLite format 3\0", "SQLite"),
];

fn is_tar(head: &[u8]) -> bool {
    head.get(TAR_MAGIC_AT..).is_some_and(|rest| rest.starts_with(TAR_MAGIC))
        && head[..TAR_MAGIC_AT].contains(&0)
}

/// Whether more bytes could show a tar archive. `head` then has no complete line, so waiting holds nothing back.
pub(crate) fn may_become_tar(head: &[u8]) -> bool {
    head.len() < TAR_MAGIC_AT + TAR_MAGIC.len() && memchr::memchr2(b'\n', b'\r', head).is_none()
}

/// Rejects a tar archive, whose headers would be sent with its lines. `head` is the start of the content of `file`, or of a
/// stream that has this `compression`.
pub(crate) fn reject_tar(
    name: &str,
    head: &[u8],
    file: Option<&str>,
    compression: Option<Compressed>,
) -> anyhow::Result<()> {
    if !is_tar(head) {
        return Ok(());
    }
    // tar recognizes the compression only of a file.
    let unpack = match (file, compression) {
        (Some(file), _) => format!("tar -xOf {}", shell_word(file)),
        (None, Some(format)) => format!("… | {} | tar -xOf -", format.command),
        (None, None) => "… | tar -xOf -".to_owned(),
    };
    anyhow::bail!(
        "{name} is a tar archive and was not sent; if its files have not been sent before, unpack it and name them, or \
         if none of them is compressed, use: {unpack} | klamm produce …"
    )
}

pub(crate) fn has_utf16_mark(head: &[u8]) -> bool {
    Encoding::for_bom(head).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Whether more bytes could complete a byte-order mark.
pub(crate) fn may_become_mark(head: &[u8]) -> bool {
    matches!(head, [] | [0xef | 0xfe | 0xff] | [0xef, 0xbb])
}

/// Rejects UTF-16 input, of which every line would be garbled. `head` is the start of the input.
pub(crate) fn reject_utf16(name: &str, head: &[u8]) -> anyhow::Result<()> {
    let (verb, encoding) = match head {
        _ if has_utf16_mark(head) => ("is", "UTF-16"),
        [1..=0x7f, 0, 1..=0x7f, 0, ..] if has_wide_line_ends(head) => ("looks like", "UTF-16LE"),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] if has_wide_line_ends(head) => ("looks like", "UTF-16BE"),
        _ => return Ok(()),
    };
    anyhow::bail!(
        "{name} {verb} {encoding} and was not sent: convert it with 'iconv -f {encoding} -t UTF-8', or use -D '' to \
         send the file unchanged as one record"
    )
}

/// False if lines end in a single-byte newline, which rules out UTF-16.
fn has_wide_line_ends(head: &[u8]) -> bool {
    let newline: &[u8] = if head.starts_with(&[0]) { b"\0\n" } else { b"\n\0" };
    !head.contains(&b'\n') || head.chunks(2).any(|unit| unit == newline)
}

/// What to say of an input that does not seem to be lines. It is misread only if that is evident, and no flag has asked for these
/// bytes: a line may be binary.
pub(crate) fn examine_lines(name: &str, head: &[u8], syntax: &Syntax) -> Option<(Severity, String)> {
    let is_default = syntax.expects_plain_lines && !matches!(syntax.splitter, Splitter::Format(_));
    let severity = if is_default { Severity::Failure } else { Severity::Warning };
    if let Some((_, format)) = FORMATS.iter().find(|(magic, _)| head.starts_with(magic)) {
        let why = format!(
            "{name} is a binary file ({format}), which has no lines; use -D '' to send it as one record"
        );
        return Some((severity, why));
    }
    // Compressed data after the lines has a message of its own.
    let head = &head[..Compressed::among_lines(head, head.len()).map_or(head.len(), |(at, _)| at)];
    if let Some(warning) = not_text(name, head) {
        return Some((Severity::Warning, warning));
    }
    let ends_in_newline = syntax.terminator()?.ends_with(b"\n");
    if ends_in_newline { Some((severity, returns_only(name, head)?)) } else { None }
}

/// The error for an input that begins with a JSON object or array of several lines.
pub(crate) fn indented_json(name: &str, head: &[u8]) -> Option<String> {
    let head = head.strip_prefix(UTF8_MARK).unwrap_or(head);
    let mut lines = head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
    let remedy = match (lines.next()?, lines.next()?) {
        (b"{", [b'"', rest @ ..]) if rest.contains(&b':') => "'jq -c .' puts each object on one line",
        (b"[" | b"[{", [b'{' | b'[' | b'"' | b'-' | b'0'..=b'9', ..]) => "'--json-array' sends its elements",
        _ => return None,
    };
    Some(format!(
        "{name} is JSON of several lines, but each line is taken as a record; {remedy}, and -D '' sends the whole input as \
         one record"
    ))
}

/// A warning for input that is clearly not text.
fn not_text(name: &str, head: &[u8]) -> Option<String> {
    if is_tar(head) {
        return Some(format!(
            "{name} is a tar archive, whose headers are being sent with its lines; use 'tar -xOf FILE | klamm produce …'"
        ));
    }
    let is_control = |byte: &&u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
    let is_garbled =
        std::str::from_utf8(head).is_err() && head.iter().filter(is_control).count() > head.len() / 20;
    (head.contains(&0) || is_garbled).then(|| {
        format!(
            "{name} looks binary but is being split into lines; use -D '' to send the file as one record, or -D \
             '\\0' to split it at NUL bytes; if it is UTF-16, 'iconv -f UTF-16LE -t UTF-8' converts it"
        )
    })
}

/// The message for text whose lines end in `\r` only, as in spreadsheet exports for the classic Mac OS.
fn returns_only(name: &str, head: &[u8]) -> Option<String> {
    let has_lines = head.trim_ascii().contains(&b'\r') && !head.contains(&b'\n');
    has_lines.then(|| {
        format!(
            "the lines of {name} end in \\r alone, so they would be one record; use -D '\\r', or convert them with \
             \"tr '\\r' '\\n'\""
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tar_archive_is_named_with_its_command() {
        let head = [&[0; TAR_MAGIC_AT][..], b"ustar  "].concat();
        assert!(not_text("in", &head).unwrap().contains("tar -xOf"));
    }

    #[test]
    fn lines_that_merely_begin_like_utf16_are_not_rejected() {
        for wide in [&b"\xff\xfea\0"[..], b"a\0b\0\n\0", b"\0a\0b\0\n", b"a\0b\0"] {
            assert!(reject_utf16("in", wide).is_err(), "{wide:?}");
        }
        for narrow in [&b"a\0b\0\n"[..], b"a\0b\0c\nd\0e\0f\n", b"\0a\0b\n", b"text\n", b""] {
            assert!(reject_utf16("in", narrow).is_ok(), "{narrow:?}");
        }
    }

    #[test]
    fn text_in_any_code_page_and_with_colours_is_text() {
        for text in [&b"BZh is a name\n"[..], b"K\xf6ln\r\n", b"\x1b[1ma\x1b[0m\n", b"a\x01b\x01c\n", b""] {
            assert_eq!(not_text("in", text), None, "{text:?}");
        }
    }
}
