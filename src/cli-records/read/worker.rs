//! What a thread of the pipeline does with a job: it decodes, selects and formats records with copies of the sink's parts.
//!
//! The copies fail for a record that needs anything else, such as a message, a request for a schema, or a wider column.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use klamm_cli_base::render::{LogRecord, Renderer, Skipped, Totals};
use klamm_cli_base::schemas::Decoded;
use klamm_client::{Fetched, Prefilter, ReadState};
use klamm_record::BatchError;
use parking_lot::Mutex;

use super::decoding::{Decoder, is_rejected_early, tests_decoded};
use super::prefilter::switch_for;
use super::rendered::{Lines, Text};
use super::sink::Sink;

const CHUNK_BYTES: usize = 256 << 10;
/// It bounds the memory of a chunk.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;

/// Reused, because the kernel would have to clear the pages of new ones.
pub(super) type SpareLines = Arc<Mutex<Vec<Lines>>>;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The output is printed in the order of the jobs.
    #[default]
    Print,
    /// It is merged by time.
    Merge,
    /// Records are only tested.
    Select,
}

/// What has been made of the records up to `next_offset`.
#[derive(Default)]
pub(super) struct Chunk {
    /// For [`Purpose::Print`], it has only the text, and at most one record, which is selected and follows the text.
    pub(super) lines: Lines,
    pub(super) selected: u64,
    pub(super) totals: Totals,
    /// For [`Purpose::Select`], the offset of each record that could be tested, and whether it is selected.
    pub(super) verdicts: Vec<(i64, bool)>,
    /// `None` if the job is complete.
    pub(super) next_offset: Option<i64>,
}

pub(super) struct Worker {
    purpose: Purpose,
    copies: Copies,
    reading: ReadState,
    /// That of `reading`, while a topic is read to which it does not apply.
    resting_prefilter: Option<Prefilter>,
    times_ms: Range<i64>,
    version: u64,
    spare: SpareLines,
}

struct Copies {
    renderer: Renderer,
    decoder: Option<Decoder>,
}

/// The rest of a job is left to the sink.
struct Stopped;

impl From<(i64, BatchError)> for Stopped {
    fn from(_: (i64, BatchError)) -> Self {
        Self
    }
}

impl Worker {
    pub(super) fn new(sink: &Sink, purpose: Purpose, spare: &SpareLines) -> Self {
        let mut renderer = sink.renderer.copy();
        let mut reading = ReadState::default();
        reading.shows_control = sink.reading.shows_control;
        match purpose {
            Purpose::Print => reading.prefilter = sink.output_prefilter(),
            Purpose::Merge => {
                renderer.leave_counts();
                // The last record of a batch tells a merge how far its partition has come.
                reading.prefilter = sink.prefilter(1);
            }
            Purpose::Select => {}
        }
        Self {
            purpose,
            copies: Copies { renderer, decoder: sink.decoder.as_ref().map(Decoder::copy) },
            reading,
            resting_prefilter: None,
            times_ms: sink.selectable_ms(),
            version: sink.version(),
            spare: Arc::clone(spare),
        }
    }

    pub(super) fn run(&mut self, job: &Fetched, chunks: &SyncSender<Chunk>) {
        let decoder = self.copies.decoder.as_ref();
        let without_schema = decoder.map_or(Some(Decoded::default()), |it| it.without_schema(&job.topic));
        switch_for(&job.topic, decoder, &mut self.reading.prefilter, &mut self.resting_prefilter);
        let last = match self.purpose {
            Purpose::Print | Purpose::Merge => self.render(job, without_schema.as_ref(), chunks),
            Purpose::Select => self.select(job, without_schema.as_ref()),
        };
        // The receiver is gone if the output has ended.
        let _ = chunks.send(last);
    }

