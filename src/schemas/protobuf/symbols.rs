//! The names that a file and its references declare, as a tree of scopes.
//!
//! As in Confluent's registry, a file sees the types of all its references and of all built-in files, whether or not
//! it imports them, and a name is tried whole in each enclosing scope.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use super::layout::{EnumLayout, Layout};
use super::tree::{Declarations, Enum, Field, File, Message, Type};

/// For the fully qualified name of a package, message or enum. The normalized text repeats it in every field.
const NAME_BYTES_MAX: usize = 1_024;

/// The fields that are encoded as groups.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The full names of the fields.
    pub(super) fields: HashSet<String>,
    /// The files for which they are known.
    pub(super) files: HashSet<String>,
}

/// A type's name that many fields may repeat. One that is too long to be defined is shortened.
pub(super) fn repeatable(name: &str) -> String {
    crate::beginning(name, NAME_BYTES_MAX + 1)
}

/// A package, a type or an extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Id(pub(super) usize);

pub(super) const ROOT: Id = Id(0);

#[derive(Debug, Default)]
pub(super) struct Symbol {
    name: String,
    parent: Option<Id>,
    /// The length of the full name, with a trailing dot.
    length: usize,
    children: HashMap<String, Id>,
    /// The index of the file that declares it.
    pub(super) file: usize,
    /// Whether that file declares it more than once.
    pub(super) is_ambiguous: bool,
    /// The definitions of earlier files, each with the index of its file.
    pub(super) replaced: Vec<(usize, Declarations)>,
    pub(super) message: Option<Arc<Message>>,
    /// [`Message::map_entry`], which any number of fields may ask for.
    pub(super) map_entry: Option<(Type, String)>,
    pub(super) enumeration: Option<Arc<Enum>>,
    pub(super) extension: Option<Box<Field>>,
    /// The extensions of a message.
    pub(super) extended_by: Vec<Id>,
    pub(super) layout: OnceLock<Box<Layout>>,
    pub(super) enum_layout: OnceLock<Box<EnumLayout>>,
}

#[derive(Debug)]
pub(super) struct Symbols {
    all: Vec<Symbol>,
    /// Each with the name by which it is imported, and the scope of its package.
    pub(super) files: Vec<(String, Arc<File>, Id)>,
    pub(super) groups: OnceLock<Groups>,
    /// For each file, those whose types it prefers to all others. Empty for a registry's schema.
    pub(super) imported: Vec<HashSet<usize>>,
}

impl std::ops::Index<Id> for Symbols {
    type Output = Symbol;

    fn index(&self, id: Id) -> &Symbol {
        &self.all[id.0]
    }
}

impl Symbol {
    /// The indexes of all files that declare it.
    fn files(&self) -> impl Iterator<Item = usize> {
        self.replaced.iter().map(|(file, _)| *file).chain([self.file])
    }

    /// Its message or enum, if it is a type.
    pub(super) fn definition(&self) -> Option<Declarations> {
        let (messages, enums) =
            (Vec::from_iter(self.message.clone()), Vec::from_iter(self.enumeration.clone()));
        (messages.len() + enums.len() > 0).then_some(Declarations { messages, enums, extends: Vec::new() })
    }
}

impl Symbols {
    /// Of two types with the same name, that of the later file is used.
    pub(super) fn new(files: impl IntoIterator<Item = (String, Arc<File>)>) -> Result<Self, String> {
        let mut symbols = Self {
            all: vec![Symbol::default()],
            files: Vec::new(),
            groups: OnceLock::new(),
            imported: Vec::new(),
        };
        let mut extensions = Vec::new();
        for (name, file) in files {
            let package = symbols.declare(ROOT, &file.package)?;
            symbols.add(package, &file.declared, file.declared.messages.iter(), &mut extensions)?;
            symbols.files.push((name, file, package));
        }
        for (scope, extendee, extension) in extensions {
            if let Some(extendee) = symbols.find_type(scope, &extendee) {
                symbols.all[extendee.0].extended_by.push(extension);
            }
        }
        Ok(symbols)
    }

    fn declare(&mut self, mut scope: Id, name: &str) -> Result<Id, String> {
        if self[scope].length + name.len() > NAME_BYTES_MAX {
            let name = crate::beginning(name, 60);
            return Err(format!(
                "the full name of {name} is longer than the limit of {NAME_BYTES_MAX} bytes"
            ));
        }
        for part in name.split('.').filter(|_| !name.is_empty()) {
            let new = Id(self.all.len());
            let length = self[scope].length + part.len() + 1;
            let id = *self.all[scope.0].children.entry(part.to_owned()).or_insert(new);
            if id == new {
                self.all.push(Symbol {
                    name: part.to_owned(),
                    parent: Some(scope),
                    length,
                    ..Symbol::default()
                });
            }
            scope = id;
        }
        Ok(scope)
    }

    fn declare_type(&mut self, scope: Id, name: &str) -> Result<Id, String> {
        let id = self.declare(scope, name)?;
        let file = self.files.len();
        let symbol = &mut self.all[id.0];
        let earlier = symbol.definition();
        (symbol.message, symbol.enumeration) = (None, None);
        symbol.is_ambiguous = earlier.is_some() && symbol.file == file;
        symbol.replaced.extend(earlier.map(|earlier| (symbol.file, earlier)));
        symbol.file = file;
        symbol.map_entry = None;
        Ok(id)
    }

