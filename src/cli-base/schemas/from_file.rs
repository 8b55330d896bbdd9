//! Decodes one key or value by the user's file. It may have any prefix of [`prefix::readings`], or none, so this finds the reading
//! that fits. No schema ID is looked up.

use std::sync::Arc;

use anyhow::{anyhow, bail};
use klamm_schemas::avro::decode::lacking_fields;
use klamm_schemas::avro::encode::encode_defaults;
use klamm_schemas::number::{Number, Printed};
use klamm_schemas::prefix::{self, Before, Claim, Position, Reading};

use super::files::{AvroType, Content, MessageType, SchemaFile};
use super::payload::{Part, Payload, PayloadDecoder};
use super::side::{Side, is_usual_id};

/// The smallest tag of a Protobuf field passes for this number of message indexes.
const INDEXES_OF_A_TAG_MIN: usize = 4;

/// What is known of a record besides its bytes.
#[derive(Default)]
pub(super) struct Hints {
    /// What a header says in place of a prefix.
    pub(super) header: Claim,
    /// That of the topic's last record. It decides if two readings fit.
    pub(super) last_choice: Option<Choice>,
}

/// Which reading of Protobuf data has fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Usual,
    /// One of [`Before::ExactProtobuf`].
    Exact,
}

/// A decoded key or value, with how it was read.
#[derive(Default)]
pub(super) struct FromFile {
    pub(super) part: Part,
    pub(super) claim: Claim,
    pub(super) choice: Option<Choice>,
    /// The first of the Avro fields that have got their defaults.
    pub(super) first_lacking: Option<String>,
}

/// No other schema would help.
#[derive(Debug, thiserror::Error)]
#[error("the data is {0}, which klamm does not decode; '-f %v{{base64}}' prints it for another program")]
pub(super) struct Unsupported(&'static str);

/// One key or value, and all that is needed to read it.
pub(super) struct Attempt<'a> {
    pub(super) decoder: &'a PayloadDecoder,
    pub(super) file: &'a SchemaFile,
    pub(super) side: Side,
    pub(super) hints: Hints,
}

fn after_prefix(reading: &Reading<'_>, error: anyhow::Error) -> anyhow::Error {
    match reading.prefix {
        Some(prefix) => anyhow!("after {prefix}, {error}"),
        None => error,
    }
}

