//! `--batches`: one row for each batch. A segment can have millions, so rows are printed in pages under one heading.

use std::io;
use std::ops::Range;

use klamm_cli_base::output::Output;
use klamm_record::{Codec, LegacyMessage};

use crate::dump_segment::lines::{BatchLine, Lines, Target};
use crate::dump_segment::summary::time;

const HEADINGS: [&str; 9] =
    ["POSITION", "FIRST", "LAST", "COUNT", "SIZE", "CODEC", "TIME", "PRODUCER", "TYPE"];
/// These columns are aligned to the right.
const NUMBER_COLUMNS: Range<usize> = 0..5;
const PRODUCER_COLUMN: usize = 7;
/// The length of a time without its fraction and zone.
const TIME_LENGTH: usize = 19;
const SCREEN_COLUMNS: usize = 80;
/// The first page of a file determines the layout. A column grows later only if it must.
const PAGE_ROWS: usize = 4096;

type Row = [String; HEADINGS.len()];

#[derive(Default)]
pub(super) struct BatchTable {
    rows: Vec<Row>,
    widths: [usize; HEADINGS.len()],
    /// Chosen when the heading is printed.
    layout: Option<Layout>,
    has_begun: bool,
}

#[derive(Clone, Copy)]
struct Layout {
    gap: usize,
    has_producer: bool,
}

impl Layout {
    /// From the widest to the narrowest.
    const ALL: [Self; 3] = [
        Self { gap: 2, has_producer: true },
        Self { gap: 1, has_producer: true },
        Self { gap: 1, has_producer: false },
    ];

    fn columns(self) -> impl Iterator<Item = usize> {
        (0..HEADINGS.len()).filter(move |column| self.has_producer || *column != PRODUCER_COLUMN)
    }

    fn line(self, row: &Row, widths: &[usize]) -> String {
        let cells = self.columns().map(|column| {
            let cell = if row[column].is_empty() { "-" } else { &row[column] };
            let width = widths[column];
            if NUMBER_COLUMNS.contains(&column) {
                format!("{cell:>width$}")
            } else {
                format!("{cell:width$}")
            }
        });
        cells.collect::<Vec<_>>().join(&" ".repeat(self.gap))
    }
}

impl BatchTable {
    fn add(&mut self, out: &mut Output, row: Row) -> io::Result<()> {
        self.rows.push(row);
        if self.rows.len() < PAGE_ROWS { Ok(()) } else { self.print_page(out) }
    }

    fn print_page(&mut self, out: &mut Output) -> io::Result<()> {
        let heading = HEADINGS.map(str::to_owned);
        if self.layout.is_none() {
            self.rows.insert(0, heading.clone());
        }
        for row in &self.rows {
            self.widths.iter_mut().zip(row).for_each(|(width, cell)| *width = cell.len().max(*width));
        }
        // Later pages may need a digit more for the position and both offsets.
        let room = SCREEN_COLUMNS - if self.rows.len() < PAGE_ROWS { 0 } else { 3 };
        let fits = |layout: &Layout| layout.line(&heading, &self.widths).len() <= room;
        let layout = self.layout.or(Layout::ALL.into_iter().find(fits)).unwrap_or(Layout::ALL[2]);
        self.layout = Some(layout);
        self.rows.drain(..).try_for_each(|row| out.line(layout.line(&row, &self.widths).trim_end()))
    }
}

/// It has its zone, because `--since` reads a time without one as local.
fn short_time(timestamp_ms: i64) -> String {
    let mut text = time(Some(timestamp_ms).filter(|ms| *ms >= 0));
    text.truncate(TIME_LENGTH);
    if !text.is_empty() {
        text.push('Z');
    }
    text
}

impl Lines for BatchTable {
    fn begin(&mut self, out: &mut Output, target: &Target) -> io::Result<()> {
        if self.has_begun {
            out.line("")?;
        }
        *self = Self { has_begun: true, ..Self::default() };
        out.line(format_args!("{target}:"))
    }

    fn batch(&mut self, out: &mut Output, _target: &Target, line: &BatchLine<'_>) -> io::Result<()> {
        let header = &line.batch.header;
        let kind = match (header.is_control(), header.is_transactional()) {
            _ if !line.is_valid => "CORRUPT",
            (true, true) if line.batch.is_abort_marker() => "abort",
            (true, true) => "commit",
            (true, false) => "control",
            (false, true) => "txn",
            (false, false) => "data",
        };
        let row = [
            line.position.to_string(),
            header.base_offset.to_string(),
            header.last_offset().to_string(),
            header.record_count.to_string(),
            line.batch.bytes.len().to_string(),
            header.codec().map_or("", Codec::name).to_owned(),
            short_time(header.max_timestamp_ms),
            if header.has_producer() { header.producer_id.to_string() } else { String::new() },
            kind.to_owned(),
        ];
        self.add(out, row)
    }

    fn legacy_batch(
        &mut self,
        out: &mut Output,
        _target: &Target,
        position: u64,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        // A compressed message has only the offset of its last record.
        let is_single = message.codec() == Ok(Codec::None);
        let if_single = |cell: String| if is_single { cell } else { String::new() };
        let row = [
            position.to_string(),
            if_single(message.offset.to_string()),
            message.offset.to_string(),
            if_single("1".to_owned()),
            message.bytes.len().to_string(),
            message.codec().map_or("", Codec::name).to_owned(),
            short_time(message.timestamp_ms),
            String::new(),
            if message.is_valid() { format!("v{}", message.magic) } else { "CORRUPT".to_owned() },
        ];
        self.add(out, row)
    }

    fn unreadable(&mut self, out: &mut Output, _target: &Target, bytes: Range<u64>) -> io::Result<()> {
        let mut row = Row::default();
        row[0] = bytes.start.to_string();
        row[4] = (bytes.end - bytes.start).to_string();
        row[HEADINGS.len() - 1] = "INVALID".to_owned();
        self.add(out, row)
    }

    fn end(&mut self, out: &mut Output, _target: &Target) -> io::Result<()> {
        self.print_page(out)
    }
}
