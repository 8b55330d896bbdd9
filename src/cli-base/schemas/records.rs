//! Converts between JSON and records that use a registered schema. Each schema is fetched once.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use anyhow::{Context as _, ensure};
use klamm_record::RecordRef;
use klamm_schemas::prefix::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use klamm_schemas::registry::Subject;
use klamm_schemas::{Kind, Parsed, REFERENCES_MAX, Referenced, STACK_BYTES, avro, json, protobuf};
use serde_json::Value;
use tokio::runtime::Handle;

use super::client::{Registry, RegistryError, percent_encode};

/// The registry's error code for an unknown schema id.
const NO_SCHEMA: u64 = 40403;

/// Decodes records to JSON. Records without a schema id are left unchanged.
pub struct Decoder {
    registry: Registry,
    runtime: Handle,
    known: HashMap<SchemaId, Rc<Parsed>>,
    /// Key prefixes that resembled a schema id but are not registered.
    unknown: HashSet<SchemaId>,
}

/// A decoded record. A part without a schema id is `None`.
#[derive(Default)]
pub struct Decoded {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
}

impl Decoded {
    /// `record` with its decoded parts substituted.
    pub fn over<'a>(&'a self, record: &RecordRef<'a>) -> RecordRef<'a> {
        let (key, value) = (self.key.as_deref(), self.value.as_deref());
        RecordRef { key: key.or(record.key), value: value.or(record.value), ..*record }
    }
}

impl Decoder {
    /// Registry requests run on `runtime`.
    pub fn new(registry: Registry, runtime: Handle) -> Self {
        Self { registry, runtime, known: HashMap::new(), unknown: HashSet::new() }
    }

    /// Fails if a schema cannot be fetched or the data does not match it.
    pub fn decode(&mut self, record: &RecordRef<'_>) -> Result<Decoded, String> {
        let header = |name: &str| {
            let named = record.headers.iter().find(|header| header.key == name.as_bytes());
            named
                .and_then(|header| header.value)
                .and_then(prefix::split)
                .map(|(id, rest)| (id, rest.to_vec()))
        };
        let key = self
            .key(record.key, header(KEY_HEADER).as_ref())
            .map_err(|error| format!("the key: {error:#}"))?;
        let value = self
            .part(record.value, header(VALUE_HEADER).as_ref())
            .map_err(|error| format!("the value: {error:#}"))?;
        Ok(Decoded { key, value })
    }

    /// Keys are often plain numbers or UUIDs that happen to start like a schema prefix. Those are left unchanged.
    fn key(
        &mut self,
        bytes: Option<&[u8]>,
        header: Option<&(SchemaId, Vec<u8>)>,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let Some((id, _)) = bytes.and_then(prefix::split).filter(|_| header.is_none()) else {
            return self.part(bytes, header);
        };
        if self.unknown.contains(&id) {
            return Ok(None);
        }
        match self.part(bytes, None) {
            Err(error) if error.downcast_ref::<RegistryError>().is_some_and(|it| it.code == NO_SCHEMA) => {
                self.unknown.insert(id);
                Ok(None)
            }
            Err(_)
                if self.known.contains_key(&id) && bytes.is_some_and(|key| key.len() == size_of::<i64>()) =>
            {
                Ok(None)
            }
            decoded => decoded,
        }
    }

    fn part(
        &mut self,
        bytes: Option<&[u8]>,
        header: Option<&(SchemaId, Vec<u8>)>,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let Some(bytes) = bytes else { return Ok(None) };
        // If a header has the schema id, it also has the message indexes, and the bytes are only the payload.
        let named = match header {
            Some((id, indexes)) => Some((*id, indexes.as_slice(), bytes)),
            None => prefix::split(bytes).map(|(id, rest)| (id, &[][..], rest)),
        };
        let Some((id, indexes, data)) = named else { return Ok(None) };
        let schema = self.schema(id).with_context(|| format!("schema {id}"))?;
        let value = match &*schema {
            Parsed::Avro(document) => avro::decode::decode(document, data)?,
            Parsed::Json(_) => serde_json::from_slice(data).context("the data is not JSON")?,
            Parsed::Protobuf(document) => {
                let (indexes, data) = if header.is_some() {
                    (prefix::split_indexes(indexes).map_or(vec![0], |(indexes, _)| indexes), data)
                } else {
                    document.split_message(data).context("the data has no valid Protobuf message indexes")?
                };
                let message = document.message(&indexes);
                protobuf::record::decode(
                    message.with_context(|| format!("the Protobuf schema has no message {indexes:?}"))?,
                    data,
                )?
            }
        };
        Ok(Some(value.to_string().into_bytes()))
    }

