//! Decodes keys and values to JSON: by their schemas, by their topic's format, or as the records of an internal topic.

use klamm_cli_base::exit::usage;
use klamm_cli_base::internal_topics::InternalTopic;
use klamm_cli_base::render::{LogRecord, Selection};
use klamm_cli_base::schemas::{Decoded, Side, SoughtKey, TopicDecoders, Undecodable};
use klamm_client::TopicPattern;
use klamm_record::RecordRef;

pub(crate) struct Decoder {
    schemas: Option<TopicDecoders>,
    /// `--decode`.
    decodes_internal: bool,
}

impl Decoder {
    pub(super) fn of_schemas(schemas: TopicDecoders) -> Self {
        Self { schemas: Some(schemas), decodes_internal: false }
    }

    /// Says that a group or a cursor stores the position. With `--commit before`, it passes records that are skipped.
    pub(crate) fn store_positions(&mut self) {
        if let Some(schemas) = &mut self.schemas {
            schemas.store_positions();
        }
    }

    /// Makes `decoder` decode internal topics too. One of `topics` must be such a topic, or a pattern.
    pub(crate) fn with_internal_topics(decoder: Option<Self>, topics: &[String]) -> anyhow::Result<Self> {
        if !topics
            .iter()
            .any(|topic| TopicPattern::is_pattern(topic) || InternalTopic::named(topic).is_some())
        {
            let names = InternalTopic::ALL.map(|(name, _)| name).join(", ");
            return Err(usage(format!(
                "'--decode' applies to the internal topics {names}. For a file outside its partition directory, give the \
                 topic and '-d FILE'; for records with a schema, use '--schemas'"
            )));
        }
        Ok(Self { schemas: decoder.and_then(|decoder| decoder.schemas), decodes_internal: true })
    }

    /// See [`TopicDecoders::prepare`].
    pub(super) fn prepare<'t>(&mut self, topics: impl IntoIterator<Item = &'t str>) -> anyhow::Result<()> {
        self.schemas.as_mut().map_or(Ok(()), |schemas| schemas.prepare(topics))
    }

    /// See [`TopicDecoders::sought_key`].
    pub(super) fn sought_key(&mut self, topic: &str, text: &[u8]) -> anyhow::Result<Option<SoughtKey>> {
        self.schemas.as_mut().map_or(Ok(None), |schemas| schemas.sought_key(topic, text))
    }

    /// Those of internal topics keep their warnings for the whole process.
    pub(super) fn can_be_copied(&self) -> bool {
        !self.decodes_internal
    }

    /// See [`TopicDecoders::copy`].
    pub(super) fn copy(&self) -> Self {
        Self { schemas: self.schemas.as_ref().map(TopicDecoders::copy), ..*self }
    }

    #[inline]
    pub(super) fn version(&self) -> u64 {
        self.schemas.as_ref().map_or(0, TopicDecoders::version)
    }

    /// See [`TopicDecoders::has_schemas`].
    pub(super) fn has_schemas(&self) -> bool {
        self.schemas.as_ref().is_some_and(TopicDecoders::has_schemas)
    }

    /// What those records of `topic` are decoded to that [need no schema](Self::may_need_schema). `None` if all need one.
    pub(super) fn without_schema(&self, topic: &str) -> Option<Decoded> {
        self.schemas.as_ref()?.without_schema(topic)
    }

    /// Whatever the format of its topic is.
    #[inline]
    pub(super) fn may_need_schema(&self, LogRecord { batch, record, .. }: LogRecord<'_>) -> bool {
        batch.is_control() || self.schemas.as_ref().is_some_and(|schemas| schemas.plain().applies_to(record))
    }

    /// Whether a file decodes all keys or all values of `topic`.
    pub(super) fn has_file(&self, topic: &str, side: Side) -> bool {
        self.schemas.as_ref().is_some_and(|schemas| schemas.has_file(topic, side))
    }

    /// Whether records with a schema ID would be decoded.
    pub(crate) fn expects_ids(&self) -> bool {
        self.schemas.as_ref().is_some_and(|schemas| schemas.plain().expects_ids())
    }

    /// Whether, in topics without a format, it changes only records that have a schema ID.
    pub(super) fn needs_ids(&self) -> bool {
        !self.decodes_internal
            && self.schemas.as_ref().is_none_or(|schemas| schemas.plain().files().is_empty())
    }

    /// Whether [`Self::decode`] can say anything about this record.
    #[inline]
    pub(super) fn applies_to(&self, LogRecord { topic, record, .. }: LogRecord<'_>) -> bool {
        self.decodes_internal
            || self.schemas.as_ref().is_some_and(|schemas| schemas.applies_to(topic, record))
    }

    /// Also a value that no query needs. A part that cannot be decoded stays as it is.
    pub(super) fn decode_what_fits(&mut self, in_log: LogRecord<'_>) -> Decoded {
        let Some(schemas) = self.schemas.as_mut().filter(|_| !in_log.batch.is_control()) else {
            return Decoded::default();
        };
        schemas.decode_whole(in_log.topic, in_log.record).unwrap_or_else(|_| self.decode_key(in_log))
    }

    /// Only the key, if it can be decoded.
    pub(super) fn decode_key(&mut self, in_log: LogRecord<'_>) -> Decoded {
        self.decode(LogRecord { record: &RecordRef { value: None, ..*in_log.record }, ..in_log })
            .unwrap_or_default()
    }

    pub(super) fn decode(
        &mut self,
        LogRecord { topic, batch, record, .. }: LogRecord<'_>,
    ) -> Result<Decoded, Undecodable> {
        let mut decoded = Decoded::default();
        match (InternalTopic::named(topic).filter(|_| self.decodes_internal), &mut self.schemas) {
            (Some(internal), _) => {
                let (key, value) = internal.decode(topic, record);
                decoded.key = key.map(|key| key.to_string().into());
                decoded.value = value.map(|value| value.to_string().into());
            }
            (None, Some(schemas)) if !batch.is_control() => decoded = schemas.decode(topic, record)?,
            (None, _) => {}
        }
        Ok(decoded)
    }
}

/// Whether a filter rejects the record before its value is decoded, which then can cause no error.
#[inline(always)]
pub(super) fn is_rejected_early(
    decoder: &mut Option<Decoder>,
    selection: &Selection,
    record: LogRecord<'_>,
) -> bool {
    let Some(decoder) = decoder else { return false };
    if !selection.tests_content() || !decoder.applies_to(record) {
        return false;
    }
    if selection.rejects_metadata(record) {
        return true;
    }
    if !selection.searches(Side::Key) {
        return false;
    }
    // If the key cannot be decoded, the decoding of the whole record reports that.
    let only_key =
        decoder.decode(LogRecord { record: &RecordRef { value: None, ..*record.record }, ..record });
    only_key.is_ok_and(|decoded| selection.rejects_key(record, &decoded))
}

/// Whether a record must be decoded to tell if it is selected.
#[inline]
pub(super) fn tests_decoded(selection: &Selection) -> bool {
    !selection.conditions.is_empty() || Side::BOTH.into_iter().any(|side| selection.searches(side))
}
