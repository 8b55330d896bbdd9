//! Where the records of `consume`, `tail` and `get` end: decodes, selects and formats them, counts them, and writes
//! them to stdout in large chunks.

use std::io::{self, Write as _};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::output::FormatError;
use klamm_cli_base::output::{Output, WhenClosed, message_time};
use klamm_cli_base::render::{LogRecord, NOT_JSON_REMEDY, Renderer, Role};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{Cause, Decoded, SchemaFiles, Side, Undecodable};
use klamm_client::{Fetched, Prefilter, ReadState};
use klamm_query::QueryError;
use klamm_record::RecordRef;
use klamm_types::{Clock as _, MessageLimit, SystemClock, plural, suggest};
use parking_lot::Mutex;

use super::PrintError;
use super::buffer::RecordBuffer;
use super::context::Context;
use super::cursor_file::CursorFile;
use super::decoding::{Decoder, is_rejected_early};
use super::held::{Added, Held};
use super::stored_search::StoredSearch;
use super::verdicts::Verdicts;
use super::writer::{ChunkedWriter, Pause};
use crate::audit_tally::Tally;

/// Further records that cannot be decoded or formatted within the period are only counted.
const NAMED_RECORDS_MAX: u64 = 10;
const NAMING_PERIOD: Duration = Duration::from_secs(60);

/// Prints the selected records, up to a maximum count.
pub(crate) struct Sink {
    pub(crate) renderer: Renderer,
    pub(crate) decoder: Option<Decoder>,
    /// The decoder fetches schemas on it, between records.
    pub(super) registry_runtime: Option<Runtime>,
    /// Until the decoder takes them.
    pub(super) files: SchemaFiles,
    /// What the selected key is compared with if a record's key has a schema.
    pub(super) key_json: Vec<u8>,
    /// The selected key as the user has written it, if that is text, which a topic's format may encode.
    pub(super) key_text: Option<Vec<u8>>,
    /// Whether a condition reads the key, for [`Self::test`].
    pub(crate) has_key_condition: bool,
    /// Whether a person reads the output. A record that cannot be decoded by its ID is then taken as it is, with a warning.
    pub(super) is_for_people: bool,
    decoding_warnings: MessageLimit,
    pub(crate) reading: ReadState,
    /// That of `reading`, while a topic is read to which it does not apply.
    pub(super) resting_prefilter: Option<Prefilter>,
    pub(super) stored_search: StoredSearch,
    /// For the one fetch that is being read.
    pub(super) verdicts: Option<Verdicts>,
    /// `-c`.
    count_max: u64,
    /// `-u`.
    pub(crate) is_unbuffered: bool,
    /// The audit counts, which include records that were filtered out.
    pub(crate) tally: Option<Arc<Mutex<Tally>>>,
    /// Without the records that are only context.
    pub(crate) printed: u64,
    pub(super) context: Option<Box<Context>>,
    printed_context: u64,
    /// The number of records that were skipped because they cannot be decoded or formatted.
    pub(crate) skipped: u64,
    /// For their errors.
    named_records: MessageLimit,
    /// `--cursor`.
    pub(crate) cursor: Option<CursorFile>,
    /// The group that commits the records once they are printed.
    group: Option<String>,
    /// Empty between calls.
    pub(super) buffer: Vec<u8>,
}

/// How far [`Sink::print_until`] got, also if it failed.
#[derive(Default)]
pub(crate) struct Progress {
    /// The offset after the last record that was printed or filtered out, and the leader epoch of its batch.
    pub(crate) position: Option<(i64, i32)>,
    /// Whether printing paused at `position`, so that records may remain.
    pub(crate) has_paused: bool,
}

impl Sink {
    pub(super) fn new(renderer: Renderer, count_max: u64) -> Self {
        Self {
            renderer,
            decoder: None,
            registry_runtime: None,
            files: SchemaFiles::default(),
            key_json: Vec::new(),
            key_text: None,
            has_key_condition: false,
            is_for_people: false,
            decoding_warnings: MessageLimit::default(),
            reading: ReadState::default(),
            resting_prefilter: None,
            stored_search: StoredSearch::default(),
            verdicts: None,
            count_max,
            is_unbuffered: false,
            tally: None,
            printed: 0,
            context: None,
            printed_context: 0,
            skipped: 0,
            named_records: MessageLimit::new(NAMED_RECORDS_MAX, NAMING_PERIOD),
            cursor: None,
            group: None,
            buffer: Vec::new(),
        }
    }