    /// Sends the full chunks, and returns the last one.
    fn render(
        &mut self,
        job: &Fetched,
        without_schema: Option<&Decoded>,
        chunks: &SyncSender<Chunk>,
    ) -> Chunk {
        let Self { purpose, copies, reading, times_ms, version, spare, .. } = self;
        let empty = |next_offset| {
            let mut lines = spare.lock().pop().unwrap_or_default();
            lines.version = *version;
            Chunk { lines, next_offset, ..Chunk::default() }
        };
        let mut chunk = empty(Some(job.from));
        let read = job.read(reading, |batch, record| {
            if record.body_size > RECORD_BYTES_MAX {
                return Err(Stopped);
            }
            let in_log = LogRecord::of(job, batch, record);
            let text = copies.render(in_log, without_schema, &mut chunk.lines.text)?;
            chunk.selected += u64::from(text.is_some());
            chunk.next_offset = Some(record.offset.0 + 1);
            if *purpose == Purpose::Merge {
                chunk.lines.reach(record.timestamp_ms, times_ms);
                if let Some(text) = text {
                    chunk.lines.push(in_log, text);
                }
            } else if text == Some(Text::Lacking) {
                chunk.lines.records.push(in_log);
                return Err(Stopped);
            }
            if text.is_some() && chunk.lines.size() >= CHUNK_BYTES {
                chunk.totals = copies.renderer.take_totals();
                let next = empty(chunk.next_offset);
                chunks.send(std::mem::replace(&mut chunk, next)).map_err(|_| Stopped)?;
            }
            Ok(ControlFlow::Continue(()))
        });
        chunk.totals = copies.renderer.take_totals();
        if read.is_ok() {
            chunk.next_offset = None;
        }
        chunk
    }

    fn select(&mut self, job: &Fetched, without_schema: Option<&Decoded>) -> Chunk {
        let mut verdicts = Vec::new();
        // The sink reads the records too, and reports any damage.
        let _ = job.read(&mut self.reading, |batch, record| {
            if record.body_size <= RECORD_BYTES_MAX
                && let Some(is_selected) = self.copies.test(LogRecord::of(job, batch, record), without_schema)
            {
                verdicts.push((record.offset.0, is_selected));
            }
            Ok::<_, Stopped>(ControlFlow::Continue(()))
        });
        Chunk { verdicts, ..Chunk::default() }
    }
}

impl Copies {
    /// Appends the record's text to `out`. Returns `None` if it is not selected, and fails if only the sink can tell.
    #[inline(always)]
    fn render(
        &mut self,
        record: LogRecord<'_>,
        without_schema: Option<&Decoded>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Text>, Stopped> {
        if is_rejected_early(&mut self.decoder, &self.renderer.selection, record) {
            return Ok(None);
        }
        let mut own = None;
        let Some(decoded) = self.decode(&mut own, record, without_schema) else {
            return if tests_decoded(&self.renderer.selection) {
                Err(Stopped)
            } else {
                Ok(Some(Text::Lacking))
            };
        };
        if !self.renderer.selects(record, decoded).map_err(|_| Stopped)? {
            return Ok(None);
        }
        let start = out.len();
        if self.renderer.format(record, decoded, 0, out).is_err() {
            out.truncate(start);
            return Ok(Some(Text::Lacking));
        }
        Ok(Some(if own.is_some() || self.renderer.has_columns() { Text::Provisional } else { Text::Final }))
    }

    /// Whether the record is selected. `None` if the sink has to test it, and to report or count it.
    fn test(&mut self, record: LogRecord<'_>, without_schema: Option<&Decoded>) -> Option<bool> {
        if is_rejected_early(&mut self.decoder, &self.renderer.selection, record) {
            return Some(false);
        }
        let mut own = None;
        let decoded = self.decode(&mut own, record, without_schema)?;
        let selection = &mut self.renderer.selection;
        let is_selected = selection.has_content(record, decoded);
        if selection.conditions.skipped != Skipped::default() {
            selection.conditions.skipped = Skipped::default();
            return None;
        }
        is_selected.ok()
    }

    /// `None` if that is left to the sink. For a record without a schema, nothing is built or dropped.
    #[inline(always)]
    fn decode<'d>(
        &mut self,
        own: &'d mut Option<Decoded>,
        record: LogRecord<'_>,
        without_schema: Option<&'d Decoded>,
    ) -> Option<&'d Decoded> {
        match &mut self.decoder {
            Some(decoder) if without_schema.is_none() || decoder.may_need_schema(record) => {
                Some(own.insert(decoder.decode(record).ok()?))
            }
            _ => without_schema,
        }
    }
}
