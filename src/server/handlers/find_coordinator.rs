//! FindCoordinator (10), versions 0 to 6, for groups, transactions and share partitions. The first request of each kind
//! creates the internal topic.

use std::sync::Arc;

use klamm_coordinator::Shard as GroupShard;
use klamm_coordinator::share::ShareKey;
use klamm_coordinator::share::state::Shard as ShareShard;
use klamm_coordinator::transactions::Shard as TransactionShard;
use klamm_metadata::Authorization;
use klamm_net::Reply;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};

use crate::broker::Broker;
use crate::coordinators::{Shard as _, coordinator_of};
use crate::request::call::{Call, text};

/// The first version with several keys per request.
const MANY_FROM: i16 = 4;
/// The first version with share coordinators.
const SHARE_FROM: i16 = 6;
/// The error message that older versions carry on success.
const NO_ERROR: &str = "NONE";
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub fn handle(broker: &Arc<Broker>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: FindCoordinatorRequest = call.decode()?;
    call.forget_frame();
    let is_there = topic_of(request.key_type, call.version)
        .is_none_or(|topic| broker.core.image().topic(topic).is_some());
    if is_there || !may_find_some(&call.authorization, &request) {
        return Ok(call.reply(&respond(broker, &call, request)));
    }
    let broker = Arc::clone(broker);
    Ok(Reply::Later(Box::pin(async move {
        match request.key_type {
            TRANSACTION => broker.transactions.ensure_topic().await,
            SHARE => broker.share_states.ensure_topic().await,
            _ => broker.groups.ensure_topic().await,
        }
        call.respond(&respond(&broker, &call, request))
    })))
}

/// The topic whose leaders coordinate keys of this type.
fn topic_of(key_type: i8, version: i16) -> Option<&'static str> {
    match key_type {
        GROUP => Some(GroupShard::TOPIC),
        TRANSACTION => Some(TransactionShard::TOPIC),
        SHARE if version >= SHARE_FROM => Some(ShareShard::TOPIC),
        _ => None,
    }
}

/// Whether the client is authorized for at least one of its keys.
fn may_find_some(authorization: &Authorization, request: &FindCoordinatorRequest) -> bool {
    if request.key_type == SHARE {
        let is_key = |key: &Str| ShareKey::parse(key).is_some();
        return authorization.allows_on_cluster(Operation::ClusterAction)
            && request.coordinator_keys.iter().any(is_key);
    }
    let kind =
        if request.key_type == TRANSACTION { ResourceType::TransactionalId } else { ResourceType::Group };
    let mut keys = request.coordinator_keys.iter().chain([&request.key]);
    keys.any(|key| authorization.allows(Operation::Describe, (kind, key)))
}

fn respond(broker: &Broker, call: &Call, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let key_type = request.key_type;
    if call.version >= MANY_FROM {
        let found = request.coordinator_keys.into_iter().map(|key| coordinator(broker, call, key_type, key));
        let coordinators = found.collect();
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() };
    }
    let found = coordinator(broker, call, key_type, request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
}

fn coordinator(broker: &Broker, call: &Call, key_type: i8, key: Str) -> Coordinator {
    match locate(broker, call, key_type, &key) {
        Ok((node_id, host, port)) => {
            let error_message = text(if call.version < MANY_FROM { NO_ERROR } else { "" });
            Coordinator { key, node_id, host, port, error_message, ..Coordinator::default() }
        }
        Err((code, message)) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: code.code(),
            error_message: text(message),
            ..Coordinator::default()
        },
    }
}

fn no_share_key() -> (ErrorCode, String) {
    (ErrorCode::InvalidRequest, "the key of a share partition must be GROUP:TOPIC_ID:PARTITION".to_owned())
}

type Endpoint = (i32, Str, i32);

fn locate(broker: &Broker, call: &Call, key_type: i8, key: &str) -> Result<Endpoint, (ErrorCode, String)> {
    let Some(topic) = topic_of(key_type, call.version) else {
        let message = "the key type must be 0 (group), 1 (transaction) or, from version 6 on, 2 (share)";
        return Err((ErrorCode::InvalidRequest, message.to_owned()));
    };
    let denied = match key_type {
        TRANSACTION => call.authorization.transactional_id(Operation::Describe, key).err(),
        SHARE => call.authorization.cluster(Operation::ClusterAction).err(),
        _ => call.authorization.group(Operation::Describe, key).err(),
    };
    if let Some(denied) = denied {
        let message = denied.to_string();
        return Err((denied.into(), message));
    }
    let share_key = match key_type {
        SHARE => Some(ShareKey::parse(key).ok_or_else(no_share_key)?.to_string()),
        _ => None,
    };
    let key = share_key.as_deref().unwrap_or(key);
    let image = broker.core.image();
    let not_yet =
        || (ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorNotAvailable.message().to_owned());
    let broker = coordinator_of(&image, topic, key).ok_or_else(not_yet)?;
    let endpoint = call.endpoint_of(broker).ok_or_else(not_yet)?;
    Ok((broker.id, Str::from(endpoint.host.as_str()), i32::from(endpoint.port)))
}
