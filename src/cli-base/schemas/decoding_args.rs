//! The flags of every command that decodes records, and the schema files that they name.

use std::path::PathBuf;

use klamm_schemas::exact::Json;

use super::encoder::Encoder;
use super::files::SchemaFile;
use super::from_file::{Attempt, Hints};
use super::payload::PayloadDecoder;
use super::queries::Queries;
use super::side::Side;
use crate::exit::usage;
use crate::lines::LineFlags;

/// How records with a schema are decoded.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct DecodingArgs {
    /// Decode values by a .proto or .avsc file. It can also be a folder of such files, or a Protobuf descriptor set. No
    /// registry and no include paths are needed. In place of a file, short, integer, long, float or double reads Kafka's numbers
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = "Output")]
    schema: Option<PathBuf>,

    /// With --schema, the name of the values' message or Avro type, if there are several [default: the message that
    /// each record's prefix names]
    #[arg(long, value_name = "NAME", requires = "schema", hide_short_help = true, help_heading = "Output")]
    message: Option<String>,

    /// Like --schema, for keys
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = "Output")]
    key_schema: Option<PathBuf>,

    /// Like --message, for keys
    #[arg(
        long,
        value_name = "NAME",
        requires = "key_schema",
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
    pub fn has_files(&self) -> bool {
        self.has_key_file() || self.schema.is_some()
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

    pub fn has_key_file(&self) -> bool {
        self.key_schema.is_some()
    }

    pub fn load_files(&self) -> anyhow::Result<SchemaFiles> {
        let load = |side, path: &Option<PathBuf>, message: &Option<String>| {
            path.as_deref().map(|path| SchemaFile::load(side, path, message.as_deref())).transpose()
        };
        let value = load(Side::Value, &self.schema, &self.message)?;
        Ok(SchemaFiles::new(load(Side::Key, &self.key_schema, &self.key_message)?, value))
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
