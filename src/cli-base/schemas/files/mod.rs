//! Loads the schema that `--schema` or `--key-schema` names: a `.proto` or `.avsc` file, a folder of them, a descriptor set, or
//! one of Kafka's numbers. All that is wrong with a type is found here, before a record is read or sent with it.

mod avro;
mod choice;
mod protobuf;
mod sources;

use std::path::Path;
use std::sync::Arc;

use klamm_schemas::number::Number;

pub(super) use self::avro::AvroType;
use self::choice::Request;
pub(super) use self::protobuf::{MessageType, Messages};
use self::sources::{AVRO, Depth, PROTOBUF, has_extension};
use super::on_deep_stack;
use super::queries::Queries;
use super::side::Side;
use super::source::{FormatSource, worded_for};
use crate::exit::{bad_file, usage};
use crate::output::warn_directly;

/// The type of keys or values, as the user has given it.
#[derive(Clone)]
pub struct SchemaFile {
    pub(super) content: Content,
    /// The type's full name. For several messages, their path.
    pub(super) name: Arc<str>,
    /// `None` if a flag names the file.
    pub(super) source: Option<Arc<FormatSource>>,
}

#[derive(Clone)]
pub(super) enum Content {
    Number(Number),
    Avro(Arc<AvroType>),
    Message(Arc<MessageType>),
    /// Each record's prefix chooses one.
    Messages(Arc<Messages>),
}

impl SchemaFile {
    fn new(content: Content, name: Arc<str>) -> Self {
        Self { content, name, source: None }
    }

    /// `message` is the name of the type. It may be omitted if there is only one, and for reading Protobuf.
    pub fn load(side: Side, path: &Path, message: Option<&str>) -> anyhow::Result<Self> {
        Self::read(Request { side, path, message }, None)
    }

    /// Like [`Self::load`], for a topic's format.
    pub(super) fn of_format(
        source: &FormatSource,
        path: &Path,
        message: Option<&str>,
    ) -> anyhow::Result<Self> {
        let file = Self::read(Request { side: source.side, path, message }, Some(source))?;
        Ok(Self { source: Some(Arc::new(source.clone())), ..file })
    }

    /// For another thread. Each record takes references to its type and its name, and threads would contend for their counts.
    pub(super) fn copy(&self) -> Self {
        let content = match &self.content {
            Content::Number(number) => Content::Number(*number),
            Content::Avro(avro) => Content::Avro(Arc::new(avro.copy())),
            Content::Message(chosen) => Content::Message(Arc::new(chosen.copy())),
            Content::Messages(messages) => Content::Messages(Arc::new(messages.copy())),
        };
        Self { content, name: Arc::from(&*self.name), source: self.source.clone() }
    }

    /// See [`worded_for`].
    pub(super) fn worded(&self, text: String) -> String {
        worded_for(self.source.as_deref(), text)
    }

    fn read(request: Request<'_>, source: Option<&FormatSource>) -> anyhow::Result<Self> {
        let path = request.path;
        if let Some(number) = path.to_str().and_then(Number::named) {
            return of_number(request, number);
        }
        let metadata = path.metadata().map_err(|error| absence(request, &error))?;
        on_deep_stack(|| {
            if metadata.is_dir() {
                of_folder(request, source)
            } else if has_extension(path, PROTOBUF) {
                protobuf::of_source(request)
            } else if has_extension(path, AVRO) {
                avro::of_source(request)
            } else {
                protobuf::of_descriptor_set(request)
            }
        })?
    }

    /// A usage error if a query calls one of its fields by a name that is not printed.
    pub fn check(&self, queries: &Queries, side: Side) -> anyhow::Result<()> {
        if let Content::Message(chosen) = &self.content
            && let Some(mistake) = queries.mistake(chosen.message()?, side)
        {
            return Err(usage(format!("{}: {mistake}", self.name)));
        }
        Ok(())
    }
}

/// Whether `--schema` takes `name` for one of Kafka's numbers.
pub fn is_number(name: &str) -> bool {
    Number::named(name).is_some()
}

fn of_number(request: Request<'_>, number: Number) -> anyhow::Result<SchemaFile> {
    if request.message.is_some() {
        let (flag, path) = (request.side.message_flag(), request.path.display());
        return Err(usage(format!(
            "{request} is a number, and has no types; omit '{flag}', or write ./{path} for a file"
        )));
    }
    Ok(SchemaFile::new(Content::Number(number), number.name().into()))
}

/// Whether `path` is named like a `.proto` or `.avsc` file.
pub fn has_source_extension(path: &Path) -> bool {
    has_extension(path, PROTOBUF) || has_extension(path, AVRO)
}

fn of_folder(request: Request<'_>, source: Option<&FormatSource>) -> anyhow::Result<SchemaFile> {
    let found = sources::find(request.path, Depth::Any)?;
    let with = |extension| Vec::from_iter(found.iter().filter(|it| has_extension(it, extension)).cloned());
    let (protos, avscs) = (with(PROTOBUF), with(AVRO));
    if protos.is_empty() && avscs.is_empty() {
        return Err(bad_file(format!("{request}: the folder has no .proto or .avsc file")));
    }
    if protos.is_empty() {
        return avro::of_folder(request, &avscs);
    }
    let loaded = protobuf::of_folder(request, &protos);
    if loaded.is_err() && !avscs.is_empty() {
        let text =
            format!("{request}: .avsc files are ignored beside .proto files; for Avro, name the file itself");
        warn_directly(worded_for(source, text));
    }
    loaded
}

fn absence(request: Request<'_>, error: &std::io::Error) -> anyhow::Error {
    let text = request.path.to_string_lossy();
    if text.contains("://") || text == "auto" {
        return usage(format!("{request}: this flag takes a file; for a registry, try '--schemas {text}'"));
    }
    let may_be_subject = !text.contains('/') && !has_source_extension(request.path);
    if !may_be_subject {
        return usage(format!("{request}: {error}"));
    }
    usage(format!(
        "{request}: {error}; records with a schema ID need no subject, only '--schemas URL', and Kafka's numbers are {}",
        Number::names()
    ))
}
