//! Sends what a [`LineFilter`] makes of each line. All records of one line have its tag, and are in one transaction.

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::output::Severity;

use super::filter::{Block, Decision, Fate, LineFilter, Remarks, Results};
use super::sifting::{Part, PlainLines, Sifter, record_of_line};
use super::{Sender, Transaction};
use crate::write::error::SendError;
use crate::write::parser::{Place, Receiver as _};

#[derive(Default)]
pub(super) struct Filtering {
    results: Results,
    remarks: Remarks,
    sifter: Option<Box<Sifter>>,
}

impl Sender<'_> {
    /// `text` is the input of `line`.
    pub(super) fn filter_line(
        &mut self,
        filter: &LineFilter,
        line: &mut InputRecord<'_>,
        text: &[u8],
    ) -> Result<(), SendError> {
        let mut results = std::mem::take(&mut self.filtering.results);
        results.clear();
        let block = Block { file_name: &self.file_name, now_ms: self.now_ms };
        let decision = filter.decide(line, block, &mut results);
        let outcome = self.carry_out(filter, &decision, &results, line, text);
        self.filtering.results = results;
        outcome
    }

    /// Filters and sends any number of the leading lines of `bytes`, and returns their length.
    pub(super) fn filter_lines(&mut self, filter: &LineFilter, bytes: &[u8]) -> Result<usize, SendError> {
        let Some(lines) = self.options.plain_lines else { return Ok(0) };
        if self.pauses_within_blocks() || self.reporter.has_blank_lines() {
            return Ok(0);
        }
        self.renew_if_idle()?;
        let mut sifter = self.filtering.sifter.take().unwrap_or_else(|| Box::new(Sifter::new(filter, lines)));
        let mut taken = 0;
        for part in sifter.sift(bytes, Block { file_name: &self.file_name, now_ms: self.now_ms })? {
            let length = self.send_part(filter, lines, part, &bytes[taken..])?;
            taken += length;
            if length < part.length {
                break;
            }
        }
        self.filtering.sifter = Some(sifter);
        Ok(taken)
    }

    /// `bytes` begins with the lines of `part`. Returns the length of those that are done with.
    fn send_part(
        &mut self,
        filter: &LineFilter,
        lines: PlainLines,
        part: &Part,
        bytes: &[u8],
    ) -> Result<usize, SendError> {
        let mut at = 0;
        for line in &part.lines {
            if self.is_stopped() {
                return Ok(at);
            }
            let (start, end) = (line.place.start, line.place.end);
            self.drop_lines(lines, &bytes[at..start], line.dropped_before);
            let record = &mut record_of_line(&bytes[start..end]);
            self.carry_out(filter, &line.decision, &part.results, record, &bytes[start..=end])?;
            at = end + 1;
        }
        self.drop_lines(lines, &bytes[at..part.length], part.dropped_after);
        Ok(part.length)
    }

    /// `bytes` is the input of `count` lines.
    #[inline]
    fn drop_lines(&mut self, lines: PlainLines, bytes: &[u8], count: u64) {
        if count == 0 {
            return;
        }
        if self.options.fields.estimates_times() {
            for line in bytes.rsplit(|byte| *byte == lines.delimiter).skip(1) {
                if self.note_dropped_time(&record_of_line(line)) {
                    break;
                }
            }
        }
        self.reporter.add_dropped(count);
        self.note_filtered();
    }

    fn note_dropped_time(&mut self, line: &InputRecord<'_>) -> bool {
        self.options.fields.note_dropped(line, self.now_ms, &self.rules.latest, &mut self.lines)
    }

    /// A line without a record moves a shipper's position, so its transaction has something to commit.
    fn note_filtered(&mut self) {
        if let Some(transaction) = self.transaction.as_mut().filter(|it| it.is_repeatable()) {
            transaction.add(0);
        }
        if let Some(pace) = &mut self.pace {
            pace.cancel_last();
        }
    }

    fn carry_out(
        &mut self,
        filter: &LineFilter,
        Decision { fate, doubt, unseen }: &Decision,
        results: &Results,
        line: &mut InputRecord<'_>,
        text: &[u8],
    ) -> Result<(), SendError> {
        match doubt.and_then(|doubt| self.filtering.remarks.of_doubt(doubt)) {
            Some((Severity::Warning, message)) => self.warn(Place::NextLine, &message),
            Some((_, message)) => self.misread(Place::NextLine, &message),
            None => {}
        }
        if let Some(unseen) = unseen {
            let (place, why) = self.filtering.remarks.of_unseen(filter, *unseen);
            self.reporter.reject_part(place, &why, self.output);
        }
        match fate {
            Fate::Dropped => {
                self.note_dropped_time(line);
                self.reporter.add_dropped(1);
                self.note_filtered();
            }
            Fate::Failed(failure) => {
                let why =
                    self.filtering.remarks.of_failure(*failure, || self.reporter.name(Place::NextLine))?;
                self.reporter.reject_filtered(&why, self.output);
                self.note_filtered();
            }
            Fate::Kept => {
                self.reporter.add_selected();
                self.send(line, None, None)?;
                self.tee(text)?;
            }
            Fate::Rewritten(indexes) => {
                self.reporter.add_selected();
                for index in indexes.clone() {
                    if index > indexes.start {
                        self.continue_line();
                    }
                    let (mut record, rewriting) = filter.record_of(line, results, index);
                    self.send(&mut record, Some(rewriting), None)?;
                    self.tee(record.value.as_deref().unwrap_or_default())?;
                    self.tee(b"\n")?;
                }
            }
        }
        Ok(())
    }

    /// Precedes a further record of a line. The next line waits for the turn that it takes.
    fn continue_line(&mut self) {
        self.reporter.continue_line();
        if let Some(pace) = &mut self.pace {
            pace.schedule(0, self.session.clock.elapsed());
        }
    }

    /// Whether the open transaction has more than lines that were dropped.
    pub(crate) fn has_records(&self) -> bool {
        self.transaction.as_ref().is_some_and(Transaction::has_records)
    }
}
