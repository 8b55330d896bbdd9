//! Loads the schema that `--schema` or `--key-schema` names by a path: a `.proto` or `.avsc` file, a folder of them, or a
//! descriptor set. All that is wrong with it is found here, before any record is read or sent.

mod avro;
mod choice;
mod protobuf;
mod sources;

use std::path::Path;
use std::sync::Arc;

use klamm_schemas::Parsed;

use self::choice::Request;
use self::sources::{AVRO, Depth, PROTOBUF, has_extension};
use super::on_deep_stack;
use super::side::Side;
use crate::exit::{bad_file, usage};
use crate::output::warn_directly;

/// One type from the user's files.
#[derive(Clone)]
pub struct SchemaFile {
    pub(super) parsed: Parsed,
    /// The indexes of a Protobuf message.
    pub(super) message: Vec<usize>,
    /// The type's full name.
    pub(super) name: Arc<str>,
}

impl SchemaFile {
    /// `message` is the name of the type, which may be omitted if there is only one.
    pub fn load(side: Side, path: &Path, message: Option<&str>) -> anyhow::Result<Self> {
        let request = Request { side, path, message };
        let metadata = path.metadata().map_err(|error| absence(request, &error))?;
        on_deep_stack(|| {
            if metadata.is_dir() {
                of_folder(request)
            } else if has_extension(path, PROTOBUF) {
                protobuf::of_source(request)
            } else if has_extension(path, AVRO) {
                avro::of_source(request)
            } else {
                protobuf::of_descriptor_set(request)
            }
        })?
    }
}

/// Whether `path` is named like a `.proto` or `.avsc` file.
pub fn has_source_extension(path: &Path) -> bool {
    has_extension(path, PROTOBUF) || has_extension(path, AVRO)
}

fn of_folder(request: Request<'_>) -> anyhow::Result<SchemaFile> {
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
        warn_directly(format_args!(
            "{request}: .avsc files are ignored beside .proto files; for Avro, name the file itself"
        ));
    }
    loaded
}

fn absence(request: Request<'_>, error: &std::io::Error) -> anyhow::Error {
    let text = request.path.to_string_lossy();
    if text.contains("://") || text == "auto" {
        return usage(format!("{request}: this flag takes a file; for a registry, try '--schemas {text}'"));
    }
    let may_be_subject = !text.contains('/') && !has_source_extension(request.path);
    let remedy =
        if may_be_subject { "; records with a schema ID need no subject, only '--schemas URL'" } else { "" };
    usage(format!("{request}: {error}{remedy}"))
}
