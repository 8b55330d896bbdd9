//! Decodes records that name a registered schema to JSON. Each schema is fetched once per topic.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

use anyhow::{Context as _, anyhow};
use klamm_record::RecordRef;
use klamm_schemas::avro::decode::{Form, Options};
use klamm_schemas::exact::Json;
use klamm_schemas::prefix::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use klamm_schemas::{Parsed, Unreadable, VALUE_DEPTH_MAX, avro, protobuf};
use tokio::runtime::Handle;

use super::client::Registry;
use super::fetch::is_unknown_id;
use crate::exit::in_one_line;
use crate::output::warn_directly;

/// The nesting up to which keys are compared.
const KEY_DEPTH_MAX: usize = 128;

/// How records with a schema are decoded.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct DecodingArgs {
    /// With --schemas, print the value of an Avro union as {"BRANCH":value}, for 'klamm produce --union-branches'
    #[arg(long, hide_short_help = true, help_heading = "Output")]
    union_branches: bool,

    /// With --schemas, read records that older klamm releases wrote differently from Confluent's serializers: the Avro
    /// schema "bytes" with a length, and Protobuf message indexes that count map fields
    #[arg(long, hide_short_help = true, help_heading = "Output")]
    legacy_encoding: bool,

    /// Print keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema
    /// registry
    #[arg(long, conflicts_with = "url", hide_short_help = true, help_heading = "Output")]
    pub no_schemas: bool,
}

/// Whether the key or the value looks as if it had been written with a schema.
pub fn may_have_schema(record: &RecordRef<'_>) -> bool {
    let is_schema_header = |name: &[u8]| [KEY_HEADER, VALUE_HEADER].iter().any(|it| it.as_bytes() == name);
    [record.key, record.value].into_iter().flatten().any(|bytes| prefix::split(bytes).is_some())
        || record.headers.iter().any(|header| is_schema_header(header.key))
}

/// Decodes records to JSON. Records without a schema id are left unchanged.
pub struct Decoder {
    registry: Registry,
    runtime: Handle,
    options: DecodingArgs,
    has_conditions: bool,
    /// Whether a group or a cursor passes the records that are skipped for good.
    pub stores_positions: bool,
    /// By topic, because an id is unique only within a context, and the topic's subject selects the context.
    known: HashMap<String, TopicSchemas>,
}

/// `None` for an id that the registry does not have.
type TopicSchemas = HashMap<(Side, SchemaId), Option<Rc<Known>>>;

/// A schema, as one topic's keys or values use it.
struct Known {
    parsed: Parsed,
    /// The id and the subject, for messages.
    name: String,
    /// Whether the registry says that an earlier version of klamm may have stored it.
    is_legacy: bool,
    has_warned: Cell<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Side {
    Key,
    Value,
}

impl Side {
    fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", if self == Self::Key { "key" } else { "value" })
    }
}

/// A key or value after its schema id.
#[derive(Clone, Copy)]
struct Payload<'a> {
    /// The Protobuf message indexes of a header.
    indexes: Option<&'a [u8]>,
    data: &'a [u8],
    side: Side,
    /// Whether a Protobuf field that does not fit its declaration counts as unknown.
    is_lenient: bool,
}

/// A decoded record. A part without a schema id is `None`.
#[derive(Default)]
pub struct Decoded {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The schemas of the key and the value.
    pub schema_ids: [Option<SchemaId>; 2],
    compared: Option<Vec<u8>>,
}

#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Undecodable {
    why: String,
    /// Otherwise the registry is at fault, and later records would fail too.
    pub is_of_record: bool,
}

/// Marks the errors of the registry, as opposed to those of a record.
#[derive(Debug, thiserror::Error)]
#[error("schema {0}")]
struct Unavailable(SchemaId);

/// A decoded key or value.
struct Part {
    json: Vec<u8>,
    /// The text for `--where`, if that differs.
    compared: Option<Vec<u8>>,
}

impl Decoded {
    /// Nothing is decoded.
    pub const NONE: &Self = &Self { key: None, value: None, schema_ids: [None; 2], compared: None };

    /// `record` with its decoded parts substituted.
    #[inline]
    pub fn over<'a>(&'a self, record: &RecordRef<'a>) -> RecordRef<'a> {
        let key = self.key.as_deref();
        let value = self.value.as_deref();
        RecordRef { key: key.or(record.key), value: value.or(record.value), ..*record }
    }

    /// Like [`Self::over`], but decimals are numbers, and unions name no branch. `None` if that makes no difference.
    pub(crate) fn with_numbers<'a>(&'a self, record: &RecordRef<'a>) -> Option<RecordRef<'a>> {
        Some(RecordRef { value: Some(self.compared.as_deref()?), ..self.over(record) })
    }

