//! ACL bindings as in Kafka: the enums with Kafka's ids, an ACL, and ACL filters.

use std::fmt;

use thiserror::Error;

pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The wildcard host, and the wildcard resource name.
pub const ANY: &str = "*";
/// The name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The filter id that matches any value of a field (Kafka's ANY).
const FILTER_ANY: i8 = 1;
/// The pattern type id that selects every ACL applying to a resource name (Kafka's MATCH).
const FILTER_MATCH: i8 = 2;

macro_rules! acl_enum {
    ($(#[$about:meta])* $kind:ident { $($name:ident = $id:literal $text:literal,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        #[allow(missing_docs, reason = "the names are Kafka's")]
        pub enum $kind { $($name = $id,)* }

        impl $kind {
            /// All values, in id order.
            pub const EACH: &'static [Self] = &[$(Self::$name,)*];

            pub const fn id(self) -> i8 {
                self as i8
            }

            pub fn from_id(id: i8) -> Option<Self> {
                Self::EACH.iter().copied().find(|known| known.id() == id)
            }

            /// Kafka's name.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

acl_enum! {
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

acl_enum! {
    /// Whether an ACL applies to its exact name or to all names with that prefix.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

acl_enum! {
    Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

acl_enum! {
    Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// The spelling in Kafka's audit log.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Topic => "Topic",
            Self::Group => "Group",
            Self::Cluster => "Cluster",
            Self::TransactionalId => "TransactionalId",
            Self::DelegationToken => "DelegationToken",
            Self::User => "User",
        }
    }

    /// The operations that are valid for this resource type.
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}

/// Allows or denies an operation to a principal on the resources that match a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl<'a> {
    pub resource_type: ResourceType,
    /// [`ANY`] with [`PatternType::Literal`] matches every name.
    pub resource_name: &'a str,
    pub pattern_type: PatternType,
    /// `User:anna`, or [`WILDCARD_PRINCIPAL`].
    pub principal: &'a str,
    /// An IP address, a CIDR range such as `10.0.0.0/8`, or [`ANY`].
    pub host: &'a str,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl<'_> {
    /// Whether the ACL applies to this operation. An Allow may imply other operations; a Deny never does.
    pub fn covers(&self, operation: Operation) -> bool {
        covers(self.permission, self.operation, operation)
    }
}

/// See [`Acl::covers`].
pub(super) fn covers(permission: Permission, granted: Operation, requested: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let implies = match requested {
        _ if permission == Permission::Deny => false,
        Describe => matches!(granted, Read | Write | Delete | Alter),
        DescribeConfigs => granted == AlterConfigs,
        _ => false,
    };
    implies || granted == requested || granted == All
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatternFilter {
    /// The exact name, with either pattern type.
    Either,
    /// Every ACL that applies to a resource with that name.
    Matching,
    /// The exact name, with this pattern type.
    Only(PatternType),
}

/// `None` matches any value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclFilter<'a> {
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<&'a str>,
    pub pattern: PatternFilter,
    pub principal: Option<&'a str>,
    /// Compared as text: an address does not match a range that contains it.
    pub host: Option<&'a str>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("unknown {what} {id}")]
pub struct UnknownId {
    pub what: &'static str,
    pub id: i8,
}

/// An [`AclFilter`] as requests have it.
#[derive(Debug, Clone, Copy)]
pub struct WireFilter<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a str>,
    pub pattern: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission: i8,
}

/// Decodes one field of a filter; `None` for ANY.
fn requested<T>(what: &'static str, id: i8, from_id: fn(i8) -> Option<T>) -> Result<Option<T>, UnknownId> {
    match id {
        FILTER_ANY => Ok(None),
        id => from_id(id).map(Some).ok_or(UnknownId { what, id }),
    }
}

impl<'a> AclFilter<'a> {
    /// Matches every ACL.
    pub const EVERY: Self = Self {
        resource_type: None,
        resource_name: None,
        pattern: PatternFilter::Either,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    pub fn from_wire(wire: WireFilter<'a>) -> Result<Self, UnknownId> {
        let WireFilter { resource_type, resource_name, pattern, principal, host, operation, permission } =
            wire;
        let pattern = match pattern {
            FILTER_MATCH => PatternFilter::Matching,
            id => requested("pattern type", id, PatternType::from_id)?
                .map_or(PatternFilter::Either, PatternFilter::Only),
        };
        Ok(Self {
            resource_type: requested("resource type", resource_type, ResourceType::from_id)?,
            resource_name,
            pattern,
            principal,
            host,
            operation: requested("operation", operation, Operation::from_id)?,
            permission: requested("permission type", permission, Permission::from_id)?,
        })
    }

    /// The inverse of [`AclFilter::from_wire`].
    pub fn to_wire(&self) -> WireFilter<'a> {
        let pattern = match self.pattern {
            PatternFilter::Either => FILTER_ANY,
            PatternFilter::Matching => FILTER_MATCH,
            PatternFilter::Only(pattern) => pattern.id(),
        };
        WireFilter {
            resource_type: self.resource_type.map_or(FILTER_ANY, ResourceType::id),
            resource_name: self.resource_name,
            pattern,
            principal: self.principal,
            host: self.host,
            operation: self.operation.map_or(FILTER_ANY, Operation::id),
            permission: self.permission.map_or(FILTER_ANY, Permission::id),
        }
    }

    /// Matches only this ACL.
    pub fn exactly(acl: &Acl<'a>) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name),
            pattern: PatternFilter::Only(acl.pattern_type),
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }

    pub fn matches(&self, acl: &Acl<'_>) -> bool {
        fn is<T: PartialEq + Copy>(requested: Option<T>, found: T) -> bool {
            requested.is_none_or(|requested| requested == found)
        }
        is(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && is(self.principal, acl.principal)
            && is(self.host, acl.host)
            && is(self.operation, acl.operation)
            && is(self.permission, acl.permission)
    }

    fn matches_name(&self, acl: &Acl<'_>) -> bool {
        let is_same = |name: &str| name == acl.resource_name;
        match (self.pattern, self.resource_name) {
            (PatternFilter::Only(pattern), _) if pattern != acl.pattern_type => false,
            (_, None) => true,
            (PatternFilter::Matching, Some(name)) => match acl.pattern_type {
                PatternType::Literal => is_same(name) || acl.resource_name == ANY,
                PatternType::Prefixed => name.starts_with(acl.resource_name),
            },
            (_, Some(name)) => is_same(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACL: Acl<'_> = Acl {
        resource_type: ResourceType::Topic,
        resource_name: "ord",
        pattern_type: PatternType::Prefixed,
        principal: "User:anna",
        host: ANY,
        operation: Operation::Read,
        permission: Permission::Allow,
    };

    const OPEN_FILTER: WireFilter<'_> = WireFilter {
        resource_type: 1,
        resource_name: None,
        pattern: 1,
        principal: None,
        host: None,
        operation: 1,
        permission: 1,
    };

    fn named(name: Option<&str>, pattern: i8) -> AclFilter<'_> {
        AclFilter::from_wire(WireFilter { resource_name: name, pattern, ..OPEN_FILTER }).unwrap()
    }

    #[test]
    fn an_open_filter_finds_everything_and_each_field_narrows_it() {
        assert_eq!(named(None, 1), AclFilter::EVERY);
        assert!(AclFilter::EVERY.matches(&ACL));
        let narrowed = [
            AclFilter { resource_type: Some(ResourceType::Group), ..AclFilter::EVERY },
            AclFilter { principal: Some("User:bob"), ..AclFilter::EVERY },
            AclFilter { host: Some("10.0.0.1"), ..AclFilter::EVERY },
            AclFilter { operation: Some(Operation::Describe), ..AclFilter::EVERY },
            AclFilter { permission: Some(Permission::Deny), ..AclFilter::EVERY },
        ];
        assert!(
            narrowed.iter().all(|filter| !filter.matches(&ACL)),
            "what an entry implies is not what it says"
        );
    }

    #[test]
    fn a_name_filter_matches_exactly_or_all_applicable_patterns() {
        let literal = Acl { pattern_type: PatternType::Literal, ..ACL };
        let every = Acl { resource_name: ANY, ..literal };
        // Kafka's numbers: 1 either type, 2 matching, 3 literal, 4 prefixed.
        let found = |name, pattern| [ACL, literal, every].map(|acl| named(Some(name), pattern).matches(&acl));
        assert_eq!(found("ord", 1), [true, true, false]);
        assert_eq!(found("ord", 2), [true, true, true]);
        assert_eq!(found("orders", 2), [true, false, true]);
        assert_eq!(found("or", 2), [false, false, true]);
        assert_eq!(found("ord", 3), [false, true, false]);
        assert_eq!(found("ord", 4), [true, false, false]);
        assert_eq!([ACL, literal].map(|acl| named(None, 4).matches(&acl)), [true, false]);
    }

    #[test]
    fn a_filter_round_trips() {
        for filter in [
            AclFilter::EVERY,
            AclFilter::exactly(&ACL),
            AclFilter { pattern: PatternFilter::Matching, resource_name: Some("orders"), ..AclFilter::EVERY },
        ] {
            assert_eq!(AclFilter::from_wire(filter.to_wire()), Ok(filter));
        }
        let others = [
            Acl { host: "10.0.0.1", ..ACL },
            Acl { pattern_type: PatternType::Literal, ..ACL },
            Acl { operation: Operation::All, ..ACL },
        ];
        let only = AclFilter::exactly(&ACL);
        assert!(only.matches(&ACL) && others.iter().all(|other| !only.matches(other)));
    }

    #[test]
    fn unknown_ids_are_rejected() {
        for (resource, pattern, operation, permission) in
            [(0, 1, 1, 1), (1, 0, 1, 1), (1, 5, 1, 1), (8, 1, 1, 1), (1, 1, 16, 1), (1, 1, 1, 4)]
        {
            let filter = AclFilter::from_wire(WireFilter {
                resource_type: resource,
                pattern,
                operation,
                permission,
                ..OPEN_FILTER
            });
            assert!(filter.is_err(), "{filter:?}");
        }
    }
}
