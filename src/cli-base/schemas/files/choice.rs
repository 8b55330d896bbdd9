//! Which type of the files the user means. Nothing is guessed, because a wrong Protobuf message decodes most records too.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use klamm_types::{abbreviated_to, plural};

use crate::exit::{bad_file, usage};
use crate::schemas::side::Side;

/// How many names an error lists.
const LISTED_MAX: usize = 100;

/// What the flags ask for. It is displayed as the flag and the path.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) side: Side,
    pub(super) path: &'a Path,
    pub(super) message: Option<&'a str>,
}

/// The full names of the types to choose from.
pub(super) struct Choices {
    /// "message" or "type".
    pub(super) noun: &'static str,
    /// The outermost types of what the user has named.
    pub(super) top_level: BTreeSet<String>,
    pub(super) all: BTreeSet<String>,
    /// Whether a file that could not be read may have more outermost types.
    pub(super) is_incomplete: bool,
}

impl fmt::Display for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{} {}'", self.side.schema_flag(), self.path.display())
    }
}

impl Choices {
    /// The full name of the type that `request` means.
    pub(super) fn choose(&self, request: Request<'_>) -> anyhow::Result<&str> {
        let (noun, flag) = (self.noun, request.side.message_flag());
        if self.all.is_empty() {
            return Err(bad_file(format!("{request} has no {noun}")));
        }
        let Some(given) = request.message else { return self.only(request) };
        if let Some(name) = self.all.get(given.strip_prefix('.').unwrap_or(given)) {
            return Ok(name);
        }
        let ending = format!(".{given}");
        let matching = Vec::from_iter(self.all.iter().filter(|name| name.ends_with(&ending)));
        match matching[..] {
            [name] => Ok(name),
            [] => Err(usage(format!(
                "'{flag} {given}': {} has no such {noun}; choose one of {}",
                request.path.display(),
                listed(self.candidates_for(given))
            ))),
            _ => Err(usage(format!("'{flag} {given}' is ambiguous; choose one of {}", listed(matching)))),
        }
    }

    fn only(&self, request: Request<'_>) -> anyhow::Result<&str> {
        if let (Some(name), 1, false) = (self.top_level.first(), self.top_level.len(), self.is_incomplete) {
            return Ok(name);
        }
        let names = if self.top_level.is_empty() { &self.all } else { &self.top_level };
        Err(usage(format!(
            "{request} has {}{}; choose one with '{} NAME': {}",
            plural(names.len(), self.noun),
            if self.is_incomplete { " in the files that can be read" } else { "" },
            request.side.message_flag(),
            listed(names.iter().collect())
        )))
    }

    /// All names, beginning with those whose last part is nearest to that of `given`, since a long list is cut.
    fn candidates_for(&self, given: &str) -> Vec<&String> {
        let last_part = |name: &str| name.rsplit('.').next().unwrap_or_default().to_lowercase();
        let last_parts = Vec::from_iter(self.all.iter().map(|name| last_part(name)));
        let nearest = klamm_config::nearest(&last_part(given), last_parts.iter().map(String::as_str));
        let (mut names, others): (Vec<_>, Vec<_>) =
            self.all.iter().partition(|name| nearest.is_some_and(|(nearest, _)| last_part(name) == nearest));
        names.extend(others);
        names
    }
}

fn listed(names: Vec<&String>) -> String {
    abbreviated_to(LISTED_MAX, names.into_iter())
}
