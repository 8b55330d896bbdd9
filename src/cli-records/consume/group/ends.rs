//! Decides where a group member's read ends, and warns if an open transaction makes it end early.

use std::collections::BTreeMap;

use klamm_cli_base::queries::{EARLIEST, LATEST};
use klamm_cli_base::transactions::hidden::{self, HighWatermarks};
use klamm_types::TopicPartition;

use super::Member;
use crate::consume::CommitWhen;
use crate::member::partitions_of;

impl Member<'_> {
    /// With `-e`, whether all assigned partitions are read to their ends or, if there are none, whether the other
    /// members have finished. Without `-e`, whether all assigned partitions have failed.
    pub(super) fn is_at_end(&mut self) -> anyhow::Result<bool> {
        if !self.ends {
            return Ok(self.initializing.is_empty()
                && !self.positions.is_empty()
                && self.positions.have_ended());
        }
        if !self.has_assignment {
            return Ok(false);
        }
        if !self.positions.is_empty() {
            return Ok(self.positions.have_ended());
        }
        if self.commit == CommitWhen::Never {
            return Ok(true);
        }
        let ends = match self.others_end.take() {
            Some(ends) => ends,
            None => self.ends_of_all()?,
        };
        let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
        let committed = self.runtime.block_on(self.group.committed(Some(&partitions), false))?;
        let starts = self.offsets(&partitions, EARLIEST)?;
        let is_done = ends.iter().all(|(partition, end)| {
            let start = starts.get(partition).copied().unwrap_or(0);
            let done =
                committed.get(partition).and_then(|found| found.as_ref().ok()).map(|found| found.offset);
            done.unwrap_or(start).max(start) >= *end
        });
        self.others_end = Some(ends);
        Ok(is_done)
    }

    /// The current end offsets of all subscribed partitions.
    fn ends_of_all(&self) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let partitions = self.runtime.block_on(partitions_of(&self.cluster, &self.subscription))?;
        self.offsets(&partitions, LATEST)
    }

    pub(super) fn warn_of_hidden_at_idle(&mut self) {
        let (partitions, isolation) = (self.positions.partitions(), self.config.consumer.isolation);
        for (partition, offset) in self.runtime.block_on(hidden::now(&self.cluster, &partitions, isolation)) {
            self.output.warn(hidden::warning(&partition, offset, &self.target));
        }
    }

    /// The offsets at which the read ends. Warns if an open transaction hides later records.
    pub(super) fn ends_of(
        &mut self,
        partitions: &[TopicPartition],
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let isolation = self.config.consumer.isolation;
        let written = self.runtime.block_on(HighWatermarks::of(&self.cluster, partitions, isolation));
        let ends = self.offsets(partitions, LATEST)?;
        for (partition, offset) in written.hidden(&ends) {
            self.output.warn(hidden::warning(&partition, offset, &self.target));
        }
        Ok(ends)
    }
}