    /// Whether the decoded key equals the JSON `text`, or is a string of that text.
    pub fn has_key(&self, text: &[u8]) -> bool {
        let parse = |json: &[u8]| Json::parse(json, KEY_DEPTH_MAX).ok();
        self.key.as_deref().and_then(parse).is_some_and(|key| {
            key.as_str().map(str::as_bytes) == Some(text) || parse(text).is_some_and(|it| is_equal(&it, &key))
        })
    }
}

/// Numbers are compared by their exact values, and objects in any order.
fn is_equal(one: &Json, other: &Json) -> bool {
    if let Some((one, other)) = one.as_array().zip(other.as_array()) {
        return one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other));
    }
    if let Some((one, other)) = one.as_object().zip(other.as_object()) {
        return one.len() == other.len()
            && one.iter().all(|(name, value)| other.get(name).is_some_and(|it| is_equal(value, it)));
    }
    one == other || one.as_decimal().is_some_and(|number| other.as_decimal() == Some(number))
}

impl Decoder {
    /// Registry requests run on `runtime`. `has_conditions` says whether records will be tested with `--where`.
    pub fn new(registry: Registry, runtime: Handle, options: DecodingArgs, has_conditions: bool) -> Self {
        Self { registry, runtime, options, has_conditions, stores_positions: false, known: HashMap::new() }
    }

    /// Fails if a schema cannot be fetched or the data does not match it.
    pub fn decode(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let mut part = |side, name: &str| {
            let part = self.part(topic, record, side);
            part.map(Option::unzip).map_err(|error| Undecodable {
                why: format!("the {name}: {} ('--no-schemas' turns decoding off)", in_one_line(&error)),
                is_of_record: !error.is::<Unavailable>(),
            })
        };
        let (key_id, key) = part(Side::Key, "key")?;
        let (value_id, value) = part(Side::Value, "value")?;
        let (value, compared) = value.map(|part| (part.json, part.compared)).unzip();
        let schema_ids = [key_id, value_id];
        Ok(Decoded { key: key.map(|part| part.json), value, schema_ids, compared: compared.flatten() })
    }

    fn part(
        &mut self,
        topic: &str,
        record: &RecordRef<'_>,
        side: Side,
    ) -> anyhow::Result<Option<(SchemaId, Part)>> {
        let (bytes, header) = match side {
            Side::Key => (record.key, KEY_HEADER),
            Side::Value => (record.value, VALUE_HEADER),
        };
        let Some(bytes) = bytes else { return Ok(None) };
        let header = record.headers.iter().find(|it| it.key == header.as_bytes());
        // If a header has the schema id, it also has the message indexes, and the bytes are only the payload.
        let named = match header.and_then(|header| prefix::split(header.value?)) {
            Some((id, indexes)) => Some((id, Some(indexes), bytes)),
            None => prefix::split(bytes).map(|(id, rest)| (id, None, rest)),
        };
        let Some((id, indexes, data)) = named else { return Ok(None) };
        // Keys are often plain numbers or UUIDs that happen to start like a schema prefix. Those are left unchanged.
        let may_be_plain = side == Side::Key && indexes.is_none();
        let schema = match self.schema(topic, side, id, may_be_plain) {
            Ok(Some(schema)) => schema,
            Ok(None) => return Ok(None),
            Err(error)
                if is_unknown_id(&error)
                    && (!self.stores_positions || self.is_right_registry(topic, side)) =>
            {
                return Err(error.context(format!("schema {id}")));
            }
            Err(error) => return Err(error.context(Unavailable(id))),
        };
        let payload = Payload { indexes, data, side, is_lenient: false };
        let part = match self.payload(&schema, payload) {
            Ok(part) => part,
            Err(_) if may_be_plain && bytes.len() == size_of::<i64>() => return Ok(None),
            Err(error) if !matches!(schema.parsed, Parsed::Protobuf(_)) => return Err(error),
            Err(error) => {
                self.payload(&schema, Payload { is_lenient: true, ..payload }).map_err(|_| error)?
            }
        };
        Ok(Some((id, part)))
    }

    /// With a wrong registry, a group would skip all records and commit that.
    fn is_right_registry(&self, topic: &str, side: Side) -> bool {
        self.known.get(topic).is_some_and(|known| known.values().any(Option::is_some))
            || self.runtime.block_on(self.registry.has_subject(&side.subject(topic)))
    }

