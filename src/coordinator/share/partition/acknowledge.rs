//! Acknowledgements of acquired records. Those of one request for one partition apply atomically.

use klamm_protocol::ErrorCode;
use thiserror::Error;

use super::window::{Cause, State};
use super::{ShareContext, SharePartition};
use crate::share::DeliveryState;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// The log has no record at this offset.
    Gap,
    Accept,
    Release,
    Reject,
    /// Extends the acquisition lock.
    Renew,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    pub first: i64,
    pub last: i64,
    pub verdict: AcknowledgeType,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum AcknowledgeError {
    #[error("the acknowledgement batch at offset {0} is out of order, or ends before it begins")]
    OutOfOrder(i64),
    #[error("the acknowledgement batch at offset {0} must have one type, or one per offset")]
    CountOfTypes(i64),
    #[error("acknowledge type {0} is not valid in this request")]
    Type(i8),
    #[error("offset {0} has not been acquired")]
    BeyondEnd(i64),
    #[error(
        "offset {0} is not acquired by this member: its lock has expired, or the record is already acknowledged"
    )]
    NotHeld(i64),
    #[error("the group does not allow renewals: see share.renew.acknowledge.enable")]
    NoRenewal,
}

impl AcknowledgeError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::OutOfOrder(_) | Self::CountOfTypes(_) | Self::Type(_) | Self::BeyondEnd(_) => {
                ErrorCode::InvalidRequest
            }
            Self::NotHeld(_) | Self::NoRenewal => ErrorCode::InvalidRecordState,
        }
    }
}

impl Acknowledgement {
    /// Parses a partition's acknowledgement batches: first offset, last offset and types. Renew is valid only with
    /// `may_renew`.
    pub fn parse<'a>(
        batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
        may_renew: bool,
    ) -> Result<Vec<Self>, AcknowledgeError> {
        let mut parsed: Vec<Self> = Vec::new();
        for (first, last, types) in batches {
            if first > last || first <= parsed.last().map_or(-1, |before| before.last) {
                return Err(AcknowledgeError::OutOfOrder(first));
            }
            if types.len() != 1 && types.len() as i64 - 1 != last - first {
                return Err(AcknowledgeError::CountOfTypes(first));
            }
            let mut before = first - 1;
            for same in types.chunk_by(i8::eq) {
                let verdict = match same[0] {
                    0 => AcknowledgeType::Gap,
                    1 => AcknowledgeType::Accept,
                    2 => AcknowledgeType::Release,
                    3 => AcknowledgeType::Reject,
                    4 if may_renew => AcknowledgeType::Renew,
                    other => return Err(AcknowledgeError::Type(other)),
                };
                let last = if types.len() == 1 { last } else { before + same.len() as i64 };
                if parsed.len() >= RANGES_MAX {
                    return Err(AcknowledgeError::BeyondEnd(last));
                }
                parsed.push(Self { first: before + 1, last, verdict });
                before = last;
            }
        }
        Ok(parsed)
    }
}

/// More ranges than any member can acquire. It bounds memory: one byte of a request becomes 24.
const RANGES_MAX: usize = 1 << 16;

impl SharePartition {
    /// Applies acknowledgements in offset order. Offsets below the start offset are ignored, as in Kafka. Fails without
    /// any change unless the member has acquired all of the records.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        context: ShareContext<'_>,
    ) -> Result<(), AcknowledgeError> {
        self.checked(|partition| {
            let start = partition.start_offset();
            for ack in acknowledgements.iter().filter(|ack| ack.last >= start) {
                partition.check(member, Acknowledgement { first: ack.first.max(start), ..*ack }, context)?;
            }
            for ack in acknowledgements {
                for mut run in partition.window.take(ack.first, ack.last) {
                    match ack.verdict {
                        AcknowledgeType::Gap => partition.finish(&run, DeliveryState::Archived),
                        AcknowledgeType::Accept => partition.finish(&run, DeliveryState::Acknowledged),
                        AcknowledgeType::Release => partition.release(run, context),
                        AcknowledgeType::Reject => {
                            partition.archive_or_dead_letter(run, Cause::Rejected, context);
                        }
                        AcknowledgeType::Renew => {
                            if let State::Acquired(lock) = &mut run.state {
                                lock.until_ms = context.lock_end_ms();
                            }
                            partition.window.put(run);
                        }
                    }
                }
            }
            Ok(())
        })
    }

    fn check(
        &self,
        member: &str,
        ack: Acknowledgement,
        context: ShareContext<'_>,
    ) -> Result<(), AcknowledgeError> {
        if ack.verdict == AcknowledgeType::Renew && !context.settings.allows_renewal {
            return Err(AcknowledgeError::NoRenewal);
        }
        if ack.last >= self.end {
            let has_any = self.window.count() > 0;
            return Err(if has_any {
                AcknowledgeError::BeyondEnd(ack.last)
            } else {
                AcknowledgeError::NotHeld(ack.first)
            });
        }
        // Offsets without records are archived before they are acquired; a member may still acknowledge them as gaps.
        let needs_all = ack.verdict != AcknowledgeType::Gap;
        let mut next = ack.first;
        for run in self.window.within(ack.first, ack.last) {
            if !run.is_held_by(member) || (needs_all && run.first > next) {
                return Err(AcknowledgeError::NotHeld(next));
            }
            next = run.last + 1;
        }
        if needs_all && next <= ack.last { Err(AcknowledgeError::NotHeld(next)) } else { Ok(()) }
    }
}
