//! Dumps each file according to its type, and tracks damage and failures for the exit code.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use klamm_cli_base::exit::{Exit, StdoutClosed};
use klamm_cli_base::output::{Output, WhenClosed, hint, takes_hints};
use klamm_cli_base::render::Selection;
use klamm_log_reader::inspect::{Content, TransactionIndexFile};
use klamm_log_reader::verify::RegularFiles;
use klamm_record::{DecompressionLimits, Scratch, advance_sequence};
use klamm_storage::disk::Disk;
use klamm_storage::{checkpoint, producer_snapshot};
use klamm_types::Offset;

use crate::dump_segment::KafkaOptions;
use crate::dump_segment::coverage::Coverage;
use crate::dump_segment::json::JsonLines;
use crate::dump_segment::lines::{Field, Lines, Target, WAS_DELETED};
use crate::dump_segment::offsets::OffsetFlag;
use crate::dump_segment::range::Range;
use crate::dump_segment::restore::Restore;
use crate::dump_segment::schemas::Schemas;
use crate::dump_segment::targets::Discovered;
use crate::dump_segment::text::KafkaLines;
use crate::dump_segment::{batches, indexes};

/// Generous, because a batch that a broker accepted can be very large when decompressed. Memory is allocated for one
/// record at a time.
pub(super) const LIMITS: DecompressionLimits = DecompressionLimits { floor_bytes: 4 << 30, ratio: 1_000 };
/// The size limit for checkpoints and other small files. A checkpoint has one line per partition.
const SMALL_FILE_BYTES_MAX: u64 = 256 << 20;

/// A progress bar over all logs in `targets`.
pub(super) fn progress(disk: &dyn Disk, targets: &[Target], output: &Output) -> ProgressBar {
    let logs = targets.iter().filter(|target| target.content.holds_batches());
    let total: u64 = logs.filter_map(|log| disk.stat(&log.path).ok()?).map(|stat| stat.len).sum();
    output.progress_bytes(total, "reading")
}

/// One run of the command.
pub(super) struct Dump<'o> {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) lines: Box<dyn Lines>,
    pub(super) output: &'o mut Output,
    pub(super) verify_index_only: bool,
    pub(super) index_sanity_check: bool,
    pub(super) deep: bool,
    /// Expand directories to their logs only, since entries of other files would be mistaken for records.
    only_batches: bool,
    rejects_other_files: bool,
    pub(super) max_bytes: Option<u64>,
    /// `--position`.
    pub(super) position: Option<u64>,
    /// The range in the file that is being dumped.
    pub(super) range: Range,
    pub(super) offset_flag: Option<OffsetFlag>,
    pub(super) schemas: Option<Schemas>,
    /// `--where`.
    pub(super) selection: Selection,
    /// Set in restore mode, where the output does not mark invalid or uncommitted records.
    pub(super) restore: Option<Restore>,
    pub(super) scratch: Scratch,
    pub(super) progress: ProgressBar,
    /// Whether the user has given a range. A log then gets its heading only with its first line.
    is_narrowed: bool,
    /// Whether the file that is being dumped has its heading.
    pub(super) has_heading: bool,
    is_damaged: bool,
    has_failed: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct OutputOptions {
    pub(super) json: bool,
    /// Do not escape control characters on a terminal.
    pub(super) raw: bool,
}

