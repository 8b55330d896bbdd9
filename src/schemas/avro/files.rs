//! A user's own `.avsc` files as one schema.
//!
//! A type that one file lacks is found by the contents of the others. Only its definition is taken from there, so that their other
//! types cannot conflict. If several files define it, they must agree.

use std::collections::{HashMap, HashSet};

use super::parse::{Reader, json};
use super::{Document, Schema};
use crate::exact::Json;
use crate::{Invalid, SCHEMA_DEPTH_MAX};

/// One parsed file, which may use types that it does not define.
pub struct AvroFile {
    name: String,
    text: String,
    json: Json,
    /// The full name and the JSON pointer of each definition.
    definitions: Vec<(String, String)>,
    is_complete: bool,
}

/// Why a schema cannot be used. The text begins with the file.
#[derive(Debug, PartialEq, Eq)]
pub enum Unusable {
    /// No file defines a type.
    Undefined(String),
    Invalid(String),
}

impl AvroFile {
    /// An error has `name` and the line.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let json = json(text).map_err(|error| format!("{name}: {error}"))?;
        let mut file = Self {
            name: name.to_owned(),
            text: text.to_owned(),
            json,
            definitions: Vec::new(),
            is_complete: true,
        };
        let mut reader = Reader::new();
        reader.definitions = Some(Vec::new());
        reader.read(&file.json, "", "").map_err(|error| file.describe(&error))?;
        file.is_complete = reader.undefined_types().is_empty();
        file.definitions = reader.definitions.unwrap_or_default();
        Ok(file)
    }

    /// Whether it defines all types that it uses.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The full names of the types that it defines.
    pub fn types(&self) -> impl Iterator<Item = &str> {
        self.definitions.iter().map(|(name, _)| name.as_str())
    }

    /// Those that are the whole schema, or a branch of it.
    pub fn top_level_types(&self) -> impl Iterator<Item = &str> {
        let outermost = self.definitions.iter().filter(|(_, pointer)| pointer.matches('/').count() <= 1);
        outermost.map(|(name, _)| name.as_str())
    }

    fn place(&self, pointer: &str) -> String {
        format!("{}:{}", self.name, Json::line_of(&self.text, pointer, SCHEMA_DEPTH_MAX))
    }

    fn describe(&self, error: &Invalid) -> String {
        format!("{}: {}", self.place(&error.path), error.what)
    }

    fn value_at(&self, pointer: &str) -> Option<&Json> {
        pointer.split('/').skip(1).try_fold(&self.json, |value, step| match value {
            Json::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => value.get(step),
        })
    }
}

/// The schema of `main`, or the type with the full `name`. What `main` lacks comes from the `others`.
pub fn select(
    main: Option<&AvroFile>,
    others: &[AvroFile],
    name: Option<&str>,
) -> Result<Document, Unusable> {
    let mut linker = Linker::new(others);
    // The schema that the user has named decides about its own types.
    for own in main.iter().flat_map(|main| main.types()) {
        linker.available.remove(own);
    }
    let mut root = main.map(|main| linker.read(main, "", "")).transpose()?;
    if let Some(name) = name {
        linker.define(name)?;
        root = linker.reader.read(&name.into(), "", "").ok();
    }
    while let Some((name, (file, pointer))) = linker.pending.pop() {
        linker.define(&name)?;
        if !linker.origins.contains_key(&name) {
            return Err(Unusable::Undefined(format!(
                "{}: the type {name} is not defined",
                file.place(&pointer)
            )));
        }
    }
    let root = root.ok_or_else(|| Unusable::Invalid("there is no such type".to_owned()))?;
    linker.reader.into_document(0, root).map_err(|error| Unusable::Invalid(error.to_string()))
}

/// A file, and a JSON pointer into it.
type Place<'a> = (&'a AvroFile, String);

struct Linker<'a> {
    reader: Reader,
    /// The definitions in the other files that have not been read, by full name.
    available: HashMap<&'a str, Vec<(&'a AvroFile, &'a str)>>,
    /// The file from which each type that has been read came first.
    origins: HashMap<String, &'a AvroFile>,
    /// The types whose definitions may still have to be read, each with a place that uses it.
    pending: Vec<(String, Place<'a>)>,
    /// The types that have been in `pending`.
    seen: HashSet<String>,
}

impl<'a> Linker<'a> {
    fn new(others: &'a [AvroFile]) -> Self {
        let mut available: HashMap<_, Vec<_>> = HashMap::new();
        for file in others {
            for (name, pointer) in &file.definitions {
                available.entry(name.as_str()).or_default().push((file, pointer.as_str()));
            }
        }
        let mut reader = Reader::new();
        reader.elsewhere = available.keys().map(|name| (*name).to_owned()).collect();
        Self { reader, available, origins: HashMap::new(), pending: Vec::new(), seen: HashSet::new() }
    }

    /// Reads every definition of a type that is still available.
    fn define(&mut self, name: &str) -> Result<(), Unusable> {
        let (namespace, _) = name.rsplit_once('.').unwrap_or_default();
        for (file, pointer) in self.available.remove(name).unwrap_or_default() {
            self.read(file, namespace, pointer)?;
        }
        Ok(())
    }

    fn read(&mut self, file: &'a AvroFile, namespace: &str, pointer: &str) -> Result<Schema, Unusable> {
        self.reader.definitions = Some(Vec::new());
        let read = self.reader.read(file.value_at(pointer).unwrap_or(&Json::Null), namespace, pointer);
        let definitions = self.reader.definitions.take().unwrap_or_default();
        let schema = read.map_err(|error| {
            let name = definitions.iter().find(|(_, at)| *at == error.path).map(|(name, _)| name);
            // Each file is valid by itself, so a definition fails only by differing from another.
            Unusable::Invalid(match name.and_then(|name| self.origins.get_key_value(name)) {
                Some((name, first)) => {
                    format!("{} and {} define {name} in different ways", first.name, file.name)
                }
                None => file.describe(&error),
            })
        })?;
        let defined = definitions.iter().map(|(name, pointer)| (name.as_str(), pointer.as_str()));
        for (name, pointer) in defined.chain(self.reader.undefined_types().into_iter().rev()) {
            if self.seen.insert(name.to_owned()) {
                self.pending.push((name.to_owned(), (file, pointer.to_owned())));
            }
        }
        for (name, _) in definitions {
            self.origins.entry(name).or_insert(file);
        }
        Ok(schema)
    }
}
