//! Reads the ACLs of a cluster or a directory, and changes them.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::output::Output;
use klamm_client::admin::{ACLS_PER_REQUEST, AclBinding};
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_config::STANDARD_AUTHORIZER;
use klamm_protocol::ErrorCode;
use klamm_security::authorization::{AclFilter, Authorizer};
use klamm_types::Collect as _;

use super::entry::Entry;

pub(super) type Entries = BTreeSet<Entry>;

/// The entries in the cluster or directory that match any of `filters`.
pub(super) async fn of_target(
    connection: &Connection,
    filters: &[AclFilter<'_>],
    output: &mut Output,
) -> anyhow::Result<Entries> {
    if let Target::Dir(dir) = connection.target()? {
        let directory = open_directory(&dir, output)?;
        let image = directory.image().with_context(|| {
            format!(
                "{} has no metadata log: ACLs are stored in a broker's first log directory",
                dir.display()
            )
        })?;
        let found = image.acls().iter().filter(|(_, acl)| filters.iter().any(|filter| filter.matches(acl)));
        return Ok(found.map(|(_, acl)| Entry::from(&acl)).collect_set());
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
    let configs = cluster.or_warn("the authorizer's settings", cluster.broker_configs().await)?;
    // A broker that discloses one of these also discloses the other, if it is set.
    let super_users = configs.value(SUPER_USERS);
    let open = configs.value(OPEN);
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
        for binding in cluster.describe_acls(filter).await.map_err(with_remedy)? {
            match binding.acl() {
                Some(acl) => drop(found.insert(Entry::from(&acl))),
                None => unknown += 1,
            }
        }
    }
    if unknown > 0 {
        output.error(format_args!("skipped {unknown} ACL(s) with values from a newer Kafka version"));
    }
    Ok(found)
}

pub(super) async fn create(cluster: &Cluster, entries: &[&Entry]) -> anyhow::Result<()> {
    check(entries, cluster.create_acls(&bindings(entries)).await?)
}

/// Removes exactly these entries.
pub(super) async fn delete(cluster: &Cluster, entries: &[&Entry]) -> anyhow::Result<()> {
    for entries in entries.chunks(ACLS_PER_REQUEST) {
        check(entries, cluster.delete_acls(&bindings(entries)).await?)?;
    }
    Ok(())
}

fn bindings(entries: &[&Entry]) -> Vec<AclBinding> {
    entries.iter().map(|entry| entry.acl().into()).collect()
}

fn check(entries: &[&Entry], results: Vec<Result<(), BrokerError>>) -> anyhow::Result<()> {
    for (entry, result) in entries.iter().zip(results) {
        result.map_err(|error| with_remedy(error.into())).with_context(|| entry.to_string())?;
    }
    Ok(())
}

fn with_remedy(error: ClientError) -> anyhow::Error {
    match error.code() {
        Some(code @ ErrorCode::SecurityDisabled) => anyhow!(
            "the cluster has no authorizer, so all operations are allowed ({}): to use ACLs, start its nodes with \
             authorizer.class.name={STANDARD_AUTHORIZER} and super.users=User:NAME",
            code.name()
        ),
        Some(ErrorCode::ClusterAuthorizationFailed) => anyhow!(
            "{error}: listing ACLs requires 'describe' permission on the cluster, changing them requires 'alter'"
        ),
        _ => error.into(),
    }
}
