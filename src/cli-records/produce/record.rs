//! Completes a parsed record with the command's options, and appends it to the producer.

use std::borrow::Cow;

use klamm_cli_base::format::{InputRecord, seconds_warning};
use klamm_cli_base::schemas::Encoder;
use klamm_client::{AppendError, NewRecord, TopicHandle};
use klamm_record::{HeaderRef, NOT_BEFORE_HEADER};

use super::delay::Due;
use super::feed::Run;
use super::fields::FieldError;
use crate::retention::age_ms;

/// Record fields that are set on the command line.
pub(super) struct Fixed {
    pub(super) key: Option<Vec<u8>>,
    /// Whether `--key` was given, which may be null.
    pub(super) has_key: bool,
    pub(super) partition: Option<i32>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) due: Option<Due>,
    pub(super) keeps_partition: bool,
}

/// Serializes a key or value with its schema, if there is one.
fn encode<'a>(encoder: Option<&Encoder>, text: Option<&'a [u8]>) -> Result<Option<Cow<'a, [u8]>>, String> {
    Ok(match (encoder, text) {
        (Some(encoder), Some(text)) => Some(encoder.encode(text)?.into()),
        (_, text) => text.map(Into::into),
    })
}

impl Run<'_> {
    /// Warns once for each topic of a record that is older than its retention. `tag` is that of the record.
    #[inline]
    pub(super) fn check_age(&mut self, topic: TopicHandle, timestamp_ms: i64, tag: u64) {
        let Some(age_ms) = age_ms(timestamp_ms, self.now_ms) else { return };
        if !self.retentions.needs_check(topic, age_ms) {
            return;
        }
        let name = self.producer.topic_name(topic);
        let check = self.retentions.check(&self.cluster, topic, name, age_ms, &self.feed.target);
        if let Some(warning) = self.runtime.block_on(check) {
            self.output.warn(format_args!("{}: {warning}", self.reporter.inputs.name(tag)));
        }
    }

    /// Appends the record, or reports it as not sent.
    pub(super) fn send(&mut self, record: &mut InputRecord<'_>) -> anyhow::Result<()> {
        self.reporter.found_record(self.output);
        if let Some(timestamp) = record.timestamp_ms {
            self.warn_of_seconds(timestamp);
        }
        match self.feed.fields.fill(record, &self.feed.fixed) {
            Ok(()) => return self.append(record),
            Err(FieldError::OfRecord(why)) => self.reject(&why),
            Err(FieldError::OfQuery(why)) => anyhow::bail!("{}: {why}", self.reporter.inputs.name(self.tag)),
        }
        Ok(())
    }

    fn append(&mut self, record: &InputRecord<'_>) -> anyhow::Result<()> {
        let fixed = &self.feed.fixed;
        let Some(topic) = self.topic_of(record)? else { return Ok(()) };
        let (of_key, of_value) = &self.feed.encoders;
        let key = record.key.as_deref().or(fixed.key.as_deref());
        let encoded = encode(of_key.as_ref(), key).map_err(|why| format!("key: {why}"));
        let (key, value) =
            match encoded.and_then(|key| Ok((key, encode(of_value.as_ref(), record.value.as_deref())?))) {
                Ok(encoded) => encoded,
                Err(why) => {
                    self.reject(&why);
                    return Ok(());
                }
            };
        let new = NewRecord {
            partition: fixed.partition.or(record.partition.filter(|_| fixed.keeps_partition)),
            timestamp_ms: record.timestamp_ms.or(fixed.timestamp_ms).unwrap_or(self.now_ms),
            key: key.as_deref(),
            value: value.as_deref(),
        };
        let mut headers = Vec::new();
        // Most records have no headers.
        if !(record.headers.is_empty() && fixed.headers.is_empty()) {
            headers
                .extend(record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }));
            let given = fixed.headers.iter();
            headers.extend(given.map(|(key, value)| HeaderRef { key, value: value.as_deref() }));
        }
        let due = fixed.due.map(|due| due.at_ms(self.now_ms).to_string());
        if let Some(due) = &due {
            // A record that is being re-sent may already have this header.
            let key: &[u8] = NOT_BEFORE_HEADER.as_ref();
            headers.retain(|header| header.key != key);
            headers.push(HeaderRef { key, value: Some(due.as_bytes()) });
        }
        match self.producer.append(topic, new, &headers, self.tag) {
            Ok(()) => {
                self.sent += 1;
                self.check_age(topic, new.timestamp_ms, self.tag);
                self.add_to_transaction(1)?;
            }
            Err(error) => {
                if let AppendError::TooLarge { size, .. } = error {
                    let name = self.feed.topic.as_deref().or(record.topic.as_deref());
                    self.reporter.note_oversize(name.unwrap_or_default(), size);
                }
                self.reject(&error.to_string());
            }
        }
        if self.producer.has_capacity() { Ok(()) } else { self.wait_for_capacity() }
    }

    /// The record's topic; `None` if the record was rejected for lacking a usable one.
    fn topic_of(&mut self, record: &InputRecord<'_>) -> anyhow::Result<Option<TopicHandle>> {
        match (self.topic, &record.topic) {
            (Some(topic), _) => Ok(Some(topic)),
            _ if self.feed.topic.is_some() => self.open_named_topic(),
            (None, Some(name)) => self.open_record_topic(name),
            (None, None) => {
                self.reject("the record has no topic, and none was given on the command line");
                Ok(None)
            }
        }
    }

    fn warn_of_seconds(&mut self, timestamp: i64) {
        if !self.has_warned_of_seconds
            && let Some(warning) = seconds_warning(timestamp)
        {
            self.has_warned_of_seconds = true;
            self.output.warn(format_args!("{}: {warning}", self.reporter.inputs.name(self.tag)));
        }
    }
}
