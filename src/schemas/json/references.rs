//! Finds the target of a `$ref` in a schema and the schemas that it refers to. Both the comparison of schemas and the
//! validation of records use it.
//!
//! The JSON Schema specification comes first: an `$id` begins a resource, and references within it are resolved against
//! that. Where this leads nowhere, the looser rules of registries apply.

use std::collections::{BTreeMap, HashMap};

use jsonschema::{Draft, Uri, uri};
use percent_encoding::percent_decode_str;

use super::{Document, Place, children, draft_of, is_modern};
use crate::Invalid;
use crate::budget::Budget;
use crate::exact::Json;

/// The base URI of a schema without `$id`.
pub(super) const BASE: &str = "json-schema:///";
/// The limit on the total size of all subschema paths and reference URIs.
const PATH_BYTES_MAX: usize = 128 << 20;

/// A document (0 is the schema itself) and a JSON pointer.
pub(super) type SchemaLocation = (usize, String);

pub(super) struct Resolver<'a> {
    documents: Vec<(&'a str, &'a Json)>,
    direct: &'a [Vec<usize>],
    /// Built when a reference first needs it.
    names: Option<Names<'a>>,
    path_bytes: Budget,
}

/// A document, or a subschema with an `$id`.
struct Resource {
    location: SchemaLocation,
    uri: Option<Uri<String>>,
    parent: Option<usize>,
}

/// Where a name counts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Scope {
    /// The `$id` of a resource in this document.
    Within(usize),
    /// The name under which this document refers to another.
    ReferencesOf(usize),
    Everywhere,
}

