//! ACLs: DescribeAcls, CreateAcls and DeleteAcls.

use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_security::authorization::acl::{PatternType, Permission};
use klamm_security::authorization::{Acl, AclFilter, Operation, ResourceType};

use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// A controller writes the ACLs of one request as one batch, so callers split more than this many.
pub const ACLS_PER_REQUEST: usize = 1_000;

/// An ACL with Kafka's numbers, so that values of a newer Kafka can be copied.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclBinding {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

impl AclBinding {
    /// `None` if it has a value that klamm does not know.
    pub fn acl(&self) -> Option<Acl<'_>> {
        Some(Acl {
            resource_type: ResourceType::from_id(self.resource_type)?,
            resource_name: &self.resource_name,
            pattern_type: PatternType::from_id(self.pattern_type)?,
            principal: &self.principal,
            host: &self.host,
            operation: Operation::from_id(self.operation)?,
            permission: Permission::from_id(self.permission_type)?,
        })
    }
}

impl From<Acl<'_>> for AclBinding {
    fn from(acl: Acl<'_>) -> Self {
        Self {
            resource_type: acl.resource_type.id(),
            resource_name: acl.resource_name.to_owned(),
            pattern_type: acl.pattern_type.id(),
            principal: acl.principal.to_owned(),
            host: acl.host.to_owned(),
            operation: acl.operation.id(),
            permission_type: acl.permission.id(),
        }
    }
}

impl Cluster {
    /// Fails with SECURITY_DISABLED if the cluster has no authorizer.
    pub async fn describe_acls(&self, filter: &AclFilter<'_>) -> Result<Vec<AclBinding>, ClientError> {
        let filter = filter.to_wire();
        let request = DescribeAclsRequest {
            resource_type_filter: filter.resource_type,
            resource_name_filter: filter.resource_name.map(Into::into),
            pattern_type_filter: filter.pattern,
            principal_filter: filter.principal.map(Into::into),
            host_filter: filter.host.map(Into::into),
            operation: filter.operation,
            permission_type: filter.permission,
            ..Default::default()
        };
        let response = self.any(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            acls.extend(resource.acls.iter().map(|acl| AclBinding {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.to_string(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
                permission_type: acl.permission_type,
            }));
        }
        Ok(acls)
    }

    /// Returns the result for each ACL, in order.
    pub async fn create_acls(
        &self,
        acls: &[AclBinding],
    ) -> Result<Vec<Result<(), BrokerError>>, ClientError> {
        let creations = acls.iter().map(|acl| AclCreation {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.as_str().into(),
            resource_pattern_type: acl.pattern_type,
            principal: acl.principal.as_str().into(),
            host: acl.host.as_str().into(),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
        let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
        let results = self.change(&request).await?.response.results;
        Ok(results.iter().map(|result| check(result.error_code, result.error_message.as_deref())).collect())
    }

    /// Removes exactly these ACLs. Returns the result for each, in order.
    pub async fn delete_acls(
        &self,
        acls: &[AclBinding],
    ) -> Result<Vec<Result<(), BrokerError>>, ClientError> {
        let filters = acls.iter().map(|acl| DeleteAclsFilter {
            resource_type_filter: acl.resource_type,
            resource_name_filter: Some(acl.resource_name.as_str().into()),
            pattern_type_filter: acl.pattern_type,
            principal_filter: Some(acl.principal.as_str().into()),
            host_filter: Some(acl.host.as_str().into()),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
        let request = DeleteAclsRequest { filters: filters.collect(), ..Default::default() };
        let results = self.change(&request).await?.response.filter_results;
        let results = results.iter().map(|result| {
            check(result.error_code, result.error_message.as_deref())?;
            result
                .matching_acls
                .iter()
                .try_for_each(|acl| check(acl.error_code, acl.error_message.as_deref()))
        });
        Ok(results.collect())
    }
}

fn check(code: i16, message: Option<&str>) -> Result<(), BrokerError> {
    BrokerError::check(code, || "ACLs".to_owned(), message)
}
