//! Who may do what, by the rules of Kafka's StandardAuthorizer:
//!
//! 1. A super user may do everything.
//! 2. An entry that denies beats every entry that allows.
//! 3. Where no entry of a resource decides, it is denied; where the resource has none at all, the configuration decides.
//!
//! To allow reading, writing, deleting or altering allows describing as well, and to allow altering a configuration allows
//! describing it. To deny one of them denies nothing else.

use core::net::IpAddr;
use std::collections::HashSet;
use std::fmt;

use super::acl::{Acl, Operation, Permission, ResourceType, covers};
use super::index::{AclIndex, Entry};

/// What is configured besides the entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// Principals as they are written: `User:anna`.
    pub super_users: HashSet<String>,
    /// `allow.everyone.if.no.acl.found`
    pub allows_without_acl: bool,
}

/// Who asks, as entries name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asker {
    /// `User:anna`
    pub principal: String,
    pub host: IpAddr,
}

/// What decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'i> {
    SuperUser,
    Entry(Acl<'i>),
    /// No entry is about the wish.
    Default {
        allows: bool,
    },
}

impl Authorizer {
    /// Whether `asker` may do this to the resource of this type and name, and why.
    #[must_use]
    pub fn decide<'i>(
        &self,
        acls: &'i AclIndex,
        asker: &Asker,
        operation: Operation,
        (resource_type, name): (ResourceType, &str),
    ) -> Rule<'i> {
        if self.super_users.contains(&asker.principal) {
            return Rule::SuperUser;
        }
        let mut has_entries = false;
        let mut allows = None;
        for pattern in acls.section(resource_type).patterns_of(resource_type, name) {
            has_entries = true;
            let applicable = pattern.entries.applicable(&asker.principal, asker.host);
            for entry in applicable.filter(|entry| entry.covers(operation)) {
                match entry.permission {
                    Permission::Deny => return Rule::Entry(pattern.acl(entry)),
                    Permission::Allow => allows = allows.or_else(|| Some(pattern.acl(entry))),
                }
            }
        }
        allows.map_or(Rule::Default { allows: !has_entries && self.allows_without_acl }, Rule::Entry)
    }

    /// Whether there is any resource of this type that `asker` may do this to.
    #[must_use]
    pub fn allows_some(
        &self,
        acls: &AclIndex,
        asker: &Asker,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        // No resource has this name: what holds for it holds for all that have no entries of their own.
        if self.decide(acls, asker, operation, (resource_type, "")).allows() {
            return true;
        }
        let section = acls.section(resource_type);
        let is_of = |entry: &Entry| entry.operation == operation || entry.operation == Operation::All;
        let mut every = section.every.applicable(&asker.principal, asker.host);
        if every.any(|entry| entry.permission == Permission::Deny && is_of(entry)) {
            return false;
        }
        section.allows_some(|entry| is_of(entry) && entry.applies_to(&asker.principal, asker.host))
    }
}

impl Entry {
    /// Whether the entry has a say about this operation.
    fn covers(&self, operation: Operation) -> bool {
        covers(self.permission, self.operation, operation)
    }
}

impl Rule<'_> {
    /// What was decided.
    #[must_use]
    pub fn allows(&self) -> bool {
        match self {
            Self::SuperUser => true,
            Self::Entry(acl) => acl.permission == Permission::Allow,
            Self::Default { allows } => *allows,
        }
    }
}

/// As Kafka's audit log names rules.
impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::Default { allows: true } => f.write_str("DefaultAllow"),
            Self::Default { allows: false } => f.write_str("DefaultDeny"),
            Self::Entry(acl) => write!(
                f,
                "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, \
                 host={}, operation={}, permissionType={}])",
                acl.resource_type,
                acl.resource_name,
                acl.pattern_type,
                acl.principal,
                acl.host,
                acl.operation,
                acl.permission
            ),
        }
    }
}
