//! Prints the fields of a batch: as a hex dump that fits 80 columns, or as JSON.

use std::io;
use std::ops::Range;

use klamm_cli_base::output::Output;
use klamm_types::plural;
use serde_json::json;

use super::excerpt;
use super::fields::{Field, Mark, Section};
use crate::dump_segment::lines::Target;
use crate::dump_segment::range::Range as RecordRange;

const LINE_BYTES: usize = 8;
const HEX_WIDTH: usize = LINE_BYTES * 3 - 1;
const NAME_WIDTH: usize = 19;
const SCREEN_COLUMNS: usize = 80;

pub(super) fn json(sections: &[Section<'_>], target: &Target, output: &mut Output) -> io::Result<()> {
    for section in sections {
        for field in &section.fields {
            output.json(&json!({
                "file": target.to_string(),
                "position": section.position.unwrap_or(0) + field.bytes.start as u64,
                "decompressed": section.position.is_none(),
                "record": field.record,
                "field": field.name,
                "hex": hex::encode(&section.bytes[field.bytes.clone()]),
                "value": field.value,
                "damage": field.marks.iter().map(|mark| &mark.why).collect::<Vec<_>>(),
                "kind": "field",
            }))?;
        }
    }
    Ok(())
}

/// Prints an excerpt for `range`, unless `is_whole`.
pub(super) fn text(
    sections: &[Section<'_>],
    target: &Target,
    range: RecordRange,
    is_whole: bool,
    output: &mut Output,
) -> io::Result<()> {
    let mut has_omitted = false;
    for section in sections {
        let size = plural(section.bytes.len(), "byte");
        match section.position {
            Some(position) => output.line(format_args!("{target}: {size} at position {position}"))?,
            None => output.line(format_args!("decompressed records: {size}"))?,
        }
        let first = section.position.unwrap_or(0);
        let width = (first + section.bytes.len() as u64).to_string().len();
        let excerpt = if is_whole { None } else { excerpt::of(section, sections, range) };
        let mut printer = Printer {
            bytes: &section.bytes,
            first,
            width,
            excerpt,
            end: 0,
            has_omitted: &mut has_omitted,
            record: None,
            output,
        };
        section.fields.iter().try_for_each(|field| printer.field(field))?;
        printer.skip_to(section.bytes.len())?;
    }
    if has_omitted {
        output.line("'--whole' prints all bytes of the batch")?;
    }
    Ok(())
}

struct Printer<'a> {
    bytes: &'a [u8],
    /// The position of the first byte, and the digits of the last position.
    first: u64,
    width: usize,
    /// The bytes whose lines are printed, unless those are all.
    excerpt: Option<Vec<Range<usize>>>,
    /// The end and the record of the last line.
    end: usize,
    record: Option<i64>,
    has_omitted: &'a mut bool,
    output: &'a mut Output,
}

impl Printer<'_> {
    /// As in `hexdump`, `*` stands for repetitions of the line above.
    fn field(&mut self, field: &Field) -> io::Result<()> {
        let mut previous = &[][..];
        let mut is_repeating = false;
        for start in field.bytes.clone().step_by(LINE_BYTES) {
            let line = start..field.bytes.end.min(start + LINE_BYTES);
            if self
                .excerpt
                .as_ref()
                .is_some_and(|excerpt| !excerpt.iter().any(|shown| shown.contains(&start)))
            {
                previous = &[];
                continue;
            }
            self.skip_to(start)?;
            self.end = line.end;
            if let Some(index) = field.record.filter(|index| self.record.replace(*index) != Some(*index)) {
                self.output.line(format_args!("record {index}"))?;
            }
            let is_here = |mark: &&Mark| line.contains(&mark.byte.unwrap_or(field.bytes.start));
            let bytes = &self.bytes[line.clone()];
            let is_repeated = std::mem::replace(&mut previous, bytes) == bytes
                && line.end < field.bytes.end
                && !field.marks.iter().any(|mark| is_here(&mark));
            match (is_repeated, std::mem::replace(&mut is_repeating, is_repeated)) {
                (true, true) => {}
                (true, false) => self.output.line(format_args!("{:>1$}", "*", self.width))?,
                (false, _) => self.line(field, &line)?,
            }
            for mark in field.marks.iter().filter(is_here) {
                self.mark(mark, &line)?;
            }
        }
        Ok(())
    }

    /// Says how many bytes before `start` the excerpt leaves out.
    fn skip_to(&mut self, start: usize) -> io::Result<()> {
        if self.excerpt.is_none() || start <= self.end {
            return Ok(());
        }
        *self.has_omitted = true;
        self.output.line(format_args!("… {} left out", plural(start - self.end, "byte")))
    }

    fn line(&mut self, field: &Field, line: &Range<usize>) -> io::Result<()> {
        let bytes = &self.bytes[line.clone()];
        let width = self.width;
        let digits = bytes.chunks(1).map(hex::encode).collect::<Vec<_>>().join(" ");
        let name = if line.start == field.bytes.start { field.name } else { "" };
        let position = self.first + line.start as u64;
        let head = format!("{position:width$}  {digits:HEX_WIDTH$}  {name:NAME_WIDTH$} ");
        match &field.value {
            Some(value) if !name.is_empty() => self.wrapped(&head, value),
            Some(_) => self.output.line(head.trim_end()),
            None => {
                let shown = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' };
                self.output.line(format_args!("{head}|{}|", bytes.iter().map(shown).collect::<String>()))
            }
        }
    }

    fn mark(&mut self, mark: &Mark, line: &Range<usize>) -> io::Result<()> {
        let carets = match mark.byte {
            Some(byte) => format!("{}^^", "   ".repeat(byte - line.start)),
            None => "^".repeat(line.len() * 3 - 1),
        };
        let head = format!("{:1$}  {carets:HEX_WIDTH$}  ", "", self.width);
        self.wrapped(&head, &format!("DAMAGE: {}", mark.why))
    }

    /// Prints `text` after `head`, continuing below itself where a line is full.
    fn wrapped(&mut self, head: &str, text: &str) -> io::Result<()> {
        let mut line = head.to_owned();
        for word in text.split(' ') {
            if line.len() > head.len() && line.len() + word.len() > SCREEN_COLUMNS {
                self.output.line(line.trim_end())?;
                line = " ".repeat(head.len());
            }
            line.extend([word, " "]);
        }
        self.output.line(line.trim_end())
    }
}
