//! Decodes one key or value whose schema is known.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, anyhow, ensure};
use klamm_schemas::avro::decode::{Form, Options};
use klamm_schemas::exact::Json;
use klamm_schemas::{Parsed, Unreadable, VALUE_DEPTH_MAX, avro, prefix, protobuf};

use super::queries::Queries;
use super::side::Side;
use super::type_names::TypeNames;
use crate::changes::Changes;
use crate::output::warn_directly;

#[derive(Debug, Clone, Default)]
pub(super) struct PayloadDecoder {
    pub(super) union_branches: bool,
    pub(super) legacy_encoding: bool,
    /// Whether records will be tested with `--where`.
    pub(super) has_conditions: bool,
    pub(super) queries: Queries,
    pub(super) changes: Changes,
}

/// A registered schema, as one topic's keys or values use it.
pub(super) struct Known {
    pub(super) parsed: Arc<Parsed>,
    /// The id and the subject, for messages.
    pub(super) name: String,
    /// Whether the registry says that an earlier version of klamm may have stored it.
    pub(super) is_legacy: bool,
    pub(super) has_warned: AtomicBool,
    pub(super) type_names: TypeNames,
}

/// A key or value after its schema id.
#[derive(Clone, Copy)]
pub(super) struct Payload<'a> {
    /// The Protobuf message indexes of a header.
    indexes: Option<&'a [u8]>,
    data: &'a [u8],
    side: Side,
    /// Whether a Protobuf field that does not fit its declaration counts as unknown.
    is_lenient: bool,
}

/// A decoded key or value.
#[derive(Default)]
pub(super) struct Part {
    pub(super) json: Vec<u8>,
    /// The text for `--where`, if that differs.
    pub(super) compared: Option<Vec<u8>>,
    /// The text for other queries, if it has decimals.
    pub(super) with_decimals: Option<Vec<u8>>,
    /// The full name of its Protobuf message or Avro type.
    pub(super) type_name: Option<Arc<str>>,
    /// Why the command's queries do not fit the type that it names.
    pub(super) query_mistake: Option<String>,
    pub(super) has_unknown_fields: bool,
    /// Whether one of those is declared, but with another type.
    pub(super) has_other_types: bool,
    /// The type URL of an `Any` that stays encoded.
    pub(super) unknown_type: Option<String>,
}

impl Known {
    /// See [`SchemaFile::copy`](super::SchemaFile::copy).
    pub(super) fn copy(&self) -> Self {
        Self {
            parsed: Arc::clone(&self.parsed),
            name: self.name.clone(),
            is_legacy: self.is_legacy,
            has_warned: self.has_warned.load(Ordering::Relaxed).into(),
            type_names: TypeNames::default(),
        }
    }
}

impl<'a> Payload<'a> {
    pub(super) fn new(side: Side, indexes: Option<&'a [u8]>, data: &'a [u8]) -> Self {
        Self { indexes, data, side, is_lenient: false }
    }

    pub(super) fn leniently(self) -> Self {
        Self { is_lenient: true, ..self }
    }
}

impl PayloadDecoder {
    pub(super) fn registered(&self, schema: &Known, payload: Payload<'_>) -> anyhow::Result<Part> {
        let Payload { data, side, .. } = payload;
        let json = match &*schema.parsed {
            Parsed::Avro(document) => {
                let read =
                    |is_legacy| self.avro(document, data, side, is_legacy).map_err(anyhow::Error::from);
                let has_two_readings = document.root.shape == avro::Shape::Bytes;
                let part = if has_two_readings { self.either(schema, read) } else { read(false) }?;
                return Ok(Part { type_name: schema.type_names.of_avro(document, data), ..part });
            }
            Parsed::Json(_) => {
                Json::compact(data, VALUE_DEPTH_MAX).map_err(|why| anyhow!("the data is not JSON: {why}"))?
            }
            Parsed::Protobuf(document) => return self.protobuf(schema, document, payload),
        };
        Ok(Part { json: json.into_bytes(), ..Part::default() })
    }

    /// Reads a record that older releases would have written differently. `read` takes whether to read it as theirs.
    fn either(&self, schema: &Known, read: impl Fn(bool) -> anyhow::Result<Part>) -> anyhow::Result<Part> {
        let is_requested = self.legacy_encoding;
        let part = match read(is_requested) {
            Ok(part) => part,
            // A topic may have records of both kinds.
            Err(error) if is_requested || schema.is_legacy => return read(!is_requested).map_err(|_| error),
            Err(error) => return Err(error),
        };
        if schema.is_legacy
            && !schema.has_warned.load(Ordering::Relaxed)
            && read(!is_requested).is_ok_and(|it| it.json != part.json)
            && self.changes.admit()
        {
            schema.has_warned.store(true, Ordering::Relaxed);
            let remedy = if is_requested {
                "omit --legacy-encoding for the offsets that were written in the current encoding"
            } else {
                "add --legacy-encoding for the offsets that were written in the older encoding"
            };
            warn_directly(format_args!(
                "records may be misread: {} may be from an older klamm release, and some of its records have another \
                 value in that release's encoding; {remedy}; if the schema is from Confluent's registry, no flag is needed",
                schema.name
            ));
        }
        Ok(part)
    }