    fn add<'a>(
        &mut self,
        scope: Id,
        declared: &Declarations,
        messages: impl Iterator<Item = &'a Arc<Message>>,
        extensions: &mut Vec<(Id, Arc<str>, Id)>,
    ) -> Result<(), String> {
        for message in messages {
            self.add_message(scope, message, extensions)?;
        }
        for one in &declared.enums {
            let id = self.declare_type(scope, &one.name)?;
            self.all[id.0].enumeration = Some(Arc::clone(one));
        }
        for extend in &declared.extends {
            let extendee = Arc::from(repeatable(&extend.extendee));
            for field in &extend.fields {
                let id = self.declare(scope, &field.name)?;
                let file = self.files.len();
                let symbol = &mut self.all[id.0];
                if symbol.message.is_none() && symbol.enumeration.is_none() {
                    symbol.file = file;
                }
                if symbol.extension.replace(Box::new(field.clone())).is_none() {
                    extensions.push((scope, Arc::clone(&extendee), id));
                }
                if let Some(group) = &field.group {
                    self.add_message(scope, group, extensions)?;
                }
            }
        }
        Ok(())
    }

    fn add_message(
        &mut self,
        scope: Id,
        message: &Arc<Message>,
        extensions: &mut Vec<(Id, Arc<str>, Id)>,
    ) -> Result<(), String> {
        let id = self.declare_type(scope, &message.name)?;
        self.all[id.0].message = Some(Arc::clone(message));
        self.all[id.0].map_entry = message.map_entry().map(|(key, value)| (key, repeatable(value)));
        let groups = message.all_fields().filter_map(|field| field.group.as_ref());
        self.add(id, &message.declared, message.declared.messages.iter().chain(groups), extensions)
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = (Id, &Message)> {
        self.all.iter().enumerate().filter_map(|(at, symbol)| Some((Id(at), symbol.message.as_deref()?)))
    }

    /// Makes records of this message undecodable.
    pub(super) fn mark_ambiguous(&mut self, id: Id) {
        self.all[id.0].is_ambiguous = true;
    }

    /// What `scope` itself declares as `name`, which may be qualified.
    pub(super) fn within(&self, scope: Id, name: &str) -> Option<Id> {
        name.split('.').try_fold(scope, |scope, part| self[scope].children.get(part).copied())
    }

    /// The scope of a message that `scope` declares.
    pub(super) fn enter(&self, scope: Id, name: &str) -> Id {
        self.within(scope, name).unwrap_or(scope)
    }

    pub(super) fn parent(&self, id: Id) -> Id {
        self[id].parent.unwrap_or(ROOT)
    }

    fn find(&self, scope: Id, name: &str, is_meant: impl Fn(&Symbol) -> bool) -> Option<Id> {
        let (scope, name) = name.strip_prefix('.').map_or((scope, name), |name| (ROOT, name));
        let scopes = std::iter::successors(Some(scope), |scope| self[*scope].parent);
        scopes.filter_map(|scope| self.within(scope, name)).find(|id| is_meant(&self[*id]))
    }

    /// The message or enum that `name` means in `scope`.
    pub(super) fn find_type(&self, scope: Id, name: &str) -> Option<Id> {
        let is_type = |symbol: &Symbol| symbol.message.is_some() || symbol.enumeration.is_some();
        let imported = self.imported.get(self[scope].file).filter(|_| self[scope].message.is_some());
        let find_imported = |files: &HashSet<usize>| {
            self.find(scope, name, |symbol| {
                is_type(symbol) && symbol.files().any(|file| files.contains(&file))
            })
        };
        imported.and_then(find_imported).or_else(|| self.find(scope, name, is_type))
    }

    /// Makes the name of a message or enum fully qualified, with a leading dot.
    pub(super) fn qualify(&self, scope: Id, name: &mut String) {
        if let (_, Some(id)) = self.resolve(scope, name) {
            *name = format!(".{}", self.full_name(id));
        }
    }

    pub(super) fn find_extension(&self, scope: Id, name: &str) -> Option<Id> {
        self.find(scope, name, |symbol| symbol.extension.is_some())
    }

    /// The message with this full name.
    pub(super) fn find_message(&self, name: &str) -> Option<Id> {
        self.find(ROOT, name, |symbol| symbol.message.is_some())
    }

    /// The name of `id` as seen from `scope`, which encloses it.
    pub(super) fn name_within(&self, scope: Id, id: Id) -> String {
        let outward = std::iter::successors(Some(id), |id| self[*id].parent);
        let mut parts: Vec<_> =
            outward.take_while(|id| ![scope, ROOT].contains(id)).map(|id| self[id].name.as_str()).collect();
        parts.reverse();
        parts.join(".")
    }

    /// Without a leading dot.
    pub(super) fn full_name(&self, id: Id) -> String {
        self.name_within(ROOT, id)
    }

    /// The name of a type without its package.
    pub(super) fn local_name(&self, id: Id) -> String {
        self.name_within(self.files[self[id].file].2, id)
    }

    /// The name of a type of the package `google.protobuf`.
    pub(super) fn well_known_name(&self, id: Id) -> Option<&str> {
        let package = self.parent(id);
        let google = self.parent(self.parent(id));
        (self[package].name == "protobuf" && self[google].name == "google" && self.parent(google) == ROOT)
            .then_some(&self[id].name)
    }
}
