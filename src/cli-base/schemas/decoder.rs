//! Finds the schemas of a record's key and value, and decodes them to JSON. A file stands for all records of its side. Otherwise a
//! record names a registered schema, which is fetched once per topic.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use klamm_record::RecordRef;
use klamm_schemas::Parsed;
use klamm_schemas::prefix::{self, SchemaId};
use tokio::runtime::Handle;

use super::client::Registry;
use super::decoded::{Decoded, DecodedBy};
use super::decoding_args::{DecodingArgs, SchemaFiles};
use super::directory::SchemasElsewhere;
use super::fetch::is_unknown_id;
use super::file_decoder::{FileDecoder, place_of};
use super::payload::{Known, Part, Payload, PayloadDecoder};
use super::queries::Queries;
use super::side::{Side, may_have_schema};
use super::type_names::TypeNames;
use super::undecodable::{Cause, Undecodable};
use crate::changes::Changes;
use crate::exit::in_one_line;
use crate::output::{error_directly, warn_directly};

/// Decodes records to JSON. A key or value without a file and without a schema id is left unchanged.
#[derive(Clone)]
pub struct Decoder {
    files: SchemaFiles,
    /// For each side that has a file.
    by_file: [Option<FileDecoder>; 2],
    has_warned_of_key: bool,
    registry: Option<Registry>,
    /// Why the registry was given up, until a record has needed it.
    lacking_schemas: Option<String>,
    runtime: Handle,
    payloads: PayloadDecoder,
    /// Whether a group or a cursor passes the records that are skipped for good.
    pub stores_positions: bool,
    /// By topic, because an id is unique only within a context, and the topic's subject selects the context.
    known: BTreeMap<String, TopicSchemas>,
    /// Whether a record of the topic has been decoded by an ID, or else whether it has a subject, once that has been asked.
    uses_ids: BTreeMap<String, bool>,
}

/// `None` for an id that the registry does not have, and that is taken for plain bytes.
type TopicSchemas = HashMap<(Side, SchemaId), Option<Arc<Known>>>;

/// Marks the errors of the registry, as opposed to those of a record.
#[derive(Debug, thiserror::Error)]
#[error("schema {0}")]
struct Unavailable(SchemaId);

/// Marks data that does not fit the schema of its ID.
#[derive(Debug, thiserror::Error)]
#[error("{}", in_one_line(.0))]
struct Misfit(anyhow::Error);

fn undecodable(error: &anyhow::Error, side: Side, bytes: &[u8]) -> Undecodable {
    let (name, remedy) = (side.name(), other_meaning(side, bytes));
    Undecodable {
        why: format!("the {name}: {} ({remedy}'--no-schemas' turns decoding off)", in_one_line(error)),
        cause: if error.is::<Unavailable>() { Cause::Registry } else { Cause::Record },
    }
}

/// What else `bytes` may be, whose schema ID cannot be used.
fn other_meaning(side: Side, bytes: &[u8]) -> String {
    let flag = side.schema_flag();
    if bytes.len() == size_of::<i64>() && matches!(prefix::split(bytes), Some((SchemaId::Id(0), _))) {
        format!("'{flag} long' reads Kafka's numbers, and ")
    } else if prefix::split_long_id(bytes).is_some() {
        format!("'{flag} FILE' reads records with Apicurio 2's IDs of 8 bytes, and ")
    } else {
        String::new()
    }
}

