//! Gathers Protobuf files: a source with its imports, the sources of a folder, or the files of a descriptor set.

mod messages;

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_record::{Codec, DecompressionLimits, Scratch, decompress_to_vec};
use klamm_schemas::protobuf::files::{ProtoFile, Unusable, is_built_in, is_built_in_message, select};
use klamm_types::{Collect as _, abbreviated_list};

pub(in crate::schemas) use self::messages::{MessageType, Messages};
use super::choice::{Choices, Request};
use super::sources::{self, folder_of};
use super::{Content, SchemaFile};
use crate::exit::bad_file;
use crate::text_file::{WHOLE_BYTES_MAX, read_bytes};

/// The files among which a message is chosen.
struct Gathered {
    files: Vec<ProtoFile>,
    /// How many of them, from the first, the user has named. The others are imports.
    named: usize,
    /// Whether all that the user has named could be read.
    is_complete: bool,
    /// The imports that were not found.
    missing: BTreeSet<String>,
    /// What to do about those.
    remedy: &'static str,
}

pub(super) fn of_source(request: Request<'_>) -> anyhow::Result<SchemaFile> {
    let mut files = vec![sources::read(request.path, ProtoFile::parse).map_err(bad_file)?];
    let mut paths = vec![real_path(request.path)];
    let mut seen: HashSet<PathBuf> = request.path.canonicalize().into_iter().collect();
    let mut missing = BTreeSet::new();
    let mut next = 0;
    while next < files.len() {
        for import in Vec::from_iter(files[next].imports().map(str::to_owned)) {
            let found = find_import(&import, &paths[0], &paths[next]);
            if found.is_empty() {
                missing.insert(import.clone());
            }
            for path in found {
                if !seen.insert(path.canonicalize()?) {
                    continue;
                }
                // An import often declares only options, so a broken one need not matter.
                match sources::read(&shortened(&path), ProtoFile::parse) {
                    Ok(file) => {
                        files.push(file);
                        paths.push(path);
                    }
                    Err(why) => {
                        sources::warn_of_skipped(&why);
                        missing.insert(import.clone());
                    }
                }
            }
        }
        next += 1;
    }
    let remedy = "name a folder that has all files, or a descriptor set";
    Gathered { files, named: 1, is_complete: true, missing, remedy }.select(request)
}

/// With its folder resolved, so that the folders above it can be listed. The file itself may be a link.
fn real_path(file: &Path) -> PathBuf {
    let folder = folder_of(file);
    folder.canonicalize().unwrap_or_else(|_| folder.to_owned()).join(file.file_name().unwrap_or_default())
}

/// Seeks an import in the folder of the `main` file and in those above it, and then likewise from the `importing` file. A file of
/// that name beside the importing one may be meant as well, so it is added.
fn find_import(import: &str, main: &Path, importing: &Path) -> Vec<PathBuf> {
    // `a/types.proto` can import the `types.proto` above it.
    let within = |folder: &Path| Some(folder.join(import)).filter(|path| path != importing && path.is_file());
    let first = main.ancestors().skip(1).chain(importing.ancestors().skip(1)).find_map(within);
    first.into_iter().chain(within(folder_of(importing))).collect()
}

/// Relative to the working directory, if it is below that.
fn shortened(path: &Path) -> PathBuf {
    let relative = std::env::current_dir().ok().and_then(|own| Some(path.strip_prefix(own).ok()?.to_owned()));
    relative.unwrap_or_else(|| path.to_owned())
}

pub(super) fn of_folder(request: Request<'_>, paths: &[PathBuf]) -> anyhow::Result<SchemaFile> {
    let (files, is_complete) =
        sources::readable(paths.iter().map(|path| sources::read(path, ProtoFile::parse)));
    // The root of the imports can be the folder, or one above or below it.
    let endings: HashSet<PathBuf> = files.iter().flat_map(|file| endings(Path::new(file.name()))).collect();
    let missing = missing_imports(&files, |import| endings.contains(Path::new(import)));
    let remedy = "copy it into the folder, or name a descriptor set";
    Gathered { named: files.len(), files, is_complete, missing, remedy }.select(request)
}

/// `a/b/c`, `b/c` and `c`.
fn endings(path: &Path) -> Vec<PathBuf> {
    (0..path.iter().count()).map(|skipped| path.iter().skip(skipped).collect()).collect()
}