    /// From now on, a record that cannot be printed ends the command, so that the group does not pass it.
    pub(crate) fn set_group(&mut self, id: &str) {
        self.group = Some(id.to_owned());
        self.renderer.make_strict();
    }

    /// Like [`Self::set_group`], for a cursor.
    pub(crate) fn set_cursor(&mut self, cursor: CursorFile) {
        self.cursor = Some(cursor);
        self.renderer.make_strict();
    }

    /// The number of records that may still be printed.
    pub(crate) fn remaining(&self) -> u64 {
        self.count_max - self.printed
    }

    pub(super) fn has_limit(&self) -> bool {
        self.count_max < u64::MAX
    }

    pub(crate) fn is_done(&self) -> bool {
        self.printed >= self.count_max && self.context.as_ref().is_none_or(|context| context.is_complete())
    }

    /// Prints at most `count` records, besides their context.
    pub(super) fn limit(&mut self, count: usize) {
        self.count_max = self.count_max.min(count as u64);
    }

    /// Whether a command that shows times and positions does so in this format. The results of `--jq` get them only to tell
    /// several topics apart.
    pub(crate) fn wants_view(&self, shows_topic: bool) -> bool {
        self.is_for_people || (shows_topic && self.renderer.shows_results())
    }

    /// Whether records with a schema ID would be decoded.
    pub(crate) fn expects_ids(&self) -> bool {
        self.decoder.as_ref().is_some_and(Decoder::expects_ids)
    }

    /// Whether other threads can select records, with copies of the decoder and the renderer.
    pub(super) fn can_select_ahead(&self) -> bool {
        self.renderer.selection.key.is_none()
            && self.renderer.selection.offsets.is_none()
            && self.decoder.as_ref().is_none_or(Decoder::can_be_copied)
    }

    /// Whether they can also prepare the output.
    pub(super) fn can_render_ahead(&self) -> bool {
        self.can_select_ahead()
            && self.renderer.can_be_copied()
            && self.context.is_none()
            && self.tally.is_none()
            && !self.is_unbuffered
    }

    /// What those threads have made is valid until this grows.
    #[inline]
    pub(super) fn version(&self) -> u64 {
        self.renderer.version() + self.decoder.as_ref().map_or(0, Decoder::version)
    }

    /// Whether testing records takes longer than reading them twice.
    pub(super) fn has_slow_tests(&self) -> bool {
        let selection = &self.renderer.selection;
        if self.decoder.as_ref().is_some_and(Decoder::has_schemas) {
            return selection.tests_content();
        }
        !selection.conditions.is_empty() && self.reading.prefilter.is_none()
    }

    /// Counts the records of `fetched` by its batches' headers. Returns false if they have to be printed.
    pub(super) fn count_batches(&mut self, fetched: &Fetched) -> bool {
        let is_enough = self.renderer.only_counts() && self.decoder.is_none() && self.can_render_ahead();
        let count = is_enough.then(|| fetched.count(&self.reading)).flatten();
        self.printed += count.unwrap_or(0);
        count.is_some()
    }

    /// Reports, at a limited rate, the records that have been skipped. For commands that may never end.
    pub(crate) fn report_early(&mut self, output: &mut Output) {
        self.renderer.report_early(output);
        self.report_unnamed(message_time(), output);
    }

    /// Prints what has waited for the end, and adds the records that were left out to the messages and to the `outcome` of reading.
    pub(crate) fn finish(
        &mut self,
        outcome: anyhow::Result<Exit>,
        output: &mut Output,
    ) -> anyhow::Result<Exit> {
        output.when_closed(WhenClosed::Continue);
        let released = self.renderer.release_output(output);
        self.renderer.report(output);
        self.report_unnamed(Duration::MAX, output);
        let exit = outcome?;
        released?;
        output.write_all(&self.renderer.remaining_output())?;
        Ok(if exit == Exit::Done { Exit::failed_if(self.skipped > 0) } else { exit })
    }

