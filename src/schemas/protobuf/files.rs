//! A user's own files as one schema: sources, or the files of a descriptor set.
//!
//! A name means what it means to protoc, among the types of its own file and of that file's imports. If those lack it, all other
//! files are searched. Only the types that the chosen message uses must be defined, and must have one definition.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;

use klamm_types::Order as _;

use super::descriptor::entry_name;
use super::record::delimited_fields;
use super::symbols::{Id, Symbols};
use super::tree::{Declarations, File, Message, Syntax};
use super::{Document, built_in, built_in_files, indexes, read_descriptor, source};

/// The number of `FileDescriptorSet.file`, and of `FileDescriptorProto.name`.
const FIRST_FIELD: i32 = 1;

/// One parsed file.
pub struct ProtoFile {
    name: String,
    /// Empty for a descriptor, which has no lines.
    text: String,
    file: Arc<File>,
    /// Known only for a descriptor.
    groups: Option<Vec<String>>,
}

/// Why a message cannot be used. The text begins with the file, and with the line if there is one.
#[derive(Debug, PartialEq, Eq)]
pub enum Unusable {
    /// Nothing defines the type of a field in the file with this index.
    Undefined {
        file: usize,
        text: String,
    },
    Invalid(String),
}

impl ProtoFile {
    /// An error begins with `name`, the line and the column.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let mut file = source::parse_as_protoc(text).map_err(|error| format!("{name}:{error}"))?;
        name_syntax(&mut file);
        Ok(Self { name: name.to_owned(), text: text.to_owned(), file: Arc::new(file), groups: None })
    }

    /// The files of a `FileDescriptorSet`, each of which may be invalid. `None` if `bytes` are no such set.
    pub fn of_descriptor_set(bytes: &[u8]) -> Option<Vec<Result<Self, String>>> {
        let mut files = Vec::new();
        // prost's type for the set would drop the fields that it does not know, such as the features of an edition.
        for descriptor in delimited_fields(bytes, FIRST_FIELD)? {
            let name = str::from_utf8(delimited_fields(descriptor, FIRST_FIELD)?.first()?).ok()?;
            files.push(Self::of_descriptor(name, descriptor));
        }
        (!files.is_empty()).then_some(files)
    }

    fn of_descriptor(name: &str, bytes: &[u8]) -> Result<Self, String> {
        let (mut file, groups) =
            read_descriptor(bytes).map_err(|why| format!("{name}: {why}"))?.unwrap_or_default();
        name_syntax(Arc::make_mut(&mut file));
        Ok(Self { name: name.to_owned(), text: String::new(), file, groups: Some(groups) })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn imports(&self) -> impl Iterator<Item = &str> {
        let File { imports, public_imports, weak_imports, .. } = &*self.file;
        imports.iter().chain(public_imports).chain(weak_imports).map(String::as_str)
    }

    /// The imports whose types it passes on to the files that import it.
    pub fn public_imports(&self) -> impl Iterator<Item = &str> {
        self.file.public_imports.iter().map(String::as_str)
    }

    /// The full names of its outermost messages.
    pub fn top_level_messages(&self) -> impl Iterator<Item = String> {
        self.file.declared.messages.iter().map(|message| qualified(&self.file.package, &message.name))
    }

    /// The full names of all its messages, without groups and the entries of maps.
    pub fn messages(&self) -> Vec<String> {
        let mut names = Vec::new();
        add_messages(&self.file.package, &self.file.declared, &mut names);
        names
    }

    /// The full name of the message with these indexes.
    pub fn message_at(&self, indexes: &[usize]) -> Option<String> {
        let (mut name, mut declared) = (self.file.package.clone(), &self.file.declared);
        for index in indexes {
            let message = declared.messages.get(*index)?;
            (name, declared) = (qualified(&name, &message.name), &message.declared);
        }
        Some(name)
    }

    /// The full names of all messages of its descriptor, sorted. AWS Glue numbers them so.
    pub fn ranked_messages(&self) -> Vec<String> {
        let mut names = Vec::new();
        for message in &self.file.declared.messages {
            add_compiled_messages(&self.file.package, message, &mut names);
        }
        names.order_by(Ord::cmp);
        names
    }

    /// The name, with the line of a byte of the source.
    fn place(&self, position: usize) -> String {
        match self.text.get(..position) {
            Some(before) if self.groups.is_none() => {
                format!("{}:{}", self.name, before.matches('\n').count() + 1)
            }
            _ => self.name.clone(),
        }
    }
}

/// Only in a registry can a file that names no syntax have lost its edition.
fn name_syntax(file: &mut File) {
    if !file.is_edition {
        file.syntax.get_or_insert(Syntax::Proto2);
    }
}

fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

fn add_messages(scope: &str, declared: &Declarations, names: &mut Vec<String>) {
    for message in declared.messages.iter().filter(|message| message.map_entry().is_none()) {
        let name = qualified(scope, &message.name);
        names.push(name.clone());
        add_messages(&name, &message.declared, names);
    }
}

/// With groups and the entries of maps.
fn add_compiled_messages(scope: &str, message: &Message, names: &mut Vec<String>) {
    let name = qualified(scope, &message.name);
    for map in message.all_fields().filter(|field| field.key.is_some()) {
        names.push(qualified(&name, &entry_name(map)));
    }
    for child in message.children() {
        add_compiled_messages(&name, child, names);
    }
    names.push(name);
}

/// Whether the file that is imported by this name need not exist.
pub fn is_built_in(import: &str) -> bool {
    built_in::files().is_ok_and(|files| files.iter().any(|(name, _)| name == import))
}

/// Whether a built-in file has a message with this full name.
pub fn is_built_in_message(name: &str) -> bool {
    built_in::symbols().is_ok_and(|symbols| symbols.find_message(name).is_some())
}

