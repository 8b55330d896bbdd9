//! Takes one record to the producer: finds its fields and its topic, appends it, and counts it.

use std::io::Write as _;

use anyhow::anyhow;
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::format::{InputRecord, seconds_warning};
use klamm_client::{AppendError, TopicHandle};

use super::filter::Rewriting;
use super::{FieldError, SendOptions, Sender};
use crate::retention::age_ms;
use crate::write::error::SendError;
use crate::write::parser::{Place, Receiver as _};

impl Sender<'_> {
    /// Appends the record or reports why that is impossible. Either counts as one line. `encoded` is its value, if that has been
    /// encoded already.
    pub(super) fn send(
        &mut self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        encoded: Option<&[u8]>,
    ) -> Result<(), SendError> {
        let has_return = |value: Option<&[u8]>| value.is_some_and(|value| value.ends_with(b"\r"));
        // One that a program has decoded is no line ending of the input.
        let ends_in_return = has_return(record.value.as_deref())
            && rewriting.is_none_or(|rewriting| has_return(rewriting.line));
        self.warnings.returns += u64::from(self.warnings.counts_returns && ends_in_return);
        if !self.warnings.has_told_of_seconds
            && let Some(warning) = record.timestamp_ms.and_then(seconds_warning)
        {
            self.warnings.has_told_of_seconds = true;
            self.warn(Place::NextLine, &warning);
        }
        if let Err(why) = self.append(record, rewriting, encoded)? {
            self.reporter.reject(&why, self.output);
        }
        if !self.producer.has_capacity() {
            self.wait_for_capacity()?;
        }
        Ok(())
    }

    /// The record's topic, or why it has no usable one.
    fn topic_of(&mut self, record: &InputRecord<'_>) -> Result<Result<TopicHandle, String>, SendError> {
        if let Some(topic) = self.open_topic()? {
            return Ok(Ok(topic));
        }
        let Some(name) = &record.topic else {
            return Ok(Err("the record has no topic, and none was given on the command line".to_owned()));
        };
        match self.open_named(name) {
            Err(SendError::Client(error)) if error.is_fatal() => Err(error.into()),
            Err(SendError::Interrupted) => Err(SendError::Interrupted),
            opened => Ok(opened.map_err(|error| anyhow::Error::from(error).to_string())),
        }
    }

    /// Takes the record's key and time from its value, or returns why that is impossible.
    fn fill_fields(
        &mut self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
    ) -> Result<Result<(), String>, SendError> {
        let Self { session, options, now_ms, .. } = *self;
        let may_ask = !self.waiting.is_in_outage;
        let check_time =
            |time_ms| self.rules.check(session, may_ask, |rules| rules.check_time(time_ms, now_ms));
        match options.fields.fill(record, rewriting, &options.fixed, now_ms, &mut self.lines, check_time) {
            Ok(()) => {}
            Err(FieldError::OfRecord(why)) => return Ok(Err(why)),
            Err(FieldError::OfQuery(why)) => {
                return Err(anyhow!("{}: {why}", self.name(Place::NextLine)).into());
            }
        }
        let estimate_ms = record.timestamp_ms.filter(|time_ms| Some(*time_ms) != self.lines.time.last_ms);
        self.producer.set_generated_time(estimate_ms.unwrap_or(now_ms));
        let is_due = !self.warnings.has_told_of_seconds;
        let of_time =
            record.timestamp_ms.filter(|_| is_due).and_then(|time_ms| options.fields.time_warning(time_ms));
        self.warnings.has_told_of_seconds |= of_time.is_some();
        while let Some((severity, message)) = self.lines.take_message(options.fields.keeps_lines()) {
            self.output.report(severity, format_args!("{}: {message}", self.reporter.name(Place::NextLine)));
        }
        of_time.inspect(|warning| self.warn(Place::NextLine, warning));
        Ok(Ok(()))
    }

    /// Appends the record, or returns why that is impossible.
    fn append(
        &mut self,
        record: &mut InputRecord<'_>,
        rewriting: Option<Rewriting<'_>>,
        encoded: Option<&[u8]>,
    ) -> Result<Result<(), String>, SendError> {
        let SendOptions { fields, fixed, encoders, .. } = self.options;
        if self.rules.latest.requires_key && fields.is_keyless_blank(record, fixed) {
            self.reporter.skip(1);
            return Ok(Ok(()));
        }
        if !fields.is_empty()
            && let Err(why) = self.fill_fields(record, rewriting)?
        {
            return Ok(Err(why));
        }
        let topic = match self.topic_of(record)? {
            Ok(topic) => topic,
            Err(why) => return Ok(Err(why)),
        };
        let tag = self.reporter.tag() + 1;
        let appended =
            fixed.complete(record, encoded, encoders, &self.file_name, self.now_ms, |new, headers| {
                self.producer.append(topic, new, headers, tag).map(|()| new.timestamp_ms)
            });
        Ok(match appended {
            Ok(Ok(timestamp_ms)) => {
                self.count_sent(topic, timestamp_ms, 1);
                Ok(())
            }
            Ok(Err(error)) => {
                if let AppendError::TooLarge { size, .. } = error {
                    self.reporter.note_oversize(self.producer.topic_name(topic), size);
                }
                Err(error.to_string())
            }
            Err(why) => Err(why),
        })
    }

    /// Also warns, once for each topic, of a record that is older than its retention.
    #[inline]
    pub(super) fn count_sent(&mut self, topic: TopicHandle, timestamp_ms: i64, count: u64) {
        let retentions = &mut self.warnings.retentions;
        if let Some(age_ms) =
            age_ms(timestamp_ms, self.now_ms).filter(|it| retentions.needs_check(topic, *it))
        {
            let name = self.producer.topic_name(topic);
            let check = retentions.check(&self.session.cluster, topic, name, age_ms);
            if let Some(warning) = self.session.runtime.block_on(check) {
                self.warn(Place::NextLine, &warning);
            }
        }
        self.reporter.add_sent(count);
        self.transaction.iter_mut().for_each(|transaction| transaction.add(count));
    }

    #[inline]
    pub(super) fn tee(&mut self, text: &[u8]) -> Result<(), SendError> {
        if self.options.is_tee && self.output.is_terminal() && !self.options.is_raw {
            self.output.write_all(&escape_text(text))?;
        } else if self.options.is_tee {
            self.output.write_all(text)?;
        }
        Ok(())
    }
}
