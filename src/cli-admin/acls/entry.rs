//! An ACL binding and its text form: `allow User:anna read topic:orders`.

use std::fmt;

use klamm_security::authorization::acl::{ANY, Permission};
use klamm_security::authorization::{Acl, Operation};
use serde_json::{Value, json};

use super::syntax::{Resource, word};

/// The field order determines the sort order of listings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub resource: Resource,
    pub principal: String,
    pub permission: Permission,
    pub operation: Operation,
    pub host: String,
}

impl Entry {
    pub(super) fn acl(&self) -> Acl<'_> {
        Acl {
            resource_type: self.resource.kind,
            resource_name: &self.resource.name,
            pattern_type: self.resource.pattern,
            principal: &self.principal,
            host: &self.host,
            operation: self.operation,
            permission: self.permission,
        }
    }

    /// Uses Kafka's names. `more` adds a flag such as `added` or `removed`.
    pub(super) fn json(&self, more: Option<(&str, bool)>) -> Value {
        let mut value = json!({
            "resource_type": self.resource.kind.name(),
            "resource_name": self.resource.name,
            "pattern_type": self.resource.pattern.name(),
            "principal": self.principal,
            "permission": self.permission.name(),
            "operation": self.operation.name(),
            "host": self.host,
        });
        if let Some((name, holds)) = more {
            value[name] = holds.into();
        }
        value
    }
}

impl From<&Acl<'_>> for Entry {
    fn from(acl: &Acl<'_>) -> Self {
        let name = acl.resource_name.to_owned();
        Self {
            resource: Resource { kind: acl.resource_type, name, pattern: acl.pattern_type },
            principal: acl.principal.to_owned(),
            permission: acl.permission,
            operation: acl.operation,
            host: acl.host.to_owned(),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let permission = word(self.permission.name());
        let operation = word(self.operation.name());
        write!(f, "{permission} {} {operation} {}", self.principal, self.resource)?;
        if self.host == ANY { Ok(()) } else { write!(f, " from {}", self.host) }
    }
}
