//! Recognizes compressed input by its first bytes.

/// A compression format, and the command that decompresses it to standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Compressed {
    pub(super) name: &'static str,
    pub(super) command: &'static str,
}

pub(super) const GZIP: Compressed = Compressed { name: "gzip", command: "zcat" };
pub(super) const ZSTD: Compressed = Compressed { name: "zstd", command: "zstdcat" };

/// `?` stands for any byte.
const SIGNATURES: [(&[u8], Compressed); 7] = [
    (b"\x1f\x8b", GZIP),
    (b"\x28\xb5\x2f\xfd", ZSTD),
    // The skippable frame with which pzstd begins.
    (b"\x50\x2a\x4d\x18", ZSTD),
    (b"\xfd7zXZ\0", Compressed { name: "xz", command: "xzcat" }),
    (b"\x04\x22\x4d\x18", Compressed { name: "lz4", command: "lz4cat" }),
    (b"PK\x03\x04", Compressed { name: "zip", command: "unzip -p" }),
    // Text can also begin with "BZh", so this includes the block header.
    (b"BZh?1AY&SY", Compressed { name: "bzip2", command: "bzcat" }),
];

/// Whether the two are equal up to the end of the shorter one.
fn agrees(head: &[u8], signature: &[u8]) -> bool {
    head.iter().zip(signature).all(|(byte, expected)| byte == expected || *expected == b'?')
}

impl Compressed {
    pub(super) fn of(head: &[u8]) -> Option<Self> {
        let is_it = |(signature, _): &(&[u8], Self)| head.len() >= signature.len() && agrees(head, signature);
        SIGNATURES.into_iter().find(is_it).map(|(_, format)| format)
    }

    /// Whether more bytes could complete a signature.
    pub(super) fn may_follow(head: &[u8]) -> bool {
        SIGNATURES.iter().any(|(signature, _)| head.len() < signature.len() && agrees(head, signature))
    }

    /// The warning for an input that is split as it is. `is_decompressed` means that it was compressed twice.
    pub(super) fn warning(self, input: &str, is_decompressed: bool) -> String {
        let Self { name, command } = self;
        let flag = if matches!(self, GZIP | ZSTD) && !is_decompressed { "--decompress or " } else { "" };
        format!(
            "{input} is compressed with {name} but is being split into records without decompression; use {flag}'{command} \
             FILE | klamm produce …' to send its content, or -D '' to send the file as one record"
        )
    }
}