/// The document that has the message with this full name, and the indexes of the message in it.
pub fn select(files: &[ProtoFile], name: &str) -> Result<(Document, Vec<usize>), Unusable> {
    let mut linked = Linked::new(files).map_err(Unusable::Invalid)?;
    let no_message = || Unusable::Invalid(format!("there is no message {name}"));
    let id = linked.symbols.find_message(name).ok_or_else(no_message)?;
    linked.mark_conflicts();
    let (_, file, package) = linked.symbols.files[linked.symbols[id].file].clone();
    let indexes =
        indexes::path(&file.declared.messages, &linked.symbols.local_name(id)).ok_or_else(no_message)?;
    let groups = files.iter().filter_map(|file| Some((file.name.clone(), file.groups.clone()?)));
    // The layouts that the check computes depend on the groups.
    linked.symbols.declare_groups(groups.collect());
    linked.check_used_types(id)?;
    Ok((Document { file, symbols: Arc::new(linked.symbols), package, descriptor_groups: None }, indexes))
}

/// For each file, the indexes of itself, of its imports, and of what those import publicly.
fn imported_files(files: &[(String, Arc<File>)]) -> Vec<HashSet<usize>> {
    let mut by_file_name = HashMap::<Option<&OsStr>, Vec<usize>>::new();
    for (index, (name, _)) in files.iter().enumerate() {
        by_file_name.entry(Path::new(name).file_name()).or_default().push(index);
    }
    // A file's name begins at the working directory, and an import at a root above or below that.
    let is_meant = |index: usize, import: &Path| {
        let name = Path::new(&files[index].0);
        name.ends_with(import) || import.ends_with(name.strip_prefix(".").unwrap_or(name))
    };
    let imported_by = |(own, (_, file)): (usize, &(String, Arc<File>))| {
        let mut imported = HashSet::from([own]);
        let mut open =
            Vec::from_iter(file.imports.iter().chain(&file.public_imports).chain(&file.weak_imports));
        while let Some(import) = open.pop().map(Path::new) {
            for &index in by_file_name.get(&import.file_name()).into_iter().flatten() {
                if is_meant(index, import) && imported.insert(index) {
                    open.extend(&files[index].1.public_imports);
                }
            }
        }
        imported
    };
    files.iter().enumerate().map(imported_by).collect()
}

struct Linked<'a> {
    files: &'a [ProtoFile],
    symbols: Symbols,
    /// The number of built-in files, which precede `files` in `symbols`.
    first_own: usize,
}

impl<'a> Linked<'a> {
    fn new(files: &'a [ProtoFile]) -> Result<Self, String> {
        let names: HashSet<&str> = files.iter().map(ProtoFile::name).collect();
        let mut all = built_in_files(|name| names.contains(name))?;
        let first_own = all.len();
        all.extend(files.iter().map(|file| (file.name.clone(), Arc::clone(&file.file))));
        let imported = imported_files(&all);
        let mut symbols = Symbols::new(all)?;
        symbols.imported = imported;
        Ok(Self { files, symbols, first_own })
    }

    /// The name of an earlier file that defines the type differently. A built-in definition just gives way.
    fn conflicting_file(&self, id: Id) -> Option<&str> {
        let text = |file: usize, declared: Declarations| {
            source::print(&File { syntax: self.symbols.files[file].1.syntax, declared, ..File::default() })
        };
        let symbol = &self.symbols[id];
        let mut earlier = symbol.replaced.iter().filter(|(file, _)| *file >= self.first_own).peekable();
        earlier.peek()?;
        let own = text(symbol.file, symbol.definition()?);
        let (file, _) = earlier.find(|(file, declared)| text(*file, declared.clone()) != own)?;
        Some(&self.symbols.files[*file].0)
    }

    /// An `Any` can name every message, so none may be decoded by one of two definitions.
    fn mark_conflicts(&mut self) {
        let ids = self.symbols.messages().map(|(id, _)| id);
        for id in Vec::from_iter(ids.filter(|id| self.conflicting_file(*id).is_some())) {
            self.symbols.mark_ambiguous(id);
        }
    }

    fn check_used_types(&self, message: Id) -> Result<(), Unusable> {
        let mut seen = HashSet::from([message]);
        let mut open = vec![message];
        while let Some(id) = open.pop() {
            self.check_type(id)?;
            let fields = self.symbols.layout(id).members.iter().filter(|member| !member.is_extension);
            for target in fields.filter_map(|member| member.target) {
                if seen.insert(target) {
                    open.push(target);
                }
            }
        }
        Ok(())
    }

    fn check_type(&self, id: Id) -> Result<(), Unusable> {
        let symbol = &self.symbols[id];
        let Some(index) = symbol.file.checked_sub(self.first_own) else { return Ok(()) };
        let (file, name) = (&self.files[index], self.symbols.full_name(id));
        if let Some(other) = self.conflicting_file(id).filter(|other| *other != file.name) {
            let text = format!("{other} and {} define {name} in different ways", file.name);
            return Err(Unusable::Invalid(text));
        }
        let Some(message) = &symbol.message else { return Ok(()) };
        let layout = self.symbols.layout(id);
        if let Some(error) = &layout.error {
            return Err(Unusable::Invalid(format!("{}: {error}", file.place(message.position))));
        }
        let Some(member) = layout.members.iter().find(|it| it.is_undefined() && !it.is_extension) else {
            return Ok(());
        };
        let field = message.all_fields().find(|field| field.name == member.name);
        let place = file.place(field.map_or(message.position, |field| field.position));
        let text =
            format!("{place}: '{}' is not defined, in the field {name}.{}", member.type_name, member.name);
        Err(Unusable::Undefined { file: index, text })
    }
}
