//! How far a file has been sent, and what identifies it under any name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use klamm_cli_base::zones::LogZone;
use klamm_client::shipping::Evidence;
use klamm_types::random;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::write::line_time::{LineTime, Waited};
use crate::write::parser::Layout;

/// How much of a file's start, and of what precedes its position, identifies it.
pub(super) const WINDOW_BYTES: usize = 1 << 10;
const SECOND_NS: i64 = 1_000_000_000;
/// Ends the name of a deleted file whose first position has gone to a copy.
const DELETED: &str = " (deleted)";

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
            modified_ns: metadata.mtime().saturating_mul(SECOND_NS).saturating_add(metadata.mtime_nsec()),
            size: metadata.len(),
        }
    }

    pub(super) fn is_same_file(self, other: Self) -> bool {
        self.inode == other.inode && self.created_ns == other.created_ns
    }

    /// The modification times that a copy can have if the program that made it has kept the time. Some keep only seconds.
    pub(super) fn kept_times(self) -> [i64; 2] {
        [self.modified_ns, self.modified_ns.div_euclid(SECOND_NS) * SECOND_NS]
    }

    pub(super) fn has_time_of(self, original: Self) -> bool {
        original.kept_times().contains(&self.modified_ns)
    }

    /// Whether it was last written before `other` was created.
    pub(super) fn precedes(self, other: Self) -> bool {
        other.created_ns.is_some_and(|created_ns| i128::from(self.modified_ns) < created_ns.into())
    }

    /// Whether it is a finished copy that has been given the time of its original.
    pub(super) fn has_kept_time(self) -> bool {
        self.precedes(self)
    }

    /// Whether it was certainly not written after `other`, although its time may lack the fraction of a second.
    pub(super) fn is_no_later_than(self, other: Self) -> bool {
        let fraction_ns = if self.modified_ns % SECOND_NS == 0 { SECOND_NS - 1 } else { 0 };
        self.modified_ns.saturating_add(fraction_ns) <= other.modified_ns
    }

    /// Whether it was created or last written no later than that.
    pub(super) fn has_existed_at(self, time_ns: i64) -> bool {
        self.modified_ns <= time_ns || self.created_ns.is_some_and(|it| i128::from(it) <= time_ns.into())
    }

    pub(super) fn idle_ms(self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.modified_ns / 1_000_000)
    }
}

/// Offsets and hashes are those of the content, after decompression.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// Stays the same through rotation and compression.
    #[serde(default = "random::seed")]
    pub(super) id: u64,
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
    /// What `--offset end` has passed over. It is part of `sent_bytes` and `sent_lines`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) start: Option<Start>,
    /// Since when the file cannot be found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) missing_since_ms: Option<i64>,
    /// Whether the file was last seen in a folder that no argument names.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_archived: bool,
    /// When the file had changed last as the first of its unsent bytes were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) waiting_since_ms: Option<i64>,
    /// Whether the file has been seen under the name of its FILE, so that it is known to be a rotated one.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) was_current: bool,
    /// Whether the file has been seen growing although it is compressed, or only has the name of a rotated file.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_live: bool,
    /// Whether the file is a compressed copy, perhaps unfinished, whose lines are sent from its original.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_copy: bool,
    /// Whether the content is one line, which may be the header of a table.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_only_header: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) csv: Option<Layout>,
    /// The last time that a line had, for a next one that has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) line_time_ms: Option<i64>,
    /// The wait for input between that line and the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) waited_ms: Option<i64>,
    /// Whether its unsent lines were all added after it had been read to its end.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_appended: bool,
    /// That of its log's times. `None` until the look that has found the file is complete.
    #[serde(default = "unstored_zone", skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<LogZone>,
    /// It is stored beside the position, where a restore finds it.
    #[serde(skip)]
    pub(super) evidence: Evidence,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) bytes: u64,
    pub(super) lines: u64,
}

/// For a position that has passed lines, none of which became a record. A copy takes one that has lines and no evidence at all for
/// one of version 0.2.0, whose records may be anywhere in the topic.
pub(super) fn evidence_of_no_records() -> Evidence {
    Evidence { topic_id: Some(String::new()), marks: BTreeMap::new() }
}

#[expect(clippy::unnecessary_wraps, reason = "the default of an optional field")]
fn unstored_zone() -> Option<LogZone> {
    Some(LogZone::UNSTORED)
}

