//! Encodes JSON with a registered schema, or with one from the user's files.

use anyhow::Context as _;
use klamm_client::HttpError;
use klamm_schemas::exact::{JsonRef, Tape};
use klamm_schemas::number::Number;
use klamm_schemas::prefix::{self, SchemaId};
use klamm_schemas::registry::Subject;
use klamm_schemas::{FieldTypes, Parsed, VALUE_DEPTH_MAX, avro, json, protobuf};
use serde_json::Value;

use super::client::{OtherResponse, Registry, RegistryError, percent_encode};
use super::files::{Content, SchemaFile};
use super::on_deep_stack;
use crate::output::warn_directly;
use crate::text_file::NOT_UTF8;

/// What an [`Encoder`] needs to know besides its subject.
#[derive(Default)]
pub struct EncodingOptions<'a> {
    /// The message of a Protobuf schema.
    pub message: Option<&'a str>,
    /// Whether Avro unions name their branches.
    pub union_branches: bool,
    /// The subject by which consumers will look up the schema, if the topic is known.
    pub topic_subject: Option<String>,
}

/// Encodes values with one schema.
pub struct Encoder(Encoding);

enum Encoding {
    Number(Number),
    Schema(Box<SchemaEncoder>),
}

struct SchemaEncoder {
    schema: Parsed,
    /// The wire format prefix: the schema id and, for Protobuf, the message indexes. Empty for a file.
    prefix: Vec<u8>,
    message: Vec<usize>,
    union_branches: bool,
    validator: Option<json::Validator>,
}

impl Encoder {
    /// `subject` is `SUBJECT` for the latest version, or `SUBJECT:VERSION`.
    pub async fn new(
        registry: &Registry,
        subject: &str,
        options: EncodingOptions<'_>,
    ) -> anyhow::Result<Self> {
        let (subject, path) = version_path(subject);
        let response = registry.request("GET", &path, None).await?;
        let schema = registry.parsed(&response).await?;
        let id = response.get("id").and_then(Value::as_i64).and_then(|id| i32::try_from(id).ok());
        let id = id.context("the registry's response has no schema id")?;
        if let Some(topic_subject) = &options.topic_subject {
            warn_of_context(registry, &Subject::new(subject), id, &response, topic_subject).await;
        }
        let mut prefix = prefix::of_id(id);
        let mut indexes = Vec::new();
        if let Parsed::Protobuf(document) = &schema {
            indexes = match options.message {
                None => vec![0],
                Some(name) => document
                    .named_message(name)
                    .with_context(|| format!("{subject} has no message {name:?}"))?,
            };
            prefix.extend(prefix::of_indexes(&indexes));
        }
        warn_of_doubts(&schema, subject, options.union_branches);
        let validator = on_deep_stack(|| schema.validator())??;
        let union_branches = options.union_branches;
        let encoder = SchemaEncoder { schema, prefix, message: indexes, union_branches, validator };
        Ok(Self(Encoding::Schema(Box::new(encoder))))
    }

    /// It writes the plain encoding, without a schema ID. Fails with a usage error if `file` has several messages.
    pub fn of_file(file: &SchemaFile, union_branches: bool) -> anyhow::Result<Self> {
        let (schema, message) = match &file.content {
            Content::Number(number) => return Ok(Self(Encoding::Number(*number))),
            Content::Avro(avro) => (Parsed::Avro(avro.document.clone()), Vec::new()),
            Content::Message(chosen) => {
                (Parsed::Protobuf(Box::new(chosen.document.clone())), chosen.indexes.clone())
            }
            Content::Messages(messages) => return Err(messages.refusal()),
        };
        let encoder = SchemaEncoder { schema, prefix: Vec::new(), message, union_branches, validator: None };
        Ok(Self(Encoding::Schema(Box::new(encoder))))
    }

    /// Encodes the JSON value `text`.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        match &self.0 {
            Encoding::Number(number) => number.encode(text).map_err(|error| error.to_string()),
            Encoding::Schema(encoder) => encoder.encode(text),
        }
    }

    /// The types of a field of the outermost record, if the schema has it.
    pub fn field_types(&self, name: &str) -> Option<FieldTypes> {
        let Encoding::Schema(encoder) = &self.0 else { return None };
        match &encoder.schema {
            Parsed::Avro(document) => document.field_types(name),
            Parsed::Json(document) => document.field_types(name),
            Parsed::Protobuf(document) => document.message(&encoder.message)?.field_types(name),
        }
    }

    /// Warns if JSON does not determine the encoding of a record of `file`, which it was made of.
    pub fn warn_of_doubts(&self, file: &SchemaFile) {
        if let Encoding::Schema(encoder) = &self.0
            && matches!(encoder.schema, Parsed::Avro(_))
        {
            warn_of_doubts(&encoder.schema, &file.name, encoder.union_branches);
        }
    }
}

