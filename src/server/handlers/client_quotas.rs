//! DescribeClientQuotas (48), versions 0 and 1: the quotas of the users, client ids and IP addresses that match a
//! filter (KIP-546).

use std::collections::BTreeSet;

use klamm_metadata::{Image, QuotaEntity};
use klamm_net::Reply;
use klamm_protocol::messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use klamm_protocol::messages::describe_client_quotas_response::{
    DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
};
use klamm_protocol::{ApiError, DecodeError, ErrorCode};

use crate::core::Core;
use crate::request::call::Call;

/// How a filter component matches an entity's name.
enum Name<'a> {
    Exactly(&'a str),
    Default,
    Any,
}

pub fn describe(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeClientQuotasRequest = call.decode()?;
    let response = match filter(&request.components) {
        Ok(filter) => matching(&core.image(), &filter, request.strict),
        Err(failure) => DescribeClientQuotasResponse {
            error_code: failure.code.code(),
            error_message: failure.message,
            entries: None,
            ..Default::default()
        },
    };
    Ok(call.reply(&response))
}

fn filter(components: &[ComponentData]) -> Result<Vec<(&str, Name<'_>)>, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidRequest, message);
    let mut seen = BTreeSet::new();
    let mut filter = Vec::with_capacity(components.len());
    for component in components {
        let kind = component.entity_type.as_str();
        if !["user", "client-id", "ip"].contains(&kind) {
            let message = format!("unsupported quota entity type {kind:?}: expected user, client-id or ip");
            let code =
                if kind.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::UnsupportedVersion };
            return Err(ApiError::new(code, message));
        }
        if !seen.insert(kind) {
            return Err(invalid(format!("duplicate entity type {kind} in the filter")));
        }
        filter.push((
            kind,
            match (component.match_type, component.match_.as_deref()) {
                (0, Some(name)) => Name::Exactly(name),
                (1, None) => Name::Default,
                (2, None) => Name::Any,
                (0, None) => {
                    return Err(invalid(format!("an exact match on entity type {kind} requires a name")));
                }
                (1 | 2, Some(_)) => {
                    return Err(invalid(format!("a name for entity type {kind} requires an exact match")));
                }
                (other, _) => return Err(invalid(format!("unknown match type {other}"))),
            },
        ));
    }
    if seen.contains("ip") && seen.len() > 1 {
        return Err(invalid(
            "Invalid entity filter component combination: ip cannot be combined with user or client-id"
                .to_owned(),
        ));
    }
    Ok(filter)
}

/// The entities that match every component of the filter; with `strict`, only those without further components.
fn matching(image: &Image, filter: &[(&str, Name<'_>)], strict: bool) -> DescribeClientQuotasResponse {
    let has = |entity: &QuotaEntity, kind: &str, requested: &Name<'_>| {
        let part = entity.iter().find(|(found, _)| found == kind);
        part.is_some_and(|(_, name)| match requested {
            Name::Exactly(requested) => name.as_deref() == Some(requested),
            Name::Default => name.is_none(),
            Name::Any => true,
        })
    };
    let fits = |entity: &QuotaEntity| {
        filter.iter().all(|(kind, requested)| has(entity, kind, requested))
            && (!strict || entity.len() == filter.len())
    };
    let quotas = image.client_quotas().iter().filter(|(entity, _)| fits(entity));
    let entries = quotas.map(|(entity, quotas)| EntryData {
        entity: entity
            .iter()
            .map(|(kind, name)| EntityData {
                entity_type: kind.as_str().into(),
                entity_name: name.as_deref().map(Into::into),
                ..Default::default()
            })
            .collect(),
        values: quotas
            .iter()
            .map(|(key, value)| ValueData { key: key.as_str().into(), value: *value, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}
