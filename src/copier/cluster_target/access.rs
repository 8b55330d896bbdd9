//! Chooses the ACLs and quotas that go with the copied topics, and applies them to a target cluster of any kind.

use std::collections::BTreeSet;

use klamm_client::admin::{ACLS_PER_REQUEST, QuotaEntity};
use klamm_client::{ClientError, Cluster};
use klamm_protocol::ErrorCode;
use klamm_security::authorization::acl::{ANY, PatternType, Permission};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Collect as _;

use crate::{Acl, CopyError, Description, Quota, SkippedItem, SkippedKind, binding_of};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// All ACLs and quotas.
    Cluster,
    /// The ACLs that apply to the copied topics.
    Topics,
    Nothing,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Access {
    pub acls: BTreeSet<Acl>,
    pub quotas: Vec<Quota>,
}

/// The ACLs that apply to `topic`, as literal ACLs for `name`. A prefix or a wildcard would reach other topics too.
pub fn acls_of_topic<'a>(acls: &'a [Acl], topic: &'a str, name: &'a str) -> impl Iterator<Item = Acl> + 'a {
    let applies = move |acl: &&Acl| match PatternType::from_id(acl.pattern_type) {
        _ if acl.resource_type != ResourceType::Topic.id() => false,
        Some(PatternType::Prefixed) => topic.starts_with(&acl.resource_name),
        _ => acl.resource_name == topic || acl.resource_name == ANY,
    };
    acls.iter().filter(applies).map(|acl| Acl {
        resource_name: name.to_owned(),
        pattern_type: PatternType::Literal.id(),
        ..acl.clone()
    })
}

/// An ACL in the words of `klamm acls`.
pub fn acl_text(acl: &Acl) -> String {
    let word = |name: Option<&str>| name.unwrap_or("unknown").to_lowercase().replace('_', "-");
    format!(
        "'{} {} {} {}:{}{}' for host {}",
        word(Permission::from_id(acl.permission_type).map(Permission::name)),
        acl.principal,
        word(Operation::from_id(acl.operation).map(Operation::name)),
        word(ResourceType::from_id(acl.resource_type).map(ResourceType::name)),
        acl.resource_name,
        if acl.pattern_type == PatternType::Prefixed.id() { "*" } else { "" },
        acl.host
    )
}

impl Access {
    /// What could not be read from the source stays as it is in `earlier`.
    pub fn of(description: &Description, scope: Scope, earlier: &Self) -> Self {
        let acls = match (&description.acls, scope) {
            (_, Scope::Nothing) => BTreeSet::new(),
            (None, _) => earlier.acls.clone(),
            (Some(acls), Scope::Cluster) => acls.iter().cloned().collect_set(),
            (Some(acls), Scope::Topics) => {
                let names = description.topics.iter().map(|topic| topic.name.as_str());
                names.flat_map(|name| acls_of_topic(acls, name, name)).collect_set()
            }
        };
        let quotas = description.quotas.as_ref().unwrap_or(&earlier.quotas);
        Self { acls, quotas: if scope == Scope::Cluster { quotas.clone() } else { Vec::new() } }
    }

    /// Applies the difference from `earlier`, which was applied before. Other ACLs and quotas of the target stay. Fails
    /// only with an error that may pass.
    pub async fn apply(&self, cluster: &Cluster, earlier: &Self) -> Result<Vec<SkippedItem>, CopyError> {
        let mut skipped = Vec::new();
        match self.apply_acls(cluster, earlier).await {
            Ok(()) => {}
            Err(error) if error.is_retriable() => return Err(error.into()),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                let reason = "the target has no authorizer, so it allows everything to everyone";
                skipped.push(SkippedItem::warning(SkippedKind::Acl, "", reason));
            }
            Err(error) => skipped.push(SkippedItem::failure(SkippedKind::Acl, "", error)),
        }
        match self.apply_quotas(cluster, earlier).await {
            Ok(()) => {}
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => skipped.push(SkippedItem::failure(SkippedKind::Quota, "", error)),
        }
        Ok(skipped)
    }

    async fn apply_acls(&self, cluster: &Cluster, earlier: &Self) -> Result<(), ClientError> {
        let added: Vec<_> = self.acls.difference(&earlier.acls).cloned().map(binding_of).collect();
        for acls in added.chunks(ACLS_PER_REQUEST) {
            cluster.create_acls(acls).await?.into_iter().collect::<Result<(), _>>()?;
        }
        let removed: Vec<_> = earlier.acls.difference(&self.acls).cloned().map(binding_of).collect();
        for acls in removed.chunks(ACLS_PER_REQUEST) {
            cluster.delete_acls(acls).await?.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn apply_quotas(&self, cluster: &Cluster, earlier: &Self) -> Result<(), CopyError> {
        let by_entity = |quotas: &[Quota]| -> std::collections::BTreeMap<_, _> {
            quotas.iter().map(|it| (QuotaEntity::new(it.entity.clone()), it.values.clone())).collect_map()
        };
        let desired = by_entity(&self.quotas);
        let earlier = by_entity(&earlier.quotas);
        for entity in desired.keys().chain(earlier.keys()).collect_set() {
            let desired = desired.get(entity);
            let earlier = earlier.get(entity);
            if desired != earlier {
                let keys: BTreeSet<&String> =
                    desired.into_iter().chain(earlier).flat_map(|it| it.keys()).collect_set();
                let value = |key: &str| desired.and_then(|desired| desired.get(key)).copied();
                let changes: Vec<_> = keys.into_iter().map(|key| (key.as_str(), value(key))).collect();
                cluster.alter_quotas(entity, &changes, false).await?;
            }
        }
        Ok(())
    }
}
