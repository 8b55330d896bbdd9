//! `--summary`: reads each log completely, verifies its checksums, and prints one row for it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table};
use klamm_log_reader::inspect::{Content, LogWalk, RawBatch, Step};
use klamm_record::{
    BatchError, BatchRef, Codec, DecompressionLimits, LegacyMessage, MAGIC, NO_TIMESTAMP, Scratch,
};
use klamm_storage::DamageKind;
use klamm_storage::disk::Disk;
use klamm_types::{ByteSize, Offset};
use klamm_verify::RegularFiles;
use serde_json::json;

use crate::dump_segment::coverage::{Coverage, LogSummary};
use crate::dump_segment::dump::Outcome;
use crate::dump_segment::files::progress;
use crate::dump_segment::lines::{Target, WAS_DELETED};
use crate::dump_segment::range::Range;
use crate::dump_segment::targets::Discovered;

const HEADINGS: [&str; 11] = [
    "FILE",
    ">FIRST",
    ">LAST",
    ">BATCHES",
    ">RECORDS",
    ">SIZE",
    "FROM",
    "UNTIL",
    "CODECS",
    ">PRODUCERS",
    "STATE",
];
/// The length of a time up to its minute.
const MINUTE_LENGTH: usize = 16;

type Row = [String; HEADINGS.len()];

/// The statistics of one log.
#[derive(Debug, Default)]
struct Segment {
    first_offset: Option<Offset>,
    last_offset: Option<Offset>,
    batches: u64,
    records: u64,
    bytes: u64,
    first_timestamp_ms: Option<i64>,
    last_timestamp_ms: Option<i64>,
    codecs: BTreeSet<&'static str>,
    producers: BTreeSet<i64>,
    control_batches: u64,
    transactional_batches: u64,
    old_messages: u64,
    damage: Vec<String>,
    precedes_lost_end: bool,
}

impl Segment {
    fn entry(&mut self, raw: &RawBatch<'_>, is_intact: bool) {
        self.batches += 1;
        self.bytes += raw.bytes.len() as u64;
        let seen = match raw.frame() {
            Ok(frame) if frame.magic == MAGIC => {
                raw.batch().and_then(|batch| self.batch(raw.position, &batch, is_intact))
            }
            Ok(_) => LegacyMessage::first(raw.bytes).map(|message| self.legacy(raw.position, &message)),
            Err(error) => Err(error),
        };
        if let Err(error) = seen {
            self.damage.push(format!("position {}: {error}", raw.position));
        }
    }

    fn batch(&mut self, position: u64, batch: &BatchRef<'_>, is_intact: bool) -> Result<(), BatchError> {
        let header = &batch.header;
        self.offsets(position, header.base_offset, header.last_offset());
        self.timestamp(header.base_timestamp_ms);
        self.timestamp(header.max_timestamp_ms);
        self.records += u64::try_from(header.record_count).unwrap_or(0);
        self.codecs.insert(header.codec()?.name());
        if header.has_producer() {
            self.producers.insert(header.producer_id.0);
        }
        self.control_batches += u64::from(header.is_control());
        self.transactional_batches += u64::from(header.is_transactional() && !header.is_control());
        if is_intact { Ok(()) } else { batch.check_crc() }
    }

    fn legacy(&mut self, position: u64, message: &LegacyMessage<'_>) {
        let mut first = message.offset;
        let read = message.for_each(&DecompressionLimits::default(), &mut Scratch::new(), |inner| {
            first = first.min(inner.offset);
            self.records += 1;
            self.timestamp(inner.timestamp_ms);
        });
        self.offsets(position, first, message.offset);
        self.timestamp(message.timestamp_ms);
        self.old_messages += 1;
        self.codecs.insert(message.codec().map_or("unknown", Codec::name));
        if !message.is_valid() {
            self.damage.push(format!("position {position}: offset {}: CRC-32 mismatch", message.offset));
        } else if let Err(error) = read {
            self.damage.push(format!("position {position}: {error}"));
        }
    }

    fn offsets(&mut self, position: u64, base: Offset, last: Offset) {
        if let Some(before) = self.last_offset.filter(|&before| base <= before) {
            self.damage.push(format!("position {position}: offset {base} follows {before}"));
        }
        self.first_offset.get_or_insert(base);
        self.last_offset = Some(last);
    }

