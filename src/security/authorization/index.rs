//! An immutable index of all ACLs, which finds those of one resource without scanning the others.

use core::net::IpAddr;
use klamm_types::Order as _;
use std::collections::HashMap;
use std::sync::Arc;

use super::acl::{ANY, Acl, Operation, PatternType, Permission, ResourceType, WILDCARD_PRINCIPAL};
use super::hosts::Hosts;

#[derive(Debug, Default)]
pub struct AclIndex([Section; ResourceType::EACH.len()]);

/// The ACLs of one resource type.
#[derive(Debug, Default)]
pub(crate) struct Section {
    literal: HashMap<Box<str>, Entries>,
    /// Sorted by name.
    prefixed: Vec<Prefix>,
    /// The ACLs on the wildcard resource name.
    pub(crate) every: Entries,
}

#[derive(Debug)]
struct Prefix {
    name: Box<str>,
    entries: Entries,
    /// The longest other prefix that this one starts with.
    shorter: Option<usize>,
}

/// The ACLs of one resource pattern, sorted by principal.
#[derive(Debug, Default)]
pub(crate) struct Entries(Vec<Entry>);

#[derive(Debug)]
pub(crate) struct Entry {
    principal: Arc<str>,
    host: Arc<str>,
    hosts: Hosts,
    pub(crate) operation: Operation,
    pub(crate) permission: Permission,
}

/// A resource pattern that matches a name, with its ACLs.
pub(crate) struct Pattern<'i> {
    resource_type: ResourceType,
    name: &'i str,
    pattern_type: PatternType,
    pub(crate) entries: &'i Entries,
}

impl AclIndex {
    /// Duplicates are removed.
    pub fn new<'a>(acls: impl IntoIterator<Item = Acl<'a>>) -> Self {
        let mut index = Self::default();
        let mut texts = Interner::default();
        let mut sorted: Vec<Acl<'a>> = acls.into_iter().collect();
        sorted.order();
        sorted.dedup();
        let pattern_of = |acl: &Acl<'a>| (acl.resource_type, acl.resource_name, acl.pattern_type);
        for acls in sorted.chunk_by(|one, other| pattern_of(one) == pattern_of(other)) {
            let (resource_type, name, pattern_type) = pattern_of(&acls[0]);
            let entries = Entries(acls.iter().map(|acl| texts.entry(acl)).collect());
            let section = &mut index.0[section_index(resource_type)];
            match pattern_type {
                PatternType::Literal if name == ANY => section.every = entries,
                PatternType::Literal => drop(section.literal.insert(name.into(), entries)),
                PatternType::Prefixed => section.add_prefix(name, entries),
            }
        }
        index
    }

    pub(crate) fn section(&self, resource_type: ResourceType) -> &Section {
        &self.0[section_index(resource_type)]
    }

    pub fn contains(&self, acl: &Acl<'_>) -> bool {
        let section = self.section(acl.resource_type);
        let entries = match acl.pattern_type {
            PatternType::Literal if acl.resource_name == ANY => Some(&section.every),
            PatternType::Literal => section.literal.get(acl.resource_name),
            PatternType::Prefixed => {
                let found = section.prefixed.binary_search_by(|prefix| (*prefix.name).cmp(acl.resource_name));
                found.ok().map(|at| &section.prefixed[at].entries)
            }
        };
        let is_it = |entry: &Entry| {
            *entry.host == *acl.host && entry.operation == acl.operation && entry.permission == acl.permission
        };
        entries.is_some_and(|entries| entries.of_principal(acl.principal).iter().any(is_it))
    }
}

fn section_index(resource_type: ResourceType) -> usize {
    ResourceType::EACH.iter().position(|known| *known == resource_type).unwrap_or_default()
}

impl Section {
    /// Prefixes must be added in sorted order.
    fn add_prefix(&mut self, name: &str, entries: Entries) {
        let shorter = self.prefix_of(name, self.prefixed.len());
        self.prefixed.push(Prefix { name: name.into(), entries, shorter });
    }

