//! What is required of a new schema beyond its syntax.

use std::collections::{HashMap, HashSet};

use super::symbols::{Id, Symbols};
use super::tree::{Declarations, Field, File, Message, scalar};

pub(super) struct Check<'a> {
    symbols: &'a Symbols,
    file: &'a File,
    /// For a strict check, the indexes of the files whose types may be used.
    imported: Option<HashSet<usize>>,
}

impl<'a> Check<'a> {
    /// As in Confluent's registry, only the types of fields, extensions and methods must be defined somewhere. Those
    /// of a map's values need not be.
    pub(super) fn lenient(symbols: &'a Symbols, file: &'a File) -> Self {
        Self { symbols, file, imported: None }
    }

    /// Code can be generated: types are imported, and fields and enum values are distinct.
    pub(super) fn strict(symbols: &'a Symbols, file: &'a File) -> Self {
        let indexes: HashMap<_, _> =
            symbols.files.iter().enumerate().map(|(at, (name, ..))| (name, at)).collect();
        let mut imported = HashSet::from([symbols.files.len() - 1]);
        let mut open: Vec<_> =
            file.imports.iter().chain(&file.public_imports).chain(&file.weak_imports).collect();
        while let Some(path) = open.pop() {
            if let Some(at) = indexes.get(path).filter(|at| imported.insert(**at)) {
                open.extend(&symbols.files[*at].1.public_imports);
            }
        }
        Self { symbols, file, imported: Some(imported) }
    }

    pub(super) fn run(&self, package: Id) -> Result<(), String> {
        self.declarations(package, &self.file.declared)?;
        for method in self.file.services.iter().flat_map(|service| &service.methods) {
            for message in &method.messages {
                self.type_name(package, &message.type_name, || format!("the method {}", method.name))?;
            }
        }
        Ok(())
    }

    fn type_name(&self, scope: Id, name: &str, user: impl Fn() -> String) -> Result<(), String> {
        let Some(id) = self.symbols.find_type(scope, name) else {
            let user = user();
            return Err(format!(
                "'{name}' is not defined, in {user}; declare it, or add a reference to its file"
            ));
        };
        match self.symbols[id].file {
            file if self.imported.as_ref().is_none_or(|imported| imported.contains(&file)) => Ok(()),
            file => Err(format!(
                "'{name}' is not imported, in {}; import {:?}",
                user(),
                self.symbols.files[file].0
            )),
        }
    }

    fn declarations(&self, scope: Id, declared: &Declarations) -> Result<(), String> {
        declared.messages.iter().try_for_each(|message| self.message(scope, message))?;
        for extend in declared.extends.iter().filter(|extend| !extend.fields.is_empty()) {
            self.type_name(scope, &extend.extendee, || "an extend".to_owned())?;
            extend.fields.iter().try_for_each(|field| self.field(scope, field))?;
        }
        let mut names = HashSet::new();
        for one in declared.enums.iter().filter(|_| self.imported.is_some()) {
            if one.values.is_empty() {
                return Err(format!("the enum {} has no values", one.name));
            }
            if let Some(value) = one.values.iter().find(|value| !names.insert((&one.name, &value.name))) {
                return Err(format!("the enum {} has two values named {}", one.name, value.name));
            }
        }
        Ok(())
    }

    fn message(&self, scope: Id, message: &Message) -> Result<(), String> {
        let id = self.symbols.enter(scope, &message.name);
        if self.imported.is_some()
            && let Some(error) = &self.symbols.layout(id).error
        {
            return Err(error.clone());
        }
        message.all_fields().try_for_each(|field| self.field(id, field))?;
        self.declarations(id, &message.declared)
    }

    fn field(&self, scope: Id, field: &Field) -> Result<(), String> {
        if let Some(group) = &field.group {
            return self.message(scope, group);
        }
        if scalar(&field.type_name).is_some() || (field.key.is_some() && self.imported.is_none()) {
            return Ok(());
        }
        let user = || format!("the field {}.{}", self.symbols.full_name(scope), field.name);
        self.type_name(scope, &field.type_name, user)
    }
}
