//! `--format`: prints records as `consume -f` does.

use std::borrow::Cow;
use std::io::{self, Write as _};

use klamm_cli_base::exit::usage;
use klamm_cli_base::format::output::OutputFormat;
use klamm_cli_base::format::terminal::{escape_from, escape_json};
use klamm_cli_base::format::{BatchInfo, JSON, LogOffsets, RecordView, has_no_verb, json};
use klamm_cli_base::output::Output;
use klamm_record::{LegacyMessage, RecordRef};
use klamm_types::Offset;

use crate::dump_segment::decode::Rendered;
use crate::dump_segment::lines::{BatchLine, Lines, RecordOptions, Target};

pub(super) struct FormatLines {
    /// `None` for JSON.
    format: Option<OutputFormat>,
    options: RecordOptions,
    printed: i64,
    line: Vec<u8>,
}

impl FormatLines {
    pub(super) fn new(text: &str, options: RecordOptions) -> anyhow::Result<Self> {
        let format = match text {
            JSON => None,
            _ if has_no_verb(text) => {
                return Err(usage(format!(
                    "'--format {text}': the format has no % directive; use '{JSON}' or a format string such as '%o %s\\n'"
                )));
            }
            _ => Some(
                OutputFormat::compile(text, false).map_err(|error| usage(format!("'--format': {error}")))?,
            ),
        };
        let format = if options.escapes { format.map(OutputFormat::for_terminal) } else { format };
        Ok(Self { format, options, printed: 0, line: Vec::new() })
    }

    fn print(&mut self, out: &mut Output, target: &Target, view: RecordView<'_>) -> io::Result<()> {
        if self.options.decoder.is_text() {
            return self.write(out, target, &view);
        }
        let (key, value) = self.options.decoder.decode(Offset(view.offset), view.key, view.value);
        // A tombstone stays null.
        let value = value.filter(|_| view.value.is_some());
        let is_json = |part: &Option<Rendered<'_>>| matches!(part, Some(Rendered::Json(_)));
        let is_decoded = (is_json(&key), is_json(&value));
        let (key, value) = (key.map(text_of), value.map(text_of));
        let (key, value) = (key.as_deref().map(str::as_bytes), value.as_deref().map(str::as_bytes));
        self.write(out, target, &RecordView { key, value, is_decoded, ..view })
    }

    fn write(&mut self, out: &mut Output, target: &Target, view: &RecordView<'_>) -> io::Result<()> {
        self.line.clear();
        match &self.format {
            Some(format) => format.write(view, self.printed, &mut self.line).map_err(|why| {
                io::Error::other(format!(
                    "{target}: the record at offset {} does not fit the format: {why}",
                    view.offset
                ))
            })?,
            None => json::write(view, &mut self.line),
        }
        if self.format.is_none() && self.options.escapes {
            escape_from(&mut self.line, 0, escape_json);
        }
        self.printed += 1;
        out.write_all(&self.line)
    }
}

fn text_of(part: Rendered<'_>) -> Cow<'_, str> {
    match part {
        Rendered::Text(text) => text,
        Rendered::Json(value) => Cow::Owned(value.to_string()),
    }
}

/// The topic is empty and the partition is -1 if the name of the directory does not give them.
fn view_in(target: &Target, offset: Offset, timestamp_ms: i64) -> RecordView<'_> {
    let partition = target.partition.as_ref();
    RecordView {
        topic: partition.map_or("", |partition| partition.topic.as_str()),
        partition: partition.map_or(-1, |partition| partition.partition),
        offset: offset.0,
        timestamp_ms,
        timestamp_type: Default::default(),
        key: None,
        value: None,
        is_decoded: (false, false),
        schema_ids: [None; 2],
        headers: Default::default(),
        batch: BatchInfo::default(),
        log: LogOffsets::default(),
    }
}

impl Lines for FormatLines {
    fn record(
        &mut self,
        out: &mut Output,
        target: &Target,
        line: &BatchLine<'_>,
        record: &RecordRef<'_>,
    ) -> io::Result<()> {
        let header = &line.batch.header;
        if header.is_control() {
            return Ok(());
        }
        let view = RecordView {
            timestamp_type: header.timestamp_type(),
            key: record.key,
            value: record.value,
            headers: record.headers.iter().collect(),
            batch: BatchInfo {
                leader_epoch: header.leader_epoch.0,
                producer_id: header.producer_id.0,
                producer_epoch: header.producer_epoch.0,
                attributes: header.attributes,
            },
            ..view_in(target, record.offset, record.timestamp_ms)
        };
        self.print(out, target, view)
    }

    fn legacy_record(
        &mut self,
        out: &mut Output,
        target: &Target,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        let view = RecordView {
            timestamp_type: message.timestamp_type().unwrap_or_default(),
            key: message.key,
            value: message.value,
            ..view_in(target, message.offset, message.timestamp_ms)
        };
        self.print(out, target, view)
    }
}