impl Decoder {
    /// Registry requests run on `runtime`. `has_conditions` says whether records will be tested with `--where`.
    pub fn new(files: SchemaFiles, runtime: Handle, options: &DecodingArgs, has_conditions: bool) -> Self {
        Self {
            by_file: Side::BOTH.map(|side| files.of(side).map(|file| FileDecoder::new(file.clone(), side))),
            files,
            has_warned_of_key: false,
            registry: None,
            lacking_schemas: None,
            runtime,
            payloads: options.payload_decoder(has_conditions),
            stores_positions: false,
            known: BTreeMap::new(),
            uses_ids: BTreeMap::new(),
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

    pub(super) fn registry(&self) -> Option<&Registry> {
        self.registry.as_ref()
    }

    pub fn files(&self) -> &SchemaFiles {
        &self.files
    }

    /// Whether a record with a schema ID would be decoded, as far as that is known before the first one.
    pub fn expects_ids(&self) -> bool {
        self.registry.as_ref().is_some_and(Registry::may_have_schemas)
    }

    /// Whether it has a file, or has looked up an ID.
    pub(super) fn has_schemas(&self) -> bool {
        !self.files.is_empty() || !self.known.is_empty()
    }

    /// Turns a clone into a copy for another thread, with which it shares nothing that a record writes to.
    pub(super) fn detach(&mut self, changes: &Changes) {
        self.share_changes(changes);
        for file in self.by_file.iter_mut().flatten() {
            file.detach();
        }
        for known in self.known.values_mut().flat_map(HashMap::values_mut).flatten() {
            *known = Arc::new(known.copy());
        }
    }

    pub(super) fn share_changes(&mut self, changes: &Changes) {
        self.payloads.changes = changes.clone();
    }

    /// Whether [`Self::decode`] can change this record.
    #[inline]
    pub fn applies_to(&self, record: &RecordRef<'_>) -> bool {
        let reads_ids = self.registry.is_some() || self.lacking_schemas.is_some();
        !self.files.is_empty() || (reads_ids && may_have_schema(record))
    }

    /// Fails if a schema cannot be fetched or the data does not match it. A key that does not match is left unchanged, unless a flag
    /// names its file and the command needs it.
    pub fn decode(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let mut decoded = Decoded::default();
        for side in Side::BOTH {
            let Some(bytes) = side.of(record) else { continue };
            let found = if let Some(file) = &mut self.by_file[side as usize] {
                match file.decode(&self.payloads, topic, record, bytes) {
                    Ok(part) => Some((DecodedBy::File(part.type_name.clone().unwrap_or_default()), part)),
                    Err(error) if side == Side::Key && self.tolerates_in_key(error.cause) => {
                        self.keep_key(topic, record, &mut decoded);
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            } else {
                match self.by_id(topic, record, side, bytes) {
                    Ok(found) => found,
                    Err(error) if side == Side::Key && error.is::<Misfit>() => {
                        self.keep_key(topic, record, &mut decoded);
                        continue;
                    }
                    Err(error) => return Err(undecodable(&error, side, bytes)),
                }
            };
            let Some((by, part)) = found else {
                if self.lacking_schemas.is_some()
                    && side.probably_has_id_in(record)
                    && self.payloads.changes.admit()
                    && let Some(why) = self.lacking_schemas.take()
                {
                    error_directly(format_args!("records with a schema ID are not decoded: {why}"));
                }
                continue;
            };
            if let Some(mistake) = part.query_mistake {
                return Err(Undecodable { why: format!("{by}: {mistake}"), cause: Cause::Query });
            }
            decoded.with_decimals[side as usize] = part.with_decimals;
            if side == Side::Value || self.payloads.queries.reads(side) {
                decoded.is_incomplete |= part.has_unknown_fields || part.unknown_type.is_some();
            }
            decoded.schemas[side as usize] = Some(by);
            match side {
                Side::Key => decoded.key = Some(part.json),
                Side::Value => {
                    decoded.value = Some(part.json);
                    decoded.compared = part.compared;
                    decoded.value_type = part.type_name;
                }
            }
        }
        Ok(decoded)
    }

    /// Whether a key stays bytes if its file fails for that `cause`.
    fn tolerates_in_key(&self, cause: Cause) -> bool {
        let queries = &self.payloads.queries;
        if self.by_file[Side::Key as usize].as_ref().is_some_and(FileDecoder::is_of_format) {
            cause == Cause::Record || !(queries.reads(Side::Key) || queries.prints(Side::Key))
        } else {
            cause == Cause::File && !queries.needs_flag(Side::Key)
        }
    }

    /// Leaves a key that does not fit as it is, and warns once. The cause is left out, since it may quote the key.
    fn keep_key(&mut self, topic: &str, record: &RecordRef<'_>, decoded: &mut Decoded) {
        decoded.has_misfit_key = true;
        if !self.payloads.changes.raise(&mut self.has_warned_of_key) {
            return;
        }
        let schema = match &self.by_file[Side::Key as usize] {
            Some(file) => file.origin(),
            None => "the schema of its ID, like the windowed keys of Kafka Streams".to_owned(),
        };
        let place = place_of(topic, record);
        warn_directly(format_args!(
            "{place} has a key that does not fit {schema}; such keys are taken as bytes"
        ));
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
            Err(error) if matches!(*schema.parsed, Parsed::Protobuf(_)) => {
                let lenient = self.payloads.registered(&schema, payload.leniently()).ok();
                lenient.or_else(|| self.payloads.without_indexes(&schema, payload)).ok_or(Misfit(error))?
            }
            outcome => outcome.map_err(Misfit)?,
        };
        if side == Side::Value && self.uses_ids.get(topic) != Some(&true) && self.payloads.changes.admit() {
            self.uses_ids.insert(topic.to_owned(), true);
        }
        Ok(Some((DecodedBy::Id(id), part)))
    }

    /// Whether nobody has asked for a directory's schemas, and nothing suggests that the topic has one. Any data can begin like an ID.
    fn may_be_other_data(&mut self, topic: &str, side: Side) -> bool {
        let Some(registry) = self.registry.as_ref().filter(|it| it.is_unrequested()) else { return false };
        if let (Side::Value, Some(uses_ids)) = (side, self.uses_ids.get(topic)) {
            return !uses_ids;
        }
        if !self.payloads.changes.admit() {
            return false;
        }
        let has_subject = self.runtime.block_on(registry.has_subject(&side.subject(topic)));
        if side == Side::Value {
            self.uses_ids.insert(topic.to_owned(), has_subject);
        }
        !has_subject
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
    ) -> anyhow::Result<Option<Arc<Known>>> {
        let Some(registry) = &self.registry else { return Ok(None) };
        let known = self.known.get(topic).and_then(|known| known.get(&(side, id)));
        if let Some(known) =
            known.filter(|known| known.is_some() || may_be_plain || registry.is_unrequested())
        {
            return Ok(known.clone());
        }
        if !self.payloads.changes.admit() {
            return Ok(None);
        }
        let has_schemas = match registry.catch_up() {
            Ok(has_schemas) => has_schemas,
            Err(error) => {
                self.lacking_schemas = Some(error.downcast::<SchemasElsewhere>()?.to_string());
                false
            }
        };
        if !has_schemas {
            self.registry = None;
            return Ok(None);
        }
        let subject = side.subject(topic);
        let schema = match self.runtime.block_on(registry.of_record(id, &subject)) {
            Ok(response) => Some(Arc::new(Known {
                parsed: Arc::new(self.runtime.block_on(registry.parsed(&response))?),
                name: format!("schema {id} of {subject}"),
                is_legacy: response["legacy"] == true,
                has_warned: AtomicBool::new(false),
                type_names: TypeNames::default(),
            })),
            Err(error) if is_unknown_id(&error) && (may_be_plain || self.may_be_other_data(topic, side)) => {
                None
            }
            Err(error) => return Err(error),
        };
        self.known.entry(topic.to_owned()).or_default().insert((side, id), schema.clone());
        Ok(schema)
    }
}
