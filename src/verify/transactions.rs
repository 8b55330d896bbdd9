//! Checks a segment's `.txnindex` against the abort markers in its log.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_log_reader::State;
use klamm_storage::disk::{Access, DiskFile};
use klamm_storage::log_files::Suffix;
use klamm_storage::transaction_index::AbortedTransaction;
use klamm_types::{Offset, ProducerId};

use crate::context::Context;
use crate::finding::{Finding, Remedy, Severity};
use crate::producers::Aborted;

const ENTRY_SIZE: usize = 34;
/// Entries per read.
const PIECE_ENTRIES: usize = 120;

#[derive(Debug, Default)]
pub(super) struct MarkerFindings {
    pub(super) findings: Vec<Finding>,
    pub(super) unless_cleaned: Vec<Finding>,
}

/// A missing file has no entries.
#[derive(Debug)]
pub(super) struct Transactions {
    path: PathBuf,
    severity: Severity,
    file: Option<Arc<dyn DiskFile>>,
    len: u64,
    position: u64,
    piece: Vec<u8>,
    piece_at: u64,
    /// Entries of one producer whose last stable offset lies beyond their marker, with their positions.
    ahead: Vec<(AbortedTransaction, u64)>,
}

impl Transactions {
    pub(super) fn open(context: &Context, slot: usize) -> io::Result<Option<Self>> {
        let path = context.path(context.segments[slot].base, Suffix::TransactionIndex);
        let file = match context.disk.open(&path, Access::Read) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let len = file.as_ref().map_or(Ok(0), |file| file.len())?;
        let severity = context.severity_of_index(slot);
        Ok(Some(Self {
            path,
            severity,
            file,
            len,
            position: 0,
            piece: Vec::new(),
            piece_at: 0,
            ahead: Vec::new(),
        }))
    }

    /// Checks an abort marker against the next entries.
    pub(super) fn aborted(&mut self, aborted: &Aborted, is_certain: bool) -> io::Result<MarkerFindings> {
        let mut result = MarkerFindings::default();
        loop {
            let Some(entry) = self.peek(&mut result.findings)? else {
                self.missing(aborted, is_certain, &mut result);
                return Ok(result);
            };
            if entry.last_offset > aborted.marker {
                self.missing(aborted, is_certain, &mut result);
                return Ok(result);
            }
            let position = self.position;
            self.position += ENTRY_SIZE as u64;
            if entry.last_offset < aborted.marker {
                let what = format!(
                    "an entry has a marker at {}, where the log has no abort marker",
                    entry.last_offset
                );
                result.findings.push(self.finding(what).at(position).of(entry.last_offset));
                continue;
            }
            self.compare(&entry, aborted, position, is_certain, &mut result);
            return Ok(result);
        }
    }

    /// Reports a marker without an entry.
    fn missing(&self, aborted: &Aborted, is_certain: bool, result: &mut MarkerFindings) {
        if aborted.first_offset.is_none() || !is_certain {
            return;
        }
        let what = format!("the transaction aborted at {} is not in it", aborted.marker);
        let finding = self.finding(what).of(aborted.marker);
        let list = if aborted.has_records { &mut result.findings } else { &mut result.unless_cleaned };
        list.push(finding);
    }

