//! Notices records that a command cannot tell apart in its input, because they contain a delimiter.

use klamm_cli_base::exit::usage;
use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::output::message_time;
use klamm_cli_base::render::LogRecord;
use klamm_record::RecordRef;
use klamm_types::MessageLimit;
use memchr::memmem;

#[derive(Debug, Default)]
pub(super) struct DelimiterCheck {
    /// Empty if records are not delimited.
    delimiter: Vec<u8>,
    key_delimiter: Option<Vec<u8>>,
    /// With a format string, how often that prints the delimiter for each record.
    count_in_format: Option<usize>,
    warning: Option<String>,
    limit: MessageLimit,
}

impl DelimiterCheck {
    pub(super) fn new(delimiter: Vec<u8>, key_delimiter: Option<Vec<u8>>) -> Self {
        Self { delimiter, key_delimiter, ..Self::default() }
    }

    /// Checks for the delimiter that a format string ends with.
    pub(super) fn of_format(format: &RecordFormat) -> Self {
        let RecordFormat::Format(format) = format else { return Self::default() };
        let Some((delimiter, count)) = format.record_delimiter() else { return Self::default() };
        Self { delimiter: delimiter.to_vec(), count_in_format: Some(count), ..Self::default() }
    }

    /// `written` is the record as the command receives it.
    pub(super) fn check(
        &mut self,
        LogRecord { topic, partition, record, .. }: LogRecord<'_>,
        written: &[u8],
    ) {
        let problem = match self.count_in_format {
            Some(count) => self.in_formatted(written, count),
            None => self.in_delimited(record),
        };
        if let Some(problem) = problem
            && self.limit.admit(message_time())
        {
            self.warning = Some(format!(
                "{topic}-{partition}, offset {}: {problem}. One such record is reported each minute",
                record.offset
            ));
        }
    }

    fn in_formatted(&self, written: &[u8], count: usize) -> Option<String> {
        (memmem::find_iter(written, &self.delimiter).count() > count).then(|| {
            format!(
                "the record contains the delimiter '{}' that ends the format, so the command receives it as several \
                 records; use '--json', or an encoding such as %s{{base64}}",
                self.delimiter.escape_ascii()
            )
        })
    }

    fn in_delimited(&self, record: &RecordRef<'_>) -> Option<String> {
        let key = record.key.filter(|_| self.key_delimiter.is_some());
        let contains = |part: Option<&[u8]>, delimiter: &[u8]| {
            !delimiter.is_empty() && part.is_some_and(|part| memmem::find(part, delimiter).is_some())
        };
        let several = "the command receives it as several records";
        let (part, flag, delimiter, effect) = match &self.key_delimiter {
            _ if contains(record.value, &self.delimiter) => ("value", 'D', &self.delimiter, several),
            _ if contains(key, &self.delimiter) => ("key", 'D', &self.delimiter, several),
            Some(own) if contains(key, own) => {
                ("key", 'K', own, "the command cannot tell where the key ends")
            }
            _ => return None,
        };
        Some(format!(
            "the {part} contains the delimiter '{}', so {effect}; use '--json', or another delimiter with '-{flag}'",
            delimiter.escape_ascii(),
        ))
    }

    /// The warning that is due, if any.
    pub(super) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}

pub(crate) fn delimiters(
    delimiter: &str,
    key_delimiter: Option<&str>,
) -> anyhow::Result<(Vec<u8>, Option<Vec<u8>>)> {
    let delimiter = unescape(delimiter).map_err(|error| usage(format!("'--delimiter': {error}")))?;
    match key_delimiter.map(unescape) {
        Some(Ok(empty)) if empty.is_empty() => Err(usage("'--key-delimiter' is empty")),
        Some(Ok(key_delimiter)) => Ok((delimiter, Some(key_delimiter))),
        Some(Err(error)) => Err(usage(format!("'--key-delimiter': {error}"))),
        None => Ok((delimiter, None)),
    }
}