    fn timestamp(&mut self, timestamp_ms: i64) {
        if timestamp_ms != NO_TIMESTAMP {
            let first = self.first_timestamp_ms.map_or(timestamp_ms, |first| first.min(timestamp_ms));
            let last = self.last_timestamp_ms.map_or(timestamp_ms, |last| last.max(timestamp_ms));
            self.first_timestamp_ms = Some(first);
            self.last_timestamp_ms = Some(last);
        }
    }

    fn state(&self) -> String {
        match (self.damage.len(), self.old_messages) {
            (0, _) if self.precedes_lost_end => "end missing".to_owned(),
            (0, 0) => "ok".to_owned(),
            (0, _) => "ok, old message format".to_owned(),
            (count, _) => format!("{count} damaged"),
        }
    }
}

/// Prints a row for each log in `paths`.
pub(super) fn run(
    disk: Arc<dyn Disk>,
    paths: &[PathBuf],
    json: bool,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let disk: Arc<dyn Disk> = RegularFiles::on(disk);
    let Discovered { targets: mut logs, dirs, mut has_failed, .. } =
        Discovered::at(&disk, paths, true, output);
    logs.retain(|target| target.content.holds_batches());
    let mut coverage = Coverage::new(Arc::clone(&disk), &dirs, &logs);
    let progress = progress(&*disk, &logs, output);
    let mut rows = Vec::new();
    let mut filled = BTreeSet::new();
    let mut is_damaged = false;
    for log in &logs {
        let segment = match read(&disk, log, &mut coverage, |bytes| progress.inc(bytes)) {
            Ok(segment) => segment,
            Err(error) if log.was_deleted(&*disk, &error) => {
                output.warn(format_args!("{log}: {WAS_DELETED}"));
                continue;
            }
            Err(error) => {
                has_failed = true;
                output.error(format_args!("{log}: {error}"));
                continue;
            }
        };
        is_damaged |= !segment.damage.is_empty();
        if json {
            output.json(&as_json(log, &segment))?;
            output.flush_all()?;
        } else {
            rows.push((log, row(log, &segment)));
            if segment.bytes > 0 || !segment.damage.is_empty() {
                filled.insert(log.path.parent());
            }
        }
        for what in &segment.damage {
            output.damage(format_args!("{log}: {what}"));
        }
        if output.is_closed() {
            break;
        }
    }
    progress.finish_and_clear();
    if !output.is_closed() {
        is_damaged |= coverage.report(|_| Range::default().offsets(), output);
    }
    // Hide empty partitions if any has records, since they would crowd out the rest.
    let all = rows.len();
    rows.retain(|(log, _)| filled.is_empty() || filled.contains(&log.path.parent()));
    if rows.len() < all {
        output.info(format_args!("{} logs of empty partitions are not shown", all - rows.len()));
    }
    let mut table = Table::new(HEADINGS);
    for (_, row) in &rows {
        table.row(row);
    }
    if output.fits(&table) {
        output.table(&table)?;
    } else {
        print_narrow(rows, output)?;
    }
    Ok(Outcome { is_damaged, has_failed }.exit())
}

/// Names each directory once, and its segments by their base offsets.
fn print_narrow(rows: Vec<(&Target, Row)>, output: &mut Output) -> io::Result<()> {
    let Some(&(first, _)) = rows.first() else { return Ok(()) };
    let is_common =
        |dir: &&Path| rows.iter().all(|(log, _)| log.dir().parent().is_some_and(|it| it.starts_with(dir)));
    let root = first.dir().ancestors().find(is_common).unwrap_or(Path::new(""));
    if !root.as_os_str().is_empty() {
        output.line(format_args!("DIRECTORY: {}", root.display()))?;
    }
    let mut table = Table::new(std::iter::once("SEGMENT").chain(HEADINGS.into_iter().skip(1)))
        .with_whole_names()
        .with_pinned(&["SEGMENT", "STATE"])
        .with_expendable(&["PRODUCERS", "CODECS", "BATCHES", "FROM", "FIRST", "UNTIL"]);
    let mut dir = Path::new("");
    for (log, mut row) in rows {
        if dir != log.dir() {
            dir = log.dir();
            let below = dir.strip_prefix(root).unwrap_or(dir);
            table.title(if below.as_os_str().is_empty() { Path::new(".") } else { below }.display());
        }
        let [name, .., from, until, _, _, state] = &mut row;
        *name = match log.content {
            Content::Log(base) if !log.is_renamed && log.path.extension().is_some_and(|it| it == "log") => {
                format!("  {base}")
            }
            Content::MetadataSnapshot(end, _) if !log.is_renamed => format!("  snapshot {end}"),
            _ => format!("  {}", log.path.file_name().unwrap_or_default().to_string_lossy()),
        };
        for time in [from, until].into_iter().filter(|time| !time.is_empty()) {
            time.replace_range(MINUTE_LENGTH.., "Z");
        }
        *state = state.replace("message format", "format");
        table.row(row);
    }
    output.table(&table)
}

