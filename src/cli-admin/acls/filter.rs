//! Selects ACLs by command-line arguments: `anna`, `topic:orders`, `anna read,write topic:orders`.

use klamm_cli_base::exit::usage;
use klamm_security::authorization::acl::WILDCARD_PRINCIPAL;
use klamm_security::authorization::{AclFilter, ResourceType};

use super::entry::Entry;
use super::syntax::{Access, Principal, Resource, Term, unknown};

/// An empty field matches everything.
#[derive(Debug, Default)]
pub(super) struct EntryFilter {
    pub who: Option<Principal>,
    pub accesses: Vec<Access>,
    pub resources: Vec<Resource>,
    pub kinds: Vec<ResourceType>,
}

impl EntryFilter {
    /// Parses the arguments. The principal, if any, must come first.
    pub(super) fn read(terms: &[String]) -> anyhow::Result<Self> {
        let mut selection = Self::default();
        for (position, text) in terms.iter().enumerate() {
            let wrong = |why: String| usage(format!("{text:?}: {why}"));
            match Term::read(text).map_err(wrong)? {
                // `user:anna` is a principal in first position, and a resource after that.
                Term::Resource(Resource { kind: ResourceType::User, .. }) | Term::Other if position == 0 => {
                    selection.who = Some(text.parse().map_err(wrong)?);
                }
                Term::Access(accesses) => selection.accesses.extend(accesses),
                Term::Resource(resource) => selection.resources.push(resource),
                Term::Kind(kind) => selection.kinds.push(kind),
                Term::Other => return Err(wrong(unknown(text))),
            }
        }
        Ok(selection)
    }

    /// Whether a principal, operations and resources are all given.
    pub(super) fn is_fully_specified(&self) -> bool {
        self.who.is_some() && !self.accesses.is_empty() && !self.resources.is_empty() && self.kinds.is_empty()
    }

    /// DescribeAcls filters for the selected entries and all others that affect the same decisions.
    pub(super) fn describe_filters(&self) -> Vec<AclFilter<'_>> {
        let kinds =
            self.kinds.iter().map(|kind| AclFilter { resource_type: Some(*kind), ..AclFilter::EVERY });
        let mut filters: Vec<AclFilter<'_>> =
            self.resources.iter().map(Resource::matching_filter).chain(kinds).collect();
        if filters.is_empty() {
            let people = self.who.iter().flat_map(|who| [&*who.0, WILDCARD_PRINCIPAL]);
            filters.extend(people.map(|who| AclFilter { principal: Some(who), ..AclFilter::EVERY }));
        }
        if filters.is_empty() {
            filters.push(AclFilter::EVERY);
        }
        filters
    }

    /// Whether the entry's principal and operation are selected.
    fn has(&self, entry: &Entry) -> bool {
        let is_selected = |access: &Access| access.operations(entry.resource.kind).contains(&entry.operation);
        self.who.as_ref().is_none_or(|who| who.0 == entry.principal)
            && (self.accesses.is_empty() || self.accesses.iter().any(is_selected))
    }

    /// Whether the entry has exactly a selected resource pattern.
    pub(super) fn names(&self, entry: &Entry) -> bool {
        let is_open = self.resources.is_empty() && self.kinds.is_empty();
        let is_named = self.resources.contains(&entry.resource) || self.kinds.contains(&entry.resource.kind);
        self.has(entry) && (is_open || is_named)
    }

    /// Whether the entry applies to a selected resource, including through a prefix or wildcard.
    pub(super) fn concerns(&self, entry: &Entry) -> bool {
        let holds = |resource: &Resource| resource.matching_filter().matches(&entry.acl());
        self.has(entry) && (self.names(entry) || self.resources.iter().any(holds))
    }
}

#[cfg(test)]
mod tests {
    use klamm_security::authorization::acl::{ANY, PatternType, Permission};
    use klamm_security::authorization::{Acl, Operation};

    use super::*;

    fn selection(line: &str) -> anyhow::Result<EntryFilter> {
        EntryFilter::read(&line.split_terminator(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn the_principal_comes_first_or_is_omitted() {
        for (line, who, is_fully_specified) in [
            ("", None, false),
            ("anna", Some("User:anna"), false),
            ("user:anna", Some("User:anna"), false),
            ("* read topic:t", Some("User:*"), true),
            ("anna read topic", Some("User:anna"), false),
            ("topic:t", None, false),
            ("create-tokens user:anna", None, false),
        ] {
            let selection = selection(line).unwrap();
            let found = selection.who.as_ref().map(|who| &*who.0);
            assert_eq!((found, selection.is_fully_specified()), (who, is_fully_specified), "{line}");
        }
        assert!(selection("anna bert").unwrap_err().to_string().contains("An operation is one of"));
        assert!(selection("topic:").unwrap_err().to_string().contains("missing name"));
    }

    #[test]
    fn an_entry_matches_exactly_or_by_pattern() {
        let acl = Acl {
            resource_type: ResourceType::Topic,
            resource_name: "orders-",
            pattern_type: PatternType::Prefixed,
            principal: "User:anna",
            host: ANY,
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let entry = Entry::from(&acl);
        for (line, is_named, concerns) in [
            ("", true, true),
            ("anna read topic:orders-*", true, true),
            ("anna consume topic:orders-*", true, true),
            ("anna topic:orders-1", false, true),
            ("topic", true, true),
            ("group", false, false),
            ("anna write topic:orders-*", false, false),
            ("bert", false, false),
        ] {
            let selection = selection(line).unwrap();
            assert_eq!((selection.names(&entry), selection.concerns(&entry)), (is_named, concerns), "{line}");
            let is_found = selection.describe_filters().iter().any(|filter| filter.matches(&acl));
            assert!(is_found || !concerns, "{line}");
        }
    }
}