fn not_json(text: &[u8], why: &str) -> String {
    match str::from_utf8(text) {
        Ok(_) => format!("not JSON: {why}"),
        Err(error) => format!("not JSON: byte {} {NOT_UTF8}", error.valid_up_to() + 1),
    }
}

impl SchemaEncoder {
    fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        // The name of a branch adds a level.
        let depth_max = if self.union_branches { 2 * VALUE_DEPTH_MAX } else { VALUE_DEPTH_MAX };
        let parse = || Tape::parse(text, depth_max).map_err(|why| not_json(text, &why));
        let mut data = match &self.schema {
            Parsed::Avro(document) => avro::encode::encode(document, parse()?.root(), self.union_branches)
                .map_err(|error| error.to_string())?,
            Parsed::Json(_) => {
                let tape = parse()?;
                self.validate(tape.root()).map_err(|error| error.to_string())?;
                let mut json = String::with_capacity(self.prefix.len() + text.len());
                tape.root().append_to(&mut json);
                json.into_bytes()
            }
            Parsed::Protobuf(document) => {
                let message = document.message(&self.message).ok_or("the Protobuf schema has no message")?;
                protobuf::record::encode(message, parse()?.root()).map_err(|error| error.to_string())?
            }
        };
        let is_plain_bytes = self.prefix.is_empty()
            && matches!(&self.schema, Parsed::Avro(it) if it.root.shape == avro::Shape::Bytes);
        if is_plain_bytes {
            return Ok(avro::encode::with_length(&data));
        }
        data.splice(..0, self.prefix.iter().copied());
        Ok(data)
    }

    fn validate(&self, value: JsonRef<'_>) -> anyhow::Result<()> {
        match &self.validator {
            Some(validator) if validator.needs_deep_stack(value) => {
                Ok(on_deep_stack(|| validator.check(value))??)
            }
            Some(validator) => Ok(validator.check(value)?),
            None => Ok(()),
        }
    }
}

/// The subject in `SUBJECT` or `SUBJECT:VERSION`, and the path of that version in the registry's API.
fn version_path(subject: &str) -> (&str, String) {
    let is_version = |text: &str| text == "latest" || text.parse::<i32>().is_ok();
    let (subject, version) = match subject.rsplit_once(':') {
        Some((subject, version)) if is_version(version) => (subject, version),
        _ => (subject, "latest"),
    };
    (subject, format!("/subjects/{}/versions/{version}", percent_encode(subject)))
}

impl Registry {
    /// Whether it answers, and has `SUBJECT` or `SUBJECT:VERSION`. One that refuses to tell may have it.
    pub async fn may_have_version(&self, subject: &str) -> bool {
        match self.request("GET", &version_path(subject).1, None).await {
            Ok(response) => response.get("schema").is_some(),
            Err(error) => may_hide_subject(&error),
        }
    }
}

/// Whether a registry may be there and have the subject, although the request has failed.
fn may_hide_subject(error: &anyhow::Error) -> bool {
    if let Some(error) = error.downcast_ref::<RegistryError>() {
        return !error.is_not_found();
    }
    let is_withheld = matches!(error.downcast_ref(), Some(OtherResponse { code: 401 | 403 | 500.., .. }));
    is_withheld || matches!(error.downcast_ref(), Some(HttpError::TimedOut(_)))
}

/// Warns if JSON and the schema's text do not determine a record's encoding.
fn warn_of_doubts(schema: &Parsed, subject: &str, union_branches: bool) {
    if let Parsed::Avro(document) = schema
        && let Some(field) = document.ambiguous_union().filter(|_| !union_branches)
    {
        let place = if field.is_empty() { String::new() } else { format!(" in the field {field}") };
        warn_directly(format_args!(
            "{subject} has a union{place} whose branches look alike in JSON, so a value may go to another branch than \
             it came from; to copy records, give '--union-branches' to both consume and produce"
        ));
    }
    if let Parsed::Protobuf(document) = schema
        && let Some(field) = document.doubtful_groups().first()
    {
        warn_directly(format_args!(
            "the registry does not say whether {field} of {subject} is a proto2 group, and it is written as a message; \
             if it is one, readers will not see it: register the .proto source"
        ));
    }
}

/// A record has only the id. Consumers find its context by the topic's subject, which may lead them to another schema.
async fn warn_of_context(
    registry: &Registry,
    subject: &Subject,
    id: i32,
    schema: &Value,
    topic_subject: &str,
) {
    let context = subject.context().trim_matches(':');
    if context.is_empty() {
        return;
    }
    let found = registry.by_id(SchemaId::Id(id), topic_subject).await;
    if !found.is_ok_and(|found| found["schema"] == schema["schema"]) {
        warn_directly(format_args!(
            "consumers that look up schema {id} by the subject {topic_subject} will not get that of {}; they must \
             add /contexts/{context} to the registry's URL",
            subject.full()
        ));
    }
}
