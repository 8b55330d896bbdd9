//! Finds the schemas of a record's key and value, and decodes them to JSON. A file stands for all records of its side. Otherwise a
//! record names a registered schema, which is fetched once per topic.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use klamm_record::RecordRef;
use klamm_schemas::Parsed;
use klamm_schemas::prefix::{self, SchemaId};
use tokio::runtime::Handle;

use super::client::Registry;
use super::decoded::{Decoded, DecodedBy};
use super::decoding_args::{DecodingArgs, SchemaFiles};
use super::directory::SchemasElsewhere;
use super::fetch::is_unknown_id;
use super::files::SchemaFile;
use super::payload::{Known, Part, Payload, PayloadDecoder};
use super::prefixes::{Prefix, Prefixes};
use super::queries::Queries;
use super::side::{Side, may_have_schema};
use crate::exit::in_one_line;
use crate::output::{error_directly, warn_directly};

/// Decodes records to JSON. A key or value without a file and without a schema id is left unchanged.
pub struct Decoder {
    files: SchemaFiles,
    /// For each side, whether the warning about what a file lacks has been given.
    has_warned: [bool; 2],
    /// For each topic and side, what the records that a file has decoded say about their types.
    prefixes: HashMap<String, [Prefixes; 2]>,
    registry: Option<Registry>,
    /// Why the registry was given up, until a record has needed it.
    lacking_schemas: Option<SchemasElsewhere>,
    runtime: Handle,
    payloads: PayloadDecoder,
    /// Whether a group or a cursor passes the records that are skipped for good.
    pub stores_positions: bool,
    /// By topic, because an id is unique only within a context, and the topic's subject selects the context.
    known: HashMap<String, TopicSchemas>,
    has_found_schema: bool,
    /// Whether a record of the topic has been decoded by an ID, or else whether it has a subject, once that has been asked.
    uses_ids: HashMap<String, bool>,
}

/// `None` for an id that the registry does not have, and that is taken for plain bytes.
type TopicSchemas = HashMap<(Side, SchemaId), Option<Rc<Known>>>;

#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Undecodable {
    why: String,
    pub cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The record does not fit the user's file.
    File,
    /// It does not fit the schema that it names, or there is no such schema.
    Record,
    /// Later records would fail too.
    Registry,
    /// A query does not fit the schema that the record names, and so it would not fit later records either.
    Query,
}

/// Marks the errors of the registry, as opposed to those of a record.
#[derive(Debug, thiserror::Error)]
#[error("schema {0}")]
struct Unavailable(SchemaId);

/// What a record has and the file of `type_name` lacks, with the remedy. Most bytes are a valid message of some other type.
fn lack_of(part: &Part, type_name: &str, side: Side) -> Option<String> {
    if part.has_unknown_fields {
        let flag = side.message_flag();
        return Some(format!("fields that {type_name} does not declare; check '{flag}', or update the file"));
    }
    let url = part.unknown_type.as_ref()?;
    Some(format!(
        "an Any of the undefined type {url:?}; give '{}' a folder that has its file too",
        side.schema_flag()
    ))
}

fn prefix_in_header(record: &RecordRef<'_>, side: Side, file: &SchemaFile) -> Option<Prefix> {
    let header = record.headers.iter().find(|it| it.key == side.header())?;
    let (id, rest) = prefix::split(header.value?)?;
    match file.parsed {
        Parsed::Protobuf(_) => prefix::split_indexes(rest).map(|(indexes, _)| Prefix::Indexes(indexes)),
        _ => Some(Prefix::AvroId(id)),
    }
}

impl Decoder {
    /// Registry requests run on `runtime`. `has_conditions` says whether records will be tested with `--where`.
    pub fn new(files: SchemaFiles, runtime: Handle, options: &DecodingArgs, has_conditions: bool) -> Self {
        Self {
            files,
            has_warned: [false; 2],
            prefixes: HashMap::new(),
            registry: None,
            lacking_schemas: None,
            runtime,
            payloads: options.payload_decoder(has_conditions),
            stores_positions: false,
            known: HashMap::new(),
            has_found_schema: false,
            uses_ids: HashMap::new(),
        }
    }

