//! Replaces the references of a schema with addresses that leave the validator library nothing to search for, so that a
//! record is validated against the subschemas that the registry has compared.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::references::{BASE, Resolver, SchemaLocation};
use super::{Document, Place, children};
use crate::Invalid;
use crate::exact::Json;

/// The address at which the library gets a document; the schema itself is the first.
pub(super) fn document_address(document: usize) -> String {
    if document == 0 { BASE.to_owned() } else { format!("{BASE}document/{document}") }
}

pub(super) struct Linked {
    /// The schema and its references.
    pub(super) documents: Vec<Json>,
    /// The nested resources with their addresses. The library finds only those below the keywords of a draft.
    pub(super) resources: Vec<(String, SchemaLocation)>,
}

pub(super) fn link(document: &Document) -> Result<Linked, Invalid> {
    let all = || std::iter::once(&document.root).chain(document.references.iter().map(|(_, schema)| schema));
    let keeps_resources = all().any(|schema| depends_on_resources(schema, true));
    let mut linker =
        Linker { resolver: Resolver::new(document), keeps_resources, document: 0, resources: Vec::new() };
    let mut linked = Vec::new();
    for (at, schema) in all().enumerate() {
        linker.document = at;
        linked.push(linker.linked(schema, Place::Schema, &mut String::new())?);
    }
    Ok(Linked { documents: linked, resources: linker.resources })
}

/// Dynamic references depend on the resources that validation has passed, and a resource may have its own draft.
fn depends_on_resources(value: &Json, is_root: bool) -> bool {
    let has = |key: &str| value.get(key).is_some_and(|it| it.as_str().is_some());
    has("$dynamicRef")
        || has("$recursiveRef")
        || (has("$schema") && !is_root)
        || children(value, Place::Data).any(|(_, part, _)| depends_on_resources(part, false))
}

struct Linker<'a> {
    resolver: Resolver<'a>,
    /// Otherwise no `$id` is left, and all pointers begin at a document.
    keeps_resources: bool,
    document: usize,
    resources: Vec<(String, SchemaLocation)>,
}

impl Linker<'_> {
    fn linked(&mut self, value: &Json, place: Place, path: &mut String) -> Result<Json, Invalid> {
        if place == Place::Data {
            return Ok(value.clone());
        }
        let mut parts = Vec::new();
        for (step, part, place) in children(value, place) {
            let length = path.len();
            path.extend(["/", &step]);
            parts.push(self.linked(part, place, path)?);
            path.truncate(length);
        }
        let mut members = match value {
            Json::Object(members) => members.keys().cloned().zip(parts).collect::<crate::exact::Members>(),
            Json::Array(_) => return Ok(Json::Array(parts)),
            other => return Ok(other.clone()),
        };
        if !matches!(place, Place::Schema | Place::Unknown) {
            return Ok(Json::Object(members));
        }
        for key in ["$ref", "$dynamicRef"] {
            if let Some(Json::String(target)) = members.get_mut(key)
                && let Some(address) = self.address(target, key == "$dynamicRef", path)?
            {
                *target = address;
            }
        }
        for key in ["$id", "id"] {
            if members.get(key).is_some_and(|id| id.as_str().is_some()) {
                match self.resource(self.document, path)? {
                    (address, start) if start == *path && !path.is_empty() => {
                        members[key] = Json::String(address.clone());
                        self.resources.push((address, (self.document, start)));
                    }
                    _ => drop(members.shift_remove(key)),
                }
            }
        }
        Ok(Json::Object(members))
    }

    /// The address and the path of the resource that has `path`.
    fn resource(&mut self, document: usize, path: &str) -> Result<(String, String), Invalid> {
        if self.keeps_resources
            && let (number, start) = self.resolver.resource_of(document, path)?
            && !start.is_empty()
        {
            return Ok((format!("{BASE}resource/{number}"), start));
        }
        Ok((document_address(document), String::new()))
    }

    fn address(&mut self, target: &str, is_dynamic: bool, from: &str) -> Result<Option<String>, Invalid> {
        let Some(((document, path), _)) = self.resolver.resolve(target, self.document, from)? else {
            // The library has the meta-schemas. Any other address fails even in an unused definition, and a pointer does not.
            return Ok((!target.contains("://json-schema.org/"))
                .then(|| format!("{BASE}#/$ref/{}", fragment_of(target))));
        };
        let (mut address, start) = self.resource(document, &path)?;
        address.push('#');
        let anchor =
            target.split_once('#').map(|(_, it)| it).filter(|it| !it.is_empty() && !it.starts_with('/'));
        if let Some(anchor) = anchor.filter(|_| is_dynamic) {
            return Ok(Some(address + anchor));
        }
        Ok(Some(address + &fragment_of(&path[start.len()..])))
    }
}

fn fragment_of(pointer: &str) -> String {
    const UNRESERVED: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    const ESCAPED: AsciiSet = UNRESERVED.remove(b'/').remove(b'$').remove(b':');
    utf8_percent_encode(pointer, &ESCAPED).to_string()
}
