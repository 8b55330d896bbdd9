//! Decides where a group member's read ends, and warns if an open transaction makes it end early.

use std::collections::BTreeMap;

use klamm_cli_base::transactions::hidden::{self, HighWatermarks};
use klamm_client::admin::LATEST;
use klamm_types::TopicPartition;

use super::Member;
use crate::consume::CommitWhen;
use crate::member::offsets;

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
            return Ok(!self.runtime.block_on(self.membership.expects_partitions())?);
        }
        let isolation = self.config.consumer.isolation;
        let ends = match self.others_end.take() {
            Some(ends) => ends,
            None => {
                self.runtime.block_on(offsets::ends_of_all(&self.cluster, &self.subscription, isolation))?
            }
        };
        let is_done = self.runtime.block_on(offsets::has_reached(&self.group, &ends, isolation))?;
        self.others_end = Some(ends);
        Ok(is_done && !self.runtime.block_on(self.membership.expects_partitions())?)
    }

    pub(super) fn warn_of_hidden_at_idle(&mut self) {
        let partitions = self.positions.partitions();
        let isolation = self.config.consumer.isolation;
        for (partition, offset) in self.runtime.block_on(hidden::now(&self.cluster, &partitions, isolation)) {
            self.notices.hidden(&partition, offset, self.output);
        }
    }

    /// The offsets at which the read ends. Warns if an open transaction hides later records.
    pub(super) fn ends_of(
        &mut self,
        partitions: &[TopicPartition],
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let isolation = self.config.consumer.isolation;
        let written = self.runtime.block_on(HighWatermarks::of(&self.cluster, partitions, isolation));
        let ends = self.runtime.block_on(offsets::at(&self.cluster, partitions, LATEST, isolation))?;
        for (partition, offset) in written.hidden(&ends) {
            self.notices.hidden(&partition, offset, self.output);
        }
        Ok(ends)
    }
}
