//! Reads ACLs and quotas, and lists the users, whose credentials no client can read.

use std::collections::BTreeSet;

use klamm_client::denial::not_authorized_message;
use klamm_client::{ClientError, Cluster, ConnectionError};
use klamm_protocol::ErrorCode;
use klamm_security::authorization::AclFilter;
use klamm_types::{Collect as _, Order as _};

use crate::{Acl, CopyError, Quota, SkippedItem, SkippedKind, acl_of};

pub(super) async fn read(
    cluster: &Cluster,
    skipped: &mut Vec<SkippedItem>,
) -> Result<(Option<Vec<Acl>>, Option<Vec<Quota>>), CopyError> {
    let acls = or_skipped(cluster, read_acls(cluster).await, SkippedKind::Acl, skipped)?;
    let quotas = or_skipped(cluster, read_quotas(cluster).await, SkippedKind::Quota, skipped)?;
    // The list is only a reminder, so no error of it stops a copy.
    let users = match read_users(cluster).await {
        Ok(users) => users,
        Err(error) => {
            skipped.push(item_of(cluster, SkippedKind::User, error));
            BTreeSet::new()
        }
    };
    let why = "brokers do not return SCRAM credentials; 'klamm users add' creates them in the target";
    skipped.extend(users.iter().map(|user| SkippedItem::warning(SkippedKind::User, user, why)));
    Ok((acls, quotas))
}

/// Turns a rejection into a skipped item. A transient error fails the description, which is read again.
fn or_skipped<T>(
    cluster: &Cluster,
    outcome: Result<T, CopyError>,
    kind: SkippedKind,
    skipped: &mut Vec<SkippedItem>,
) -> Result<Option<T>, CopyError> {
    match outcome {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.is_transient() => Err(error),
        Err(error) => {
            skipped.push(item_of(cluster, kind, error));
            Ok(None)
        }
    }
}

fn item_of(cluster: &Cluster, kind: SkippedKind, error: CopyError) -> SkippedItem {
    let why = match error {
        CopyError::Client(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            let right = if kind == SkippedKind::Quota { "describe-configs" } else { "describe" };
            not_authorized_message(cluster.options(), right, "cluster")
        }
        CopyError::Client(ClientError::Connection(ConnectionError::UnsupportedVersion { .. })) => {
            "the source has no request that lists them".to_owned()
        }
        error => error.to_string(),
    };
    SkippedItem::warning(kind, "", why)
}

pub async fn read_acls(cluster: &Cluster) -> Result<Vec<Acl>, CopyError> {
    let mut acls: Vec<Acl> = match cluster.describe_acls(&AclFilter::EVERY).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        found => found.map_err(|error| error.about(""))?.into_iter().map(acl_of).collect(),
    };
    acls.order();
    Ok(acls)
}

pub async fn read_quotas(cluster: &Cluster) -> Result<Vec<Quota>, CopyError> {
    let found = cluster.describe_quotas(None).await?.into_iter();
    Ok(found
        .map(|(entity, values)| Quota { entity: entity.parts().iter().cloned().collect_map(), values })
        .collect())
}

async fn read_users(cluster: &Cluster) -> Result<BTreeSet<String>, CopyError> {
    let credentials = cluster.describe_credentials().await.map_err(|error| error.about(""))?;
    Ok(credentials.into_iter().map(|credential| credential.user).collect_set())
}
