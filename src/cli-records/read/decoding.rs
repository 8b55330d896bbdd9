//! Decodes keys and values to JSON: by their schemas, or as the records of an internal topic.

use klamm_cli_base::exit::usage;
use klamm_cli_base::internal_topics::InternalTopic;
use klamm_cli_base::render::LogRecord;
use klamm_cli_base::schemas::{self, Decoded, Side, Undecodable};
use klamm_client::TopicPattern;
use klamm_record::RecordRef;

pub(crate) struct Decoder {
    schemas: Option<schemas::Decoder>,
    /// `--decode`.
    decodes_internal: bool,
}

impl Decoder {
    pub(super) fn of_schemas(schemas: schemas::Decoder) -> Self {
        Self { schemas: Some(schemas), decodes_internal: false }
    }

    /// Says that a group or a cursor stores the position, also after a record that is skipped.
    pub(crate) fn store_positions(&mut self) {
        self.schemas.iter_mut().for_each(|schemas| schemas.stores_positions = true);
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

    /// Whether a file decodes all keys.
    pub(super) fn has_key_file(&self) -> bool {
        self.schemas.as_ref().is_some_and(|schemas| schemas.files().of(Side::Key).is_some())
    }

    /// Whether records with a schema ID would be decoded.
    pub(crate) fn expects_ids(&self) -> bool {
        self.schemas.as_ref().is_some_and(schemas::Decoder::expects_ids)
    }

    /// Whether it changes only records that have a schema ID.
    pub(super) fn needs_ids(&self) -> bool {
        !self.decodes_internal && self.schemas.as_ref().is_none_or(|schemas| schemas.files().is_empty())
    }

    /// Whether it has changed no record yet, and will only change one that has a schema ID.
    pub(super) fn is_idle(&self) -> bool {
        !self.decodes_internal && self.schemas.as_ref().is_none_or(schemas::Decoder::is_idle)
    }

    /// Whether [`Self::decode`] can change this record.
    #[inline]
    pub(super) fn applies_to(&self, record: &RecordRef<'_>) -> bool {
        self.decodes_internal || self.schemas.as_ref().is_some_and(|schemas| schemas.applies_to(record))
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
