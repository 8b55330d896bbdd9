//! Shows which records are matches and which are their context, and where a group of them begins.

use std::io::Write as _;

use super::{FormatError, Layout, LogRecord, Renderer};
use crate::schemas::Decoded;

/// As wide as the mark of a match.
pub const CONTEXT_MARGIN: &str = "  ";

/// A record's place among the matches and their context.
#[derive(Debug, Clone, Copy)]
pub struct Role {
    pub is_match: bool,
    /// Whether its partition's preceding record was not printed.
    pub starts_group: bool,
    /// Whether the record above it in the output is of another group.
    pub follows_other_group: bool,
}

impl Role {
    fn margin(self) -> &'static str {
        match (self.follows_other_group, self.is_match) {
            (true, true) => "--\n> ",
            (true, false) => "--\n  ",
            (false, true) => "> ",
            (false, false) => CONTEXT_MARGIN,
        }
    }
}

impl Renderer {
    /// Like [`Self::format`], with the role in JSON's fields, or in a margin if [`Self::shows_groups`] is set.
    #[inline]
    pub fn format_in_group(
        &mut self,
        record: LogRecord<'_>,
        decoded: &Decoded,
        role: Role,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let mut margin = self.shows_groups.then(|| role.margin());
        if let Layout::Csv { table, .. } = &mut self.layout {
            table.margin = margin.take().unwrap_or_default();
        }
        let start = out.len();
        self.format(record, decoded, iteration, out)?;
        if self.is_json() {
            out.truncate(out.len() - b"}\n".len());
            // Writing to memory cannot fail.
            let _ = writeln!(out, ",\"match\":{},\"group_start\":{}}}", role.is_match, role.starts_group);
        } else if let Some(mut margin) = margin {
            for line in out.split_off(start).split_inclusive(|byte| *byte == b'\n') {
                out.extend_from_slice(std::mem::replace(&mut margin, CONTEXT_MARGIN).as_bytes());
                out.extend_from_slice(line);
            }
        }
        Ok(())
    }
}