    /// Decodes records as `queries` need them. Fails with a usage error if they do not fit a file.
    pub fn prepare_for(&mut self, queries: Queries) -> anyhow::Result<()> {
        self.files.check(&queries)?;
        self.payloads.queries = queries;
        Ok(())
    }

    /// Looks up IDs there from now on.
    pub fn set_registry(&mut self, registry: Option<Registry>) {
        self.registry = registry;
        self.lacking_schemas = None;
        self.known.clear();
        self.uses_ids.clear();
    }

    pub fn files(&self) -> &SchemaFiles {
        &self.files
    }

    /// Whether a record with a schema ID would be decoded, as far as that is known before the first one.
    pub fn expects_ids(&self) -> bool {
        self.registry.as_ref().is_some_and(Registry::may_have_schemas)
    }

    /// Whether it has no file, and no record has had a registered schema yet.
    pub fn is_idle(&self) -> bool {
        self.files.is_empty() && !self.has_found_schema
    }

    /// Whether [`Self::decode`] can change this record.
    #[inline]
    pub fn applies_to(&self, record: &RecordRef<'_>) -> bool {
        let reads_ids = self.registry.is_some() || self.lacking_schemas.is_some();
        !self.files.is_empty() || (reads_ids && may_have_schema(record))
    }

    /// Fails if a schema cannot be fetched or the data does not match it.
    pub fn decode(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let mut decoded = Decoded::default();
        for side in Side::BOTH {
            let Some(bytes) = side.of(record) else { continue };
            let found = match self.by_file(topic, record, side, bytes)? {
                Some(found) => Some(found),
                None => self.by_id(topic, record, side, bytes).map_err(|error| Undecodable {
                    why: format!(
                        "the {}: {} ('--no-schemas' turns decoding off)",
                        side.name(),
                        in_one_line(&error)
                    ),
                    cause: if error.is::<Unavailable>() { Cause::Registry } else { Cause::Record },
                })?,
            };
            let Some((by, part)) = found else {
                if let Some(why) = self.lacking_schemas.take_if(|_| side.probably_has_id_in(record)) {
                    error_directly(format_args!("records with a schema ID are not decoded: {why}"));
                }
                continue;
            };
            if let Some(mistake) = part.query_mistake {
                return Err(Undecodable { why: format!("{by}: {mistake}"), cause: Cause::Query });
            }
            decoded.with_decimals[side as usize] = part.with_decimals;
            decoded.is_incomplete |= part.has_unknown_fields || part.unknown_type.is_some();
            decoded.schemas[side as usize] = Some(by);
            match side {
                Side::Key => decoded.key = Some(part.json),
                Side::Value => (decoded.value, decoded.compared) = (Some(part.json), part.compared),
            }
        }
        Ok(decoded)
    }

    /// `None` if this side has no file.
    fn by_file(
        &mut self,
        topic: &str,
        record: &RecordRef<'_>,
        side: Side,
        bytes: &[u8],
    ) -> Result<Option<(DecodedBy, Part)>, Undecodable> {
        let Some(file) = self.files.of(side) else { return Ok(None) };
        let misfit = |why: String| Undecodable {
            why: format!("the {}: {why}; check '{}'", side.name(), side.schema_flag()),
            cause: Cause::File,
        };
        let place = || {
            let of_topic = if topic.is_empty() { String::new() } else { format!("{topic}: ") };
            format!("{of_topic}offset {}", record.offset)
        };
        let mut part =
            self.payloads.by_file(file, side, bytes).map_err(|error| misfit(in_one_line(&error)))?;
        if let Some(prefix) = part.prefix.take().or_else(|| prefix_in_header(record, side, file)) {
            let known = match self.prefixes.get_mut(topic) {
                Some(known) => known,
                None => self.prefixes.entry(topic.to_owned()).or_default(),
            };
            known[side as usize].check(prefix, file, side, place).map_err(misfit)?;
        }
        if !self.has_warned[side as usize]
            && let Some(lack) = lack_of(&part, &file.name, side)
        {
            self.has_warned[side as usize] = true;
            warn_directly(format_args!("{} has {lack}", place()));
        }
        Ok(Some((DecodedBy::File(Arc::clone(&file.name)), part)))
    }

