//! Finds the target of a `$ref` in a schema and the schemas that it refers to.

use std::collections::HashMap;

use super::{Document, escaped};
use crate::Invalid;
use crate::budget::Budget;
use crate::exact::Json;
use crate::percent::decode_lossy;

/// The limit on the total size of all subschema paths and reference URIs.
const PATH_BYTES_MAX: usize = 128 << 20;

/// A document (0 is the schema itself) and a JSON pointer.
pub(super) type SchemaLocation = (usize, String);

pub(super) struct Resolver<'a> {
    documents: Vec<(&'a str, &'a Json)>,
    /// Built when a reference first needs it.
    names: Option<Names<'a>>,
    path_bytes: Budget,
}

/// The locations of named subschemas; the first of several with the same name.
#[derive(Default)]
struct Names<'a> {
    /// Documents, by the names of references and by their `$id`.
    documents: HashMap<&'a str, usize>,
    /// Any part, by its `$id`.
    ids: HashMap<&'a str, SchemaLocation>,
    /// Paths, by the document and an anchor in it.
    anchors: HashMap<(usize, &'a str), String>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(document: &'a Document) -> Self {
        let others = document.references.iter().map(|(name, value)| (name.as_str(), value));
        let documents = std::iter::once(("", &document.root)).chain(others).collect();
        Self { documents, names: None, path_bytes: Budget::new(PATH_BYTES_MAX) }
    }

    /// Counts a path toward the limit.
    pub(super) fn spend(&mut self, path: &str) -> Result<(), Invalid> {
        spend(&mut self.path_bytes, path.len())
    }

    /// The schema that `target` names within `document`.
    pub(super) fn resolve(
        &mut self,
        target: &str,
        document: usize,
    ) -> Result<Option<(SchemaLocation, &'a Json)>, Invalid> {
        let (address, fragment) = target.split_once('#').unwrap_or((target, ""));
        let Some((document, path)) = self.find(address, fragment, document)? else { return Ok(None) };
        // Registries find `#/$defs/NAME` in `definitions` too.
        let other = path.strip_prefix("/$defs/").map(|rest| format!("/definitions/{rest}"));
        let found =
            |path: String| pointer(self.documents[document].1, &path).map(|value| ((document, path), value));
        Ok(std::iter::once(path).chain(other).find_map(found))
    }

    fn find(
        &mut self,
        address: &str,
        fragment: &str,
        document: usize,
    ) -> Result<Option<SchemaLocation>, Invalid> {
        let is_pointer = fragment.is_empty() || fragment.starts_with('/');
        if address.is_empty() && is_pointer {
            return Ok(Some((document, decode_lossy(fragment))));
        }
        let names = match &mut self.names {
            Some(names) => names,
            none => none.insert(Names::of(&self.documents, &mut self.path_bytes)?),
        };
        let base = id(self.documents[document].1).unwrap_or_default();
        let around =
            if address.is_empty() { Some((document, String::new())) } else { names.location(address, base) };
        let location = around.and_then(|(document, around)| {
            if is_pointer {
                Some((document, around + &decode_lossy(fragment)))
            } else {
                Some((document, names.anchors.get(&(document, fragment))?.clone()))
            }
        });
        spend(&mut self.path_bytes, base.len() + location.as_ref().map_or(0, |(_, path)| path.len()))?;
        Ok(location)
    }
}

/// `$id`, which draft 4 calls `id`.
fn id(schema: &Json) -> Option<&str> {
    schema.get("$id").or_else(|| schema.get("id"))?.as_str()
}

fn pointer<'a>(root: &'a Json, path: &str) -> Option<&'a Json> {
    path.split('/').skip(1).try_fold(root, |value, step| match value {
        Json::Array(items) => items.get(step.parse::<usize>().ok()?),
        _ => value.get(&step.replace("~1", "/").replace("~0", "~")),
    })
}

fn spend(path_bytes: &mut Budget, bytes: usize) -> Result<(), Invalid> {
    if path_bytes.spend(bytes) {
        return Ok(());
    }
    Err(Invalid::new(
        "",
        format!("the paths of the schema's parts pass the limit of {} MiB", PATH_BYTES_MAX >> 20),
    ))
}

impl<'a> Names<'a> {
    fn of(documents: &[(&'a str, &'a Json)], path_bytes: &mut Budget) -> Result<Self, Invalid> {
        let mut names = Self::default();
        for (at, (name, value)) in documents.iter().enumerate() {
            let id = id(value).map(|id| id.trim_end_matches('#'));
            for name in std::iter::once(name.trim_start_matches("./")).chain(id) {
                names.documents.entry(name).or_insert(at);
            }
            names.add(value, at, &mut String::new(), path_bytes)?;
        }
        Ok(names)
    }

    fn add(
        &mut self,
        value: &'a Json,
        document: usize,
        path: &mut String,
        path_bytes: &mut Budget,
    ) -> Result<(), Invalid> {
        let text_of = |key: &str| value.get(key).and_then(Json::as_str);
        if let Some(id) = id(value) {
            spend(path_bytes, path.len())?;
            self.ids.entry(id).or_insert_with(|| (document, path.clone()));
        }
        let anchors =
            [text_of("$anchor"), text_of("$dynamicAnchor"), id(value).and_then(|id| id.strip_prefix('#'))];
        for anchor in anchors.into_iter().flatten() {
            spend(path_bytes, path.len())?;
            self.anchors.entry((document, anchor)).or_insert_with(|| path.clone());
        }
        let items =
            value.as_array().unwrap_or_default().iter().enumerate().map(|(at, part)| (at.to_string(), part));
        for (step, part) in super::members(Some(value)).map(|(name, part)| (escaped(name), part)).chain(items)
        {
            let length = path.len();
            path.extend(["/", &step]);
            self.add(part, document, path, path_bytes)?;
            path.truncate(length);
        }
        Ok(())
    }

    /// Resolves `address` in a document whose `$id` is `base`, to a document or to a subschema with its own `$id`.
    fn location(&self, address: &str, base: &str) -> Option<SchemaLocation> {
        let relative = address.trim_start_matches("./");
        let directory = base.rsplit_once('/').map(|(directory, _)| format!("{directory}/"));
        let joined = directory.as_ref().map(|directory| format!("{directory}{relative}"));
        let within = directory.and_then(|directory| address.strip_prefix(&directory));
        let forms = || [Some(address), Some(relative), joined.as_deref(), within].into_iter().flatten();
        let document = forms().filter_map(|name| self.documents.get(name)).min();
        document
            .map(|at| (*at, String::new()))
            .or_else(|| forms().filter_map(|name| self.ids.get(name)).min().cloned())
    }
}
