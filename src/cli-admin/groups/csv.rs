//! The offsets CSV, `[group,]topic,partition,offset`. It is written according to RFC 4180, and also read in the
//! variants that spreadsheets save.
//!
//! A name that is escaped as a formula is always quoted. A leading apostrophe in an unquoted cell is therefore part of the
//! name, as in files from versions that did not quote.

use std::io::{self, Write as _};

use klamm_cli_base::csv::{cell, unescaped};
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

    /// Parses a line without quoting: the group is everything before the last three cells.
    pub(super) fn unquoted(line: &str) -> Option<Self> {
        let mut cells = line.rsplitn(4, ',');
        let offset = cells.next()?.parse().ok()?;
        let partition = cells.next()?.parse().ok()?;
        let topic = TopicName::new(cells.next()?).ok()?.to_string();
        Some(Self { group: cells.next().map(str::to_owned), topic, partition, offset })
    }

    /// Parses the first row of `text` with the first of `separators` that works, and returns the remaining text. The
    /// row is `None` if it is empty or the header.
    pub(super) fn read<'t>(text: &'t str, separators: &[char]) -> Result<(Option<Self>, &'t str), String> {
        let mut errors = Vec::new();
        for &separator in separators {
            let (mut cells, rest) = split(text, separator);
            // A spreadsheet that imported whole lines as one column quotes them.
            if let [Cell { text: line, is_quoted: true }] = cells.as_slice()
                && !line.contains('\n')
            {
                cells = split(line, separator).0;
            }
            match Self::of(&cells) {
                Ok(row) => return Ok((row, rest)),
                Err(error) => errors.push(error),
            }
        }
        // Report the error of the separator that got furthest.
        Err(errors.into_iter().rev().max_by_key(RowError::progress).unwrap_or(RowError::Columns).message())
    }

    fn of(cells: &[Cell]) -> Result<Option<Self>, RowError> {
        let (group, topic, partition, offset) = match cells {
            [] => return Ok(None),
            [topic, partition, offset] => (None, topic, &partition.text, &offset.text),
            [group, topic, partition, offset] => (Some(group), topic, &partition.text, &offset.text),
            _ => return Err(RowError::Columns),
        };
        if partition.eq_ignore_ascii_case("partition") && offset.eq_ignore_ascii_case("offset") {
            return Ok(None);
        }
        // Topic names cannot contain an apostrophe, so it is an escape even if a spreadsheet dropped the quotes.
        let topic =
            TopicName::new(unescaped(&topic.text)).map_err(|error| RowError::Topic(error.to_string()))?;
        let group = group.map(|cell| if cell.is_quoted { unescaped(&cell.text) } else { &cell.text });
        Ok(Some(Self {
            group: group.map(str::to_owned),
            topic: topic.to_string(),
            partition: i32::try_from(number(partition)?)
                .map_err(|_| RowError::Number(format!("{partition:?} is not a partition")))?,
            offset: number(offset)?,
        }))
    }
}

struct Cell {
    text: String,
    is_quoted: bool,
}

/// Splits the first row of `text` into cells, without trailing empty ones, and returns the remaining text.
fn split(mut text: &str, separator: char) -> (Vec<Cell>, &str) {
    let mut cells = Vec::new();
    loop {
        let (cell, rest) = quoted(text, separator).unwrap_or_else(|| {
            let (cell, rest) = text.split_at(text.find([separator, '\n']).unwrap_or(text.len()));
            (Cell { text: cell.trim().to_owned(), is_quoted: false }, rest)
        });
        cells.push(cell);
        match rest.strip_prefix(separator) {
            Some(rest) => text = rest,
            None => {
                cells.truncate(
                    cells.iter().rposition(|cell| !cell.text.is_empty()).map_or(0, |last| last + 1),
                );
                return (cells, rest.strip_prefix('\n').unwrap_or(rest));
            }
        }
    }
}

/// Parses a quoted cell at the start of `text`. Quotes that do not enclose a whole cell are literal.
fn quoted(text: &str, separator: char) -> Option<(Cell, &str)> {
    let is_blank = |character| matches!(character, ' ' | '\t' | '\r') && character != separator;
    let mut rest = text.trim_start_matches(is_blank).strip_prefix('"')?;
    let mut content = String::new();
    loop {
        let (part, after) = rest.split_once('"')?;
        content.push_str(part);
        let Some(after) = after.strip_prefix('"') else {
            let after = after.trim_start_matches(is_blank);
            let is_whole = after.is_empty() || after.starts_with([separator, '\n']);
            return is_whole.then_some((Cell { text: content, is_quoted: true }, after));
        };
        content.push('"');
        rest = after;
    }
}

/// `1,200` is rejected: it is 1200 in some locales and 1.2 in others.
fn number(text: &str) -> Result<i64, RowError> {
    let is_of_format = |character: char| character.is_whitespace() || ",.'’Ee+".contains(character);
    let is_formatted = text.starts_with(|first: char| first.is_ascii_digit())
        && text.chars().all(|character| character.is_ascii_digit() || is_of_format(character))
        && text.contains(is_of_format);
    text.trim().parse().map_err(|_| if is_formatted {
RowError::Number(format!(
            "{text:?} is not a plain number: save the column without thousands separators, decimals or exponents"
        ))
} else {
RowError::Number(format!("{text:?} is not a number"))
})
}

enum RowError {
    Columns,
    Topic(String),
    Number(String),
}

impl RowError {
    fn progress(&self) -> u8 {
        match self {
            Self::Columns => 0,
            Self::Topic(_) => 1,
            Self::Number(_) => 2,
        }
    }

    fn message(self) -> String {
        match self {
            Self::Columns => "topic,partition,offset or group,topic,partition,offset is expected".to_owned(),
            Self::Topic(why) | Self::Number(why) => why,
        }
    }
}