/// Of several subschemas with the same name, the first counts.
#[derive(Default)]
struct Names<'a> {
    resources: Vec<Resource>,
    /// By their locations, with a slash at the end, so that each comes directly before its parts.
    by_location: BTreeMap<SchemaLocation, usize>,
    by_name: HashMap<(Scope, String), SchemaLocation>,
    /// Paths, by the location of a resource and an anchor in it. A document has those of all its resources.
    anchors: HashMap<(SchemaLocation, &'a str), String>,
    /// What the specification does not count, for after all that it does.
    loose_ids: Vec<(&'a str, SchemaLocation)>,
    loose_anchors: Vec<(&'a str, SchemaLocation)>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(document: &'a Document) -> Self {
        let others = document.references.iter().map(|(name, value)| (name.as_str(), value));
        let documents = std::iter::once(("", &document.root)).chain(others).collect();
        Self { documents, direct: &document.direct, names: None, path_bytes: Budget::new(PATH_BYTES_MAX) }
    }

    /// Counts a path toward the limit.
    pub(super) fn spend(&mut self, path: &str) -> Result<(), Invalid> {
        spend(&mut self.path_bytes, path.len())
    }

    /// The schema that `target` names in the subschema at `path` of `document`.
    pub(super) fn resolve(
        &mut self,
        target: &str,
        document: usize,
        path: &str,
    ) -> Result<Option<(SchemaLocation, &'a Json)>, Invalid> {
        let (address, fragment) = target.split_once('#').unwrap_or((target, ""));
        let (names, base) = self.resource_at(document, path)?;
        let base = &names.resources[base];
        let mut bytes = base.uri.as_ref().map_or(0, |uri| uri.as_str().len());
        let mut locations = Vec::new();
        for around in names.candidates(address, base) {
            let path = if fragment.is_empty() || fragment.starts_with('/') {
                let pointer = percent_decode_str(fragment).decode_utf8_lossy().into_owned();
                // Registries find `#/$defs/NAME` in `definitions` too.
                let other =
                    pointer.strip_prefix("/$defs/").map(|rest| format!("{}/definitions/{rest}", around.1));
                [Some(format!("{}{pointer}", around.1)), other]
            } else {
                [names.anchors.get(&(around.clone(), fragment)).cloned(), None]
            };
            locations.extend(path.into_iter().flatten().map(|path| (around.0, path)));
        }
        bytes += locations.first().map_or(0, |(_, path)| path.len());
        spend(&mut self.path_bytes, bytes)?;
        let found = |location: SchemaLocation| {
            pointer(self.documents[location.0].1, &location.1).map(|value| (location, value))
        };
        Ok(locations.into_iter().find_map(found))
    }

    /// The path of the resource that has the subschema at `path`, and a number that identifies it.
    pub(super) fn resource_of(&mut self, document: usize, path: &str) -> Result<(usize, String), Invalid> {
        let (names, at) = self.resource_at(document, path)?;
        Ok((at, names.resources[at].location.1.clone()))
    }

    fn resource_at(&mut self, document: usize, path: &str) -> Result<(&Names<'a>, usize), Invalid> {
        let names = match &mut self.names {
            Some(names) => names,
            none => none.insert(Names::of(&self.documents, self.direct, &mut self.path_bytes)?),
        };
        let key = (document, format!("{path}/"));
        let before = names.by_location.range(..=&key).next_back().map(|(_, at)| *at);
        let mut outward = std::iter::successors(before, |at| names.resources[*at].parent);
        let encloses = |at: &usize| {
            key.1.strip_prefix(&names.resources[*at].location.1).is_some_and(|rest| rest.starts_with('/'))
        };
        Ok((names, outward.find(encloses).unwrap_or(0)))
    }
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

/// `None` if `address` is no URI reference, or cannot be relative to `base`.
fn joined(base: Option<&Uri<String>>, address: &str) -> Option<Uri<String>> {
    uri::resolve_against(&base?.borrow(), address).ok()
}

/// A subschema that is being indexed.
#[derive(Clone, Copy)]
struct Visit {
    resource: usize,
    draft: Draft,
    place: Place,
}

impl<'a> Names<'a> {
    fn of(
        documents: &[(&'a str, &'a Json)],
        direct: &[Vec<usize>],
        path_bytes: &mut Budget,
    ) -> Result<Self, Invalid> {
        let mut names = Self::default();
        let base = uri::from_str(BASE).ok();
        let mut roots = Vec::new();
        for (at, (name, value)) in documents.iter().enumerate() {
            let declaring = if value.get("$schema").is_some() { value } else { documents[0].1 };
            let named = joined(base.as_ref(), name).or_else(|| base.clone());
            let id = value.get("$id").or_else(|| value.get("id")).and_then(Json::as_str);
            let id =
                id.and_then(|id| joined(named.as_ref(), id.split('#').next().filter(|it| !it.is_empty())?));
            let resource = names.add_resource((at, String::new()), id, None);
            names.resources[resource].uri = names.resources[resource].uri.take().or(named);
            roots.push(resource);
            let visit = Visit { resource, draft: draft_of(declaring), place: Place::Schema };
            names.add(value, visit, &mut String::new(), path_bytes)?;
        }
        let everywhere = (1..documents.len()).map(|other| (Scope::Everywhere, 0, other));
        let scoped = direct.iter().enumerate().flat_map(|(referrer, others)| {
            others.iter().map(move |other| (Scope::ReferencesOf(referrer), referrer, *other))
        });
        for (scope, referrer, other) in everywhere.chain(scoped) {
            let name = documents[other].0.trim_end_matches('#');
            let [of_referrer, of_root] = [referrer, 0].map(|at| names.resources[roots[at]].uri.as_ref());
            let uris = [of_referrer, of_root, base.as_ref()].map(|base| joined(base, name));
            let uris = uris.into_iter().flatten().map(|uri| uri.as_str().to_owned());
            for key in uris.chain([name.trim_start_matches("./").to_owned()]) {
                spend(path_bytes, key.len())?;
                names.by_name.entry((scope, key)).or_insert((other, String::new()));
            }
        }
        // Two versions of a schema have one `$id`, and each referrer means its own.
        for (referrer, others) in direct.iter().enumerate() {
            for &other in others {
                let Some(uri) = &names.resources[roots[other]].uri else { continue };
                spend(path_bytes, uri.as_str().len())?;
                let key = (Scope::ReferencesOf(referrer), uri.as_str().to_owned());
                names.by_name.entry(key).or_insert((other, String::new()));
            }
        }
        for (id, location) in std::mem::take(&mut names.loose_ids) {
            names.by_name.entry((Scope::Everywhere, id.trim_end_matches('#').to_owned())).or_insert(location);
        }
        for (anchor, (document, path)) in std::mem::take(&mut names.loose_anchors) {
            names.anchors.entry(((document, String::new()), anchor)).or_insert(path);
        }
        Ok(names)
    }

    fn add_resource(
        &mut self,
        location: SchemaLocation,
        uri: Option<Uri<String>>,
        parent: Option<usize>,
    ) -> usize {
        for scope in [Scope::Within(location.0), Scope::Everywhere] {
            if let Some(uri) = &uri {
                self.by_name.entry((scope, uri.as_str().to_owned())).or_insert_with(|| location.clone());
            }
        }
        self.by_location.insert((location.0, format!("{}/", location.1)), self.resources.len());
        self.resources.push(Resource { location, uri, parent });
        self.resources.len() - 1
    }

    fn add(
        &mut self,
        value: &'a Json,
        mut visit: Visit,
        path: &mut String,
        path_bytes: &mut Budget,
    ) -> Result<(), Invalid> {
        let text_of = |key: &str| value.get(key).and_then(Json::as_str);
        if text_of("$schema").is_some() && visit.place == Place::Schema {
            visit.draft = draft_of(value);
        }
        let any_id = text_of("$id").or_else(|| text_of("id"));
        // Up to draft 7, the keywords beside a reference have no effect.
        let is_counted =
            visit.place == Place::Schema && (is_modern(visit.draft) || text_of("$ref").is_none());
        let id = text_of(if visit.draft == Draft::Draft4 { "id" } else { "$id" }).filter(|_| is_counted);
        let address = id.and_then(|id| id.split('#').next()).filter(|it| !it.is_empty() && !path.is_empty());
        let document = self.resources[visit.resource].location.0;
        if let Some(address) = address {
            let uri = joined(self.resources[visit.resource].uri.as_ref(), address);
            spend(path_bytes, uri.as_ref().map_or(0, |uri| uri.as_str().len()))?;
            visit.resource = self.add_resource((document, path.clone()), uri, Some(visit.resource));
        }
        if let Some(id) = any_id {
            spend(path_bytes, path.len())?;
            self.loose_ids.push((id, (document, path.clone())));
        }
        let of_id = any_id.and_then(|id| id.split_once('#')).map(|(_, anchor)| anchor);
        for anchor in [text_of("$anchor"), text_of("$dynamicAnchor"), of_id].into_iter().flatten() {
            spend(path_bytes, path.len())?;
            if visit.place == Place::Schema {
                let resource = self.resources[visit.resource].location.clone();
                self.anchors.entry((resource, anchor)).or_insert_with(|| path.clone());
            }
            self.loose_anchors.push((anchor, (document, path.clone())));
        }
        for (step, part, place) in children(value, visit.place) {
            let length = path.len();
            path.extend(["/", &step]);
            self.add(part, Visit { place, ..visit }, path, path_bytes)?;
            path.truncate(length);
        }
        Ok(())
    }

    /// The resources that `address` may mean within `base`, the best first.
    fn candidates(&self, address: &str, base: &Resource) -> Vec<SchemaLocation> {
        let document = base.location.0;
        if address.is_empty() {
            return vec![base.location.clone(), (document, String::new())];
        }
        let uri = joined(base.uri.as_ref(), address);
        let uri = uri.as_ref().map(|uri| uri.as_str());
        let literal = Some(address.trim_start_matches("./"));
        let directory = base.uri.as_ref().and_then(|uri| Some(&uri.as_str()[..=uri.as_str().rfind('/')?]));
        let keys = [
            (Scope::Within(document), uri),
            // The names of references are relative to the document, and a nested `$id` moves the base.
            (Scope::ReferencesOf(document), uri.filter(|_| base.parent.is_some())),
            (Scope::ReferencesOf(document), literal),
            (Scope::ReferencesOf(document), uri),
            (Scope::Everywhere, uri),
            (Scope::Everywhere, literal),
            (Scope::Everywhere, directory.and_then(|directory| address.strip_prefix(directory))),
        ];
        let found = keys.into_iter().filter_map(|(scope, name)| self.by_name.get(&(scope, name?.to_owned())));
        found.cloned().collect()
    }
}
