//! `--format`: prints records as `consume -f` does.

use std::borrow::Cow;
use std::io::{self, Write as _};

use klamm_cli_base::format::{LogOffsets, RecordFormat, RecordView};
use klamm_cli_base::output::Output;
use klamm_cli_base::render::{LogRecord, Renderer, Selection};
use klamm_cli_base::schemas::Decoded;
use klamm_record::{LegacyMessage, RecordRef};
use klamm_types::Offset;

use crate::dump_segment::decode::Rendered;
use crate::dump_segment::lines::{BatchLine, Lines, RecordOptions, Target};

pub(super) struct FormatLines {
    renderer: Renderer,
    options: RecordOptions,
    printed: u64,
    line: Vec<u8>,
}

impl FormatLines {
    pub(super) fn new(text: &str, options: RecordOptions) -> anyhow::Result<Self> {
        let format = RecordFormat::compile(text, "format", false)?;
        let format = if options.escapes { format.for_terminal() } else { format };
        // The dump has selected the records, as it does for its other formats.
        let renderer = Renderer::new(format, Selection::default());
        Ok(Self { renderer, options, printed: 0, line: Vec::new() })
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
        let key = key.map(text_of);
        let key = key.as_deref().map(str::as_bytes);
        let value = value.map(text_of);
        let value = value.as_deref().map(str::as_bytes);
        self.write(out, target, &RecordView { key, value, is_decoded, ..view })
    }

    fn write(&mut self, out: &mut Output, target: &Target, view: &RecordView<'_>) -> io::Result<()> {
        self.line.clear();
        self.renderer.write(view, self.printed, &mut self.line).map_err(|why| {
            let offset = view.offset;
            io::Error::other(format!(
                "{target}: the record at offset {offset} does not fit the format: {why}"
            ))
        })?;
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

impl Lines for FormatLines {
    fn record(
        &mut self,
        out: &mut Output,
        target: &Target,
        line: &BatchLine<'_>,
        record: &RecordRef<'_>,
        decoded: &Decoded,
    ) -> io::Result<()> {
        let header = &line.batch.header;
        if header.is_control() {
            return Ok(());
        }
        let (topic, partition) = target.topic_and_partition();
        let in_log = LogRecord { topic, partition, log: LogOffsets::default(), batch: header, record };
        self.print(out, target, RecordView { is_decoded: (false, false), ..in_log.view(decoded) })
    }

    fn legacy_record(
        &mut self,
        out: &mut Output,
        target: &Target,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        let (topic, partition) = target.topic_and_partition();
        let mut view = RecordView {
            topic,
            partition,
            offset: message.offset.0,
            timestamp_ms: message.timestamp_ms,
            timestamp_type: message.timestamp_type().unwrap_or_default(),
            key: message.key,
            value: message.value,
            ..RecordView::default()
        };
        view.origin.stored_bytes = message.key.into_iter().chain(message.value).map(<[u8]>::len).sum();
        self.print(out, target, view)
    }
}