    fn compare(
        &mut self,
        entry: &AbortedTransaction,
        aborted: &Aborted,
        position: u64,
        is_certain: bool,
        result: &mut MarkerFindings,
    ) {
        let finding = |what: String| self.finding(what).at(position).of(aborted.marker);
        if entry.producer_id != aborted.producer_id {
            let listed = entry.producer_id;
            let has = aborted.producer_id;
            result.findings.push(finding(format!("an entry has producer {listed}, its marker has {has}")));
        } else if entry.first_offset > entry.last_offset {
            let what = format!("an entry has first offset {}, after its marker", entry.first_offset);
            result.findings.push(finding(what));
        } else if aborted.first_offset.is_some_and(|first| first < entry.first_offset) {
            // Compaction only removes records, so the log cannot have an earlier batch than the entry.
            let what = format!(
                "an entry has first offset {}, but the transaction has an earlier batch",
                entry.first_offset
            );
            result.findings.push(finding(what));
        } else if is_certain {
            let has = (aborted.first_offset, aborted.last_stable_offset);
            let listed = (Some(entry.first_offset), entry.stable_below());
            if listed != has {
                let what = format!(
                    "an entry has first offset {} and last stable offset {}, the log {} and {}",
                    entry.first_offset,
                    entry.last_stable_offset,
                    aborted.first_offset.map_or_else(|| "none".to_owned(), |first| first.to_string()),
                    aborted.last_stable_offset
                );
                result.unless_cleaned.push(finding(what));
            } else if entry.last_stable_offset != entry.stable_below() {
                self.ahead.push((*entry, position));
            }
        }
    }

    /// Checks the entries that point beyond their marker against the next transaction of another producer.
    pub(super) fn opened(&mut self, producer_id: ProducerId, offset: Offset) -> Vec<Finding> {
        if self.ahead.last().is_none_or(|(entry, _)| entry.producer_id == producer_id) {
            return Vec::new();
        }
        self.ahead.retain(|(entry, _)| entry.last_stable_offset != offset);
        self.report_ahead()
    }

    fn report_ahead(&mut self) -> Vec<Finding> {
        let finding = |(entry, position): (AbortedTransaction, u64)| {
            let what = format!(
                "an entry has last stable offset {}, the log {}",
                entry.last_stable_offset,
                entry.stable_below()
            );
            self.finding(what).at(position).of(entry.last_offset)
        };
        let findings = self.ahead.iter().copied().map(finding).collect();
        self.ahead.clear();
        findings
    }

    /// At the end of the segment, reports the entries that still wait for a marker or a transaction.
    pub(super) fn left_over(&mut self, context: &Context) -> io::Result<MarkerFindings> {
        let is_growing = context.state == State::Running;
        let mut found = Vec::new();
        while let Some(entry) = self.peek(&mut found)? {
            if !is_growing {
                let what = format!(
                    "an entry has a marker at {}, where the log has no abort marker",
                    entry.last_offset
                );
                found.push(self.finding(what).at(self.position).of(entry.last_offset));
            }
            self.position += ENTRY_SIZE as u64;
        }
        let unless_cleaned = if is_growing { Vec::new() } else { self.report_ahead() };
        Ok(MarkerFindings { findings: found, unless_cleaned })
    }

    fn finding(&self, what: String) -> Finding {
        Finding::damage(&*self.path, what, Remedy::RebuildIndex).with_severity(self.severity)
    }

    /// The next entry. An invalid one ends the file.
    fn peek(&mut self, found: &mut Vec<Finding>) -> io::Result<Option<AbortedTransaction>> {
        let Some(file) = self.file.clone().filter(|_| self.position < self.len) else { return Ok(None) };
        let held = self.piece_at..self.piece_at + self.piece.len() as u64;
        if !held.contains(&self.position) {
            let size = (PIECE_ENTRIES * ENTRY_SIZE) as u64;
            self.piece.resize(size.min(self.len - self.position) as usize, 0);
            let filled = file.read_at(&mut self.piece, self.position)?;
            self.piece.truncate(filled);
            self.piece_at = self.position;
        }
        let at = (self.position - self.piece_at) as usize;
        let entry = self.piece.get(at..).and_then(|bytes| bytes.first_chunk::<ENTRY_SIZE>());
        let parsed = entry.and_then(AbortedTransaction::from_bytes);
        if parsed.is_none() {
            let what = match entry {
                Some(_) => "an entry has an unknown version".to_owned(),
                None => format!("{} bytes at the end are not an entry", self.len - self.position),
            };
            found.push(self.finding(what).at(self.position));
            self.position = self.len;
        }
        Ok(parsed)
    }
}