fn read(
    disk: &Arc<dyn Disk>,
    log: &Target,
    coverage: &mut Coverage,
    mut advance: impl FnMut(u64),
) -> io::Result<Segment> {
    let file = log.open(&**disk)?;
    let mut walk = LogWalk::new(&*file, 0, u64::MAX)?;
    let location = coverage.partition_dir_of(log);
    if let Some((dir, base)) = location {
        walk = walk.within(base, dir.logs_after(base).next());
    }
    let mut segment = Segment::default();
    let mut seen = LogSummary::default();
    while let Some(step) = walk.next()? {
        match step {
            Step::Entry { raw, is_intact } => {
                segment.entry(&raw, is_intact);
                advance(raw.bytes.len() as u64);
                match (raw.batch(), raw.last_offset()) {
                    (Ok(batch), _) if is_intact => seen.batch(&batch.header),
                    (_, Ok(last)) if is_intact => seen.legacy(log.segment().unwrap_or(last), last),
                    _ => {}
                }
            }
            Step::Unreadable(bytes) if bytes.is_tail && coverage.is_active(log) => {}
            Step::Unreadable(bytes) if log.is_preallocated(disk, &*file, &bytes) => {}
            Step::Unreadable(bytes) => segment.damage.push(bytes.to_string()),
        }
    }
    if let Some(((_, named), first)) =
        location.zip(segment.first_offset).filter(|((_, named), first)| first < named)
    {
        segment.damage.push(format!("it begins with offset {first}, but its name says {named}"));
    }
    let foreign = coverage.foreign_segment(log).filter(|damage| damage.kind == DamageKind::Corrupt);
    segment.damage.extend(foreign.map(|damage| damage.why));
    seen.is_damaged = !segment.damage.is_empty();
    coverage.add(log, seen);
    segment.precedes_lost_end = coverage.precedes_lost_end(log);
    Ok(segment)
}

fn row(log: &Target, segment: &Segment) -> Row {
    let offset = |offset: Option<Offset>| offset.map(|offset| offset.to_string()).unwrap_or_default();
    [
        log.to_string(),
        offset(segment.first_offset),
        offset(segment.last_offset),
        segment.batches.to_string(),
        segment.records.to_string(),
        ByteSize(segment.bytes).to_string(),
        time(segment.first_timestamp_ms),
        time(segment.last_timestamp_ms),
        segment.codecs.iter().copied().collect::<Vec<_>>().join(","),
        segment.producers.len().to_string(),
        segment.state(),
    ]
}

fn as_json(log: &Target, segment: &Segment) -> serde_json::Value {
    json!({
        "file": log.to_string(),
        "topic": log.partition.as_ref().map(|partition| partition.topic.as_str()),
        "partition": log.partition.as_ref().map(|partition| partition.partition),
        "first_offset": segment.first_offset.map(|offset| offset.0),
        "last_offset": segment.last_offset.map(|offset| offset.0),
        "batches": segment.batches,
        "records": segment.records,
        "bytes": segment.bytes,
        "first_timestamp": segment.first_timestamp_ms,
        "last_timestamp": segment.last_timestamp_ms,
        "codecs": segment.codecs,
        "producers": segment.producers.len(),
        "control_batches": segment.control_batches,
        "transactional_batches": segment.transactional_batches,
        "old_messages": segment.old_messages,
        "damage": segment.damage,
        "kind": "segment",
    })
}

pub(super) fn time(timestamp_ms: Option<i64>) -> String {
    let time = timestamp_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map(|time| format!("{time:.3}")).unwrap_or_default()
}