    /// The longest prefix of `name` among the first `count`, which all sort at or before `name`.
    ///
    /// Everything that sorts between a name and its prefix starts with that prefix. So the result is the last of them,
    /// or a prefix of the last.
    fn prefix_of(&self, name: &str, count: usize) -> Option<usize> {
        let mut found = count.checked_sub(1);
        while let Some(at) = found
            && !name.starts_with(&*self.prefixed[at].name)
        {
            found = self.prefixed[at].shorter;
        }
        found
    }

    /// The prefixes that `name` begins with, the longest first.
    fn prefixes_of(&self, name: &str) -> impl Iterator<Item = &Prefix> + use<'_> {
        let count = self.prefixed.partition_point(|prefix| &*prefix.name <= name);
        let longest = self.prefix_of(name, count);
        std::iter::successors(longest, |at| self.prefixed[*at].shorter).map(|at| &self.prefixed[at])
    }

    /// Every pattern that matches `name`, most specific first.
    pub(crate) fn patterns_of<'i>(
        &'i self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = Pattern<'i>> + use<'i> {
        let pattern =
            move |name, pattern_type, entries| Pattern { resource_type, name, pattern_type, entries };
        let own = self.literal.get_key_value(name);
        let own = own.map(|(name, entries)| pattern(&**name, PatternType::Literal, entries));
        let prefixed = self.prefixes_of(name);
        let prefixed =
            prefixed.map(move |prefix| pattern(&*prefix.name, PatternType::Prefixed, &prefix.entries));
        let every = Some(&self.every).filter(|entries| !entries.0.is_empty());
        let every = every.map(|entries| pattern(ANY, PatternType::Literal, entries));
        own.into_iter().chain(prefixed).chain(every)
    }

    /// Whether an applicable Allow exists for some name or prefix that no applicable Deny covers entirely.
    pub(crate) fn allows_any(&self, applies: impl Fn(&Entry) -> bool) -> bool {
        let has = |entries: &Entries, permission| {
            entries.0.iter().any(|entry| entry.permission == permission && applies(entry))
        };
        let is_covered =
            |name: &str| self.prefixes_of(name).any(|prefix| has(&prefix.entries, Permission::Deny));
        let literal = self.literal.iter().any(|(name, entries)| {
            has(entries, Permission::Allow) && !has(entries, Permission::Deny) && !is_covered(name)
        });
        literal
            || self
                .prefixed
                .iter()
                .any(|prefix| has(&prefix.entries, Permission::Allow) && !is_covered(&prefix.name))
    }
}

impl Entries {
    fn of_principal(&self, principal: &str) -> &[Entry] {
        let from = self.0.partition_point(|entry| *entry.principal < *principal);
        let count = self.0[from..].partition_point(|entry| *entry.principal == *principal);
        &self.0[from..from + count]
    }

    /// The ACLs that match `principal` and `host`, including wildcards.
    pub(crate) fn applicable(&self, principal: &str, host: IpAddr) -> impl Iterator<Item = &Entry> {
        let named = self.of_principal(principal).iter().chain(self.of_principal(WILDCARD_PRINCIPAL));
        named.filter(move |entry| entry.hosts.has(host))
    }
}

impl Entry {
    pub(crate) fn applies_to(&self, principal: &str, host: IpAddr) -> bool {
        (*self.principal == *principal || &*self.principal == WILDCARD_PRINCIPAL) && self.hosts.has(host)
    }
}

impl<'i> Pattern<'i> {
    /// Reconstructs the full ACL.
    pub(crate) fn acl(&self, entry: &'i Entry) -> Acl<'i> {
        Acl {
            resource_type: self.resource_type,
            resource_name: self.name,
            pattern_type: self.pattern_type,
            principal: &entry.principal,
            host: &entry.host,
            operation: entry.operation,
            permission: entry.permission,
        }
    }
}

/// Principals and hosts recur in many ACLs, so each is stored once.
#[derive(Default)]
struct Interner<'a>(HashMap<&'a str, Arc<str>>);

impl<'a> Interner<'a> {
    fn intern(&mut self, text: &'a str) -> Arc<str> {
        Arc::clone(self.0.entry(text).or_insert_with(|| text.into()))
    }

    fn entry(&mut self, acl: &Acl<'a>) -> Entry {
        Entry {
            principal: self.intern(acl.principal),
            host: self.intern(acl.host),
            hosts: Hosts::of(acl.host),
            operation: acl.operation,
            permission: acl.permission,
        }
    }
}
