//! Gathers Avro files: one with those beside it, or those of a folder.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use klamm_schemas::avro::Document;
use klamm_schemas::avro::decode::fingerprint;
use klamm_schemas::avro::files::{AvroFile, Unusable, select};
use klamm_types::Collect as _;

use super::choice::{Choices, Request};
use super::sources::{self, AVRO, Depth, folder_of, has_extension};
use super::{Content, SchemaFile};
use crate::exit::bad_file;
use crate::schemas::type_names::TypeNames;

pub(in crate::schemas) struct AvroType {
    pub(in crate::schemas) document: Document,
    pub(in crate::schemas) names: TypeNames,
    /// Computed once a record has had one.
    fingerprint: OnceLock<u64>,
}

impl AvroType {
    pub(super) fn copy(&self) -> Self {
        Self {
            document: self.document.clone(),
            names: TypeNames::default(),
            fingerprint: self.fingerprint.clone(),
        }
    }

    pub(in crate::schemas) fn fingerprint(&self) -> u64 {
        *self.fingerprint.get_or_init(|| fingerprint(&self.document))
    }
}

/// Without `--message`, the type is the file's whole schema, also if that is a union.
pub(super) fn of_source(request: Request<'_>) -> anyhow::Result<SchemaFile> {
    let main = sources::read(request.path, AvroFile::parse).map_err(bad_file)?;
    let name = match request.message {
        Some(_) => Some(choices(std::slice::from_ref(&main), true).choose(request)?.to_owned()),
        None => None,
    };
    let (mut others, mut broken) = (Vec::new(), Vec::new());
    if !main.is_complete() {
        let is_other =
            |path: &&PathBuf| has_extension(path, AVRO) && path.file_name() != request.path.file_name();
        for path in sources::find(folder_of(request.path), Depth::OneFolder)?.iter().filter(is_other) {
            match sources::read(path, AvroFile::parse) {
                Ok(file) => others.push(file),
                Err(why) => broken.push(why),
            }
        }
    }
    let selected = select(Some(&main), &others, name.as_deref());
    // The user has not named the other files, so they are mentioned only if one of them may be needed.
    if matches!(selected, Err(Unusable::Undefined(_))) {
        broken.iter().for_each(|why| sources::warn_of_skipped(why));
    }
    schema_file(selected, "put its .avsc file beside this one, or name a folder that has all files")
}

pub(super) fn of_folder(request: Request<'_>, paths: &[PathBuf]) -> anyhow::Result<SchemaFile> {
    let (files, is_complete) =
        sources::readable(paths.iter().map(|path| sources::read(path, AvroFile::parse)));
    let choices = choices(&files, is_complete);
    schema_file(select(None, &files, Some(choices.choose(request)?)), "put its .avsc file into the folder")
}

fn choices(files: &[AvroFile], is_complete: bool) -> Choices {
    Choices {
        noun: "named type",
        top_level: files.iter().flat_map(AvroFile::top_level_types).map(str::to_owned).collect_set(),
        all: files.iter().flat_map(AvroFile::types).map(str::to_owned).collect_set(),
        is_incomplete: !is_complete,
    }
}

/// `remedy` is for a type that no file defines.
fn schema_file(selected: Result<Document, Unusable>, remedy: &str) -> anyhow::Result<SchemaFile> {
    let document = selected.map_err(|error| match error {
        Unusable::Undefined(text) => bad_file(format!("{text}; check the name, {remedy}")),
        Unusable::Invalid(text) => bad_file(text),
    })?;
    let name = document.type_name(&document.root).into();
    let avro = AvroType { document, names: TypeNames::default(), fingerprint: OnceLock::new() };
    Ok(SchemaFile::new(Content::Avro(Arc::new(avro)), name))
}
