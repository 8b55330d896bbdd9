//! Reads ACLs and quotas, and lists the users, whose credentials no client can read.

use klamm_cli_base::denial::not_authorized_message;
use klamm_cli_base::quotas;
use klamm_client::{BrokerError, ClientError, Cluster, ConnectionError};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;

use crate::copier::{Acl, CopyError, Quota, SkippedItem, SkippedKind};

/// Matches every resource type, pattern type, operation or permission type.
const ANY: i8 = 1;

pub(super) async fn read(
    cluster: &Cluster,
    skipped: &mut Vec<SkippedItem>,
) -> Result<(Option<Vec<Acl>>, Option<Vec<Quota>>), CopyError> {
    let acls = or_skipped(cluster, read_acls(cluster).await, SkippedKind::Acl, skipped)?;
    let quotas = or_skipped(cluster, read_quotas(cluster).await, SkippedKind::Quota, skipped)?;
    let users = or_skipped(cluster, read_users(cluster).await, SkippedKind::User, skipped)?;
    let why = "brokers do not return SCRAM credentials; create it in the target with 'klamm users'";
    skipped
        .extend(users.into_iter().flatten().map(|user| SkippedItem::warning(SkippedKind::User, user, why)));
    Ok((acls, quotas))
}

/// Turns a rejection into a skipped item. A transient error fails the description, which is read again.
fn or_skipped<T>(
    cluster: &Cluster,
    outcome: Result<T, CopyError>,
    kind: SkippedKind,
    skipped: &mut Vec<SkippedItem>,
) -> Result<Option<T>, CopyError> {
    let error = match outcome {
        Ok(found) => return Ok(Some(found)),
        Err(error) if error.is_transient() => return Err(error),
        Err(error) => error,
    };
    let why = match error {
        CopyError::Client(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            let right = if kind == SkippedKind::Quota { "describe-configs" } else { "describe" };
            not_authorized_message(cluster.options(), right, "cluster")
        }
        CopyError::Client(ClientError::Connection(ConnectionError::UnsupportedVersion { .. })) => {
            "the source is too old to list them".to_owned()
        }
        error => error.to_string(),
    };
    skipped.push(SkippedItem::warning(kind, "", why));
    Ok(None)
}

pub async fn read_acls(cluster: &Cluster) -> Result<Vec<Acl>, CopyError> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let response = cluster.any(&request).await?;
    if ErrorCode::from_wire(response.error_code) != ErrorCode::SecurityDisabled {
        BrokerError::check(response.error_code, String::new, response.error_message.as_deref())?;
    }
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| Acl {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    acls.sort();
    Ok(acls)
}

pub async fn read_quotas(cluster: &Cluster) -> Result<Vec<Quota>, CopyError> {
    let found = quotas::list(cluster, None).await?.into_iter();
    Ok(found
        .map(|(entity, values)| Quota { entity: entity.parts().iter().cloned().collect(), values })
        .collect())
}

async fn read_users(cluster: &Cluster) -> Result<Vec<String>, CopyError> {
    let response =
        cluster.any(&DescribeUserScramCredentialsRequest { users: None, ..Default::default() }).await?;
    BrokerError::check(response.error_code, String::new, response.error_message.as_deref())?;
    let mut users: Vec<String> = response.results.iter().map(|result| result.user.to_string()).collect();
    users.sort();
    Ok(users)
}
