//! Commits a member's offsets: of records that are delivered, or with `--commit before`, ahead of printing them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Bootstrap, Committed, MembershipEvent};
use klamm_protocol::ErrorCode;
use klamm_types::{Collect as _, TopicPartition};

use super::Member;
use crate::consume::CommitWhen;

/// The minimum timeout of the final commit.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before retrying a commit that was rejected during a rebalance.
const COMMIT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a rebalance waits for the reader of stdout.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);

impl Member<'_> {
    /// Flushes stdout, and notes which records are delivered.
    pub(super) fn deliver(&mut self) -> io::Result<()> {
        let flushed = self.output.deliver();
        self.positions.delivered(self.output.delivered_bytes());
        flushed
    }

    /// Commits the partitions that go to another member. That one prints again what is not delivered in time.
    pub(super) fn hand_over(&mut self, partitions: &[TopicPartition]) -> io::Result<()> {
        let is_revoked = |partition: &TopicPartition| partitions.contains(partition);
        if !self.positions.has_uncommitted(is_revoked) {
            return Ok(());
        }
        self.deliver()?;
        let timeout = HANDOVER_TIMEOUT.min(self.config.group.poll_interval_max / 2);
        self.runtime.block_on(async {
            tokio::select! {
                waited = self.output.await_delivery(&*self.clock) => waited,
                () = self.clock.wait(timeout) => Ok(()),
            }
        })?;
        self.deliver()?;
        self.commit_delivered(is_revoked);
        if self.output.delivered_bytes() < self.output.accepted_bytes()
            && self.positions.has_uncommitted(is_revoked)
            && !self.interrupt.is_set()
        {
            self.output.warn(format_args!(
                "group {} is rebalancing, and will read again the records that the reader of standard output has not taken yet",
                self.group.id()
            ));
        }
        Ok(())
    }

    /// Stays in the group until the reader of stdout has taken everything: it may exit without doing so.
    pub(super) fn await_last_delivery(&mut self) -> anyhow::Result<()> {
        self.deliver()?;
        while self.positions.has_uncommitted(|_| true) {
            self.membership.start_waiting();
            let Self { runtime, membership, output, clock, .. } = self;
            let event = runtime.block_on(async {
                tokio::select! {
                    biased;
                    waited = output.await_delivery(&**clock) => waited.map(|()| None),
                    event = membership.next() => Ok(Some(event)),
                }
            })?;
            match event {
                None => break,
                Some(MembershipEvent::Assigned(_)) => {}
                Some(event) => self.handle_rebalance(event)?,
            }
        }
        Ok(self.deliver()?)
    }

    pub(super) fn commit_last(&mut self, timeout: Duration) {
        let due = self.positions.to_commit(|_| true);
        for (partition, why) in self.send_commit(&due, timeout) {
            self.output.error(not_committed(&partition, &due, &why));
        }
    }

    /// Commits an offset before its records are written. Returns false if the commit fails.
    pub(super) fn commit_ahead(
        &mut self,
        partition: &TopicPartition,
        (offset, leader_epoch): (i64, i32),
    ) -> bool {
        let committed = Committed { offset, leader_epoch, ..Default::default() };
        let due = BTreeMap::from([(partition.clone(), committed)]);
        let rejected = self.send_commit(&due, self.config.client.api_timeout);
        if rejected.is_empty() {
            return true;
        }
        self.wait_for_rebalance();
        false
    }

    /// Nothing can be committed during a rebalance, so back off briefly.
    fn wait_for_rebalance(&mut self) {
        let clock = Arc::clone(&self.clock);
        self.runtime.block_on(clock.wait(COMMIT_BACKOFF));
    }

    /// Commits the offsets that were last found delivered in the selected partitions, and reports failures.
    pub(super) fn commit_delivered(&mut self, selected: impl Fn(&TopicPartition) -> bool) {
        self.commit_from = self.clock.elapsed() + self.config.group.commit_interval;
        let due = self.positions.to_commit(selected);
        if due.is_empty() {
            return;
        }
        for (partition, why) in self.send_commit(&due, self.config.client.api_timeout) {
            // While the broker is down the same commit fails every few seconds; report it once.
            let offset = due.get(&partition).map_or(0, |committed| committed.offset);
            if self.uncommitted.insert(partition.clone(), offset) != Some(offset) {
                self.output.warn(not_committed(&partition, &due, &why));
            }
        }
    }

    /// Commits `due`, retrying during a rebalance. Returns the partitions that failed, with the reason.
    fn send_commit(
        &mut self,
        due: &BTreeMap<TopicPartition, Committed>,
        timeout: Duration,
    ) -> Vec<(TopicPartition, String)> {
        let deadline = self.clock.elapsed() + timeout;
        let mut left = due.clone();
        loop {
            let identity = self.membership.identity();
            let topic_ids =
                left.keys().map(|it| (it.topic.clone(), self.positions.topic_id(it))).collect_map();
            if !identity.is_member() {
                let why = || "this member is no longer in the group".to_owned();
                return left.into_keys().map(|partition| (partition, why())).collect();
            }
            let outcome = {
                let Self { runtime, group, clock, .. } = self;
                runtime.block_on(async {
                    tokio::select! {
                        outcome = group.commit(&identity, &left, &topic_ids) => outcome.map_err(|error| error.to_string()),
                        () = clock.wait_until(deadline) => Err("the request to the group coordinator timed out".to_owned()),
                    }
                })
            };
            let outcomes = match outcome {
                Ok(outcomes) => outcomes,
                Err(why) => return left.into_keys().map(|partition| (partition, why.clone())).collect(),
            };
            for (partition, code) in &outcomes {
                if *code == ErrorCode::None
                    && let Some(committed) = left.remove(partition)
                {
                    self.positions.committed(partition, committed.offset);
                }
            }
            let is_unknown = |code: &ErrorCode| {
                matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
            };
            left.retain(|partition, _| {
                !(outcomes.get(partition).is_some_and(is_unknown) && self.is_topic_gone(partition))
            });
            let between = |code: &ErrorCode| {
                matches!(code, ErrorCode::RebalanceInProgress | ErrorCode::StaleMemberEpoch)
            };
            let is_between = left.keys().any(|partition| outcomes.get(partition).is_some_and(between));
            // A rebalancing classic group accepts commits only after this member has rejoined. With `--commit before`,
            // return so that the caller can handle the rebalance.
            let may_wait =
                (is_between && self.commit != CommitWhen::Before) || self.membership.identity() != identity;
            if left.is_empty() || !may_wait || self.clock.elapsed() >= deadline {
                let why = |partition: &TopicPartition| match outcomes.get(partition) {
                    Some(code) => format!("{} ({})", code.message(), code.name()),
                    None => "the partition is missing from the coordinator's response".to_owned(),
                };
                return left.keys().map(|partition| (partition.clone(), why(partition))).collect();
            }
            self.wait_for_rebalance();
        }
    }

    /// A member that has done its work outlasts an outage, unless the user is waiting for it to stop.
    pub(super) fn last_commit_timeout(&self, has_failed: bool) -> Duration {
        let options = self.cluster.options();
        let least = match self.cluster.bootstrap() {
            // If the process that holds the directory is unresponsive, that is a separate error; this only waits for a
            // busy one.
            Bootstrap::Dial(_) => options.api_timeout,
            Bootstrap::Addresses(_) if has_failed || self.interrupt.is_set() => LAST_COMMIT_TIMEOUT,
            Bootstrap::Addresses(_) => options.read_timeout().max(LAST_COMMIT_TIMEOUT),
        };
        least.max(options.bootstrap_timeout)
    }
}

fn not_committed(partition: &TopicPartition, due: &BTreeMap<TopicPartition, Committed>, why: &str) -> String {
    let offset = due.get(partition).map_or(0, |committed| committed.offset);
    format!(
        "{partition}: failed to commit offset {offset}, so the group will read the printed records again: {why}"
    )
}
