//! Decodes keys and values: text and numbers as Kafka's decoder classes print them, and the records of internal topics
//! as JSON.

use std::borrow::Cow;

use klamm_cli_base::internal_topics::{
    CoordinatorRecordError, coordinator_record, metadata_record, remote_log_record,
};
use klamm_cli_base::schemas::Number;
use klamm_types::Offset;
use serde_json::Value;

use crate::dump_segment::java_text::java_text;

/// A decoded key or value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Rendered<'a> {
    Text(Cow<'a, str>),
    Json(Value),
}

impl Rendered<'_> {
    fn text(text: impl Into<String>) -> Self {
        Self::Text(Cow::Owned(text.into()))
    }
}

/// A decoder class of Kafka's tools, by its Java name or a short one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum DecoderClass {
    /// UTF-8, with replacement characters for invalid bytes.
    #[default]
    Text,
    Number(Number),
    /// Hexadecimal digits.
    Hex,
}

impl std::str::FromStr for DecoderClass {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let short = name.rsplit('.').next().unwrap_or(name).to_ascii_lowercase();
        match short.trim_end_matches("decoder") {
            "string" => Ok(Self::Text),
            "hex" | "default" | "bytes" => Ok(Self::Hex),
            stem => Number::named(stem).or(Number::named(name)).map(Self::Number).ok_or_else(|| {
                let numbers = Number::names();
                format!("klamm supports StringDecoder, IntegerDecoder, LongDecoder, hex and {numbers}; it loads no Java classes")
            }),
        }
    }
}

impl DecoderClass {
    fn show(self, bytes: &[u8]) -> Rendered<'_> {
        match self {
            Self::Text => Rendered::Text(java_text(bytes)),
            Self::Number(number) => Rendered::text(match number.decode(bytes) {
                Ok(printed) => printed.to_string(),
                Err(_) if number == Number::Integer => format!("not an integer: {}", hex::encode(bytes)),
                Err(_) => format!("not a {}: {}", number.name(), hex::encode(bytes)),
            }),
            Self::Hex => Rendered::text(hex::encode(bytes)),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordDecoder {
    /// Application records.
    Plain {
        key: DecoderClass,
        value: DecoderClass,
    },
    /// Coordinator records, identified by their message family.
    Coordinator {
        family: &'static str,
    },
    ClusterMetadata,
    RemoteLogMetadata,
}

pub(super) type Decoded<'a> = (Option<Rendered<'a>>, Option<Rendered<'a>>);

impl RecordDecoder {
    /// Whether it only prints bytes as text.
    pub(super) fn is_text(self) -> bool {
        self == Self::Plain { key: DecoderClass::Text, value: DecoderClass::Text }
    }

    /// Decodes one record. As in Kafka's tool, a decoding error is printed in its place.
    pub(super) fn decode<'a>(
        self,
        offset: Offset,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
    ) -> Decoded<'a> {
        let described = |error: &dyn std::fmt::Display| {
            Rendered::text(format!("Error at offset {offset}, skipping. {error}"))
        };
        match self {
            Self::Plain { key: key_class, value: value_class } => {
                (key.map(|key| key_class.show(key)), value.map(|value| value_class.show(value)))
            }
            Self::Coordinator { family } => match coordinator_record(family, key, value) {
                Ok((key, value)) => (
                    Some(Rendered::Json(key)),
                    Some(value.map_or(Rendered::text("<DELETE>"), Rendered::Json)),
                ),
                Err(CoordinatorRecordError::UnknownType(id)) => (
                    Some(Rendered::text(format!("Unknown record type {id} at offset {offset}, skipping."))),
                    None,
                ),
                Err(CoordinatorRecordError::Broken(why)) => (Some(described(&why)), None),
            },
            Self::ClusterMetadata => {
                let shown = metadata_record(value.unwrap_or_default()).map_or_else(
                    |why| Rendered::text(format!("Error at {offset}, skipping. {why}")),
                    Rendered::Json,
                );
                (None, Some(shown))
            }
            Self::RemoteLogMetadata => {
                let shown = remote_log_record(value.unwrap_or_default())
                    .map_or_else(|why| described(&why), Rendered::Json);
                (None, Some(shown))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoder_classes_are_known_by_kafkas_names_and_short_ones() {
        for (name, class) in [
            ("org.apache.kafka.tools.api.StringDecoder", DecoderClass::Text),
            ("kafka.serializer.LongDecoder", DecoderClass::Number(Number::Long)),
            ("integer", DecoderClass::Number(Number::Integer)),
            ("hex", DecoderClass::Hex),
        ] {
            assert_eq!(name.parse(), Ok(class));
        }
        assert!("com.example.AvroDecoder".parse::<DecoderClass>().is_err());
    }

    #[test]
    fn a_decoding_error_replaces_the_value() {
        let group = RecordDecoder::Coordinator { family: klamm_cli_base::internal_topics::GROUP_RECORDS };
        let text = |shown: Option<Rendered<'_>>| match shown {
            Some(Rendered::Text(text)) => text.into_owned(),
            other => format!("{other:?}"),
        };
        let (key, value) = group.decode(Offset(7), Some(&[0, 99]), None);
        assert_eq!(text(key), "Unknown record type 99 at offset 7, skipping.");
        assert_eq!(value, None);
        assert!(text(group.decode(Offset(7), None, None).0).starts_with("Error at offset 7, skipping. "));
        assert!(text(group.decode(Offset(7), Some(&[0, 2]), None).0).starts_with("Error at offset 7"));
        let (_, value) = RecordDecoder::ClusterMetadata.decode(Offset(3), None, Some(&[9, 9, 9]));
        assert!(text(value).starts_with("Error at 3, skipping. "));
    }
}
