//! Recognizes compressed input by its first bytes.

use klamm_types::shell_word;

/// A compression format, and the command that decompresses a file to standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compressed {
    pub(crate) name: &'static str,
    pub(crate) command: &'static str,
}

pub(crate) const GZIP: Compressed = Compressed { name: "gzip", command: "zcat" };
pub(crate) const ZSTD: Compressed = Compressed { name: "zstd", command: "zstdcat" };
pub(crate) const ZIP: Compressed = Compressed { name: "zip", command: "unzip -p" };
const SEVEN_ZIP: Compressed = Compressed { name: "7z", command: "7z x -so" };
const BZIP2: Compressed = Compressed { name: "bzip2", command: "bzcat" };
const LZ4: Compressed = Compressed { name: "lz4", command: "lz4cat" };

/// Each is long enough that no text begins with it. `?` stands for any byte, `#` for a digit, `^` for a byte below 32, and `%`
/// for one from 0x50 to 0x5f.
const SIGNATURES: [(&[u8], Compressed); 15] = [
    (b"\x1f\x8b\x08^", GZIP),
    (b"\x28\xb5\x2f\xfd", ZSTD),
    // A skippable frame, such as that with which pzstd begins.
    (b"%*M\x18???^", ZSTD),
    (b"\xfd7zXZ\0", Compressed { name: "xz", command: "xzcat" }),
    (b"]\0\0??\xff\xff\xff\xff\xff\xff\xff\xff", Compressed { name: "lzma", command: "xzcat" }),
    (b"\x04\x22\x4d\x18", LZ4),
    (b"\x02\x21\x4c\x18", LZ4),
    (b"PK\x03\x04", ZIP),
    (b"7z\xbc\xaf\x27\x1c", SEVEN_ZIP),
    // With the header of the first block, or with the end of an empty stream.
    (b"BZh#1AY&SY", BZIP2),
    (b"BZh#\x17rE8P\x90", BZIP2),
    (b"\x1f\x9d\x90", Compressed { name: "compress", command: "zcat" }),
    (b"LZIP\x01", Compressed { name: "lzip", command: "lzip -dc" }),
    (b"\x89LZO\0", Compressed { name: "lzop", command: "lzop -dc" }),
    (b"\xff\x06\0\0sNaPpY", Compressed { name: "snappy", command: "snzip -dc" }),
];

/// Whether the two are equal up to the end of the shorter one.
fn agrees(head: &[u8], signature: &[u8]) -> bool {
    head.iter().zip(signature).all(|(byte, expected)| match expected {
        b'?' => true,
        b'#' => byte.is_ascii_digit(),
        b'^' => *byte < 32,
        b'%' => matches!(byte, 0x50..=0x5f),
        _ => byte == expected,
    })
}

impl Compressed {
    /// For an input that may go on, the answer holds only once [`Self::may_follow`] is false.
    pub(crate) fn of(head: &[u8]) -> Option<Self> {
        // A file that ends here is truncated, and no line of text.
        if matches!(head, b"\x1f\x8b" | b"\x1f\x8b\x08") {
            return Some(GZIP);
        }
        let is_it = |(signature, _): &(&[u8], Self)| head.len() >= signature.len() && agrees(head, signature);
        SIGNATURES.into_iter().find(is_it).map(|(_, format)| format)
    }

    /// Whether `bytes` may begin with gzip or zstd data. It runs for each line, so it takes only the first two bytes.
    #[inline]
    pub(crate) fn may_begin(bytes: &[u8]) -> bool {
        let Some(pair) = bytes.first_chunk() else { return false };
        let pair = u16::from_be_bytes(*pair);
        (pair == 0x1f8b) | (pair == 0x28b5) | (pair & 0xf0ff == 0x502a)
    }

    /// Whether `bytes` begins with a whole signature of gzip or zstd.
    #[inline]
    pub(crate) fn at_line_start(bytes: &[u8]) -> Option<Self> {
        if !Self::may_begin(bytes) {
            return None;
        }
        Self::of(bytes)
    }

    /// The first line in the first `length` of `bytes` that begins with gzip or zstd data, by its offset.
    pub(crate) fn among_lines(bytes: &[u8], length: usize) -> Option<(usize, Self)> {
        let later = memchr::memchr2_iter(b'\n', b'\r', &bytes[..length]).map(|end| end + 1);
        let mut starts = std::iter::once(0).chain(later).filter(|start| *start < length);
        starts.find_map(|start| Some((start, Self::at_line_start(&bytes[start..])?)))
    }

    /// Whether more bytes could complete a signature.
    pub(crate) fn may_follow(head: &[u8]) -> bool {
        SIGNATURES.iter().any(|(signature, _)| head.len() < signature.len() && agrees(head, signature))
    }

    pub(crate) fn is_readable(self) -> bool {
        matches!(self, GZIP | ZSTD)
    }

    /// The pipeline that sends the content of `file`, or of a stream.
    pub(crate) fn pipeline(self, file: Option<&str>) -> String {
        let command = self.command;
        match file {
            Some(file) => format!("{command} {} | klamm produce …", shell_word(file)),
            // An archive has its table of contents at its end.
            None if matches!(self, ZIP | SEVEN_ZIP) => format!("{command} FILE | klamm produce …"),
            None => format!("… | {command} | klamm produce …"),
        }
    }

    /// What is wrong with an input in which a line begins with this format.
    pub(crate) fn among_lines_error(self) -> String {
        format!("{} data follows plain lines, and is split into records without decompression", self.name)
    }

    /// The error for an input that would be split as it is.
    pub(crate) fn split_error(self, input: &str, file: Option<&str>) -> String {
        let remedy =
            if self.is_readable() { "--decompress".to_owned() } else { format!("'{}'", self.pipeline(file)) };
        format!(
            "{input} is compressed with {} but is split into records without decompression; use {remedy} to send \
             its content, -D '' to send it as one record, or --no-decompress if each record is compressed by itself",
            self.name
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_signature_of_gzip_and_zstd_is_found_at_the_start_of_a_line() {
        let skippable = (0x50..=0x5f).map(|first| (vec![first, b'*', b'M', 0x18, b'\n', 0, 0, 0], ZSTD));
        let others = [(b"\x1f\x8b\x08\0".to_vec(), GZIP), (b"\x28\xb5\x2f\xfd".to_vec(), ZSTD)];
        for (signature, format) in skippable.chain(others) {
            let bytes = [b"a", &signature[..], b"\n", &signature].concat();
            assert_eq!(Compressed::among_lines(&bytes, bytes.len()), Some((signature.len() + 2, format)));
        }
    }

    #[test]
    fn a_line_that_only_begins_like_a_signature_is_text_at_once() {
        for line in [
            &b"\n"[..],
            b"(\n",
            b"BZh\n",
            b"BZh9\n",
            b"PK\n",
            b"P*M\x18 text\n",
            b"\x1f\x8b\n",
            b"\x1f\x8b\x08a\n",
        ] {
            assert_eq!((Compressed::of(line), Compressed::may_follow(line)), (None, false), "{line:?}");
        }
    }
}
