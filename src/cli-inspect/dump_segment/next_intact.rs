//! `--next-intact`: one line for each damaged range of bytes, with the intact batch that follows it.

use std::io;
use std::ops::Range;

use klamm_cli_base::output::Output;
use klamm_record::LegacyMessage;
use klamm_types::{Offset, plural};
use serde_json::json;

use crate::dump_segment::lines::{BatchLine, Lines, Target};

pub(super) struct NextIntact {
    is_json: bool,
    /// The damaged bytes since the last intact batch.
    damaged: Option<Range<u64>>,
    /// The offset after that batch.
    expected: Option<Offset>,
    has_damage: bool,
}

impl NextIntact {
    pub(super) fn new(is_json: bool) -> Self {
        Self { is_json, damaged: None, expected: None, has_damage: false }
    }

    /// `offsets` is `None` if the bytes are damaged.
    fn add(
        &mut self,
        out: &mut Output,
        target: &Target,
        bytes: Range<u64>,
        offsets: Option<Range<Offset>>,
    ) -> io::Result<()> {
        let Some(offsets) = offsets else {
            self.expected = if bytes.start == 0 { target.segment() } else { self.expected };
            self.damaged =
                Some(self.damaged.as_ref().map_or(bytes.start, |damaged| damaged.start)..bytes.end);
            return Ok(());
        };
        self.print(out, target, Some(offsets.start))?;
        self.expected = Some(offsets.end);
        Ok(())
    }

    /// Prints the damage before the batch at offset `next`, or before the end of the file.
    fn print(&mut self, out: &mut Output, target: &Target, next: Option<Offset>) -> io::Result<()> {
        let Some(Range { start, end }) = self.damaged.take() else { return Ok(()) };
        self.has_damage = true;
        let first_lost = self.expected.filter(|first| next.is_none_or(|next| *first < next));
        let last_lost = first_lost.and(next).map(|next| next.previous());
        if self.is_json {
            return out.json(&json!({
                "file": target.to_string(),
                "position": start,
                "size": end - start,
                "first_lost_offset": first_lost.map(|offset| offset.0),
                "last_lost_offset": last_lost.map(|offset| offset.0),
                "next_position": next.map(|_| end),
                "next_offset": next.map(|offset| offset.0),
                "kind": "damage",
            }));
        }
        let lost = match (first_lost, last_lost) {
            (Some(first), Some(last)) if first == last => format!(", offset {first}"),
            (Some(first), Some(last)) => format!(", offsets {first} to {last}"),
            (Some(first), None) => format!(", from offset {first} on"),
            (None, _) => String::new(),
        };
        out.sentence(format_args!(
            "{target}: position {start}: {}{lost}",
            plural(end - start, "damaged byte")
        ))?;
        match next {
            Some(offset) => out.line(format_args!("  next intact batch: position {end}, offset {offset}")),
            None => out.line("  no intact batch follows in this file"),
        }
    }
}

impl Lines for NextIntact {
    fn begin(&mut self, _out: &mut Output, _target: &Target) -> io::Result<()> {
        *self = Self::new(self.is_json);
        Ok(())
    }

    fn batch(&mut self, out: &mut Output, target: &Target, line: &BatchLine<'_>) -> io::Result<()> {
        let BatchLine { position, batch, is_valid } = *line;
        let offsets = is_valid.then(|| batch.header.base_offset..batch.header.next_offset());
        self.add(out, target, position..position + batch.bytes.len() as u64, offsets)
    }

    fn legacy_batch(
        &mut self,
        out: &mut Output,
        target: &Target,
        position: u64,
        message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        let offsets = message.is_valid().then(|| message.offset..message.offset.next());
        self.add(out, target, position..position + message.bytes.len() as u64, offsets)
    }

    fn unreadable(&mut self, out: &mut Output, target: &Target, bytes: Range<u64>) -> io::Result<()> {
        self.add(out, target, bytes, None)
    }

    fn end(&mut self, out: &mut Output, target: &Target) -> io::Result<()> {
        self.print(out, target, None)?;
        if !self.has_damage {
            out.info(format_args!("{target}: no damaged bytes"));
        }
        Ok(())
    }
}
