//! Finds records that a command cannot tell apart in its input, because they contain a delimiter.

use klamm_cli_base::exit::usage;
use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::escape::unescape;
use klamm_record::RecordRef;
use memchr::memmem;

#[derive(Debug, Default)]
pub(super) struct DelimiterCheck {
    /// Empty if records are not delimited.
    delimiter: Vec<u8>,
    key_delimiter: Option<Vec<u8>>,
    /// With a format string, how often that prints the delimiter for each record.
    count_in_format: Option<usize>,
}

impl DelimiterCheck {
    pub(super) fn new(delimiter: Vec<u8>, key_delimiter: Option<Vec<u8>>) -> Self {
        Self { delimiter, key_delimiter, count_in_format: None }
    }

    /// Checks for the delimiter that a format string ends with.
    pub(super) fn of_format(format: &RecordFormat) -> Self {
        let RecordFormat::Format(format) = format else { return Self::default() };
        let Some((delimiter, count)) = format.record_delimiter() else { return Self::default() };
        Self { delimiter: delimiter.to_vec(), count_in_format: Some(count), ..Self::default() }
    }

    /// Says why the command would misread the record, which it would receive as `written`.
    pub(super) fn problem(&self, record: &RecordRef<'_>, written: &[u8]) -> Option<String> {
        match self.count_in_format {
            Some(count) => self.in_formatted(written, count),
            None => self.in_delimited(record),
        }
    }

    fn in_formatted(&self, written: &[u8], count: usize) -> Option<String> {
        (memmem::find_iter(written, &self.delimiter).count() > count).then(|| {
            format!(
                "the record contains the delimiter '{}' that ends the format, so the command would receive it as several \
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
        let several = "the command would receive it as several records";
        let (part, flag, delimiter, effect) = match &self.key_delimiter {
            _ if contains(record.value, &self.delimiter) => ("value", 'D', &self.delimiter, several),
            _ if contains(key, &self.delimiter) => ("key", 'D', &self.delimiter, several),
            Some(own) if contains(key, own) => {
                ("key", 'K', own, "the command could not tell where the key ends")
            }
            _ => return None,
        };
        Some(format!(
            "the {part} contains the delimiter '{}', so {effect}; use '--json', or another delimiter with '-{flag}'",
            delimiter.escape_ascii(),
        ))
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
