//! Reads from a partition. A read that must wait for the disk holds neither the partition's lock nor a runtime worker
//! thread.

use klamm_storage::{Log, ReadError, ReadStart};
use klamm_types::{LeaderEpoch, Offset};
use klamm_workers::wait_for_disk;

use super::role::{FetchOffsets, Locked, Role};
use super::{Isolation, Partition, PartitionError, ReadOutcome, ReadSpec};
use crate::divergence::{Relation, relation};

impl Partition {
    /// Like [`Partition::read`], but fails where a copy would give a transaction another outcome.
    pub fn read_for_copier(&self, spec: &ReadSpec) -> Result<ReadOutcome, PartitionError> {
        let outcome = self.read(spec)?;
        if !outcome.is_empty() {
            self.lock().log.check_no_lost_marker(spec.from)?;
        }
        Ok(outcome)
    }

    /// Reads the records that a consumer may see. Followers serve this too, unless `spec.leader_only`.
    pub fn read(&self, spec: &ReadSpec) -> Result<ReadOutcome, PartitionError> {
        match self.read_locked(&ReadSpec { skips_if_busy: true, ..*spec }) {
            Err(PartitionError::Busy) if !spec.skips_if_busy => {
                self.read_at_end(spec).map_or_else(|| self.read_locked(spec), Ok)
            }
            read => read,
        }
    }

    /// A consumer that has all records needs only the offsets, and so does not wait for a busy partition. `None` for any other.
    fn read_at_end(&self, spec: &ReadSpec) -> Option<ReadOutcome> {
        self.check_leader_epoch(spec.current_leader_epoch).ok()?;
        let FetchOffsets { is_leader, start, last_stable, high_watermark, .. } = *self.fetch_offsets.lock();
        let end = match spec.isolation {
            Isolation::Uncommitted => high_watermark,
            Isolation::Committed => last_stable,
        };
        (spec.from == end && (is_leader || !spec.leader_only))
            .then(|| without_records(spec, start, last_stable, high_watermark))
    }

    fn read_locked(&self, spec: &ReadSpec) -> Result<ReadOutcome, PartitionError> {
        let end = |log: &Log| spec.isolation.limit_in(log);
        let (locked, start) = self.lock_to_read(spec, end)?;
        if spec.leader_only && !matches!(locked.role, Role::Leader(_)) {
            return Err(PartitionError::NotLeader);
        }
        read_log(&locked.log, spec, start, end(&locked.log))
    }

    fn lock_for(&self, spec: &ReadSpec) -> Result<Locked<'_>, PartitionError> {
        if !spec.skips_if_busy {
            return self.lock_in_epoch(spec.current_leader_epoch);
        }
        self.check_online()?;
        let locked = self.lock_unless_busy().ok_or(PartitionError::Busy)?;
        self.check_leader_epoch(spec.current_leader_epoch)?;
        Ok(locked)
    }

    /// Locks the partition once the start of the read is in the page cache. `end` returns the reader's upper limit.
    pub(crate) fn lock_to_read(
        &self,
        spec: &ReadSpec,
        end: impl Fn(&Log) -> Offset,
    ) -> Result<(Locked<'_>, ReadStart), PartitionError> {
        let locked = self.lock_for(spec)?;
        match locked.log.seek(spec.from, end(&locked.log))? {
            Ok(start) => Ok((locked, start)),
            Err(cold) => {
                drop(locked);
                wait_for_disk(|| cold.warm());
                Ok((self.lock_for(spec)?, spec.from.into()))
            }
        }
    }
}

fn without_records(
    spec: &ReadSpec,
    log_start_offset: Offset,
    last_stable_offset: Offset,
    high_watermark: Offset,
) -> ReadOutcome {
    ReadOutcome {
        region: None,
        left_out: 0,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        diverging: None,
        aborted: (spec.isolation == Isolation::Committed).then(Vec::new),
        preferred_replica: None,
        is_remote: false,
        is_behind: false,
        is_gap: false,
    }
}

/// Reads up to `end`, and takes a consistent snapshot of the log's offsets.
pub(crate) fn read_log(
    log: &Log,
    spec: &ReadSpec,
    start: ReadStart,
    end: Offset,
) -> Result<ReadOutcome, PartitionError> {
    let mut outcome =
        without_records(spec, log.log_start_offset(), log.last_stable_offset(), log.high_watermark());
    outcome.is_behind = spec.from < end;
    if spec.last_fetched_epoch >= 0 {
        outcome.diverging = diverging(log, spec)?;
        if outcome.diverging.is_some() {
            return Ok(outcome);
        }
    }
    let slice = match log.read(start, end, spec.max_bytes, spec.at_least_one) {
        Err(ReadError::NotLocal { .. }) => return Ok(ReadOutcome { is_remote: spec.from < end, ..outcome }),
        slice => slice?,
    };
    if slice.region.is_empty() {
        return Ok(ReadOutcome { is_gap: slice.is_gap, ..outcome });
    }
    if let Some(aborted) = &mut outcome.aborted {
        let found = log.aborted_transactions(spec.from, slice.upper_bound)?;
        // A marker before the first batch was lost. The consumer would wait for it, and skip its producer's later records.
        let first = slice.first_batch_offset.unwrap_or(spec.from);
        let found = found.iter().filter(|aborted| aborted.last_offset >= first);
        aborted.extend(found.map(|aborted| (aborted.producer_id, aborted.first_offset)));
    }
    outcome.region = Some(slice.region);
    outcome.left_out = slice.left_out;
    Ok(outcome)
}

/// The diverging epoch, if the client's log is not a prefix of this one (KIP-595).
fn diverging(log: &Log, spec: &ReadSpec) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
    let requested = LeaderEpoch(spec.last_fetched_epoch);
    let known = log.epoch_end_offset(requested);
    match relation((spec.from, requested), known, log.log_start_offset()) {
        Relation::Prefix => Ok(None),
        Relation::Diverged(at) => Ok(Some((at.epoch, at.end_offset))),
        Relation::OutOfRange => Err(PartitionError::OffsetOutOfRange {
            requested: spec.from,
            start: log.log_start_offset(),
            end: log.high_watermark(),
        }),
    }
}
