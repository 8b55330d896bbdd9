//! The incompatible changes between two JSON Schemas, and which of them a policy allows.

/// The maximum number of changes to report per subschema.
const CHANGES_MAX: usize = 100;
/// The changes to content models that [`Policy::Lenient`] allows.
const LENIENT: [&str; 9] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "UNEVALUATED_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
];
/// Longer paths are cut, since each level of a schema copies those below it.
pub(super) const PATH_CHARACTERS_MAX: usize = 500;

/// The setting `compatibilityPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Policy {
    #[default]
    Strict,
    /// Optional properties may be added and removed, whatever the content model.
    Lenient,
}

/// A change that is incompatible, and its path in the schema.
pub(super) struct Change {
    pub(super) kind: &'static str,
    pub(super) path: String,
}

/// The changes to a subschema that a policy does not allow.
pub(super) struct Changes {
    policy: Policy,
    pub(super) all: Vec<Change>,
}

impl Changes {
    pub(super) fn new(policy: Policy) -> Self {
        Self { policy, all: Vec::new() }
    }

    pub(super) fn add(&mut self, path: &str, kind: &'static str) {
        if self.all.len() < CHANGES_MAX && !(self.policy == Policy::Lenient && LENIENT.contains(&kind)) {
            self.all.push(Change { kind, path: crate::beginning(path, PATH_CHARACTERS_MAX) });
        }
    }

    pub(super) fn add_below(&mut self, path: &str, changes: &Self) {
        for Change { kind, path: rest } in changes.all.iter().take(CHANGES_MAX - self.all.len()) {
            self.add(&[path, rest].join(if rest.is_empty() { "" } else { "/" }), kind);
        }
    }
}
