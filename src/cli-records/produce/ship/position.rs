//! How far a file has been sent, and what identifies it under any name.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// How much of a file's start, and of what precedes its position, identifies it.
pub(super) const WINDOW_BYTES: usize = 1 << 10;

/// What `stat` says. Device numbers are left out, because they can change with a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) inode: u64,
    /// Tells a reused inode apart, if the file system records it.
    pub(super) created_ns: Option<u64>,
    pub(super) modified_ns: i64,
    pub(super) size: u64,
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Self {
            inode: metadata.ino(),
            created_ns: created.and_then(|time| time.as_nanos().try_into().ok()).filter(|time| *time > 0),
            modified_ns: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
            size: metadata.len(),
        }
    }

    pub(super) fn is_same_file(self, other: Self) -> bool {
        self.inode == other.inode && self.created_ns == other.created_ns
    }

    /// Compression keeps no more than this of the time.
    pub(super) fn modified_second(self) -> i64 {
        self.modified_ns.div_euclid(1_000_000_000)
    }

    /// Whether this has the time of `original`, as exactly as the program that compressed it has kept that.
    pub(super) fn has_time_of(self, original: Self) -> bool {
        [original.modified_ns, original.modified_second() * 1_000_000_000].contains(&self.modified_ns)
    }

    pub(super) fn idle_ms(self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.modified_ns / 1_000_000)
    }
}

/// Offsets and hashes are those of the content, after decompression.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The file's name when it was last seen.
    pub(super) name: String,
    pub(super) stamp: Stamp,
    pub(super) sent_bytes: u64,
    pub(super) sent_lines: u64,
    /// The length that the content is known to have had.
    pub(super) known_bytes: u64,
    /// Whether it has been read to its end since it got this stamp.
    pub(super) is_read: bool,
    pub(super) fingerprint: Fingerprint,
    /// The length of a rotated file that the first run has left out. It is part of `sent_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) skipped_bytes: Option<u64>,
    /// Since when the file cannot be found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) missing_since_ms: Option<i64>,
}

impl Position {
    pub(super) fn unsent_bytes(&self) -> u64 {
        self.known_bytes.saturating_sub(self.sent_bytes)
    }

    /// Whether the first run has left the file out, and nothing of it has been sent since.
    pub(super) fn is_skipped(&self) -> bool {
        self.skipped_bytes == Some(self.sent_bytes)
    }

    pub(super) fn has_work(&self) -> bool {
        self.missing_since_ms.is_none() && (!self.is_read || self.unsent_bytes() > 0)
    }

    /// Whether `tail` is what precedes this position.
    pub(super) fn follows(&self, tail: &Tail) -> bool {
        tail.end == self.sent_bytes && XxHash3_64::oneshot(&tail.window) == self.fingerprint.tail
    }

    /// So little content may well occur twice.
    pub(super) fn is_short(&self) -> bool {
        self.fingerprint.head_bytes < WINDOW_BYTES
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    /// The hash of the first line, and that of the first `head_bytes`.
    first_line: u64,
    head: u64,
    head_bytes: usize,
    /// The hash of the window before the position.
    tail: u64,
}

fn first_line(head: &[u8]) -> &[u8] {
    head.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

impl Fingerprint {
    pub(super) fn of(head: &[u8], tail: &[u8]) -> Self {
        Self {
            first_line: XxHash3_64::oneshot(first_line(head)),
            head: XxHash3_64::oneshot(head),
            head_bytes: head.len(),
            tail: XxHash3_64::oneshot(tail),
        }
    }

    pub(super) fn has_head(&self, head: &[u8]) -> bool {
        head.get(..self.head_bytes).is_some_and(|head| XxHash3_64::oneshot(head) == self.head)
    }

    pub(super) fn has_first_line_of(&self, other: &Self) -> bool {
        self.first_line == other.first_line
    }

    /// Like [`Self::has_head`], for content that may be shorter.
    pub(super) fn begins_like(&self, head: &[u8]) -> bool {
        self.has_head(head)
            || (head.len() < self.head_bytes && XxHash3_64::oneshot(first_line(head)) == self.first_line)
    }
}

/// The last bytes that were passed.
#[derive(Debug, Clone, Default)]
pub(super) struct Tail {
    pub(super) window: Vec<u8>,
    /// The offset after them.
    pub(super) end: u64,
}

impl Tail {
    pub(super) fn pass(&mut self, bytes: &[u8]) {
        self.window.extend_from_slice(&bytes[bytes.len().saturating_sub(WINDOW_BYTES)..]);
        self.window.drain(..self.window.len().saturating_sub(WINDOW_BYTES));
        self.end += bytes.len() as u64;
    }
}

/// The stored record of one FILE: the positions in it and in its rotated files, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Family {
    /// The arguments that have named it, as absolute paths.
    pub(super) patterns: Vec<String>,
    pub(super) files: Vec<Position>,
}
