//! Reading and changing quotas: DescribeClientQuotas and AlterClientQuotas.

use std::collections::BTreeMap;

pub use klamm_client::admin::QuotaEntity;
use klamm_client::{BrokerError, Cluster};
use klamm_protocol::messages::alter_client_quotas_request as alter;
use klamm_protocol::messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use klamm_protocol::messages::describe_client_quotas_response::EntityData;

/// Match types of DescribeClientQuotas.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

/// Limits by quota name.
pub type Quotas = BTreeMap<String, f64>;

/// Lists entities and their quotas, optionally only those that include all components of the given entity.
pub async fn list(
    cluster: &Cluster,
    quota_entity: Option<&QuotaEntity>,
) -> anyhow::Result<Vec<(QuotaEntity, Quotas)>> {
    let parts = quota_entity.into_iter().flat_map(QuotaEntity::parts);
    let components = parts.map(|(kind, name)| ComponentData {
        entity_type: kind.as_str().into(),
        match_type: if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT },
        match_: name.as_deref().map(Into::into),
        ..Default::default()
    });
    let request = DescribeClientQuotasRequest { components: components.collect(), ..Default::default() };
    let response = cluster.any(&request).await?;
    BrokerError::check(response.error_code, || "quotas".to_owned(), response.error_message.as_deref())?;
    let mut found: Vec<(QuotaEntity, Quotas)> = Vec::new();
    for entry in response.entries.into_iter().flatten() {
        let part = |part: &EntityData| {
            (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string))
        };
        let quotas = entry.values.iter().map(|quota| (quota.key.to_string(), quota.value));
        found.push((QuotaEntity::new(entry.entity.iter().map(part)), quotas.collect()));
    }
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(found)
}

/// The quotas of exactly this entity.
pub async fn of(cluster: &Cluster, quota_entity: &QuotaEntity) -> anyhow::Result<Quotas> {
    let found = list(cluster, Some(quota_entity)).await?;
    Ok(found
        .into_iter()
        .find(|(found, _)| found == quota_entity)
        .map(|(_, quotas)| quotas)
        .unwrap_or_default())
}

/// Sets quotas; a value of `None` removes one.
pub async fn change<'a>(
    cluster: &Cluster,
    quota_entity: &QuotaEntity,
    changes: impl IntoIterator<Item = (&'a str, Option<f64>)>,
    validate_only: bool,
) -> anyhow::Result<()> {
    let ops = changes.into_iter().map(|(key, value)| alter::OpData {
        key: key.into(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
        ..Default::default()
    });
    let entity = quota_entity.parts().iter().map(|(kind, name)| alter::EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
        ..Default::default()
    });
    let entry = alter::EntryData { entity: entity.collect(), ops: ops.collect(), ..Default::default() };
    let request =
        alter::AlterClientQuotasRequest { entries: vec![entry], validate_only, ..Default::default() };
    let response = cluster.controller(&request).await?;
    for entry in &response.entries {
        BrokerError::check(entry.error_code, || quota_entity.to_string(), entry.error_message.as_deref())?;
    }
    Ok(())
}
