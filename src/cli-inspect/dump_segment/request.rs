//! The view and the range that the command line asks for. They do not change during the dump.

use crate::dump_segment::offsets::OffsetFlag;
use crate::dump_segment::range::Range;

#[derive(Default)]
pub(super) struct Request {
    pub(super) view: View,
    /// Whether the records in the batches are shown.
    pub(super) shows_records: bool,
    /// Replaces the printing of index entries.
    pub(super) index_check: Option<IndexCheck>,
    /// `--from`, `--to`, `--since` and `--until`.
    pub(super) range: Range,
    pub(super) offset_flag: Option<OffsetFlag>,
    /// `--position`.
    pub(super) position: Option<u64>,
    /// `--max-bytes`.
    pub(super) max_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum View {
    /// The lines of `kafka-dump-log`.
    #[default]
    Text,
    /// `--json`.
    Json,
    /// `--json` with records, but without their metadata: the input of `produce --json`.
    ProduceInput,
    /// `-f`.
    Format,
    /// `--batches`.
    Batches,
    /// `--next-intact`.
    NextIntact,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexCheck {
    /// `--verify-index-only`.
    AgainstLog,
    /// `--index-sanity-check`.
    Sanity,
}

impl Request {
    /// Whether the user has given a range. A log then gets its heading only with its first line.
    pub(super) fn is_narrowed(&self) -> bool {
        self.offset_flag.is_some() || self.range != Range::default()
    }

    /// Whether the view has no form for the entries of other files than logs.
    pub(super) fn needs_logs(&self) -> bool {
        matches!(self.view, View::Format | View::Batches | View::NextIntact)
    }

    /// Whether a directory is expanded to its logs only.
    pub(super) fn skips_other_files(&self) -> bool {
        if self.index_check.is_some() {
            return false;
        }
        // Their entries would be mistaken for records.
        let has_json_records = self.shows_records && matches!(self.view, View::Json | View::ProduceInput);
        has_json_records || self.needs_logs() || self.is_narrowed()
    }
}
