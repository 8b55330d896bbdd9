//! Formats records as the input of a command.

use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::output::OutputFormat;
use klamm_cli_base::render::{LogRecord, Renderer, Selection};
use klamm_cli_base::schemas::Decoded;

use super::delimiters::{DelimiterCheck, delimiters};

pub(crate) struct Input {
    pub(crate) renderer: Renderer,
    check: DelimiterCheck,
}

impl Input {
    fn new(format: RecordFormat, check: DelimiterCheck) -> Self {
        Self { renderer: Renderer::new(format, Selection::default()), check }
    }

    /// From the value of `--FLAG`. `is_alone` is as for [`Self::delimited`].
    pub(crate) fn formatted(text: &str, flag: &str, is_alone: bool) -> anyhow::Result<Self> {
        let format = RecordFormat::compile(text, flag, false)?;
        let check = if is_alone { DelimiterCheck::default() } else { DelimiterCheck::of_format(&format) };
        Ok(Self::new(format, check))
    }

    /// From `-D` and `-K`. If each record `is_alone`, it ends with the input, whatever it contains.
    pub(crate) fn delimited(
        delimiter: &str,
        key_delimiter: Option<&str>,
        is_alone: bool,
    ) -> anyhow::Result<Self> {
        let (delimiter, key_delimiter) = delimiters(delimiter, key_delimiter)?;
        let format =
            RecordFormat::Format(OutputFormat::delimited(&delimiter, key_delimiter.as_deref(), false));
        let check = DelimiterCheck::new(if is_alone { Vec::new() } else { delimiter }, key_delimiter);
        Ok(Self::new(format, check))
    }

    /// Appends the record, whose number from 0 is `iteration`, to `out`. Fails, and appends nothing, if it does not fit the
    /// format, or if the command would misread it.
    pub(crate) fn write(
        &mut self,
        record: LogRecord<'_>,
        iteration: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let start = out.len();
        let problem = match self.renderer.format(record, Decoded::NONE, iteration, out) {
            Ok(()) => self.check.problem(record.record, &out[start..]),
            Err(error) => Some(format!("the record does not fit the format: {error}")),
        };
        let Some(problem) = problem else { return Ok(()) };
        out.truncate(start);
        Err(problem)
    }
}