    /// `None` if `bytes` are plain.
    fn by_id(
        &mut self,
        topic: &str,
        record: &RecordRef<'_>,
        side: Side,
        bytes: &[u8],
    ) -> anyhow::Result<Option<(DecodedBy, Part)>> {
        let header = record.headers.iter().find(|it| it.key == side.header());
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
        let payload = Payload::new(side, indexes, data);
        let part = match self.payloads.registered(&schema, payload) {
            Err(_) if may_be_plain && bytes.len() == size_of::<i64>() => return Ok(None),
            Err(_) if self.may_be_other_data(topic, side) => return Ok(None),
            Err(error) if matches!(schema.parsed, Parsed::Protobuf(_)) => {
                self.payloads.registered(&schema, payload.leniently()).map_err(|_| error)?
            }
            outcome => outcome?,
        };
        if side == Side::Value && self.uses_ids.get(topic) != Some(&true) {
            self.uses_ids.insert(topic.to_owned(), true);
        }
        Ok(Some((DecodedBy::Id(id), part)))
    }

    /// Whether nobody has asked for a directory's schemas, and nothing suggests that the topic has one. Any data can begin like an ID.
    fn may_be_other_data(&mut self, topic: &str, side: Side) -> bool {
        let Some(registry) = self.registry.as_ref().filter(|it| it.is_unrequested()) else { return false };
        let has_subject = |side: Side| self.runtime.block_on(registry.has_subject(&side.subject(topic)));
        match side {
            Side::Key => !has_subject(side),
            Side::Value => !*self.uses_ids.entry(topic.to_owned()).or_insert_with(|| has_subject(side)),
        }
    }

    /// With a wrong registry, a group would skip all records and commit that.
    fn is_right_registry(&self, topic: &str, side: Side) -> bool {
        let has_subject =
            |registry: &Registry| self.runtime.block_on(registry.has_subject(&side.subject(topic)));
        self.known.get(topic).is_some_and(|known| known.values().any(Option::is_some))
            || self.registry.as_ref().is_some_and(has_subject)
    }

    /// `None` if the id is not registered, and the bytes are taken as they are. That is so if they `may_be_plain`, or
    /// [may be other data](Self::may_be_other_data).
    fn schema(
        &mut self,
        topic: &str,
        side: Side,
        id: SchemaId,
        may_be_plain: bool,
    ) -> anyhow::Result<Option<Rc<Known>>> {
        let Some(registry) = &self.registry else { return Ok(None) };
        let known = self.known.get(topic).and_then(|known| known.get(&(side, id)));
        if let Some(known) =
            known.filter(|known| known.is_some() || may_be_plain || registry.is_unrequested())
        {
            return Ok(known.clone());
        }
        let has_schemas = match registry.catch_up() {
            Ok(has_schemas) => has_schemas,
            Err(error) => {
                self.lacking_schemas = Some(error.downcast()?);
                false
            }
        };
        if !has_schemas {
            self.registry = None;
            return Ok(None);
        }
        let subject = side.subject(topic);
        let schema = match self.runtime.block_on(registry.of_record(id, &subject)) {
            Ok(response) => Some(Rc::new(Known {
                parsed: self.runtime.block_on(registry.parsed(&response))?,
                name: format!("schema {id} of {subject}"),
                is_legacy: response["legacy"] == true,
                has_warned: Cell::new(false),
            })),
            Err(error) if is_unknown_id(&error) && (may_be_plain || self.may_be_other_data(topic, side)) => {
                None
            }
            Err(error) => return Err(error),
        };
        self.has_found_schema |= schema.is_some();
        self.known.entry(topic.to_owned()).or_default().insert((side, id), schema.clone());
        Ok(schema)
    }
}
