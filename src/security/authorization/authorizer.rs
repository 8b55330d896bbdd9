//! Checks ACLs, with the rules of Kafka's StandardAuthorizer:
//!
//! 1. A super user is authorized for everything.
//! 2. A Deny takes precedence over every Allow.
//! 3. If no ACL of the resource matches, access is denied. If the resource has no ACLs at all,
//!    `allow.everyone.if.no.acl.found` decides.
//!
//! Allowing Read, Write, Delete or Alter implies Describe, and allowing AlterConfigs implies DescribeConfigs. A Deny
//! implies nothing.

use core::net::IpAddr;
use std::collections::HashSet;
use std::fmt;

use super::acl::{Acl, Operation, Permission, ResourceType, covers};
use super::index::{AclIndex, Entry};

/// The authorizer's configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// In the form `User:anna`.
    pub super_users: HashSet<String>,
    /// `allow.everyone.if.no.acl.found`
    pub allows_without_acl: bool,
}

/// The principal and host that ACLs are matched against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// `User:anna`
    pub principal: String,
    pub host: IpAddr,
}

/// The rule that decided an authorization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'i> {
    SuperUser,
    Entry(Acl<'i>),
    /// No ACL matched.
    Default {
        allows: bool,
    },
}

impl Authorizer {
    /// Authorizes an operation on one resource, and returns the deciding rule.
    pub fn authorize<'i>(
        &self,
        acls: &'i AclIndex,
        requester: &Requester,
        operation: Operation,
        (resource_type, name): (ResourceType, &str),
    ) -> Rule<'i> {
        if self.super_users.contains(&requester.principal) {
            return Rule::SuperUser;
        }
        let mut has_entries = false;
        let mut allows = None;
        for pattern in acls.section(resource_type).patterns_of(resource_type, name) {
            has_entries = true;
            let applicable = pattern.entries.applicable(&requester.principal, requester.host);
            for entry in applicable.filter(|entry| entry.covers(operation)) {
                match entry.permission {
                    Permission::Deny => return Rule::Entry(pattern.acl(entry)),
                    Permission::Allow => allows = allows.or_else(|| Some(pattern.acl(entry))),
                }
            }
        }
        allows.map_or(Rule::Default { allows: !has_entries && self.allows_without_acl }, Rule::Entry)
    }

    /// Whether the operation is authorized on any resource of this type (Kafka's `authorizeByResourceType`).
    pub fn allows_any(
        &self,
        acls: &AclIndex,
        requester: &Requester,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        // No resource has the empty name, so its result applies to every resource without ACLs of its own.
        if self.authorize(acls, requester, operation, (resource_type, "")).allows() {
            return true;
        }
        let section = acls.section(resource_type);
        let is_of = |entry: &Entry| entry.operation == operation || entry.operation == Operation::All;
        let mut every = section.every.applicable(&requester.principal, requester.host);
        if every.any(|entry| entry.permission == Permission::Deny && is_of(entry)) {
            return false;
        }
        section.allows_any(|entry| is_of(entry) && entry.applies_to(&requester.principal, requester.host))
    }
}

impl Entry {
    fn covers(&self, operation: Operation) -> bool {
        covers(self.permission, self.operation, operation)
    }
}

impl Rule<'_> {
    pub fn allows(&self) -> bool {
        match self {
            Self::SuperUser => true,
            Self::Entry(acl) => acl.permission == Permission::Allow,
            Self::Default { allows } => *allows,
        }
    }
}

/// The format of Kafka's audit log.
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