    fn report_unnamed(&mut self, now: Duration, output: &mut Output) {
        if let Some(count) = self.named_records.take_suppressed(now) {
            output.error(format_args!("skipped {}", plural(count, "more record")));
        }
    }

    /// Notes that the records of `fetched` before `offset` have been given to stdout.
    pub(super) fn advance(&mut self, fetched: &Fetched, mut offset: i64) {
        if self.cursor.is_some() && self.is_done() {
            offset = self.next_record(fetched, offset);
        }
        if let Some(cursor) = &mut self.cursor {
            cursor.advance(fetched, offset);
        }
    }

    /// The offset of the next record from `offset` on. A cursor that stayed before a marker would take its deletion for a loss.
    fn next_record(&self, fetched: &Fetched, offset: i64) -> i64 {
        let rest = Fetched { from: offset, ..fetched.clone() };
        let mut reading = ReadState::default();
        reading.shows_control = self.reading.shows_control;
        let mut next = rest.next_position().0;
        let read = rest.read(&mut reading, |_, record| {
            next = record.offset.0;
            Ok::<_, PrintError>(ControlFlow::Break(()))
        });
        if read.is_ok() { next } else { offset }
    }

    /// Prints the selected records of `fetched`.
    pub(super) fn print(&mut self, fetched: &Fetched, output: &mut Output) -> Result<(), PrintError> {
        let mut progress = Progress::default();
        let printed = self.print_until(fetched, output, None, &mut progress);
        if let Some((offset, _)) =
            progress.position.filter(|_| !matches!(printed, Err(PrintError::Output(_))))
        {
            self.advance(fetched, offset);
        }
        printed
    }