    fn payload(&self, schema: &Known, payload: Payload<'_>) -> anyhow::Result<Part> {
        let Payload { data, side, .. } = payload;
        let json = match &schema.parsed {
            Parsed::Avro(document) => {
                let read =
                    |is_legacy| self.avro(document, data, side, is_legacy).map_err(anyhow::Error::from);
                let has_two_readings = document.root.shape == avro::Shape::Bytes;
                return if has_two_readings { self.either(schema, read) } else { read(false) };
            }
            Parsed::Json(_) => Json::parse(data, VALUE_DEPTH_MAX)
                .map_err(|why| anyhow!("the data is not JSON: {why}"))?
                .to_string(),
            Parsed::Protobuf(document) => return self.protobuf(schema, document, payload),
        };
        Ok(Part { json: json.into_bytes(), compared: None })
    }

    /// Reads a record that older releases would have written differently. `read` takes whether to read it as theirs.
    fn either(&self, schema: &Known, read: impl Fn(bool) -> anyhow::Result<Part>) -> anyhow::Result<Part> {
        let is_requested = self.options.legacy_encoding;
        let part = match read(is_requested) {
            Ok(part) => part,
            // A topic may have records of both kinds.
            Err(error) if is_requested || schema.is_legacy => return read(!is_requested).map_err(|_| error),
            Err(error) => return Err(error),
        };
        if schema.is_legacy
            && !schema.has_warned.get()
            && read(!is_requested).is_ok_and(|it| it.json != part.json)
        {
            schema.has_warned.set(true);
            let remedy = if is_requested {
                "omit --legacy-encoding for the offsets that were written in the current encoding"
            } else {
                "add --legacy-encoding for the offsets that were written in the older encoding"
            };
            warn_directly(format_args!(
                "records may be misread: {} may be from an older klamm release, and some of its records have another \
                 value in that release's encoding; {remedy}",
                schema.name
            ));
        }
        Ok(part)
    }

    fn avro(
        &self,
        document: &avro::Document,
        data: &[u8],
        side: Side,
        has_bytes_length: bool,
    ) -> Result<Part, Unreadable> {
        let decode = |form| avro::decode::decode(document, data, &Options { form, has_bytes_length });
        let shown = decode(if self.options.union_branches { Form::Branches } else { Form::Plain })?;
        let differs = self.has_conditions && side == Side::Value && !shown.is_comparable;
        let compared = differs.then(|| decode(Form::Numbers)).transpose()?;
        Ok(Part { json: shown.json, compared: compared.map(|decoded| decoded.json) })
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
            message.and_then(|message| self.message(message, Payload { data, is_lenient, ..payload }))
        };
        if current == legacy { read(false) } else { self.either(schema, read) }
    }

    fn message(
        &self,
        message: protobuf::record::Message<'_>,
        Payload { data, side, is_lenient, .. }: Payload<'_>,
    ) -> anyhow::Result<Part> {
        let decode = if is_lenient { protobuf::record::decode_leniently } else { protobuf::record::decode };
        let decode = |form| decode(message, data, form);
        let shown = decode(protobuf::record::Form::Plain)?;
        let differs = self.has_conditions && side == Side::Value && !shown.is_comparable;
        let compared = differs.then(|| decode(protobuf::record::Form::Numbers)).transpose()?;
        let text = |decoded: protobuf::record::Decoded| decoded.value.to_string().into_bytes();
        Ok(Part { json: text(shown), compared: compared.map(text) })
    }

    /// `None` if the id is not registered and `may_be_unknown`.
    fn schema(
        &mut self,
        topic: &str,
        side: Side,
        id: SchemaId,
        may_be_unknown: bool,
    ) -> anyhow::Result<Option<Rc<Known>>> {
        let known = self.known.get(topic).and_then(|known| known.get(&(side, id)));
        if let Some(known) = known.filter(|known| known.is_some() || may_be_unknown) {
            return Ok(known.clone());
        }
        let subject = side.subject(topic);
        let schema = match self.runtime.block_on(self.registry.of_record(id, &subject)) {
            Ok(response) => Some(Rc::new(Known {
                parsed: self.runtime.block_on(self.registry.parsed(&response))?,
                name: format!("schema {id} of {subject}"),
                is_legacy: response["legacy"] == true,
                has_warned: Cell::new(false),
            })),
            Err(error) if may_be_unknown && is_unknown_id(&error) => None,
            Err(error) => return Err(error),
        };
        self.known.entry(topic.to_owned()).or_default().insert((side, id), schema.clone());
        Ok(schema)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_with_every_digit() {
        for (key, text, is_same) in [
            (r#"{"a":[1.50],"b":null}"#, r#"{"b": null, "a": [15e-1]}"#, true),
            (r#""anna""#, "anna", true),
            (r#"{"a":1}"#, r#"{"a":1,"b":2}"#, false),
            ("[123456789012345678901]", "[123456789012345678902]", false),
            ("0.10000000000000000001", "0.1", false),
        ] {
            let decoded = Decoded { key: Some(key.into()), ..Decoded::default() };
            assert_eq!(decoded.has_key(text.as_bytes()), is_same, "{key} {text}");
        }
    }
}
