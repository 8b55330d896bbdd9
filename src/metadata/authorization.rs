//! Authorizes the operations of one request against the ACLs of an image.
//!
//! The layers below a broker's handlers accept topic names, group ids and transactional ids as [`Authorized`] values.
//! Only an [`Authorization`] produces them, and the default one denies everything.

use core::net::{IpAddr, Ipv4Addr};
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use klamm_config::AuthorizerConfig;
use klamm_protocol::{ApiError, ApiKey, ErrorCode};
use klamm_security::Principal;
use klamm_security::authorization::acl::{
    ANY, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType,
};
use klamm_security::authorization::{Acl, AclIndex, Authorizer, Requester};
use klamm_types::SCHEMAS_TOPIC;
use thiserror::Error;

use super::audit::{self, Purpose};
use super::image::ConfigResourceType;

/// The only ACLs of the supervised schema registry. The cluster's ACLs and super users do not apply to it, so an
/// operator can neither lock it out nor widen its access.
static SCHEMA_REGISTRY_ACLS: LazyLock<Arc<AclIndex>> = LazyLock::new(|| {
    let principal = Principal::schema_registry().to_string();
    let on_topic = [Operation::Read, Operation::Write, Operation::Create, Operation::DescribeConfigs]
        .map(|operation| (ResourceType::Topic, SCHEMAS_TOPIC, operation));
    let allowed = on_topic.into_iter().chain([(ResourceType::Group, "schema-registry", Operation::Read)]);
    Arc::new(AclIndex::new(allowed.map(|(resource_type, resource_name, operation)| Acl {
        resource_type,
        resource_name,
        pattern_type: PatternType::Literal,
        principal: &principal,
        host: ANY,
        operation,
        permission: Permission::Allow,
    })))
});

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub principal: Arc<Principal>,
    /// [`Origin::LOCALHOST`] for a client without an IP address.
    pub host: IpAddr,
    pub api: ApiKey,
}

impl Origin {
    pub const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
}

pub fn authorizer_of(config: &AuthorizerConfig) -> Arc<Authorizer> {
    Arc::new(Authorizer {
        super_users: config.super_users.iter().cloned().collect(),
        allows_without_acl: config.allow_everyone_if_no_acl_found,
    })
}

/// The authorization context of one request. The default denies everything.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Authorization(Policy);

#[derive(Debug, Clone, Default, PartialEq)]
enum Policy {
    #[default]
    DenyAll,
    AllowAll,
    Acls(Arc<Enforcement>),
}

#[derive(Debug)]
struct Enforcement {
    authorizer: Arc<Authorizer>,
    acls: Arc<AclIndex>,
    requester: Requester,
    api: ApiKey,
}

/// Equal ones decide alike, within one node.
impl PartialEq for Enforcement {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.acls, &other.acls) && self.requester == other.requester
    }
}

/// A name for which the requested operation was authorized.
#[derive(Debug, Clone, Copy)]
pub struct Authorized<'a, K> {
    name: &'a str,
    kind: PhantomData<K>,
}

/// Marker types for the kind of resource that a name belongs to.
pub mod named {
    #[derive(Debug, Clone, Copy)]
    pub enum Topic {}
    #[derive(Debug, Clone, Copy)]
    pub enum Group {}
    #[derive(Debug, Clone, Copy)]
    pub enum TransactionalId {}
}

pub type AuthorizedTopic<'a> = Authorized<'a, named::Topic>;
pub type AuthorizedGroup<'a> = Authorized<'a, named::Group>;
pub type AuthorizedTransactionalId<'a> = Authorized<'a, named::TransactionalId>;

impl<'a, K> Authorized<'a, K> {
    const fn new(name: &'a str) -> Self {
        Self { name, kind: PhantomData }
    }

    pub const fn name(&self) -> &'a str {
        self.name
    }
}

impl<K> Deref for Authorized<'_, K> {
    type Target = str;

    fn deref(&self) -> &str {
        self.name
    }
}

/// The text omits the resource name, because a client that sent a topic id may not be allowed to learn it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{principal} is not authorized to {operation} {}.", describe_resource(*.resource_type))]
pub struct AuthorizationError {
    principal: Box<str>,
    operation: Operation,
    resource_type: ResourceType,
}

fn describe_resource(resource_type: ResourceType) -> &'static str {
    match resource_type {
        ResourceType::Topic => "this topic",
        ResourceType::Group => "this group",
        ResourceType::Cluster => "the cluster",
        ResourceType::TransactionalId => "this transactional id",
        ResourceType::DelegationToken => "this delegation token",
        ResourceType::User => "this user",
    }
}

impl From<AuthorizationError> for ApiError {
    fn from(denied: AuthorizationError) -> Self {
        let message = denied.to_string();
        Self::new(denied.into(), message)
    }
}

impl From<AuthorizationError> for ErrorCode {
    fn from(denied: AuthorizationError) -> Self {
        match denied.resource_type {
            ResourceType::Topic => Self::TopicAuthorizationFailed,
            ResourceType::Group => Self::GroupAuthorizationFailed,
            ResourceType::Cluster => Self::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => Self::TransactionalIdAuthorizationFailed,
            // Operations on a user concern that user's delegation tokens.
            ResourceType::DelegationToken | ResourceType::User => Self::DelegationTokenAuthorizationFailed,
        }
    }
}

