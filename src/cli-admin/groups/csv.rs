//! The offsets CSV, `[group,]topic,partition,offset`. It is written according to RFC 4180, and also read in the
//! variants that spreadsheets save.

use std::io::{self, Write as _};
use std::iter;

use csv::{ReaderBuilder, StringRecord};
use klamm_cli_base::csv::{SEPARATORS, cell, named_separator, unescaped};
use klamm_cli_base::output::Output;
use klamm_types::TopicName;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) group: Option<String>,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Row {
    /// The row without its line ending.
    pub(super) fn text(&self) -> String {
        let group = self.group.as_deref().map(|group| format!("{},", cell(group))).unwrap_or_default();
        format!("{group}{},{},{}", cell(&self.topic), self.partition, self.offset)
    }

    /// Control characters are escaped only on a terminal, because a file must have the exact name.
    pub(super) fn print(&self, output: &mut Output) -> io::Result<()> {
        if output.is_terminal() { output.line(self.text()) } else { writeln!(output, "{}", self.text()) }
    }

    /// `None` for an empty row or a header. `source` is the text of `record`.
    fn of(record: &StringRecord, source: &str, separator: u8) -> Result<Option<Self>, RowError> {
        let mut cells: Vec<&str> = record.iter().map(bare).collect();
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let is_quoted = source.starts_with('"');
        let (group, topic, partition, offset) = match cells[..] {
            [] => return Ok(None),
            // A spreadsheet that imported whole lines as one column quotes them.
            [_] if is_quoted && !record[0].contains(['\r', '\n']) => {
                let (line, _) = records(&record[0], separator).next().unwrap_or_default();
                return Self::of(&line, &record[0], separator);
            }
            [topic, partition, offset] => (None, topic, partition, offset),
            [_, topic, partition, offset] if is_quoted => (Some(&record[0]), topic, partition, offset),
            [group, topic, partition, offset] => (Some(group), topic, partition, offset),
            _ => return Err(RowError::Columns),
        };
        if partition.eq_ignore_ascii_case("partition") && offset.eq_ignore_ascii_case("offset") {
            return Ok(None);
        }
        let topic = TopicName::new(unescaped(topic)).map_err(|error| RowError::Topic(error.to_string()))?;
        let row = Self {
            group: group.map(|group| unescaped(group).to_owned()),
            topic: topic.to_string(),
            partition: i32::try_from(number(partition)?)
                .map_err(|_| RowError::Number(format!("{partition:?} is not a partition")))?,
            offset: number(offset)?,
        };
        // The parser accepts a quote that is never closed, as in a file that was cut within an offset.
        let written = source.rsplit(char::from(separator)).map(bare).find(|cell| !cell.trim().is_empty());
        number(written.unwrap_or_default())?;
        Ok(Some(row))
    }
}

/// The rows with their line numbers, by the first separator that fits them all. The error is that of the one that got furthest.
pub(super) fn read(text: &str) -> Result<Vec<(usize, Row)>, String> {
    let first_line = text.lines().next().unwrap_or_default();
    let named = named_separator(first_line);
    let text = if named.is_some() { &text[first_line.len()..] } else { text };
    let mut errors = Vec::new();
    for separator in named.into_iter().chain(SEPARATORS) {
        match rows(text, separator as u8) {
            Ok(rows) => return Ok(rows),
            Err(error) => errors.push(error),
        }
    }
    let (line, error) = errors.into_iter().max().unwrap_or((1, RowError::Columns));
    Err(format!("line {line}: {}", error.message()))
}

fn rows(text: &str, separator: u8) -> Result<Vec<(usize, Row)>, (usize, RowError)> {
    let mut rows = Vec::new();
    for (record, end) in records(text, separator) {
        let Some(position) = record.position() else { continue };
        // The position lies before the line endings that were skipped.
        let rest = &text[position.byte() as usize..end];
        let source = rest.trim_start_matches(['\r', '\n']);
        let line = position.line() as usize + rest[..rest.len() - source.len()].matches('\n').count();
        let row = Row::of(&record, source, separator).map_err(|error| (line, error))?;
        rows.extend(row.map(|row| (line, row)));
    }
    Ok(rows)
}

/// Each record with the position of its end. Reading cannot fail, because `text` is UTF-8 in memory, and rows may have any length.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (StringRecord, usize)> {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(separator);
    let mut records = builder.from_reader(text.as_bytes()).into_records();
    iter::from_fn(move || Some((records.next()?.ok()?, records.reader().position().byte() as usize)))
}

/// A cell without the spaces around it. The parser keeps quotes that follow a space.
fn bare(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_circumfix('"', '"').unwrap_or(cell)
}

/// `1,200` is rejected: it is 1200 in some locales and 1.2 in others.
fn number(text: &str) -> Result<i64, RowError> {
    let is_of_format = |character: char| character.is_whitespace() || ",.'’Ee+".contains(character);
    let is_formatted = text.starts_with(|first: char| first.is_ascii_digit())
        && text.chars().all(|character| character.is_ascii_digit() || is_of_format(character))
        && text.contains(is_of_format);
    let expected = if is_formatted {
        "a plain number: save the column without thousands separators, decimals or exponents"
    } else {
        "a number"
    };
    text.trim().parse().map_err(|_| RowError::Number(format!("{text:?} is not {expected}")))
}

/// In the order in which a row is checked.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RowError {
    Columns,
    Topic(String),
    Number(String),
}

impl RowError {
    fn message(self) -> String {
        match self {
            Self::Columns => "topic,partition,offset or group,topic,partition,offset is expected".to_owned(),
            Self::Topic(why) | Self::Number(why) => why,
        }
    }
}