    pub(super) fn avro(
        &self,
        document: &avro::Document,
        data: &[u8],
        side: Side,
        has_bytes_length: bool,
    ) -> Result<Part, Unreadable> {
        let decode = |form| avro::decode::decode(document, data, &Options { form, has_bytes_length });
        let (form, decimal_form) = if self.union_branches {
            (Form::Branches, Form::BranchesAndDecimals)
        } else {
            (Form::Plain, Form::Decimals)
        };
        let shown = decode(form)?;
        let differs = self.has_conditions && side == Side::Value && !shown.is_comparable;
        let compared = differs.then(|| decode(Form::Numbers)).transpose()?;
        let needs_decimals = shown.has_decimals && self.queries.has_output(side);
        let with_decimals = needs_decimals.then(|| decode(decimal_form)).transpose()?;
        Ok(Part {
            json: shown.json,
            compared: compared.map(|decoded| decoded.json),
            with_decimals: with_decimals.map(|decoded| decoded.json),
            ..Part::default()
        })
    }

    fn protobuf(
        &self,
        schema: &Known,
        document: &protobuf::Document,
        payload: Payload<'_>,
    ) -> anyhow::Result<Part> {
        let Payload { indexes, data, .. } = payload;
        let (indexes, data) = match indexes {
            Some(indexes) => (prefix::split_indexes(indexes).map_or(vec![0], |(indexes, _)| indexes), data),
            None => document.split_message(data).context("the data has no valid Protobuf message indexes")?,
        };
        let current = document.message(&indexes);
        let legacy = document.message_counting_map_entries(&indexes);
        // If the indexes have two meanings, a field that does not fit suggests the wrong one.
        let is_lenient = payload.is_lenient && (current == legacy || legacy.is_none());
        let read = |is_legacy: bool| {
            let message = if is_legacy { legacy } else { current };
            let message = message.with_context(|| {
                let is_other = legacy.is_some() && !schema.is_legacy;
                let remedy =
                    if is_other { "; if an earlier klamm wrote it, add --legacy-encoding" } else { "" };
                format!("the Protobuf schema has no message {indexes:?}{remedy}")
            });
            let message = message?;
            let part = self.message(message, Payload { data, is_lenient, ..payload })?;
            Ok(self.of_registered(schema, message, payload.side, part))
        };
        if current == legacy { read(false) } else { self.either(schema, read) }
    }

    /// Reads Protobuf data that follows its schema ID without indexes. Its writers take the first message by default.
    pub(super) fn without_indexes(&self, schema: &Known, payload: Payload<'_>) -> Option<Part> {
        let (Parsed::Protobuf(document), None) = (&*schema.parsed, payload.indexes) else { return None };
        let message = document.message(&[0])?;
        let part = self.exact_message(message, payload).ok()?;
        if document.message(&[1]).is_some()
            && !schema.has_warned.load(Ordering::Relaxed)
            && self.changes.admit()
        {
            schema.has_warned.store(true, Ordering::Relaxed);
            warn_directly(format_args!(
                "records of {} do not say which message they are, and are read as the first one, {}; '{} FILE {} NAME' \
                 chooses another",
                schema.name,
                message.full_name(),
                payload.side.schema_flag(),
                payload.side.message_flag()
            ));
        }
        Some(self.of_registered(schema, message, payload.side, part))
    }

    fn of_registered(
        &self,
        schema: &Known,
        message: protobuf::record::Message<'_>,
        side: Side,
        part: Part,
    ) -> Part {
        let type_name = Some(schema.type_names.of_message(message));
        Part { query_mistake: self.queries.mistake(message, side), type_name, ..part }
    }

    /// Fails also for a field that `message` does not declare.
    pub(super) fn exact_message(
        &self,
        message: protobuf::record::Message<'_>,
        payload: Payload<'_>,
    ) -> anyhow::Result<Part> {
        let part = self.message(message, payload)?;
        ensure!(
            !part.has_unknown_fields,
            "the data has fields that {} does not declare",
            message.full_name()
        );
        Ok(part)
    }

    pub(super) fn message(
        &self,
        message: protobuf::record::Message<'_>,
        Payload { data, side, is_lenient, .. }: Payload<'_>,
    ) -> anyhow::Result<Part> {
        let decode = if is_lenient { protobuf::record::decode_leniently } else { protobuf::record::decode };
        let decode = |form| decode(message, data, form);
        let shown = decode(protobuf::record::Form::Plain)?;
        let differs = self.has_conditions && side == Side::Value && !shown.is_comparable;
        let compared = differs.then(|| decode(protobuf::record::Form::Numbers)).transpose()?;
        let needs_decimals = shown.has_decimals && self.queries.has_output(side);
        let with_decimals = needs_decimals.then(|| decode(protobuf::record::Form::Decimals)).transpose()?;
        let text = |decoded: protobuf::record::Decoded| decoded.json.into_bytes();
        Ok(Part {
            has_unknown_fields: shown.has_unknown_fields,
            has_other_types: shown.has_other_types,
            unknown_type: shown.unknown_type.clone(),
            json: text(shown),
            compared: compared.map(text),
            with_decimals: with_decimals.map(text),
            ..Part::default()
        })
    }
}