impl Authorization {
    /// For the broker's own requests, and for all requests if no authorizer is configured.
    pub const ALL: Self = Self(Policy::AllowAll);

    pub fn new(authorizer: &Arc<Authorizer>, acls: &Arc<AclIndex>, origin: &Origin) -> Self {
        let requester = Requester { principal: origin.principal.to_string(), host: origin.host };
        let (authorizer, acls) = if origin.principal.is_directory_writer() {
            // A process that could edit the files is a super user, and appears as one in the audit log.
            let super_users = [requester.principal.clone()].into();
            (Arc::new(Authorizer { super_users, allows_without_acl: false }), acls)
        } else if origin.principal.is_schema_registry() {
            (Arc::default(), &*SCHEMA_REGISTRY_ACLS)
        } else {
            (Arc::clone(authorizer), acls)
        };
        Self(Policy::Acls(Arc::new(Enforcement {
            authorizer,
            acls: Arc::clone(acls),
            requester,
            api: origin.api,
        })))
    }

    /// Unrestricted, if the requester is authorized for ClusterAction as a broker is.
    pub fn as_broker(&self) -> Result<Self, AuthorizationError> {
        self.cluster(Operation::ClusterAction).map(|()| Self::ALL)
    }

    /// Unrestricted, if the requester is authorized for `operation` on the cluster; otherwise unchanged.
    #[must_use]
    pub fn widened_by(&self, operation: Operation) -> Self {
        if self.allows_on_cluster(operation) { Self::ALL } else { self.clone() }
    }

    /// Whether anything can be denied.
    pub fn is_enforced(&self) -> bool {
        !matches!(self.0, Policy::AllowAll)
    }

