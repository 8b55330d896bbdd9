//! The format in which a command prints records: a format string, or JSON.

use super::output::{FormatError, OutputFormat};
use super::terminal::{escape_from, escape_json};
use super::{JSON, RecordView, has_no_verb, json};
use crate::exit::usage;
use crate::schemas::Queries;

#[derive(Debug, Clone)]
pub enum RecordFormat {
    Format(OutputFormat),
    Json {
        /// `--json-values`.
        has_json_values: bool,
        /// Whether the control characters that JSON permits are escaped too.
        is_for_terminal: bool,
    },
}

impl RecordFormat {
    pub const JSON: Self = Self::Json { has_json_values: false, is_for_terminal: false };

    /// Parses the value of `--FLAG`: `json`, or a format string. `show_null` is as for [`OutputFormat::compile`].
    pub fn compile(text: &str, flag: &str, show_null: bool) -> anyhow::Result<Self> {
        if text == JSON {
            return Ok(Self::JSON);
        }
        if has_no_verb(text) {
            return Err(usage(format!(
                "'--{flag} {text}': the format has no % directive, so every record would print as {text}; use \
                 '{JSON}' or a format string such as '%k: %s\\n'"
            )));
        }
        let format = OutputFormat::compile(text, show_null);
        format.map(Self::Format).map_err(|error| usage(format!("'--{flag}': {error}")))
    }

    pub fn add_queries(&self, queries: &mut Queries) {
        match self {
            Self::Format(format) => format.add_queries(queries),
            Self::Json { .. } => queries.add_printed_record(),
        }
    }

    /// The same format, with control characters in records escaped.
    #[must_use]
    pub fn for_terminal(self) -> Self {
        match self {
            Self::Format(format) => Self::Format(format.for_terminal()),
            Self::Json { has_json_values, .. } => Self::Json { has_json_values, is_for_terminal: true },
        }
    }

    /// Appends `record`, whose number from 0 is `iteration`, to `out`. On an error, appends nothing.
    #[inline]
    pub fn write(
        &self,
        record: &RecordView<'_>,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let start = out.len();
        match self {
            Self::Format(format) => {
                let iteration = i64::try_from(iteration).unwrap_or(i64::MAX);
                format.write(record, iteration, out).inspect_err(|_| out.truncate(start))?;
            }
            Self::Json { has_json_values, is_for_terminal } => {
                if *has_json_values {
                    json::write_with_json_value(record, out);
                } else {
                    json::write(record, out);
                }
                if *is_for_terminal {
                    escape_from(out, start, escape_json);
                }
            }
        }
        Ok(())
    }
}