impl<'o> Dump<'o> {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        options: &KafkaOptions,
        OutputOptions { json, raw }: OutputOptions,
        range: Range,
        output: &'o mut Output,
    ) -> Self {
        let records = options.records(output.is_terminal() && !raw);
        let deep = options.deep_iteration || records.contents;
        let lines: Box<dyn Lines> =
            if json { Box::new(JsonLines::new(records, deep)) } else { Box::new(KafkaLines::new(records)) };
        Self {
            disk: RegularFiles::on(disk),
            lines,
            output,
            verify_index_only: options.verify_index_only,
            index_sanity_check: options.index_sanity_check,
            deep,
            only_batches: json && deep && !options.verify_index_only && !options.index_sanity_check,
            rejects_other_files: false,
            max_bytes: options.max_bytes,
            position: None,
            range,
            offset_flag: None,
            schemas: None,
            selection: Selection::default(),
            restore: (json && deep && records.skip_metadata).then(Restore::default),
            scratch: Scratch::new(),
            progress: ProgressBar::hidden(),
            is_narrowed: false,
            has_heading: false,
            is_damaged: false,
            has_failed: false,
        }
    }

    /// Prints batches with `lines`, which has no form for the entries of other files.
    pub(super) fn show_batches(&mut self, lines: impl Lines + 'static) {
        self.lines = Box::new(lines);
        self.only_batches = true;
        self.rejects_other_files = true;
    }

    /// Like [`Self::show_batches`], for the committed records of intact batches.
    pub(super) fn show_records(&mut self, lines: impl Lines + 'static) {
        self.show_batches(lines);
        self.deep = true;
        self.restore = Some(Restore::for_format());
    }

    pub(super) fn run(mut self, paths: &[PathBuf]) -> anyhow::Result<Exit> {
        let is_check = self.verify_index_only || self.index_sanity_check;
        self.is_narrowed = self.offset_flag.is_some() || self.range != Range::default();
        let only_batches = self.only_batches || (self.is_narrowed && !is_check);
        let mut found = Discovered::at(&self.disk, paths, only_batches, self.output);
        if self.rejects_other_files {
            found.keep_logs(self.output);
        }
        let ranges = self.offset_flag.as_ref().map(|flag| flag.apply(&*self.disk, &mut found)).transpose()?;
        for path in &found.ignored {
            self.output.info(format_args!("Ignoring unknown file {}", path.display()));
        }
        self.progress = progress(&*self.disk, &found.targets, self.output);
        if !is_check {
            self.output.when_closed(WhenClosed::Stop);
        }
        StdoutClosed::ignore(self.all(&found, &ranges.unwrap_or_default()))?;
        let has_other_files = found.targets.iter().any(|target| !target.content.holds_batches());
        if self.is_narrowed && !is_check && has_other_files && takes_hints() {
            self.output.info("a range narrows only logs; name the directory to leave out its other files");
        }
        Ok(if self.is_damaged { Exit::Damage } else { Exit::failed_if(self.has_failed || found.has_failed) })
    }

    fn all(&mut self, found: &Discovered, ranges: &BTreeMap<PathBuf, Range>) -> anyhow::Result<()> {
        let common = self.range;
        let range_of = |log: &Path| ranges.get(log).copied().unwrap_or(common);
        let mut coverage = Coverage::new(Arc::clone(&self.disk), &found.dirs, &found.targets);
        let mut has_any_heading = false;
        for (index, target) in found.targets.iter().enumerate() {
            self.range = range_of(target.log());
            self.has_heading = false;
            if let Some(schemas) = &mut self.schemas {
                schemas.begin(target)?;
            }
            if !self.is_narrowed || !target.content.holds_batches() {
                self.heading(target)?;
            }
            let dumped = if target.content.holds_batches() {
                batches::log(self, target, &found.targets[index + 1..], &mut coverage)
            } else {
                self.content(target)
            };
            has_any_heading |= self.has_heading;
            match dumped {
                Err(DumpError::Output(error)) => return Err(error.into()),
                Err(DumpError::Condition(error)) => return Err(error),
                Err(DumpError::File(error)) if target.was_deleted(&*self.disk, &error) => {
                    self.output.warn(format_args!("{target}: {WAS_DELETED}"));
                }
                Err(DumpError::File(error)) => self.failed(format_args!("{target}: {error}")),
                Ok(()) => {}
            }
        }
        self.progress.finish_and_clear();
        if self.is_narrowed && !has_any_heading && !self.has_failed && !found.has_failed {
            hint(
                "no batch is in this range; '--summary' in its place shows each segment's offsets and times",
            );
        }
        if self.max_bytes.is_none() && self.position.is_none() {
            self.is_damaged |= coverage.report(|dir| range_of(dir).offsets(), self.output);
        }
        if let Some(restore) = &self.restore {
            self.is_damaged |= restore.report(self.output);
        }
        self.selection.conditions.report(self.output);
        self.selection.conditions.report_mistakes(self.output);
        Ok(())
    }

    /// Prints the heading of the file that is being dumped, unless it has one.
    pub(super) fn heading(&mut self, target: &Target) -> io::Result<()> {
        if self.has_heading {
            return Ok(());
        }
        self.has_heading = true;
        self.lines.begin(self.output, target)
    }

    fn content(&mut self, target: &Target) -> Result<(), DumpError> {
        match target.content {
            Content::OffsetIndex(base) => indexes::offset_index(self, target, base),
            Content::TimeIndex(base) => indexes::time_index(self, target, base),
            Content::TimeRanges(base) => indexes::time_ranges(self, target, base),
            Content::TransactionIndex(base) => self.transaction_index(target, base),
            Content::ProducerSnapshot(_) => self.producer_snapshot(target),
            _ => self.small_file(target),
        }
    }

    fn transaction_index(&mut self, target: &Target, base: Offset) -> Result<(), DumpError> {
        let index = TransactionIndexFile::read(&*target.open(&*self.disk)?, base)?;
        for entry in &index.entries {
            self.print(
                target,
                &[
                    ("version", Field::Number(0)),
                    ("producerId", Field::Number(entry.producer_id.0)),
                    ("firstOffset", Field::Number(entry.first_offset.0)),
                    ("lastOffset", Field::Number(entry.last_offset.0)),
                    ("lastStableOffset", Field::Number(entry.last_stable_offset.0)),
                ],
            )?;
        }
        if index.is_damaged {
            self.damage(format_args!(
                "{target}: entry {} is torn, unknown or out of order",
                index.entries.len()
            ));
        }
        Ok(())
    }

    fn producer_snapshot(&mut self, target: &Target) -> Result<(), DumpError> {
        let bytes = self.small_bytes(target)?;
        let entries = match producer_snapshot::parse(&bytes) {
            Ok(entries) => entries,
            Err(why) => {
                self.damage(format_args!("{target}: the snapshot is corrupt: {why}"));
                return Ok(());
            }
        };
        for entry in entries {
            let mut fields = vec![
                ("producerId", Field::Number(entry.producer_id.0)),
                ("producerEpoch", Field::Number(entry.epoch.0.into())),
                ("coordinatorEpoch", Field::Number(entry.coordinator_epoch.into())),
                (
                    "currentTxnFirstOffset",
                    Field::Optional(entry.transaction_first_offset.map(|offset| offset.0)),
                ),
                ("lastTimestamp", Field::Number(entry.timestamp_ms)),
            ];
            if entry.last_sequence >= 0 || entry.last_offset.0 >= 0 {
                let first_sequence = advance_sequence(entry.last_sequence, -entry.offset_delta);
                fields.extend([
                    ("firstSequence", Field::Number(first_sequence.into())),
                    ("lastSequence", Field::Number(entry.last_sequence.into())),
                    ("lastOffset", Field::Number(entry.last_offset.0)),
                    ("offsetDelta", Field::Number(entry.offset_delta.into())),
                    ("timestamp", Field::Number(entry.timestamp_ms)),
                ]);
            }
            self.print(target, &fields)?;
        }
        Ok(())
    }

    /// Dumps a checkpoint or properties file, one line per entry.
    fn small_file(&mut self, target: &Target) -> Result<(), DumpError> {
        let bytes = self.small_bytes(target)?;
        match small_entries(target.content, &bytes) {
            Ok(entries) => {
                for entry in entries {
                    let fields: Vec<_> =
                        entry.iter().map(|(name, field)| (name.as_str(), field.clone())).collect();
                    self.print(target, &fields)?;
                }
            }
            Err(why) => self.damage(format_args!("{target}: {why}")),
        }
        Ok(())
    }

    fn small_bytes(&self, target: &Target) -> Result<Vec<u8>, DumpError> {
        let file = target.open(&*self.disk)?;
        let len = file.len()?;
        if len > SMALL_FILE_BYTES_MAX {
            return Err(io::Error::other(format!("{len} bytes is too large for a file of this type")).into());
        }
        let mut bytes = vec![0; len as usize];
        let filled = file.read_at(&mut bytes, 0)?;
        bytes.truncate(filled);
        Ok(bytes)
    }

    pub(super) fn print(&mut self, target: &Target, fields: &[(&str, Field)]) -> Result<(), DumpError> {
        self.lines.entry(self.output, target, fields).map_err(DumpError::Output)
    }

    pub(super) fn damage(&mut self, what: fmt::Arguments<'_>) {
        self.is_damaged = true;
        self.output.error(what);
    }

    pub(super) fn failed(&mut self, what: fmt::Arguments<'_>) {
        self.has_failed = true;
        self.output.error(what);
    }
}