    /// Authorizes an operation on a topic that the request names.
    pub fn topic<'a>(
        &self,
        operation: Operation,
        name: &'a str,
    ) -> Result<AuthorizedTopic<'a>, AuthorizationError> {
        self.topic_with(operation, name, 1)
    }

    /// As [`Self::topic`], with the number of the topic's partitions in the request for the audit log.
    pub fn topic_with<'a>(
        &self,
        operation: Operation,
        name: &'a str,
        partitions: usize,
    ) -> Result<AuthorizedTopic<'a>, AuthorizationError> {
        self.authorize(operation, (ResourceType::Topic, name), partitions).map(|()| Authorized::new(name))
    }

    pub fn group<'a>(
        &self,
        operation: Operation,
        id: &'a str,
    ) -> Result<AuthorizedGroup<'a>, AuthorizationError> {
        self.authorize(operation, (ResourceType::Group, id), 1).map(|()| Authorized::new(id))
    }

    /// Authorizes an operation on a config resource. All types except topics and groups are checked against the
    /// cluster.
    pub fn configs(&self, operation: Operation, type_id: i8, name: &str) -> Result<(), AuthorizationError> {
        match ConfigResourceType::from_id(type_id) {
            Some(ConfigResourceType::Topic) => self.topic(operation, name).map(drop),
            Some(ConfigResourceType::Group) => self.group(operation, name).map(drop),
            _ => self.cluster(operation),
        }
    }

    pub fn transactional_id<'a>(
        &self,
        operation: Operation,
        id: &'a str,
    ) -> Result<AuthorizedTransactionalId<'a>, AuthorizationError> {
        self.authorize(operation, (ResourceType::TransactionalId, id), 1).map(|()| Authorized::new(id))
    }

    /// Authorizes an operation on the delegation tokens of `principal`.
    pub fn user(&self, operation: Operation, principal: &str) -> Result<(), AuthorizationError> {
        self.authorize(operation, (ResourceType::User, principal), 1)
    }

    pub fn cluster(&self, operation: Operation) -> Result<(), AuthorizationError> {
        self.authorize(operation, (ResourceType::Cluster, CLUSTER_NAME), 1)
    }

    /// A check whose denial is not logged as a failure, because another permission may suffice.
    pub fn allows_on_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, (ResourceType::Cluster, CLUSTER_NAME))
    }

    /// For filtering a response: checks a resource that the request did not name.
    pub fn allows(&self, operation: Operation, resource: (ResourceType, &str)) -> bool {
        self.is_authorized(operation, resource, 1, Purpose::Filter)
    }

    pub fn allows_any_topic(&self, operation: Operation) -> bool {
        let Policy::Acls(enforcement) = &self.0 else { return !self.is_enforced() };
        enforcement.authorizer.allows_any(
            &enforcement.acls,
            &enforcement.requester,
            operation,
            ResourceType::Topic,
        )
    }

    /// The AuthorizedOperations bit field of a response.
    pub fn operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        let allowed = resource_type
            .operations()
            .iter()
            .filter(|operation| self.is_authorized(**operation, (resource_type, name), 1, Purpose::Describe));
        allowed.fold(0, |bits, operation| bits | 1 << operation.id())
    }

    fn authorize(
        &self,
        operation: Operation,
        resource: (ResourceType, &str),
        references: usize,
    ) -> Result<(), AuthorizationError> {
        if self.is_authorized(operation, resource, references, Purpose::Enforce) {
            return Ok(());
        }
        let principal = match &self.0 {
            Policy::Acls(enforcement) => enforcement.requester.principal.as_str().into(),
            Policy::DenyAll | Policy::AllowAll => "The client".into(),
        };
        Err(AuthorizationError { principal, operation, resource_type: resource.0 })
    }

    fn is_authorized(
        &self,
        operation: Operation,
        resource: (ResourceType, &str),
        references: usize,
        purpose: Purpose,
    ) -> bool {
        let Policy::Acls(enforcement) = &self.0 else { return !self.is_enforced() };
        let rule =
            enforcement.authorizer.authorize(&enforcement.acls, &enforcement.requester, operation, resource);
        audit::log(
            &rule,
            &audit::Action {
                requester: &enforcement.requester,
                api: enforcement.api,
                operation,
                resource,
                references,
            },
            purpose,
        );
        rule.allows()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authorization(entries: &[(ResourceType, &str, Operation)]) -> Authorization {
        let entries = entries.iter().map(|&(resource_type, resource_name, operation)| Acl {
            resource_type,
            resource_name,
            pattern_type: PatternType::Literal,
            principal: "User:anna",
            host: ANY,
            operation,
            permission: Permission::Allow,
        });
        let origin = Origin {
            principal: Arc::new(Principal::user("anna")),
            host: Origin::LOCALHOST,
            api: ApiKey::Metadata,
        };
        Authorization::new(&Arc::default(), &Arc::new(AclIndex::new(entries)), &origin)
    }

    #[test]
    fn a_denial_has_the_error_code_of_its_resource_type() {
        let authorization = authorization(&[(ResourceType::Topic, "a", Operation::Read)]);
        assert_eq!(authorization.topic(Operation::Read, "a").unwrap().name(), "a");
        let denied = authorization.topic(Operation::Write, "a").unwrap_err();
        assert_eq!(denied.to_string(), "User:anna is not authorized to WRITE this topic.");
        assert_eq!(ErrorCode::from(denied), ErrorCode::TopicAuthorizationFailed);
        let code = |denied: AuthorizationError| ErrorCode::from(denied);
        assert_eq!(
            code(authorization.group(Operation::Read, "a").unwrap_err()),
            ErrorCode::GroupAuthorizationFailed
        );
        assert_eq!(
            code(authorization.cluster(Operation::Alter).unwrap_err()),
            ErrorCode::ClusterAuthorizationFailed
        );
        assert!(
            authorization.allows_any_topic(Operation::Read)
                && !authorization.allows_any_topic(Operation::Write)
        );
    }

    #[test]
    fn the_default_denies_everything() {
        let default = Authorization::default();
        assert!(
            default.topic(Operation::Describe, "a").is_err() && default.group(Operation::Read, "a").is_err()
        );
        assert!(default.as_broker().is_err() && !default.allows_any_topic(Operation::Write));
        assert!(default.widened_by(Operation::Alter).cluster(Operation::Describe).is_err());
        assert_eq!(default.operations(ResourceType::Topic, "a"), 0);
    }

    #[test]
    fn the_schema_registry_is_authorized_only_for_its_topic_and_group() {
        let of = |principal, authorizer| {
            let origin =
                Origin { principal: Arc::new(principal), host: Origin::LOCALHOST, api: ApiKey::Metadata };
            Authorization::new(&Arc::new(authorizer), &Arc::default(), &origin)
        };
        let allow_all = Authorizer { allows_without_acl: true, ..Authorizer::default() };
        let registry = of(Principal::schema_registry(), allow_all);
        assert!(registry.topic(Operation::Write, "_schemas").is_ok());
        assert!(registry.group(Operation::Read, "schema-registry").is_ok());
        assert!(registry.topic(Operation::Delete, "_schemas").is_err());
        assert!(registry.topic(Operation::Describe, "orders").is_err());
        assert!(registry.cluster(Operation::Describe).is_err());

        let token = of(Principal { by_token: true, ..Principal::schema_registry() }, Authorizer::default());
        assert!(token.topic(Operation::Read, "_schemas").is_err());
    }

    #[test]
    fn authorized_operations_use_kafkas_bit_field() {
        let authorization = authorization(&[(ResourceType::Topic, "a", Operation::Write)]);
        assert_eq!(authorization.operations(ResourceType::Topic, "a"), 1 << 4 | 1 << 8);
        assert_eq!(authorization.operations(ResourceType::Topic, "b"), 0);
        assert_eq!(Authorization::ALL.operations(ResourceType::Topic, "a"), 0b1101_1111_1000);
        assert_eq!(Authorization::ALL.operations(ResourceType::Group, "a"), 0b1101_0100_1000);
        assert_eq!(Authorization::ALL.operations(ResourceType::Cluster, "a"), 0b1_1111_1010_0000);
    }
}