fn is_false(flag: &bool) -> bool {
    !flag
}

impl Position {
    /// A second position in its deleted file, at the end of what that has in `common` with the copy that has taken this one.
    pub(super) fn beside_copy(&self, common: Option<&Self>) -> Self {
        let Self { sent_bytes, fingerprint, .. } = *common.unwrap_or(self);
        Self {
            id: random::seed(),
            name: format!("{}{DELETED}", self.name),
            sent_bytes,
            known_bytes: sent_bytes,
            fingerprint,
            is_read: false,
            waiting_since_ms: None,
            ..self.clone()
        }
    }

    pub(super) fn line_time(&self) -> Option<LineTime> {
        Some(LineTime {
            waited: Waited::of_ms(self.waited_ms.unwrap_or(0)),
            ..LineTime::at(self.line_time_ms?)
        })
    }

    /// Until a line has been sent, the time of the file before it applies.
    pub(super) fn set_line_time(&mut self, time: LineTime) {
        self.line_time_ms = time.last_ms.filter(|_| self.sent_bytes > 0);
        self.waited_ms = Some(time.waited.ms()).filter(|ms| *ms > 0 && self.line_time_ms.is_some());
    }

    pub(super) fn is_beside_copy(&self) -> bool {
        self.name.ends_with(DELETED)
    }

    pub(super) fn unsent_bytes(&self) -> u64 {
        if self.is_only_header { 0 } else { self.known_bytes.saturating_sub(self.sent_bytes) }
    }

    /// Whether the first run has left the file out, and nothing of it has been sent since.
    pub(super) fn is_skipped(&self) -> bool {
        self.skipped_bytes == Some(self.sent_bytes)
    }

    /// Whether records have been sent of it, and not only passed over. Not every delimiter ends a line.
    pub(super) fn has_sent(&self) -> bool {
        self.sent_lines > 0 || !self.evidence.is_empty()
    }

    /// Whether the file was empty. Such a position only shows where the file has gone.
    pub(super) fn is_empty(&self) -> bool {
        self.known_bytes == 0 && self.fingerprint.head_bytes == 0 && self.stamp.size == 0
    }

    /// Whether `head` begins with what identifies the file.
    pub(super) fn has_head(&self, head: &[u8]) -> bool {
        // Version 0.2.0 took the zeros after the text of a preallocated file for content, and stored no evidence.
        let with_zeros = |length: usize| {
            let mut padded = head[..length].to_vec();
            padded.resize(WINDOW_BYTES, 0);
            self.fingerprint.has_head(&padded)
        };
        let sent = usize::try_from(self.sent_bytes).unwrap_or(usize::MAX);
        let mut lengths = sent..self.fingerprint.head_bytes.min(head.len() + 1);
        self.fingerprint.has_head(head) || (self.evidence.is_empty() && lengths.any(with_zeros))
    }

    /// Whether `tail` is what precedes this position.
    pub(super) fn follows(&self, tail: &Tail) -> bool {
        tail.end == self.sent_bytes && self.fingerprint.has_tail(tail)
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

    fn has_head(&self, head: &[u8]) -> bool {
        head.get(..self.head_bytes).is_some_and(|head| XxHash3_64::oneshot(head) == self.head)
    }

    pub(super) fn has_tail(&self, tail: &Tail) -> bool {
        XxHash3_64::oneshot(&tail.window) == self.tail
    }

    /// Equal for two files that have the same first kibibyte, or the same shorter content.
    pub(super) fn head_hash(&self) -> u64 {
        self.head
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

/// One FILE, with the positions in it and in its rotated files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Family {
    /// The arguments that have named it, as absolute paths.
    pub(super) patterns: BTreeSet<String>,
    /// The paths that have led to it through links.
    pub(super) links: BTreeSet<PathBuf>,
    /// By their ids.
    pub(super) positions: BTreeMap<u64, Position>,
}

impl Family {
    /// A look gives all positions of a log the same zone.
    pub(super) fn zone(&self) -> Option<&LogZone> {
        self.positions.values().find_map(|position| position.zone.as_ref())
    }

    /// Reads the following lines in the zone of this log.
    pub(super) fn enter_zone(&self) {
        LogZone::continued(self.zone()).enter();
    }
}

/// Whether the file had the name of its FILE at the last look.
pub(super) fn is_current(position: &Position, root: &Path) -> bool {
    root.file_name().is_some_and(|name| *name == *position.name)
}
