//! The flags of every command that decodes records, and the schema files that they name.

use std::path::{Path, PathBuf};

use klamm_schemas::exact::Json;

use super::encoder::Encoder;
use super::files::SchemaFile;
use super::formats::Formats;
use super::from_file::{Attempt, Hints};
use super::payload::PayloadDecoder;
use super::queries::Queries;
use super::side::Side;
use super::source::settings_of;
use crate::exit::usage;
use crate::lines::LineFlags;

/// How records with a schema are decoded.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct DecodingArgs {
    /// Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No
    /// registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka's numbers
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = "Output")]
    schema: Option<PathBuf>,

    /// The name of the values' message or Avro type, if --schema or the topic's format has several [default: the message
    /// that each record's prefix names]
    #[arg(
        long,
        value_name = "NAME",
        conflicts_with = "no_schemas",
        hide_short_help = true,
        help_heading = "Output"
    )]
    message: Option<String>,

    /// Like --schema, for keys
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = "Output")]
    key_schema: Option<PathBuf>,

    /// Like --message, for keys
    #[arg(
        long,
        value_name = "NAME",
        conflicts_with = "no_schemas",
        hide_short_help = true,
        help_heading = "Output"
    )]
    key_message: Option<String>,

    /// With a schema, print the value of an Avro union as {"BRANCH":value}, for 'klamm produce --union-branches'
    #[arg(long, hide_short_help = true, help_heading = "Output")]
    union_branches: bool,

    /// With --schemas, read records that older klamm releases wrote differently from Confluent's serializers: the Avro
    /// schema "bytes" with a length, and Protobuf message indexes that count map fields
    #[arg(long, hide_short_help = true, help_heading = "Output")]
    legacy_encoding: bool,

    /// Take keys and values as they are stored, even if a named cluster, KLAMM_SCHEMAS or the brokers specify a schema
    /// registry, the log directory has schemas, or the topic has a format
    #[arg(long, conflicts_with_all = ["url", "schema", "key_schema"], hide_short_help = true, help_heading = "Output")]
    pub no_schemas: bool,
}

/// The files of `--key-schema` and `--schema`.
#[derive(Clone, Default)]
pub struct SchemaFiles {
    key: Option<SchemaFile>,
    value: Option<SchemaFile>,
}

/// A key that the user has written as JSON.
pub struct SoughtKey {
    pub encoded: Vec<u8>,
    /// As it is decoded, with defaults and with the usual spelling of names and numbers.
    pub json: Vec<u8>,
}

impl DecodingArgs {
    /// Whether they name a file or a message, and so ask for decoded records.
    pub fn name_any_type(&self) -> bool {
        Side::BOTH.into_iter().any(|side| self.name_type(side))
    }

    pub fn name_type(&self, side: Side) -> bool {
        self.file(side).is_some() || self.message(side).is_some()
    }

    fn file(&self, side: Side) -> Option<&Path> {
        if side == Side::Key { self.key_schema.as_deref() } else { self.schema.as_deref() }
    }

    pub(super) fn message(&self, side: Side) -> Option<&str> {
        if side == Side::Key { self.key_message.as_deref() } else { self.message.as_deref() }
    }

    /// Whether they name a message of the file of each topic's format.
    pub fn choose_in_format(&self, side: Side) -> bool {
        self.message(side).is_some() && self.file(side).is_none()
    }

    /// A usage error if they name a message, and neither a flag nor any of `formats` has a file for it.
    pub fn check_messages(&self, formats: &Formats) -> anyhow::Result<()> {
        self.check_messages_by(|side| formats.has_any_schema(side))
    }

    pub(super) fn check_messages_by(&self, has_schema: impl Fn(Side) -> bool) -> anyhow::Result<()> {
        let lacks_file = |side: &Side| self.choose_in_format(*side) && !has_schema(*side);
        let Some(side) = Side::BOTH.into_iter().find(lacks_file) else { return Ok(()) };
        Err(usage(format!(
            "'{}' needs '{} FILE', or a topic whose format has topic.NAME.{}",
            side.message_flag(),
            side.schema_flag(),
            settings_of(side).0.name()
        )))
    }

    /// The sides that neither these flags nor `lines` decide, and that are left to the format of each topic.
    pub fn open_sides(&self, lines: &LineFlags) -> Vec<Side> {
        let is_decided = |side: &Side| match side {
            _ if self.no_schemas => true,
            Side::Key => self.key_schema.is_some(),
            Side::Value => self.schema.is_some() || lines.is_given(),
        };
        Side::BOTH.into_iter().filter(|side| !is_decided(side)).collect()
    }

    pub fn load_files(&self) -> anyhow::Result<SchemaFiles> {
        let load =
            |side| self.file(side).map(|path| SchemaFile::load(side, path, self.message(side))).transpose();
        let value = load(Side::Value)?;
        Ok(SchemaFiles::new(load(Side::Key)?, value))
    }

    /// `text` as a key of the file of `--key-schema`; `None` without that flag. A string needs no quotes.
    pub fn sought_key(&self, files: &SchemaFiles, text: &[u8]) -> anyhow::Result<Option<SoughtKey>> {
        let Some(file) = &files.key else { return Ok(None) };
        let encoder = Encoder::of_file(file, false)?;
        let quoted = || Some(Json::from(str::from_utf8(text).ok()?).to_string());
        let encoded = match encoder.encode(text) {
            Ok(encoded) => encoded,
            Err(why) => quoted().and_then(|quoted| encoder.encode(quoted.as_bytes()).ok()).ok_or_else(|| {
                usage(format!(
                    "the key is not a valid {}: {why}; write it as JSON, or its bytes with '--key-encoding hex'",
                    file.name
                ))
            })?,
        };
        let decoder = &self.payload_decoder(false);
        let json =
            Attempt { decoder, file, side: Side::Key, hints: Hints::default() }.decode(&encoded)?.part.json;
        Ok(Some(SoughtKey { encoded, json }))
    }

    pub(super) fn payload_decoder(&self, has_conditions: bool) -> PayloadDecoder {
        PayloadDecoder {
            union_branches: self.union_branches,
            legacy_encoding: self.legacy_encoding,
            has_conditions,
            ..PayloadDecoder::default()
        }
    }
}

impl SchemaFiles {
    pub(super) fn new(key: Option<SchemaFile>, value: Option<SchemaFile>) -> Self {
        Self { key, value }
    }

    pub fn is_empty(&self) -> bool {
        self.key.is_none() && self.value.is_none()
    }

    /// A usage error if a query calls one of their fields by a name that is not printed.
    pub fn check(&self, queries: &Queries) -> anyhow::Result<()> {
        for side in Side::BOTH {
            if let Some(file) = self.of(side) {
                file.check(queries, side)?;
            }
        }
        Ok(())
    }

    pub fn has_both(&self) -> bool {
        self.key.is_some() && self.value.is_some()
    }

    pub fn of(&self, side: Side) -> Option<&SchemaFile> {
        if side == Side::Key { self.key.as_ref() } else { self.value.as_ref() }
    }
}
