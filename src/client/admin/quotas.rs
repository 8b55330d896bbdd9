//! Quotas: DescribeClientQuotas and AlterClientQuotas.

use std::collections::BTreeMap;

use klamm_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use klamm_protocol::messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use klamm_types::{Collect as _, Order as _};

use super::QuotaEntity;
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// Match types of DescribeClientQuotas.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

/// Limits by quota name.
pub type Quotas = BTreeMap<String, f64>;

impl Cluster {
    /// All entities with their quotas, or those that include all components of `entity`. Sorted by entity.
    pub async fn describe_quotas(
        &self,
        entity: Option<&QuotaEntity>,
    ) -> Result<Vec<(QuotaEntity, Quotas)>, ClientError> {
        let parts = entity.map(QuotaEntity::parts).unwrap_or_default();
        let components = parts.iter().map(|(kind, name)| ComponentData {
            entity_type: kind.as_str().into(),
            match_type: if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT },
            match_: name.as_deref().map(Into::into),
            ..Default::default()
        });
        let request = DescribeClientQuotasRequest { components: components.collect(), ..Default::default() };
        let response = self.any(&request).await?;
        BrokerError::check(response.error_code, || "quotas".to_owned(), response.error_message.as_deref())?;
        let mut found: Vec<(QuotaEntity, Quotas)> = Vec::new();
        for entry in response.entries.into_iter().flatten() {
            let parts =
                entry.entity.into_iter().map(|it| (it.entity_type.into(), it.entity_name.map(Into::into)));
            let quotas = entry.values.iter().map(|quota| (quota.key.to_string(), quota.value));
            found.push((QuotaEntity::new(parts), quotas.collect_map()));
        }
        found.order_by(|(one, _), (other, _)| one.cmp(other));
        Ok(found)
    }

    /// The quotas of exactly this entity.
    pub async fn quotas_of(&self, entity: &QuotaEntity) -> Result<Quotas, ClientError> {
        let found = self.describe_quotas(Some(entity)).await?;
        Ok(found.into_iter().find(|(found, _)| found == entity).map(|(_, quotas)| quotas).unwrap_or_default())
    }

    /// Sets quotas; a value of `None` removes one.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let ops = changes.iter().map(|&(key, value)| OpData {
            key: key.into(),
            value: value.unwrap_or(0.0),
            remove: value.is_none(),
            ..Default::default()
        });
        let parts = entity.parts().iter().map(|(kind, name)| EntityData {
            entity_type: kind.as_str().into(),
            entity_name: name.as_deref().map(Into::into),
            ..Default::default()
        });
        let entry = EntryData { entity: parts.collect(), ops: ops.collect(), ..Default::default() };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only, ..Default::default() };
        for entry in &self.change(&request).await?.response.entries {
            BrokerError::check(entry.error_code, || entity.to_string(), entry.error_message.as_deref())?;
        }
        Ok(())
    }
}
