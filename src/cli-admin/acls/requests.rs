//! Reads and changes ACLs: DescribeAcls, CreateAcls and DeleteAcls.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::Directory;
use klamm_cli_base::output::Output;
use klamm_cli_base::queries;
use klamm_client::{BrokerError, Cluster, Topics};
use klamm_config::STANDARD_AUTHORIZER;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_security::authorization::acl::{PatternType, Permission};
use klamm_security::authorization::{AclFilter, Authorizer, Operation, ResourceType};

use super::entry::Entry;
use super::syntax::Resource;

/// Entries per DeleteAcls request, which brokers write as one batch.
const ENTRIES_PER_REQUEST: usize = 1_000;
/// The broker resource type of DescribeConfigs.
const BROKER: i8 = 4;

pub(super) type Entries = BTreeSet<Entry>;

/// The entries in the cluster or directory that match any of `filters`.
pub(super) async fn of_target(
    connection: &Connection,
    filters: &[AclFilter<'_>],
    output: &mut Output,
) -> anyhow::Result<Entries> {
    if let Target::Dir(dir) = connection.target()? {
        let directory = Directory::open(&dir)?;
        let image = directory.image().with_context(|| {
            format!(
                "{} has no metadata log: ACLs are stored in a broker's first log directory",
                dir.display()
            )
        })?;
        let found = image.acls().iter().filter(|(_, acl)| filters.iter().any(|filter| filter.matches(acl)));
        return Ok(found.map(|(_, acl)| Entry::from(&acl)).collect());
    }
    of_cluster(&connection.cluster(output).await?, filters, output).await
}

/// Like [`of_target`], plus the authorizer configuration if the brokers disclose it.
pub(super) async fn with_authorizer(
    connection: &Connection,
    filters: &[AclFilter<'_>],
    output: &mut Output,
) -> anyhow::Result<(Entries, Option<Authorizer>)> {
    if let Target::Dir(_) = connection.target()? {
        return Ok((of_target(connection, filters, output).await?, None));
    }
    let cluster = connection.cluster(output).await?;
    let entries = of_cluster(&cluster, filters, output).await?;
    Ok((entries, authorizer(&cluster).await))
}

/// The authorizer configuration of one broker; all are assumed to be configured alike. Apache Kafka hides these values,
/// and describing them requires permission.
async fn authorizer(cluster: &Cluster) -> Option<Authorizer> {
    const SUPER_USERS: &str = "super.users";
    const OPEN: &str = "allow.everyone.if.no.acl.found";
    let metadata = cluster.metadata(Topics::None).await.ok()?;
    let broker = *metadata.brokers.keys().next()?;
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: broker.to_string().into(),
        configuration_keys: Some(vec![SUPER_USERS.into(), OPEN.into()]),
        ..Default::default()
    };
    let results = queries::configs(cluster, Some(broker), vec![resource], false).await.ok()?;
    let configs = &results.first()?.configs;
    let value = |key: &str| configs.iter().find(|config| &*config.name == key)?.value.as_deref();
    // A broker that discloses one of these also discloses the other, if it is set.
    let (super_users, open) = (value(SUPER_USERS), value(OPEN));
    super_users.or(open)?;
    let super_users = super_users.unwrap_or_default().split(';').map(str::trim);
    Some(Authorizer {
        super_users: super_users.filter(|user| !user.is_empty()).map(str::to_owned).collect(),
        allows_without_acl: open == Some("true"),
    })
}

/// The entries in the cluster that match any of `filters`.
pub(super) async fn of_cluster(
    cluster: &Cluster,
    filters: &[AclFilter<'_>],
    output: &mut Output,
) -> anyhow::Result<Entries> {
    let mut found = Entries::new();
    let mut unknown = 0;
    for filter in filters {
        let response = cluster.any(&description(filter)).await?;
        check(response.error_code, response.error_message.as_deref())?;
        for resource in &response.resources {
            for acl in &resource.acls {
                match read(resource, acl) {
                    Some(entry) => drop(found.insert(entry)),
                    None => unknown += 1,
                }
            }
        }
    }
    if unknown > 0 {
        output.warn(format_args!("skipped {unknown} ACL(s) with values from a newer Kafka version"));
    }
    Ok(found)
}

fn description(filter: &AclFilter<'_>) -> DescribeAclsRequest {
    let ((resource_type, name, pattern), (principal, host), (operation, permission)) = filter.to_wire();
    DescribeAclsRequest {
        resource_type_filter: resource_type,
        resource_name_filter: name.map(Into::into),
        pattern_type_filter: pattern,
        principal_filter: principal.map(Into::into),
        host_filter: host.map(Into::into),
        operation,
        permission_type: permission,
        ..Default::default()
    }
}

fn read(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<Entry> {
    Some(Entry {
        resource: Resource {
            kind: ResourceType::from_id(resource.resource_type)?,
            name: resource.resource_name.to_string(),
            pattern: PatternType::from_id(resource.pattern_type)?,
        },
        principal: acl.principal.to_string(),
        permission: Permission::from_id(acl.permission_type)?,
        operation: Operation::from_id(acl.operation)?,
        host: acl.host.to_string(),
    })
}

pub(super) async fn create(cluster: &Cluster, entries: &[&Entry]) -> anyhow::Result<()> {
    let creation = |entry: &&Entry| AclCreation {
        resource_type: entry.resource.kind.id(),
        resource_name: entry.resource.name.as_str().into(),
        resource_pattern_type: entry.resource.pattern.id(),
        principal: entry.principal.as_str().into(),
        host: entry.host.as_str().into(),
        operation: entry.operation.id(),
        permission_type: entry.permission.id(),
        ..Default::default()
    };
    let creations = entries.iter().map(creation).collect();
    let response = cluster.controller(&CreateAclsRequest { creations, ..Default::default() }).await?;
    for (entry, result) in entries.iter().zip(&response.results) {
        check(result.error_code, result.error_message.as_deref()).with_context(|| entry.to_string())?;
    }
    Ok(())
}

/// Removes exactly these entries.
pub(super) async fn delete(cluster: &Cluster, entries: &[&Entry]) -> anyhow::Result<()> {
    let filter = |entry: &&Entry| {
        let acl = entry.acl();
        let (resource, who, what) = AclFilter::exactly(&acl).to_wire();
        DeleteAclsFilter {
            resource_type_filter: resource.0,
            resource_name_filter: resource.1.map(Into::into),
            pattern_type_filter: resource.2,
            principal_filter: who.0.map(Into::into),
            host_filter: who.1.map(Into::into),
            operation: what.0,
            permission_type: what.1,
            ..Default::default()
        }
    };
    for entries in entries.chunks(ENTRIES_PER_REQUEST) {
        let filters = entries.iter().map(filter).collect();
        let response = cluster.controller(&DeleteAclsRequest { filters, ..Default::default() }).await?;
        for (entry, result) in entries.iter().zip(&response.filter_results) {
            check(result.error_code, result.error_message.as_deref()).with_context(|| entry.to_string())?;
            for removed in &result.matching_acls {
                check(removed.error_code, removed.error_message.as_deref())
                    .with_context(|| entry.to_string())?;
            }
        }
    }
    Ok(())
}

/// Converts an error code to an error with a remedy.
fn check(code: i16, message: Option<&str>) -> anyhow::Result<()> {
    let Err(error) = BrokerError::check(code, || "ACLs".to_owned(), message) else { return Ok(()) };
    Err(match error.code {
        ErrorCode::SecurityDisabled => anyhow!(
            "the cluster has no authorizer, so all operations are allowed ({}): to use ACLs, start its nodes with \
             authorizer.class.name={STANDARD_AUTHORIZER} and super.users=User:NAME",
            error.code.name()
        ),
        ErrorCode::ClusterAuthorizationFailed => anyhow!(
            "{error}: listing ACLs requires 'describe' permission on the cluster, changing them requires 'alter'"
        ),
        _ => error.into(),
    })
}