impl Attempt<'_> {
    pub(super) fn decode(&self, bytes: &[u8]) -> anyhow::Result<FromFile> {
        let outcome = match &self.file.content {
            Content::Number(number) => return self.number(*number, bytes),
            Content::Avro(avro) => self.avro(avro, bytes),
            Content::Message(chosen) => {
                let has_indexes = |indexes: &[usize]| chosen.document.message(indexes).is_some();
                self.protobuf(bytes, has_indexes, |claim| {
                    chosen.check_name(claim).map(|()| Arc::clone(chosen))
                })
            }
            Content::Messages(messages) => self.protobuf(
                bytes,
                |indexes| messages.has_indexes(indexes),
                |claim| messages.chosen_by(claim),
            ),
        };
        outcome.map_err(|error| prefix::unsupported_format(bytes).map_or(error, |it| Unsupported(it).into()))
    }

    fn number(&self, number: Number, bytes: &[u8]) -> anyhow::Result<FromFile> {
        let (json, compared) = match number.decode(bytes)? {
            Printed::Digits(digits) => (digits, None),
            Printed::Word(word) => (format!("\"{word}\""), Some(word.into())),
        };
        let type_name = Some(Arc::clone(&self.file.name));
        Ok(FromFile {
            part: Part { json: json.into(), compared, type_name, ..Part::default() },
            ..FromFile::default()
        })
    }

    /// Plain data often begins like a schema ID, and may even fit without it, so the whole is tried before that.
    fn avro(&self, avro: &AvroType, bytes: &[u8]) -> anyhow::Result<FromFile> {
        let whole = Reading::whole(bytes);
        let prefixed = || prefix::readings(Before::Avro, bytes);
        let first = prefixed().next();
        if let Some(reading @ Reading { claim: Claim::Fingerprint(fingerprint), .. }) = &first {
            if *fingerprint == avro.fingerprint() {
                return self.avro_reading(avro, reading);
            }
            return self.avro_reading(avro, &whole).map_err(|_| {
                anyhow!(
                    "its prefix has the fingerprint {fingerprint:016x} of another schema or version; {} has {:016x}",
                    self.file.name,
                    avro.fingerprint()
                )
            });
        }
        let error = match self.avro_reading(avro, &whole) {
            Ok(read) => return Ok(read),
            Err(error) => error,
        };
        if let Some(read) = prefixed().find_map(|reading| self.avro_reading(avro, &reading).ok()) {
            return Ok(read);
        }
        let probable = first.filter(|reading| matches!(reading.claim, Claim::AvroId(id) if is_usual_id(id)));
        let with_prefix = probable.as_ref().and_then(|reading| self.with_defaults(avro, reading));
        match (self.with_defaults(avro, &whole), with_prefix, probable) {
            (Some(_), Some(_), _) => {
                bail!("the data is too short for {}, and may or may not have a prefix", self.file.name)
            }
            (Some(read), None, _) | (None, Some(read), _) => Ok(read),
            // It has failed before, and fails again with its own error.
            (None, None, Some(probable)) => self.avro_reading(avro, &probable),
            (None, None, None) => Err(error),
        }
    }

    fn avro_reading(&self, avro: &AvroType, reading: &Reading<'_>) -> anyhow::Result<FromFile> {
        // Registries' serializers write no length for the schema `bytes`.
        let has_bytes_length = !matches!(reading.claim, Claim::AvroId(_));
        let part = self.decoder.avro(&avro.document, reading.data, self.side, has_bytes_length).map_err(
            |error| after_prefix(reading, anyhow!("the data is not a valid {}: {error}", self.file.name)),
        )?;
        Ok(FromFile {
            part: Part { type_name: avro.names.of_avro(&avro.document, reading.data), ..part },
            claim: self.claim_of(reading).clone(),
            ..FromFile::default()
        })
    }

    /// Reads a record that was written before the last fields were added to the schema.
    fn with_defaults(&self, avro: &AvroType, reading: &Reading<'_>) -> Option<FromFile> {
        let lacking = lacking_fields(&avro.document, reading.data)?;
        let data = &[reading.data, &encode_defaults(&avro.document, lacking)?].concat();
        let read =
            self.avro_reading(avro, &Reading { data, claim: reading.claim.clone(), ..*reading }).ok()?;
        Some(FromFile { first_lacking: Some(lacking.first()?.name.clone()), ..read })
    }

    fn claim_of<'c>(&'c self, reading: &'c Reading<'_>) -> &'c Claim {
        if reading.claim == Claim::Nothing { &self.hints.header } else { &reading.claim }
    }

    /// `has_indexes` says whether the file has a message there, and `choose` gives the message for a prefix.
    fn protobuf(
        &self,
        bytes: &[u8],
        has_indexes: impl Fn(&[usize]) -> bool,
        choose: impl Fn(&Claim) -> anyhow::Result<Arc<MessageType>>,
    ) -> anyhow::Result<FromFile> {
        let read = |reading: &Reading<'_>, choice| {
            self.protobuf_reading(&*choose(self.claim_of(reading))?, reading, choice)
        };
        let usual = prefix::readings(Before::Protobuf, bytes).next().unwrap_or(Reading::whole(bytes));
        let has_doubtful_indexes = match &usual.claim {
            Claim::Position(Position::Indexes(indexes)) => {
                indexes.len() >= INDEXES_OF_A_TAG_MIN && !has_indexes(indexes)
            }
            // Taken for a field, the name of another message might fit.
            Claim::Name(_) => return read(&usual, Choice::Usual),
            _ => false,
        };
        let Some(other) = prefix::readings(Before::ExactProtobuf, bytes).next() else {
            return read(&usual, Choice::Usual);
        };
        let last_choice = self.hints.last_choice;
        if (has_doubtful_indexes || last_choice == Some(Choice::Exact))
            && let Ok(exact) = read(&other, Choice::Exact)
        {
            return Ok(exact);
        }
        match read(&usual, Choice::Usual) {
            Ok(first) if !first.part.has_unknown_fields || last_choice == Some(Choice::Usual) => Ok(first),
            Ok(first) => Ok(read(&other, Choice::Exact).unwrap_or(first)),
            Err(_) if usual.prefix.is_none() || has_doubtful_indexes => read(&other, Choice::Exact),
            Err(error) => read(&other, Choice::Exact).map_err(|_| error),
        }
    }

    fn protobuf_reading(
        &self,
        chosen: &MessageType,
        reading: &Reading<'_>,
        choice: Choice,
    ) -> anyhow::Result<FromFile> {
        let (message, payload) = (chosen.message()?, Payload::new(self.side, None, reading.data));
        let outcome = match choice {
            Choice::Exact => self.decoder.exact_message(message, payload),
            Choice::Usual => self.decoder.message(message, payload).or_else(|error| {
                // A field of another type shows that this is another message, whose defaults would pass for data.
                match self.decoder.message(message, payload.leniently()) {
                    Ok(part) if !part.has_other_types => Ok(part),
                    _ => Err(error),
                }
            }),
        };
        let mut part = outcome.map_err(|error| after_prefix(reading, error))?;
        part.type_name = Some(Arc::clone(&chosen.name));
        if matches!(self.file.content, Content::Messages(_)) {
            part.query_mistake = self.decoder.queries.mistake(message, self.side);
        }
        Ok(FromFile {
            part,
            claim: self.claim_of(reading).clone(),
            choice: Some(choice),
            first_lacking: None,
        })
    }
}
