//! Completes a parsed record with the command's options.

use std::borrow::Cow;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::schemas::Encoder;
use klamm_client::NewRecord;
use klamm_record::{HeaderRef, NOT_BEFORE_HEADER};

use super::delay::Due;

/// Record fields that are set on the command line.
#[derive(Clone)]
pub(crate) struct Fixed {
    pub(crate) key: Option<Vec<u8>>,
    /// Whether `--key` was given, which may be null.
    pub(crate) has_key: bool,
    pub(crate) partition: Option<i32>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The header for the name of the file.
    pub(crate) file_header: Option<String>,
    pub(crate) timestamp_ms: Option<i64>,
    pub(crate) due: Option<Due>,
    pub(crate) keeps_partition: bool,
}

/// Serializes a key or value with its schema, if there is one.
fn encode<'a>(encoder: Option<&Encoder>, text: Option<&'a [u8]>) -> Result<Option<Cow<'a, [u8]>>, String> {
    Ok(match (encoder, text) {
        (Some(encoder), Some(text)) => Some(encoder.encode(text)?.into()),
        (_, text) => text.map(Into::into),
    })
}

/// The schema serializers.
#[derive(Default)]
pub(crate) struct Encoders {
    pub(crate) key: Option<Encoder>,
    pub(crate) value: Option<Encoder>,
}

impl Fixed {
    /// The record's own headers, and those of `-H` and `--file-header`.
    #[inline]
    pub(super) fn headers_of<'a>(
        &'a self,
        record: &'a InputRecord<'_>,
        file_name: &'a str,
    ) -> Vec<HeaderRef<'a>> {
        let mut headers = Vec::new();
        // Most records have no headers.
        if !(record.headers.is_empty() && self.headers.is_empty()) {
            headers
                .extend(record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }));
            headers
                .extend(self.headers.iter().map(|(key, value)| HeaderRef { key, value: value.as_deref() }));
        }
        if let Some(key) = &self.file_header {
            headers.push(HeaderRef { key: key.as_bytes(), value: Some(file_name.as_bytes()) });
        }
        headers
    }

    /// Calls `append` with the record as it is to be sent. Fails if that does not fit its schemas. `encoded` is the value by
    /// its schema, if that is known.
    #[inline]
    pub(crate) fn complete<T>(
        &self,
        record: &InputRecord<'_>,
        encoded: Option<&[u8]>,
        encoders: &Encoders,
        file_name: &str,
        now_ms: i64,
        append: impl FnOnce(NewRecord<'_>, &[HeaderRef<'_>]) -> T,
    ) -> Result<T, String> {
        let key = record.key.as_deref().or(self.key.as_deref());
        let key = encode(encoders.key.as_ref(), key).map_err(|why| format!("key: {why}"))?;
        let value = match encoded {
            Some(encoded) => Some(encoded.into()),
            None => encode(encoders.value.as_ref(), record.value.as_deref())?,
        };
        let new = NewRecord {
            partition: self.partition.or(record.partition.filter(|_| self.keeps_partition)),
            timestamp_ms: record.timestamp_ms.or(self.timestamp_ms).unwrap_or(now_ms),
            key: key.as_deref(),
            value: value.as_deref(),
        };
        let mut headers = self.headers_of(record, file_name);
        let due = self.due.map(|due| due.at_ms(now_ms).to_string());
        if let Some(due) = &due {
            // A record that is being re-sent may already have this header.
            let key: &[u8] = NOT_BEFORE_HEADER.as_ref();
            headers.retain(|header| header.key != key);
            headers.push(HeaderRef { key, value: Some(due.as_bytes()) });
        }
        Ok(append(new, &headers))
    }
}
