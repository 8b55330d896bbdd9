//! Subject names. A name that begins with `:.CONTEXT:` belongs to that context; each context has its own ids.

use super::ApiError;

/// Matches any context.
const WILDCARD: &str = ":*:";
/// The context whose configuration and mode all others inherit.
const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

/// A subject's name, with its context.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Subject {
    /// As in records: the default context is omitted.
    full: String,
    /// The length of the context prefix.
    context: usize,
}

impl Subject {
    /// Reads a name as clients write it.
    pub fn new(name: &str) -> Self {
        let context = match name.strip_prefix(":.") {
            Some(rest) => rest.find(':').map_or(name.len(), |end| end + 3),
            None => 0,
        };
        match &name[..context] {
            // The default context has no name of its own.
            ":.:" => Self { full: name[context..].to_owned(), context: 0 },
            own if own.len() == name.len() && context > 0 && !own.ends_with(':') => {
                Self { full: format!("{name}:"), context: context + 1 }
            }
            _ => Self { full: name.to_owned(), context },
        }
    }

    /// Reads a name that is in `context` unless it names a context itself.
    pub fn seen_from(context: &str, name: &str) -> Self {
        let subject = Self::new(name);
        if name.starts_with(":.") || name.starts_with(WILDCARD) { subject } else { subject.within(context) }
    }

    /// Rejects control characters and reserved names.
    pub fn valid(name: &str) -> Result<Self, ApiError> {
        let subject = Self::new(name);
        if name.chars().any(char::is_control) || subject.short() == "__GLOBAL" {
            return Err(ApiError::new(
                42208,
                format!("The specified subject '{}' is not valid.", name.escape_debug()),
            ));
        }
        Ok(subject)
    }

    /// As in records.
    pub fn full(&self) -> &str {
        &self.full
    }

    /// `:.CONTEXT:`, or nothing for the default one.
    pub fn context(&self) -> &str {
        &self.full[..self.context]
    }

    /// Without the context.
    pub fn short(&self) -> &str {
        &self.full[self.context..]
    }

    /// The same name in another context.
    #[must_use]
    pub fn within(&self, context: &str) -> Self {
        Self { full: format!("{context}{}", self.short()), context: context.len() }
    }

    /// The key of its configuration and mode. The empty name stands for `/config` and `/mode`.
    pub(super) fn scope(&self) -> Option<String> {
        (!self.full.is_empty()).then(|| self.full.clone())
    }

    /// Whether its configuration and mode apply to all contexts.
    pub(super) fn covers_all(&self) -> bool {
        self.full.is_empty() || self.full == GLOBAL_CONTEXT
    }

    /// Whether its configuration and mode apply to `subject`.
    pub(super) fn covers(&self, subject: &str) -> bool {
        self.covers_all()
            || subject == self.full
            || self.short().is_empty() && subject.starts_with(&self.full)
    }
}

/// The scopes whose configuration and mode apply to `subject`, widest first.
pub(super) fn scopes(subject: &Subject) -> impl Iterator<Item = Option<String>> {
    let names = [GLOBAL_CONTEXT, "", subject.context(), subject.full()];
    let count = if subject.full() == GLOBAL_CONTEXT { 1 } else { names.len() };
    names.into_iter().take(count).map(|name| Subject::new(name).scope())
}

/// A prefix that begins with `:*:` matches in any context.
pub(super) fn has_prefix(subject: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(WILDCARD) {
        Some(prefix) => Subject::new(subject).short().starts_with(prefix),
        None => subject.starts_with(prefix),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_its_context_before_it() {
        for (name, full, context, short) in [
            ("a", "a", "", "a"),
            (":.:a", "a", "", "a"),
            (":.c:a", ":.c:a", ":.c:", "a"),
            (":.c:", ":.c:", ":.c:", ""),
            (":.c", ":.c:", ":.c:", ""),
            (":a", ":a", "", ":a"),
            ("ä/ö", "ä/ö", "", "ä/ö"),
        ] {
            let subject = Subject::new(name);
            assert_eq!(
                (subject.full(), subject.context(), subject.short()),
                (full, context, short),
                "{name}"
            );
        }
        assert!(Subject::valid("a\nb").is_err());
        assert!(has_prefix(":.c:ab", ":*:a") && has_prefix("ab", ":*:a") && !has_prefix(":.c:ab", "a"));
    }
}