    fn schema(&mut self, id: SchemaId) -> anyhow::Result<Rc<Parsed>> {
        if let Some(known) = self.known.get(&id) {
            return Ok(Rc::clone(known));
        }
        let path = match id {
            SchemaId::Id(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
        };
        let schema = Rc::new(self.runtime.block_on(self.registry.parsed(&path))?.1);
        self.known.insert(id, Rc::clone(&schema));
        Ok(schema)
    }
}

impl Registry {
    /// Fetches and parses the schema at `path` with all its references. Also returns the raw response.
    async fn parsed(&self, path: &str) -> anyhow::Result<(Value, Parsed)> {
        let response = self.request("GET", path, None).await?;
        let text = |value: &Value| value.get("schema").and_then(Value::as_str).unwrap_or_default().to_owned();
        let kind = response.get("schemaType").and_then(Value::as_str).map_or(Some(Kind::Avro), Kind::of_name);
        let kind = kind.context("unknown schema type")?;
        // Depth-first, so that each reference is listed after those it depends on.
        let mut found: Vec<(String, String)> = Vec::new();
        let mut seen = HashSet::new();
        let mut open = vec![(None, references(&response), response.clone())];
        while let Some((_, needed, schema)) = open.last_mut() {
            match needed.pop() {
                Some((name, subject, version)) if seen.insert(name.clone()) => {
                    ensure!(
                        seen.len() <= REFERENCES_MAX,
                        "the schema has more than {REFERENCES_MAX} references"
                    );
                    let reference = self.referred(schema, &subject, version).await?;
                    open.push((Some(name), references(&reference), reference));
                }
                Some(_) => {}
                None => found.extend(open.pop().and_then(|(name, _, schema)| Some((name?, text(&schema))))),
            }
        }
        let own = text(&response);
        let references: Vec<_> = found.iter().map(|(name, text)| Referenced { name, text }).collect();
        let parsed = on_deep_stack(|| Parsed::read(kind, &own, &references, false))??;
        Ok((response, parsed))
    }

    /// Fetches a reference of `schema`, preferring the schema's own context.
    async fn referred(&self, schema: &Value, subject: &str, version: i64) -> anyhow::Result<Value> {
        let path =
            |subject: &str| format!("/subjects/{}/versions/{version}?deleted=true", percent_encode(subject));
        let near = Subject::seen_from(
            Subject::new(schema["subject"].as_str().unwrap_or_default()).context(),
            subject,
        );
        match self.request("GET", &path(near.full()), None).await {
            Err(_) if near.full() != subject => self.request("GET", &path(subject), None).await,
            response => response,
        }
    }
}

/// Runs `work` on a thread whose stack is large enough for deeply nested schemas.
fn on_deep_stack<T: Send>(work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("schemas".to_owned()).stack_size(STACK_BYTES);
        builder.spawn_scoped(scope, work)?.join().ok().context("the schema cannot be processed")
    })
}

fn references(schema: &Value) -> Vec<(String, String, i64)> {
    let all = schema.get("references").and_then(Value::as_array).into_iter().flatten();
    let read = |reference: &Value| {
        let text = |key: &str| reference.get(key).and_then(Value::as_str).map(str::to_owned);
        Some((text("name")?, text("subject")?, reference.get("version")?.as_i64()?))
    };
    all.filter_map(read).collect()
}

/// Encodes values with one schema.
pub struct Encoder {
    schema: Parsed,
    /// The wire format prefix: the schema id and, for Protobuf, the message indexes.
    prefix: Vec<u8>,
    message: Vec<usize>,
    validator: Option<json::Validator>,
}

impl Encoder {
    /// `subject` is `SUBJECT` for the latest version, or `SUBJECT:VERSION`. `message` selects a message of a Protobuf
    /// schema.
    pub async fn new(registry: &Registry, subject: &str, message: Option<&str>) -> anyhow::Result<Self> {
        let is_version = |text: &str| text == "latest" || text.parse::<i32>().is_ok();
        let (subject, version) = match subject.rsplit_once(':') {
            Some((subject, version)) if is_version(version) => (subject, version),
            _ => (subject, "latest"),
        };
        let (response, schema) =
            registry.parsed(&format!("/subjects/{}/versions/{version}", percent_encode(subject))).await?;
        let id = response.get("id").and_then(Value::as_i64).and_then(|id| i32::try_from(id).ok());
        let mut prefix = prefix::of_id(id.context("the registry's response has no schema id")?);
        let mut indexes = Vec::new();
        if let Parsed::Protobuf(document) = &schema {
            indexes = match message {
                None => vec![0],
                Some(name) => document
                    .named_message(name)
                    .with_context(|| format!("{subject} has no message {name:?}"))?,
            };
            prefix.extend(prefix::of_indexes(&indexes));
        }
        Ok(Self { validator: on_deep_stack(|| schema.validator())??, schema, prefix, message: indexes })
    }

    /// Encodes the JSON value `text`.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        let value: Value = serde_json::from_slice(text).map_err(|error| format!("not JSON: {error}"))?;
        let data = match &self.schema {
            Parsed::Avro(document) => {
                avro::encode::encode(document, &value).map_err(|error| error.to_string())?
            }
            Parsed::Json(_) => {
                if let Some(validator) = &self.validator {
                    let checked = match validator.needs_deep_stack(&value) {
                        true => {
                            on_deep_stack(|| validator.check(&value)).map_err(|error| error.to_string())?
                        }
                        false => validator.check(&value),
                    };
                    checked.map_err(|error| error.to_string())?;
                }
                value.to_string().into_bytes()
            }
            Parsed::Protobuf(document) => {
                let message = document.message(&self.message).ok_or("the Protobuf schema has no message")?;
                protobuf::record::encode(&message, &value).map_err(|error| error.to_string())?
            }
        };
        Ok([self.prefix.as_slice(), &data].concat())
    }
}
