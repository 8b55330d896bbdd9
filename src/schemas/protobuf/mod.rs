//! Protobuf schemas: their stored text, [`compatibility`], and conversion of records to and from JSON ([`record`]).
//!
//! As in Confluent's registry, a file is parsed, not compiled: options need no declaration, and imports no file.

mod built_in;
mod check;
pub mod compatibility;
mod descriptor;
pub mod files;
mod groups;
mod indexes;
mod layout;
mod normalize;
pub mod record;
mod source;
mod symbols;
mod tags;
mod tree;

use std::collections::HashSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use check::Check;
use symbols::{Id, Symbols};
use tree::File;

use crate::Invalid;

/// A file, with all that it refers to.
#[derive(Debug, Clone)]
pub struct Document {
    file: Arc<File>,
    /// A registry's schema is the last of its files. Changed tags are not in it.
    symbols: Arc<Symbols>,
    package: Id,
    /// The full names of the fields that are groups, if the file was a descriptor.
    descriptor_groups: Option<Vec<String>>,
}

fn invalid(what: String) -> Invalid {
    Invalid::new("", what)
}

fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()
}

/// Whether a valid schema is a descriptor in base64. A source has characters that base64 lacks.
pub(crate) fn is_descriptor(text: &str) -> bool {
    descriptor_bytes(text).is_some()
}

/// The file in a source or a descriptor, with the groups of a descriptor. An error begins with `name`.
fn read(name: &str, text: &str) -> Result<(Arc<File>, Option<Vec<String>>), Invalid> {
    let error = match source::parse(text) {
        Ok(file) => {
            let is_edition =
                file.syntax.is_none() && text.contains("features") && descriptor::has_features(&file);
            return Ok((Arc::new(File { is_edition, ..file }), None));
        }
        Err(error) => error,
    };
    let Some(bytes) = descriptor_bytes(text) else {
        return Err(invalid(format!("{name}:{error}")));
    };
    match read_descriptor(&bytes) {
        Ok(Some((file, groups))) => Ok((file, Some(groups))),
        Ok(None) => Err("it is empty".to_owned()),
        Err(why) => Err(why),
    }
    .map_err(|why| invalid(format!("{name}:{error}; as a descriptor in base64: {why}")))
}

/// A file, and the full names of its fields that are groups.
type Described = (Arc<File>, Vec<String>);

/// `None` if the descriptor declares nothing.
fn read_descriptor(bytes: &[u8]) -> Result<Option<Described>, String> {
    let (file, groups) = descriptor::read(bytes)?;
    // What is stored must be a source, within the same limits.
    let text = source::print(&file);
    if text.is_empty() {
        return Ok(None);
    }
    Ok(Some((Arc::new(File { is_edition: file.is_edition, ..source::parse(&text)? }), groups)))
}

/// The built-in files, except those for whose names `is_replaced` holds.
fn built_in_files(is_replaced: impl Fn(&str) -> bool) -> Result<Vec<(String, Arc<File>)>, String> {
    Ok(built_in::files()?.iter().filter(|(name, _)| !is_replaced(name)).cloned().collect())
}

impl Document {
    /// `text` is a file's source, or its descriptor in base64, which some clients send. `references` are keyed by
    /// import name.
    pub fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, Invalid> {
        let replaced: HashSet<_> = references.iter().map(|(name, _)| *name).collect();
        let mut files = built_in_files(|name| replaced.contains(name)).map_err(invalid)?;
        for (name, text) in references {
            files.push(((*name).to_owned(), read(name, text)?.0));
        }
        let (file, descriptor_groups) = read("schema.proto", text)?;
        files.push((String::new(), Arc::clone(&file)));
        let symbols = Arc::new(Symbols::new(files).map_err(invalid)?);
        let package = symbols.files.last().map_or(symbols::ROOT, |(.., package)| *package);
        Ok(Self { file, symbols, package, descriptor_groups })
    }

    /// Refuses a file that uses a type which nothing defines.
    pub fn check(&self) -> Result<(), Invalid> {
        Check::lenient(&self.symbols, &self.file).run(self.package).map_err(invalid)
    }

    /// Also refuses a type that is not imported, and fields with the same number or name.
    pub fn check_fields(&self) -> Result<(), Invalid> {
        Check::strict(&self.symbols, &self.file).run(self.package).map_err(invalid)
    }

    /// The text that is stored.
    pub fn canonical(&self) -> String {
        source::print(&self.file)
    }

    /// The canonical text with qualified names, and sorted fields, options and imports.
    pub fn normalized(&self) -> String {
        source::print(&normalize::normalized(&self.symbols, self.package, File::clone(&self.file)))
    }

    /// The canonical text without custom options, extension ranges and `extend` statements.
    pub fn without_extensions(&self) -> String {
        let mut file = File::clone(&self.file);
        file.change_declarations(&mut |declared| declared.extends.clear());
        file.change_messages(&mut |message| message.extensions.clear());
        file.change_options(&mut |options| options.retain(|option| !option.is_custom()));
        source::print(&file)
    }

    /// The file's descriptor in base64.
    pub fn serialized(&self) -> String {
        STANDARD.encode(descriptor::write(&self.symbols, self.package, &self.file))
    }

    /// The messages and fields that have tags: the path, whether it is a field, and the tags.
    pub fn tags(&self) -> Vec<(String, bool, Vec<String>)> {
        let mut all = Vec::new();
        tags::collect(&self.file.declared.messages, "", &mut all);
        all
    }

    /// Changes the tags of the message or field at `path`, which does not include the package.
    pub fn edit_tags(
        &mut self,
        path: &str,
        is_field: bool,
        edit: impl FnOnce(&mut Vec<String>),
    ) -> Result<(), Invalid> {
        let what = if is_field { "field" } else { "message" };
        tags::edit(Arc::make_mut(&mut self.file), path, is_field, edit)
            .ok_or_else(|| invalid(format!("the schema has no {what} {path:?}")))
    }

    /// The fields of the file's outermost messages.
    pub(crate) fn field_names(&self) -> Vec<String> {
        let messages = &self.record_file().0.declared.messages;
        messages.iter().flat_map(|message| message.all_fields()).map(|field| field.name.clone()).collect()
    }
}
