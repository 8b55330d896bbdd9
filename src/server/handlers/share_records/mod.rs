//! ShareFetch (78) and ShareAcknowledge (79): share consumers acquire and acknowledge records.
//!
//! Both belong to a share session, and both carry acknowledgements. These are applied in arrival order, and the
//! response is sent once the share coordinator has persisted them.

mod acknowledge;
mod fetch;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use acknowledge::acknowledge;
pub use fetch::fetch;
use klamm_coordinator::share::{AcknowledgeError, Acknowledgement};
use klamm_metadata::authorization::AuthorizedGroup;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation;

use super::leader_hints::{LeaderHint, LeaderHints};
use crate::request::call::Call;
use crate::share::{
    CLOSING_EPOCH, DISABLED_MESSAGE, PartitionId, Receipt, SessionRequest, SharePartitionManager, ShareSlot,
    is_enabled,
};

/// The length of a UUID as text.
const MEMBER_ID_MAX: usize = 36;

/// A request's acknowledgements for one partition.
type PartitionAcknowledgements = (PartitionId, Result<Vec<Acknowledgement>, AcknowledgeError>);

/// The results of the acknowledgements, by partition.
type Outcomes = BTreeMap<PartitionId, Result<(), ApiError>>;

/// Validates the group id and member id, and authorizes the group.
fn identify<'a>(
    shares: &SharePartitionManager,
    call: &Call,
    group: Option<&'a str>,
    member: Option<&'a str>,
) -> Result<(AuthorizedGroup<'a>, &'a str), ApiError> {
    if !is_enabled(&shares.core) {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, DISABLED_MESSAGE));
    }
    let group =
        group.filter(|group| !group.is_empty()).ok_or_else(|| invalid("the request has no group id"))?;
    let group = call.authorization.group(Operation::Read, group)?;
    let member = member.filter(|member| (1..=MEMBER_ID_MAX).contains(&member.len()));
    Ok((group, member.ok_or_else(|| invalid("the member id must have 1 to 36 characters"))?))
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The group's share partition, if the client is authorized to read the topic.
fn find(
    shares: &Arc<SharePartitionManager>,
    call: &Call,
    turn: &SessionRequest,
    (topic_id, index): PartitionId,
) -> Result<Arc<ShareSlot>, ApiError> {
    let image = shares.core.image();
    let topic = image.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    // No message: an unauthorized client must not learn the topic's name.
    let topic = call.authorization.topic(Operation::Read, topic.name.as_str()).map_err(ErrorCode::from)?;
    let partition = shares.core.partition(topic, index)?;
    if partition.topic_id() != topic_id {
        return Err(ErrorCode::NotLeaderOrFollower.into());
    }
    Ok(shares.slot(turn, &partition)?)
}

/// Applies a request's acknowledgements immediately, and closes the session at the final epoch. The future resolves
/// when they are persisted.
fn settle(
    shares: &Arc<SharePartitionManager>,
    call: &Call,
    turn: &SessionRequest,
    epoch: i32,
    acknowledgements: Vec<PartitionAcknowledgements>,
) -> impl Future<Output = Outcomes> + Send + use<> {
    let take = |(id, acknowledgements): PartitionAcknowledgements| -> Result<Receipt, ApiError> {
        let acknowledgements =
            acknowledgements.map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        let slot = find(shares, call, turn, id)?;
        if acknowledgements.is_empty() {
            Ok(Receipt::default())
        } else {
            slot.acknowledge(turn, &acknowledgements)
        }
    };
    let receipts: Vec<_> = acknowledgements
        .into_iter()
        .map(|acknowledgements| (acknowledgements.0, take(acknowledgements)))
        .collect();
    let closing = (epoch == CLOSING_EPOCH).then(|| shares.close(turn));
    async move {
        let mut outcomes = Outcomes::new();
        for (id, receipt) in receipts {
            let outcome = async { receipt?.outcome().await }.await;
            // A partition may appear twice in a request.
            if outcomes.get(&id).is_none_or(Result::is_ok) {
                outcomes.insert(id, outcome);
            }
        }
        if let Some(closing) = closing {
            closing.await;
        }
        outcomes
    }
}

/// The ErrorCode and ErrorMessage fields of a response.
fn code_and_message(failure: Option<ApiError>) -> (i16, Option<Str>) {
    failure.map_or((0, None), |error| (error.code.code(), Some(error.description().into())))
}

/// The current leader, if one of `codes` is NOT_LEADER_OR_FOLLOWER. Otherwise zeros, as in Kafka.
fn hint(
    shares: &SharePartitionManager,
    hints: &mut LeaderHints,
    id: PartitionId,
    codes: &[i16],
) -> LeaderHint {
    match codes.iter().find(|code| **code == ErrorCode::NotLeaderOrFollower.code()) {
        Some(code) => hints.look_up_by_id(&shares.core, id, *code),
        None => LeaderHint { leader: 0, epoch: 0 },
    }
}
