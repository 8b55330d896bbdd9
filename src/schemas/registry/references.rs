//! References between schemas: what a schema needs, and what needs a version.

use std::collections::HashMap;
use std::sync::Arc;

use super::state::IdEntry;
use super::stored::SchemaEntry;
use super::{ApiError, Reference, State, Stored, Subject};
use crate::parsed::{Parsed, Referenced};
use crate::{Invalid, REFERENCES_MAX};

/// The maximum length of a chain of references.
const CHAIN_MAX: usize = 50;

/// One reference of a stored schema.
pub(super) struct Referrer<'a> {
    pub(super) context: &'a str,
    pub(super) id: i32,
    pub(super) entry: &'a IdEntry,
    /// The version that it leads to.
    pub(super) subject: Subject,
    pub(super) number: i32,
}

impl State {
    /// Resolves a reference of a schema in `context`, preferring a subject of that context.
    pub(super) fn referred(&self, context: &str, reference: &Reference) -> Subject {
        let near = Subject::seen_from(context, &reference.subject);
        if self.subjects.contains_key(near.full()) { near } else { Subject::new(&reference.subject) }
    }

    /// Parses a schema of `context` with all its references. A new schema cannot refer to a deleted version,
    /// unless the subject has that schema again.
    pub fn parse(&self, context: &str, schema: &Stored, is_new: bool) -> Result<Parsed, Invalid> {
        let mut needed =
            Collector { state: self, found: Vec::new(), seen: HashMap::new(), around: Vec::new(), is_new };
        for at in needed.collect(context, &schema.references)? {
            needed.found[at].is_direct = true;
        }
        Ok(Parsed::read(schema.kind, &schema.text, &needed.found, is_new)?
            .with_groups(schema.groups.clone(), &needed.found))
    }

    /// The references of all schemas, deleted ones included.
    pub(super) fn referrers(&self) -> impl Iterator<Item = Referrer<'_>> {
        let all = self.ids.iter().flat_map(|(context, ids)| ids.by_id.iter().map(move |it| (context, it)));
        all.flat_map(move |(context, (&id, entry))| {
            entry.schema.references.iter().map(move |reference| {
                let subject = self.referred(context, reference);
                Referrer { context, id, entry, subject, number: reference.version }
            })
        })
    }

    /// Fails if a version that `is_removed` selects is needed by one that it does not select. Deleted versions need
    /// their references too, because their records stay readable; only a soft deletion can ignore them.
    pub(super) fn check_unreferenced(
        &self,
        is_permanent: bool,
        is_removed: impl Fn(&str, i32) -> bool,
    ) -> Result<(), ApiError> {
        for referrer in self.referrers().filter(|it| is_removed(it.subject.full(), it.number)) {
            let mut staying = self.versions_of(referrer.entry, is_permanent);
            if let Some((name, at, version)) = staying.find(|(name, at, _)| !is_removed(name, *at)) {
                let subject = referrer.subject.full();
                let number = referrer.number;
                let how = if version.is_deleted { " permanently" } else { "" };
                let what = format!(
                    "One or more references exist to the schema {{subject={subject}, version={number}}}. \
                     First delete version {at} of subject {name}{how}."
                );
                return Err(ApiError::new(42206, what));
            }
        }
        Ok(())
    }

    /// Fails if creating `subject` would redirect references that lead from its context to the default one.
    pub(super) fn check_not_shadowing(&self, subject: &Subject) -> Result<(), ApiError> {
        let name = subject.full();
        let short = subject.short();
        if self.subjects.contains_key(name) || !self.subjects.contains_key(short) {
            return Ok(());
        }
        let mut all = self.ids.get(subject.context()).into_iter().flat_map(|ids| &ids.by_id);
        let found = all.find(|(_, entry)| entry.schema.references.iter().any(|it| it.subject == short));
        found.map_or(Ok(()), |(id, _)| {
            let what = format!(
                "Schema {id} of this context refers to subject {short} of the default context, \
                 which {name} would hide. Use another name."
            );
            Err(ApiError::new(42206, what))
        })
    }
}

/// Collects references in dependency order.
struct Collector<'a> {
    state: &'a State,
    /// A schema is listed once for each name under which it is referenced.
    found: Vec<Referenced<'a>>,
    /// The positions in `found`.
    seen: HashMap<(&'a str, *const SchemaEntry), usize>,
    /// The chain that is being followed.
    around: Vec<&'a Arc<SchemaEntry>>,
    is_new: bool,
}

impl<'a> Collector<'a> {
    /// Returns the positions of `references`.
    fn collect(&mut self, context: &str, references: &'a [Reference]) -> Result<Vec<usize>, Invalid> {
        let mut positions = Vec::new();
        let invalid = |what: String| Err(Invalid::new("", what));
        for reference @ Reference { name, subject, version } in references {
            let referred = self.state.referred(context, reference);
            let unusable = |why: &str| {
                invalid(format!(
                    "reference {name:?} leads to subject {subject:?}, version {version}, which {why}"
                ))
            };
            let is_live = |id: i32| self.state.versions(&referred, false).any(|(_, it)| it.id == id);
            let schema = match self.state.version(&referred, *version) {
                None => return unusable("is not there"),
                Some(found)
                    if found.is_deleted && self.is_new && self.around.is_empty() && !is_live(found.id) =>
                {
                    return unusable("is deleted");
                }
                Some(found) => &found.schema,
            };
            if self.around.iter().any(|other| Arc::ptr_eq(other, schema)) {
                return invalid(format!("reference {name:?} leads in a circle"));
            }
            let key = (name.as_str(), Arc::as_ptr(schema));
            if let Some(at) = self.seen.get(&key) {
                positions.push(*at);
                continue;
            }
            if self.around.len() >= CHAIN_MAX {
                return invalid(format!("more than {CHAIN_MAX} references lead from one to the next"));
            }
            if self.seen.len() + self.around.len() >= REFERENCES_MAX {
                return invalid(format!("the schema needs more than {REFERENCES_MAX} others"));
            }
            self.around.push(schema);
            let needs = self.collect(referred.context(), &schema.references)?;
            self.around.pop();
            self.seen.insert(key, self.found.len());
            positions.push(self.found.len());
            self.found.push(Referenced {
                name,
                text: &schema.text,
                needs,
                is_direct: false,
                groups: schema.groups.clone(),
            });
        }
        Ok(positions)
    }
}
