//! AlterClientQuotas (KIP-546): quotas of users, client ids and IP addresses. The changes to one entity are atomic.

use std::collections::BTreeSet;

use klamm_metadata::{MetadataRecord, QuotaEntity};
use klamm_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use klamm_protocol::messages::alter_client_quotas_response::{self, AlterClientQuotasResponse};
use klamm_protocol::messages::client_quota_record::{self, ClientQuotaRecord};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_security::quotas::Quota;
use klamm_types::Order as _;

use super::decision::{Context, Decision, SETTINGS_BYTES_MAX, check_text, decision_response};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const ADDRESS: &str = "ip";

/// Each entity succeeds or fails independently.
pub(super) fn alter(
    context: &mut Context<'_>,
    request: &AlterClientQuotasRequest,
) -> Decision<AlterClientQuotasResponse> {
    let mut records = Vec::new();
    let mut response = AlterClientQuotasResponse::default();
    let allowed = context.authorization.cluster(Operation::AlterConfigs);
    let rejected = allowed.map_err(ApiError::from).and_then(|()| check_size(request)).err();
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<_> =
        request.entries.iter().map(entity).filter(|it| !seen.insert(it.clone())).collect();
    for entry in &request.entries {
        let outcome = match &rejected {
            Some(rejection) => Err(rejection.clone()),
            None if twice.contains(&entity(entry)) => {
                Err(invalid("The entity appears more than once in the request."))
            }
            None => alter_one(context, entry, request.validate_only),
        };
        let (error_code, error_message) = match outcome {
            Ok(mut made) => {
                records.append(&mut made);
                (0, None)
            }
            Err(rejection) => rejection.fields(),
        };
        response.entries.push(response_entry(entry, error_code, error_message));
    }
    Decision { records, response }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The entity in the image's form: sorted by type.
fn entity(entry: &EntryData) -> QuotaEntity {
    let part =
        |it: &EntityData| (it.entity_type.to_string(), it.entity_name.as_ref().map(ToString::to_string));
    let mut entity: QuotaEntity = entry.entity.iter().map(part).collect();
    entity.order();
    entity
}

/// Every record repeats its entity, so a small request could produce a very large batch.
fn check_size(request: &AlterClientQuotasRequest) -> Result<(), ApiError> {
    let size = |entry: &EntryData| {
        let names = entry.entity.iter().map(|part| part.entity_name.as_ref().map_or(0, |name| name.len()));
        entry.ops.len() * (names.sum::<usize>() + 64)
    };
    let bytes: usize = request.entries.iter().map(size).sum();
    if bytes <= SETTINGS_BYTES_MAX {
        return Ok(());
    }
    let message = format!("The quotas total {bytes} bytes; the limit is {SETTINGS_BYTES_MAX} per request.");
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

fn alter_one(
    context: &mut Context<'_>,
    entry: &EntryData,
    validate_only: bool,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let entity = entity(entry);
    let is_address = check_entity(&entity)?;
    let current = context.image().client_quotas().get(&entity).cloned().unwrap_or_default();
    let mut keys = BTreeSet::new();
    let mut records = Vec::new();
    for op in &entry.ops {
        if !keys.insert(op.key.as_str()) {
            return Err(invalid(format!("The quota key {} appears more than once in the request.", op.key)));
        }
        let is_set = current.get(op.key.as_str());
        if op.remove {
            records.extend(is_set.is_some().then(|| record(&entity, op)));
        } else {
            check_value(op, is_address)?;
            records.extend((is_set != Some(&op.value)).then(|| record(&entity, op)));
        }
    }
    if validate_only {
        return Ok(Vec::new());
    }
    context.apply(&records)?;
    Ok(records)
}

/// Accepts a user, a client id, both, or an IP address. Returns whether it is an IP address.
fn check_entity(entity: &QuotaEntity) -> Result<bool, ApiError> {
    let types: Vec<&str> = entity.iter().map(|(kind, _)| kind.as_str()).collect();
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, ADDRESS].contains(&kind.as_str()) {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        let Some(name) = name else { continue };
        check_text(kind, name)?;
        if name.is_empty() {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
        if kind == ADDRESS && name.parse::<core::net::IpAddr>().is_err() {
            return Err(invalid(format!("{name} is not a valid IP address.")));
        }
    }
    match types.as_slice() {
        [] => Err(invalid("Invalid empty client quota entity")),
        [ADDRESS] => Ok(true),
        [CLIENT_ID | USER] | [CLIENT_ID, USER] => Ok(false),
        types if types.contains(&ADDRESS) => Err(invalid(
            "Invalid quota entity combination: an ip cannot be combined with a user or a client id.",
        )),
        _ => Err(invalid("Invalid client quota entity: a type appears more than once.")),
    }
}

fn check_value(op: &OpData, is_address: bool) -> Result<(), ApiError> {
    let key = &op.key;
    let value = op.value;
    let quota = Quota::from_name(key).filter(|quota| quota.is_per_ip() == is_address);
    let quota = quota.ok_or_else(|| invalid(format!("Invalid configuration key {key}")))?;
    if !value.is_finite() || value <= 0.0 {
        return Err(invalid(format!("Quota {key} must be a finite number greater than 0")));
    }
    match quota.whole_max() {
        Some(max) if value > max => Err(invalid(format!("Proposed value for {key} is too large."))),
        // Kafka's tolerance.
        Some(_) if value % 1.0 > 1e-6 => Err(invalid(format!("{key} cannot be a fractional value."))),
        _ => Ok(()),
    }
}

fn record(entity: &QuotaEntity, op: &OpData) -> MetadataRecord {
    let part = |(entity_type, entity_name): &(String, Option<String>)| client_quota_record::EntityData {
        entity_type: entity_type.as_str().into(),
        entity_name: entity_name.as_deref().map(Into::into),
        ..Default::default()
    };
    ClientQuotaRecord {
        entity: entity.iter().map(part).collect(),
        key: op.key.clone(),
        value: if op.remove { 0.0 } else { op.value },
        remove: op.remove,
        ..ClientQuotaRecord::default()
    }
    .into()
}

fn response_entry(
    entry: &EntryData,
    error_code: i16,
    error_message: Option<Str>,
) -> alter_client_quotas_response::EntryData {
    let part = |part: &EntityData| alter_client_quotas_response::EntityData {
        entity_type: part.entity_type.clone(),
        entity_name: part.entity_name.clone(),
        ..Default::default()
    };
    alter_client_quotas_response::EntryData {
        error_code,
        error_message,
        entity: entry.entity.iter().map(part).collect(),
        ..Default::default()
    }
}

decision_response!(AlterClientQuotasResponse, each of entries);
