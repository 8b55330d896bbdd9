//! Names the ACLs and quotas that only the target of a mirror has.
//!
//! The source may have removed them while no mirror was running. They may as well be the target's own, and nothing
//! records which, so they are not removed.

use klamm_client::Cluster;
use klamm_client::admin::QuotaEntity;
use klamm_security::authorization::ResourceType;
use klamm_security::authorization::acl::PatternType;
use klamm_types::{Collect as _, Suggestion, suggest};

use super::access::{Access, Scope, acl_text};
use crate::cluster_source::{read_acls, read_quotas};
use crate::{Acl, CopyError, Description, SkippedItem, SkippedKind};

/// Fails only with an error that may pass.
pub(super) async fn find(
    target: &Cluster,
    description: &Description,
    scope: Scope,
) -> Result<Vec<SkippedItem>, CopyError> {
    let desired = Access::of(description, scope, &Access::default());
    let mut found = Vec::new();
    if scope != Scope::Nothing && description.acls.is_some() {
        let names = acls(target, description, &desired, scope).await;
        found.extend(skipped(names, "ACLs", &suggest!("acls revoke PRINCIPAL OPERATION RESOURCE"))?);
    }
    if scope == Scope::Cluster && description.quotas.is_some() {
        found.extend(skipped(
            quotas(target, &desired).await,
            "quotas",
            &suggest!("quotas unset ENTITY KEY"),
        )?);
    }
    Ok(found)
}

fn skipped(
    names: Result<Vec<String>, CopyError>,
    kind: &str,
    command: &Suggestion,
) -> Result<Vec<SkippedItem>, CopyError> {
    let why = format!("only the target has it; if the source has removed it, remove it with {command}");
    match names {
        Ok(names) => {
            Ok(names.iter().map(|name| SkippedItem::warning(SkippedKind::Removal, name, &why)).collect())
        }
        Err(error) if error.is_transient() => Err(error),
        Err(error) => {
            let name = format!("cannot tell whether the target has {kind} that the source has removed");
            Ok(vec![SkippedItem::warning(SkippedKind::Removal, name, error)])
        }
    }
}

async fn acls(
    target: &Cluster,
    description: &Description,
    desired: &Access,
    scope: Scope,
) -> Result<Vec<String>, CopyError> {
    // The mirror's own user needs permissions in the target that it does not have in the source.
    let own =
        target.options().login.as_ref().and_then(|login| login.user()).map(|user| format!("User:{user}"));
    let could_be_copied = |acl: &Acl| {
        scope == Scope::Cluster
            || (acl.resource_type == ResourceType::Topic.id()
                && acl.pattern_type == PatternType::Literal.id()
                && description.topic(&acl.resource_name).is_some())
    };
    let mut all = read_acls(target).await?;
    all.retain(|acl| {
        could_be_copied(acl) && !desired.acls.contains(acl) && own.as_ref() != Some(&acl.principal)
    });
    Ok(all.iter().map(|acl| format!("ACL {}", acl_text(acl))).collect())
}

async fn quotas(target: &Cluster, desired: &Access) -> Result<Vec<String>, CopyError> {
    let present = read_quotas(target).await?;
    let mut names = Vec::new();
    let desired = desired
        .quotas
        .iter()
        .flat_map(|quota| quota.values.keys().map(move |key| (&quota.entity, key)))
        .collect_set();
    for quota in &present {
        let entity = QuotaEntity::new(quota.entity.clone());
        for key in quota.values.keys().filter(|&key| !desired.contains(&(&quota.entity, key))) {
            names.push(format!("quota {key} of {entity}"));
        }
    }
    Ok(names)
}
