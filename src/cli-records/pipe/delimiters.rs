//! Notices records that a command cannot tell apart in its input, because they contain a delimiter.

use klamm_client::Fetched;
use klamm_record::RecordRef;
use memchr::memmem;

/// Checks records until it has found one.
#[derive(Debug, Default)]
pub(crate) struct DelimiterCheck {
    /// Empty if records are not delimited.
    delimiter: Vec<u8>,
    key_delimiter: Option<Vec<u8>>,
    warning: Option<String>,
}

impl DelimiterCheck {
    pub(crate) fn new(delimiter: &str, key_delimiter: Option<&str>) -> anyhow::Result<Self> {
        let (delimiter, key_delimiter) = super::delimiters(delimiter, key_delimiter)?;
        Ok(Self { delimiter, key_delimiter, warning: None })
    }

    pub(crate) fn check(&mut self, fetched: &Fetched, record: &RecordRef<'_>) {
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
            _ => return,
        };
        let warning = format!(
            "{}-{}, offset {}: the {part} contains the delimiter '{}', so {effect}; use '--json', or another delimiter \
             with '-{flag}'. Further such records are not reported",
            fetched.topic,
            fetched.partition,
            record.offset,
            delimiter.escape_ascii(),
        );
        *self = Self { warning: Some(warning), ..Self::default() };
    }

    /// The warning about the first such record, once.
    pub(crate) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}