    /// Like [`Self::print`], until `pause` returns true after a write. With `pause`, writes to a pipe are small.
    pub(crate) fn print_until(
        &mut self,
        fetched: &Fetched,
        output: &mut Output,
        pause: Option<Pause<'_>>,
        progress: &mut Progress,
    ) -> Result<(), PrintError> {
        if self.is_done() {
            return Ok(());
        }
        let writer = &mut ChunkedWriter::new(output, pause, self.is_unbuffered);
        let tally = self.tally.clone();
        let mut tally = tally.as_ref().map(|tally| (tally.lock(), now_ms()));
        self.prepare_for(fetched);
        let mut reading = std::mem::take(&mut self.reading);
        let read = fetched.read(&mut reading, |batch, record| {
            let record = LogRecord::of(fetched, batch, record);
            self.append(record, writer)?;
            if let Some((tally, now_ms)) = &mut tally {
                audit(tally, record, *now_ms);
            }
            progress.position = Some(record.next_position());
            let is_over = self.is_done() || writer.has_paused;
            Ok::<_, PrintError>(if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        self.reading = reading;
        drop(tally);
        writer.write_rest(&mut self.buffer)?;
        let _ = read?;
        progress.has_paused = writer.has_paused && !self.is_done();
        if !self.is_done() && !writer.has_paused {
            progress.position = Some(fetched.next_position());
        }
        Ok(())
    }

    /// The position that printing `fetched` would reach, without printing it.
    pub(crate) fn end_position(&mut self, fetched: &Fetched) -> Result<(i64, i32), PrintError> {
        let mut remaining = self.remaining();
        let mut position = fetched.next_position();
        if !self.has_limit() {
            return Ok(position);
        }
        self.prepare_for(fetched);
        let Self { renderer: Renderer { selection, .. }, reading, decoder, .. } = self;
        // Restored below, because printing counts these records again.
        let skipped = selection.conditions.skipped.clone();
        let _ = fetched.read(reading, |batch, record| {
            let record = LogRecord::of(fetched, batch, record);
            if is_rejected_early(decoder, selection, record) {
                return Ok(ControlFlow::Continue(()));
            }
            let decoded = decode(decoder, record)?;
            remaining -= u64::from(decoded.is_ok_and(|it| selection.has_content(record, &it) == Ok(true)));
            if remaining > 0 {
                return Ok::<_, PrintError>(ControlFlow::Continue(()));
            }
            position = record.next_position();
            Ok(ControlFlow::Break(()))
        })?;
        selection.conditions.skipped = skipped;
        Ok(position)
    }

    /// Adds the selected records of `fetched` to `held`, for [`Self::print_selected`]. Context and an audit of a whole log need
    /// the others too, so that function selects them then.
    pub(super) fn hold(
        &mut self,
        fetched: &Fetched,
        held: &mut Held,
        output: &mut Output,
    ) -> Result<Added, PrintError> {
        let writer = &mut ChunkedWriter::new(output, None, false);
        self.prepare_for(fetched);
        let audits_all = self.tally.is_some() && held.keeps_all();
        let mut reading = std::mem::take(&mut self.reading);
        let times_ms = if audits_all { None } else { self.renderer.selection.times_ms() };
        let added = held.add(fetched, &mut reading, times_ms.as_ref(), |record| {
            Ok::<_, PrintError>(audits_all || self.context.is_some() || self.selects(record, writer)?)
        });
        self.reading = reading;
        added
    }

    pub(super) fn selectable_ms(&self) -> Range<i64> {
        self.renderer.selection.times_ms().unwrap_or(i64::MIN..i64::MAX)
    }

    /// Prints a record that [`Self::hold`] has selected.
    pub(super) fn print_selected(
        &mut self,
        record: LogRecord<'_>,
        output: &mut Output,
    ) -> Result<(), PrintError> {
        let writer = &mut ChunkedWriter::new(output, None, self.is_unbuffered);
        if let Some(tally) = &self.tally {
            audit(&mut tally.lock(), record, now_ms());
        }
        if self.context.is_some() || self.tally.is_some() {
            self.append(record, writer)?;
        } else {
            self.append_selected(record, writer)?;
        }
        Ok(writer.write_rest(&mut self.buffer)?)
    }

    pub(super) fn append_selected(
        &mut self,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let mut own = None;
        let Some(decoded) = self.decode_into(&mut own, record, writer)? else { return Ok(()) };
        match self.renderer.format(record, decoded, self.printed, &mut self.buffer) {
            Ok(()) => Ok(self.count_printed(writer)?),
            Err(error) => self.skip(record, error, writer),
        }
    }

    /// Takes records from the end of `records` until one is older than `since_ms`, and prints those that are selected.
    pub(super) fn print_backward(
        &mut self,
        records: &mut RecordBuffer,
        since_ms: i64,
        output: &mut Output,
    ) -> Result<(), PrintError> {
        let writer = &mut ChunkedWriter::new(output, None, self.is_unbuffered);
        let mut left = records.len();
        let mut printed = Ok(());
        while left > 0 && printed.is_ok() && !self.is_done() && records.at(left - 1).timestamp_ms >= since_ms
        {
            left -= 1;
            printed = records.with(left, |record| self.append(record, writer));
        }
        records.truncate(left);
        writer.write_rest(&mut self.buffer)?;
        printed
    }

    /// Adds the record to the output if it is selected.
    #[inline(always)]
    fn append(&mut self, record: LogRecord<'_>, writer: &mut ChunkedWriter<'_>) -> Result<(), PrintError> {
        if !self.has_key(record, writer)? || !self.has_offset(record) {
            return Ok(());
        }
        if self.context.is_some() {
            return self.append_with_context(record, writer);
        }
        let mut own = None;
        let Some(decoded) = self.decode_candidate(&mut own, record, writer)? else { return Ok(()) };
        match self.renderer.render(record, decoded, self.printed, &mut self.buffer) {
            Ok(true) => Ok(self.count_printed(writer)?),
            Ok(false) => Ok(()),
            Err(error) => self.skip(record, error, writer),
        }
    }

    #[inline(never)]
    fn append_with_context(
        &mut self,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let is_in_time =
            self.renderer.selection.times_ms().is_none_or(|it| it.contains(&record.record.timestamp_ms));
        let Some(context) = self.context.as_mut().filter(|_| is_in_time) else { return Ok(()) };
        let skipped = self.skipped;
        let is_match =
            self.printed < self.count_max && context.may_match(record) && self.selects(record, writer)?;
        // A record that was just reported as skipped is no context.
        let Some(mut context) = self.context.take_if(|_| self.skipped == skipped) else { return Ok(()) };
        let added = context.add(record, is_match, |record, role| self.append_in_group(record, role, writer));
        self.context = Some(context);
        added
    }

    fn append_in_group(
        &mut self,
        record: LogRecord<'_>,
        role: Role,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let mut own = None;
        let Some(decoded) = self.decode_into(&mut own, record, writer)? else { return Ok(()) };
        let iteration = self.printed + self.printed_context;
        if let Err(error) = self.renderer.format_in_group(record, decoded, role, iteration, &mut self.buffer)
        {
            return self.skip(record, error, writer);
        }
        self.printed += u64::from(role.is_match);
        self.printed_context += u64::from(!role.is_match);
        Ok(writer.write_if_full(&mut self.buffer)?)
    }

    #[inline]
    pub(super) fn count_printed(&mut self, writer: &mut ChunkedWriter<'_>) -> io::Result<()> {
        self.printed += 1;
        writer.write_if_full(&mut self.buffer)
    }

    pub(super) fn selects(
        &mut self,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<bool, PrintError> {
        if !self.has_key(record, writer)? {
            return Ok(false);
        }
        if !self.renderer.selection.tests_content() {
            return Ok(true);
        }
        let version = self.version();
        if let Some(verdicts) = &mut self.verdicts
            && let Some(is_selected) = verdicts.take(record.record.offset.0, version)
        {
            return Ok(is_selected);
        }
        let mut own = None;
        let Some(decoded) = self.decode_candidate(&mut own, record, writer)? else { return Ok(false) };
        let is_selected = self.renderer.selection.has_content(record, decoded);
        is_selected.or_else(|error| self.skip(record, error.into(), writer).map(|()| false))
    }

    #[inline]
    fn has_offset(&self, LogRecord { partition, record, .. }: LogRecord<'_>) -> bool {
        let Some(offsets) = &self.renderer.selection.offsets else { return true };
        offsets.get(&partition).is_some_and(|offsets| offsets.binary_search(&record.offset.0).is_ok())
    }

    /// A key that has a schema also matches the JSON that it decodes to, and a string matches without its quotes.
    #[inline]
    fn has_key(&mut self, record: LogRecord<'_>, writer: &mut ChunkedWriter<'_>) -> Result<bool, PrintError> {
        let Some(key) = self.renderer.selection.key.as_deref() else { return Ok(true) };
        if record.record.key == Some(key) {
            return Ok(true);
        }
        let only_key = LogRecord { record: &RecordRef { value: None, ..*record.record }, ..record };
        let Some(decoder) = self.decoder.as_mut().filter(|it| it.applies_to(only_key)) else {
            return Ok(false);
        };
        // A key that does not fit a file is reported. Any other may just be plain.
        let decoded = if decoder.has_file(record.topic, Side::Key) {
            self.decode(only_key, writer)?
        } else {
            decoder.decode(only_key).ok()
        };
        Ok(decoded.is_some_and(|decoded| decoded.has_key(&self.key_json)))
    }

    /// Like [`Self::decode_into`], and also `None` if a filter rejects the record whatever its value is.
    #[inline(always)]
    fn decode_candidate<'d>(
        &mut self,
        own: &'d mut Option<Decoded>,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<Option<&'d Decoded>, PrintError> {
        if is_rejected_early(&mut self.decoder, &self.renderer.selection, record) {
            return Ok(None);
        }
        self.decode_into(own, record, writer)
    }

    /// Like [`Self::decode`]. For a record without a schema, nothing is built or dropped.
    #[inline(always)]
    fn decode_into<'d>(
        &mut self,
        own: &'d mut Option<Decoded>,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<Option<&'d Decoded>, PrintError> {
        if !self.decoder.as_ref().is_some_and(|decoder| decoder.applies_to(record)) {
            return Ok(Some(Decoded::NONE));
        }
        *own = self.decode(record, writer)?;
        Ok(own.as_ref())
    }

    /// `None` if the record is skipped, which is reported.
    fn decode(
        &mut self,
        record: LogRecord<'_>,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<Option<Decoded>, PrintError> {
        let Some(decoder) = &mut self.decoder else { return Ok(Some(Decoded::default())) };
        let why = match decoder.decode(record) {
            Ok(decoded) => return Ok(Some(decoded)),
            Err(error) if self.is_for_people && matches!(error.cause, Cause::Record | Cause::Registry) => {
                error
            }
            Err(error) => {
                let error = only_of_record(error, record)?;
                return self.report_skipped(record, &error.to_string(), writer).map(|()| None);
            }
        };
        writer.write(&mut self.buffer)?;
        let LogRecord { topic, partition, .. } = record;
        let offset = record.record.offset;
        if self.decoding_warnings.admit(message_time()) {
            writer.output.warn(format_args!(
                "{topic}-{partition}: the record at offset {offset} cannot be decoded: {why}; such records are shown as \
                 bytes"
            ));
        }
        Ok(Some(decoder.decode_key(record)))
    }

    /// Reports and skips a record whose error concerns only itself, unless a position is stored. Any other error is fatal, as it
    /// would recur.
    #[cold]
    fn skip(
        &mut self,
        record: LogRecord<'_>,
        error: FormatError,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        let offset = record.record.offset.0;
        let why = match error {
            FormatError::Encoding(why) => return Err(PrintError::Format { offset, why }),
            FormatError::Record(why) => why,
            FormatError::Query(error @ QueryError::NotJson) => {
                format!("{error}; {NOT_JSON_REMEDY}")
            }
            FormatError::Query(error) if error.is_of_record() => {
                format!("{error}; to print it, omit '--where' and JSON fields in the format")
            }
            FormatError::Query(error) => return Err(PrintError::Query { offset, error }),
        };
        self.report_skipped(record, &why, writer)
    }

    fn report_skipped(
        &mut self,
        record: LogRecord<'_>,
        why: &str,
        writer: &mut ChunkedWriter<'_>,
    ) -> Result<(), PrintError> {
        if let Some(remedy) = self.how_to_pass(record) {
            let why = format!("{why}. The next run begins there; {remedy}");
            return Err(PrintError::Unprinted { offset: record.record.offset.0, why });
        }
        self.skipped += 1;
        let now = message_time();
        self.report_unnamed(now, writer.output);
        if self.named_records.admit(now) {
            // Write the preceding records first, so that the error appears after them.
            writer.write(&mut self.buffer)?;
            let LogRecord { topic, partition, .. } = record;
            let offset = record.record.offset;
            writer
                .output
                .error(format_args!("{topic}-{partition}: skipped the record at offset {offset}: {why}"));
        }
        Ok(())
    }

    /// `None` unless a group or a cursor stores the position after what is printed.
    fn how_to_pass(&self, LogRecord { topic, partition, record, .. }: LogRecord<'_>) -> Option<String> {
        let next = record.offset.0 + 1;
        if let Some(cursor) = &self.cursor {
            let path = cursor.path().display();
            return Some(format!("to skip the record, set the partition's offset in {path} to {next}"));
        }
        let group = self.group.as_ref()?;
        let reset = suggest!("groups reset {} {}:{} --to {} --execute", group, topic, partition, next);
        Some(format!("{reset} skips the record"))
    }
}

/// Decodes a record with its schemas, if there is a decoder. The inner error concerns only this record.
pub(super) fn decode(
    decoder: &mut Option<Decoder>,
    record: LogRecord<'_>,
) -> Result<Result<Decoded, Undecodable>, PrintError> {
    let Some(decoder) = decoder else { return Ok(Ok(Decoded::default())) };
    match decoder.decode(record) {
        Ok(decoded) => Ok(Ok(decoded)),
        Err(error) => only_of_record(error, record).map(Err),
    }
}

/// Fails if `error` would recur with other records, which a group or a cursor must not pass.
fn only_of_record(error: Undecodable, record: LogRecord<'_>) -> Result<Undecodable, PrintError> {
    let offset = record.record.offset.0;
    match error.cause {
        Cause::File | Cause::Record => Ok(error),
        Cause::Registry | Cause::Query => Err(PrintError::Format { offset, why: error.to_string() }),
        Cause::Usage => Err(PrintError::Usage { offset, why: error.to_string() }),
    }
}

fn audit(tally: &mut Tally, LogRecord { topic, partition, record, .. }: LogRecord<'_>, now_ms: i64) {
    tally.count(topic, partition, Some(record.offset.0), record.timestamp_ms, now_ms);
}

/// The audit uses the wall clock to detect late records.
fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}