/// Why a file was not dumped completely.
pub(super) enum DumpError {
    /// Writing to stdout failed; the command ends.
    Output(io::Error),
    /// `--where` cannot be evaluated for any record; the command ends.
    Condition(anyhow::Error),
    /// The file cannot be read; the command continues with the next one.
    File(io::Error),
}

impl From<io::Error> for DumpError {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

impl From<io::ErrorKind> for DumpError {
    fn from(kind: io::ErrorKind) -> Self {
        Self::File(kind.into())
    }
}

type SmallEntry = Vec<(String, Field)>;

/// The entries of a small text file.
fn small_entries(content: Content, bytes: &[u8]) -> Result<Vec<SmallEntry>, String> {
    let number = |name: &str, value: i64| (name.to_owned(), Field::Number(value));
    let text = |name: &str, value: String| (name.to_owned(), Field::Text(value));
    let wrong = |error: checkpoint::CheckpointError| error.to_string();
    Ok(match content {
        Content::LeaderEpochs => checkpoint::parse_epochs(bytes)
            .map_err(wrong)?
            .into_iter()
            .map(|(epoch, start)| vec![number("epoch", epoch.0.into()), number("startOffset", start.0)])
            .collect(),
        // The cleaner checkpoint is created empty, and so is the mark of a clean shutdown before Kafka 3.7.
        Content::Offsets | Content::CleanShutdown if bytes.is_empty() => Vec::new(),
        Content::Offsets => checkpoint::parse_offsets(bytes)
            .map_err(wrong)?
            .into_iter()
            .map(|(partition, offset)| {
                vec![
                    text("topic", partition.topic.to_string()),
                    number("partition", partition.partition.into()),
                    number("offset", offset.0),
                ]
            })
            .collect(),
        Content::PartitionMetadata => {
            let topic_id = checkpoint::parse_partition_metadata(bytes).map_err(wrong)?;
            vec![vec![number("version", 0), text("topicId", topic_id.to_string())]]
        }
        Content::QuorumState | Content::CleanShutdown => vec![json_entry(bytes)?],
        Content::MetaProperties => vec![property_entry(bytes)?],
        _ => Vec::new(),
    })
}

fn json_entry(bytes: &[u8]) -> Result<SmallEntry, String> {
    let object: serde_json::Map<String, serde_json::Value> =
        serde_json::from_slice(bytes).map_err(|error| format!("not a JSON object: {error}"))?;
    let field = |value: serde_json::Value| match value {
        serde_json::Value::String(text) => Field::Text(text),
        other => other.as_i64().map_or_else(|| Field::Text(other.to_string()), Field::Number),
    };
    Ok(object.into_iter().map(|(name, value)| (name, field(value))).collect())
}

fn property_entry(bytes: &[u8]) -> Result<SmallEntry, String> {
    checkpoint::MetaProperties::parse(bytes).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(lines
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), Field::Text(value.trim().to_owned())))
        .collect())
}
