//! Decodes keys and values to JSON: by their registered schemas, or as the records of an internal topic.

use klamm_cli_base::exit::usage;
use klamm_cli_base::internal_topics::InternalTopic;
use klamm_cli_base::schemas::{self, Decoded, Undecodable};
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
        if !topics.iter().any(|topic| topic.starts_with('^') || InternalTopic::named(topic).is_some()) {
            let names = InternalTopic::ALL.map(|(name, _)| name).join(", ");
            return Err(usage(format!(
                "'--decode' applies to the internal topics {names}. For a file outside its partition directory, give the \
                 topic and '-d FILE'; for records with a schema, use '--schemas'"
            )));
        }
        Ok(Self { schemas: decoder.and_then(|decoder| decoder.schemas), decodes_internal: true })
    }

    pub(super) fn decode(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let mut decoded = Decoded::default();
        match (InternalTopic::named(topic).filter(|_| self.decodes_internal), &mut self.schemas) {
            (Some(internal), _) => {
                let (key, value) = internal.decode(topic, record);
                decoded.key = key.map(|key| key.to_string().into());
                decoded.value = value.map(|value| value.to_string().into());
            }
            (None, Some(schemas)) => decoded = schemas.decode(topic, record)?,
            (None, None) => {}
        }
        Ok(decoded)
    }
}
