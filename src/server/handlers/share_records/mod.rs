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
use klamm_metadata::rights::AllowedGroup;
use klamm_protocol::{ErrorCode, Str};
use klamm_security::rights::Operation;

use super::leader_hints::{LeaderHint, LeaderHints};
use crate::core::error_map::Failure;
use crate::request::call::Call;
use crate::share::{
    CLOSING_EPOCH, PartitionId, Receipt, SWITCHED_OFF, ShareSlot, Shares, Turn, is_switched_on,
};

/// The length of a UUID as text.
const MEMBER_ID_MAX: usize = 36;

/// A request's acknowledgements for one partition.
type Said = (PartitionId, Result<Vec<Acknowledgement>, AcknowledgeError>);

/// The results of the acknowledgements, by partition.
type Outcomes = BTreeMap<PartitionId, Result<(), Failure>>;

/// Validates the group id and member id, and authorizes the group.
fn identify<'a>(
    shares: &Shares,
    call: &Call,
    group: Option<&'a str>,
    member: Option<&'a str>,
) -> Result<(AllowedGroup<'a>, &'a str), Failure> {
    if !is_switched_on(&shares.core) {
        return Err(Failure::new(ErrorCode::UnsupportedVersion, SWITCHED_OFF));
    }
    let group =
        group.filter(|group| !group.is_empty()).ok_or_else(|| invalid("the request has no group id"))?;
    let group = call.rights.group(Operation::Read, group)?;
    let member = member.filter(|member| (1..=MEMBER_ID_MAX).contains(&member.len()));
    Ok((group, member.ok_or_else(|| invalid("the member id must have 1 to 36 characters"))?))
}

fn invalid(message: &str) -> Failure {
    Failure::new(ErrorCode::InvalidRequest, message)
}

/// The group's share partition, if the client is authorized to read the topic.
fn find(
    shares: &Arc<Shares>,
    call: &Call,
    turn: &Turn,
    (topic_id, index): PartitionId,
) -> Result<Arc<ShareSlot>, Failure> {
    let image = shares.core.image();
    let topic = image.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    // No message: an unauthorized client must not learn the topic's name.
    let topic = call.rights.topic(Operation::Read, topic.name.as_str()).map_err(ErrorCode::from)?;
    let partition = shares.core.partition(topic, index)?;
    if partition.topic_id() != topic_id {
        return Err(ErrorCode::NotLeaderOrFollower.into());
    }
    Ok(shares.slot(turn, &partition)?)
}

/// Applies a request's acknowledgements immediately, and closes the session at the final epoch. The future resolves
/// when they are persisted.
fn settle(
    shares: &Arc<Shares>,
    call: &Call,
    (turn, epoch): (&Turn, i32),
    said: Vec<Said>,
) -> impl Future<Output = Outcomes> + Send + use<> {
    let take = |(id, said): Said| -> Result<Receipt, Failure> {
        let said = said.map_err(|error| Failure::new(error.code(), error.to_string()))?;
        let slot = find(shares, call, turn, id)?;
        if said.is_empty() { Ok(Receipt::default()) } else { slot.acknowledge(turn, &said) }
    };
    let receipts: Vec<_> = said.into_iter().map(|said| (said.0, take(said))).collect();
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
fn code_and_message(failure: Option<Failure>) -> (i16, Option<Str>) {
    failure.map_or((0, None), |Failure { code, message, .. }| {
        (code.code(), Some(message.map_or_else(|| code.message().into(), Str::from)))
    })
}

/// The current leader, if one of `codes` is NOT_LEADER_OR_FOLLOWER. Otherwise zeros, as in Kafka.
fn hint(shares: &Shares, hints: &mut LeaderHints, id: PartitionId, codes: &[i16]) -> LeaderHint {
    match codes.iter().find(|code| **code == ErrorCode::NotLeaderOrFollower.code()) {
        Some(code) => hints.look_up_by_id(&shares.core, id, *code),
        None => LeaderHint { leader: 0, epoch: 0 },
    }
}