pub(super) fn of_descriptor_set(request: Request<'_>) -> anyhow::Result<SchemaFile> {
    let bytes = read_bytes(request.path).map_err(|error| bad_file(format!("{request}: {error}")))?;
    // buf compresses a set whose name ends in `.gz` or `.zst`.
    let codec = match bytes[..] {
        [0x1f, 0x8b, ..] => Codec::Gzip,
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Codec::Zstd,
        _ => Codec::None,
    };
    let limits = DecompressionLimits { floor_bytes: WHOLE_BYTES_MAX, ratio: 0 };
    let bytes = decompress_to_vec(codec, &bytes, &limits, &mut Scratch::new())
        .map_err(|error| bad_file(format!("{request}: the file cannot be decompressed: {error}")))?;
    let files = ProtoFile::of_descriptor_set(&bytes).ok_or_else(|| {
        bad_file(format!(
            "{request}: this is no descriptor set, as 'protoc --include_imports -o FILE' writes it; the name of a source must \
             end in .proto or .avsc"
        ))
    })?;
    let (files, is_complete) = sources::readable(files);
    let names: HashSet<&str> = files.iter().map(ProtoFile::name).collect();
    let missing = missing_imports(&files, |import| names.contains(import));
    let remedy = "build the set with 'protoc --include_imports'";
    Gathered { named: files.len(), files, is_complete, missing, remedy }.select(request)
}

fn missing_imports(files: &[ProtoFile], is_present: impl Fn(&str) -> bool) -> BTreeSet<String> {
    files
        .iter()
        .flat_map(ProtoFile::imports)
        .filter(|import| !is_present(import))
        .map(str::to_owned)
        .collect_set()
}

impl Gathered {
    fn choices(&self, is_candidate: impl Fn(&String) -> bool) -> Choices {
        let top_level = self.files[..self.named].iter().flat_map(ProtoFile::top_level_messages);
        Choices {
            noun: "message",
            top_level: top_level.filter(&is_candidate).collect_set(),
            all: self.files.iter().flat_map(ProtoFile::messages).filter(&is_candidate).collect_set(),
            is_incomplete: !self.is_complete,
        }
    }

    fn select(self, request: Request<'_>) -> anyhow::Result<SchemaFile> {
        // A copy of a built-in file comes second, or `Timestamp` and `Option` would often be ambiguous.
        let (own, all) = (self.choices(|name| !is_built_in_message(name)), self.choices(|_| true));
        let name = match request.message {
            Some(name) if is_built_in_message(name) => Ok(name.trim_start_matches('.')),
            _ if own.top_level.is_empty() => all.choose(request),
            _ => own.choose(request).or_else(|error| all.choose(request).map_err(|_| error)),
        };
        match name {
            Ok(name) => Ok(SchemaFile::new(Content::Message(Arc::new(self.link(name)?)), name.into())),
            Err(refusal) if request.message.is_none() && !own.top_level.is_empty() => {
                let messages = Messages::new(self, own, refusal.to_string());
                Ok(SchemaFile::new(
                    Content::Messages(Arc::new(messages)),
                    request.path.to_string_lossy().into(),
                ))
            }
            Err(error) => Err(error),
        }
    }

    /// The message with this full name. It needs a deep stack.
    fn link(&self, name: &str) -> anyhow::Result<MessageType> {
        let (document, indexes) = select(&self.files, name).map_err(|error| bad_file(self.explain(error)))?;
        let rank_in = |file: &ProtoFile| file.ranked_messages().iter().position(|own| own == name);
        Ok(MessageType { document, indexes, rank: self.files.iter().find_map(rank_in), name: name.into() })
    }

    fn explain(&self, error: Unusable) -> String {
        let (file, text) = match error {
            Unusable::Undefined { file, text } => (&self.files[file], text),
            Unusable::Invalid(text) => return text,
        };
        let is_lacking = |import: &&str| self.missing.contains(*import) && !is_built_in(import);
        let mut lacking = Vec::from_iter(file.imports().filter(is_lacking));
        if lacking.is_empty() {
            // One of its imports may pass the type on.
            lacking.extend(self.files.iter().flat_map(ProtoFile::public_imports).filter(is_lacking));
        }
        if lacking.is_empty() {
            return format!("{text}; check the name, and that the file imports its definition");
        }
        format!(
            "{text}; it may be in the import {}, which is missing: {}",
            abbreviated_list(lacking.iter()),
            self.remedy
        )
    }
}
