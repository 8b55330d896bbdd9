//! Finds where a follower's log diverges from its leader's, and so where to truncate it (KIP-101, KIP-279, KIP-595).
//!
//! Each fetch carries the leader epoch of the follower's last record. If that epoch ends earlier in the leader's log,
//! the leader returns no records, but the diverging epoch: the largest epoch at or below it, and its end offset. The
//! follower truncates to the last point where both logs can agree, and fetches again. Each round removes at least one
//! epoch, so this terminates. A log is never truncated to the high watermark.

use klamm_storage::EpochEnd;
use klamm_types::{LeaderEpoch, Offset};

/// How a fetcher's log relates to the local log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// Up to its fetch offset, it is a prefix of the local log.
    Prefix,
    /// It has diverged. Carries the largest local epoch at or below its last one, and that epoch's end offset.
    Diverged(EpochEnd),
    /// The offset or the epoch is outside the known range.
    OutOfRange,
}

/// Compares a log that ends at `fetch_offset`, in `last_fetched_epoch`, with the local log, where that epoch ends at
/// `known`.
pub fn relation(
    (fetch_offset, last_fetched_epoch): (Offset, LeaderEpoch),
    known: EpochEnd,
    log_start_offset: Offset,
) -> Relation {
    if known == EpochEnd::UNKNOWN || fetch_offset < log_start_offset {
        return Relation::OutOfRange;
    }
    if known.epoch < last_fetched_epoch || known.end_offset < fetch_offset {
        return Relation::Diverged(known);
    }
    Relation::Prefix
}

/// The offset that a follower truncates to. `leaders` is the diverging epoch from the leader, and `own` is the end of
/// that epoch in the follower's log.
pub fn truncation_point(leaders: EpochEnd, own: EpochEnd, log_end_offset: Offset) -> Offset {
    let point = if own == EpochEnd::UNKNOWN {
        leaders.end_offset
    } else if own.epoch != leaders.epoch {
        // The follower has no records of that epoch, so everything after its previous epoch differs from the leader.
        own.end_offset
    } else {
        own.end_offset.min(leaders.end_offset)
    };
    point.min(log_end_offset)
}

/// What a follower does after OFFSET_OUT_OF_RANGE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resume {
    /// Truncate to the leader's log end offset.
    TruncateTo(Offset),
    /// The leader no longer has any of its records: restart at the leader's log start offset.
    StartAt(Offset),
    /// Continue at the current offset.
    Continue,
}

/// A replica that is ahead of its leader retains the records that both have (KAFKA-2143).
pub fn resume(leader_start: Offset, leader_end: Offset, log_end_offset: Offset) -> Resume {
    if leader_end < log_end_offset {
        Resume::TruncateTo(leader_end)
    } else if leader_start > log_end_offset {
        Resume::StartAt(leader_start)
    } else {
        Resume::Continue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(epoch: i32, end_offset: i64) -> EpochEnd {
        EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end_offset) }
    }

    #[test]
    fn a_log_is_a_prefix_while_its_last_epoch_reaches_as_far_as_ours() {
        let position = |offset, epoch| (Offset(offset), LeaderEpoch(epoch));
        assert_eq!(relation(position(7, 3), end(3, 9), Offset(0)), Relation::Prefix);
        assert_eq!(relation(position(9, 3), end(3, 9), Offset(0)), Relation::Prefix);
        assert_eq!(relation(position(10, 3), end(3, 9), Offset(0)), Relation::Diverged(end(3, 9)));
        assert_eq!(relation(position(7, 4), end(3, 9), Offset(0)), Relation::Diverged(end(3, 9)));
        assert_eq!(relation(position(7, 3), EpochEnd::UNKNOWN, Offset(0)), Relation::OutOfRange);
        assert_eq!(relation(position(7, 3), end(3, 9), Offset(8)), Relation::OutOfRange);
    }

    #[test]
    fn kip_279_a_follower_goes_back_one_epoch_a_round() {
        // The same epoch: the shorter of the two.
        assert_eq!(truncation_point(end(3, 9), end(3, 12), Offset(12)), Offset(9));
        assert_eq!(truncation_point(end(3, 12), end(3, 9), Offset(20)), Offset(9));
        // The follower has no epoch 3: it truncates to the end of its epoch 2, and fetches with that epoch next.
        assert_eq!(truncation_point(end(3, 12), end(2, 7), Offset(20)), Offset(7));
        assert_eq!(truncation_point(end(3, 12), EpochEnd::UNKNOWN, Offset(8)), Offset(8));
    }

    #[test]
    fn kafka_2143_a_replica_ahead_of_its_leader_is_truncated_to_the_leaders_end_offset() {
        assert_eq!(resume(Offset(0), Offset(90), Offset(100)), Resume::TruncateTo(Offset(90)));
        assert_eq!(resume(Offset(50), Offset(90), Offset(40)), Resume::StartAt(Offset(50)));
        assert_eq!(resume(Offset(50), Offset(90), Offset(50)), Resume::Continue);
    }
}
