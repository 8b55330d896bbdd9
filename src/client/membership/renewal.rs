//! Keeps committed offsets from expiring while they are in use.
//!
//! Once no member subscribes to a topic, a coordinator may count `offsets.retention.minutes` from each offset's last
//! commit. A member therefore commits the group's stable offsets of its partitions again: after an assignment, every hour,
//! and before it leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_types::{Boxed, Collect as _, TopicName, TopicPartition, Uuid};
use tokio::sync::MutexGuard;

use super::group::LastCommit;
use super::{Committed, ConsumerGroupMetadata, Group, MembershipEvent};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;

const INTERVAL_MS: u64 = 3_600_000;
/// The least time from a failed renewal to the next, and from a successful one to that before leaving.
const PAUSE_MS: u64 = 5_000;
/// How long the last renewal may delay leaving.
const LAST_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// The last commit or renewal through this handle or its clones.
    pub fn last_commit(&self, partition: &TopicPartition) -> Option<LastCommit> {
        self.commits.last.lock().get(partition).cloned()
    }

    pub(crate) fn remember(
        &self,
        partition: &TopicPartition,
        committed: &Committed,
        topic_ids: &BTreeMap<TopicName, Uuid>,
    ) {
        let last = LastCommit {
            committed: committed.clone(),
            topic_id: topic_ids.get(&partition.topic).copied().unwrap_or_default(),
            time_ms: self.cluster().clock().now_ms(),
        };
        self.commits.last.lock().insert(partition.clone(), last);
    }

    /// The guard must be held until the commit of `offsets` has its response.
    pub(crate) async fn begin_commit(
        &self,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> MutexGuard<'_, BTreeSet<TopicPartition>> {
        let mut changed = self.commits.changed.lock().await;
        changed.extend(offsets.keys().cloned());
        changed
    }

    /// Commits the stable offsets of `partitions` again, except those that this handle or a clone commits meanwhile. Only
    /// one renewal may run at a time.
    pub async fn renew(
        &self,
        identity: &ConsumerGroupMetadata,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        if !self.fetches_stable_offsets().await? {
            return Ok(());
        }
        // The ids are read before the offsets, so that a recreated topic rejects those of its predecessor.
        let topics: BTreeSet<&TopicName> = partitions.iter().map(|it| &it.topic).collect_set();
        let names: Vec<&str> = topics.iter().map(|it| it.as_str()).collect();
        let metadata = self.cluster().metadata(Topics::Named { names: &names, create: false }).await?;
        let mut topic_ids = BTreeMap::new();
        for name in topics {
            if let Some(topic) = metadata.topics.get(name.as_str()) {
                topic_ids.insert(name.clone(), topic.id);
            }
        }
        self.commits.changed.lock().await.clear();
        let stable = self.committed(Some(partitions), true).await?;
        let changed = self.commits.changed.lock().await;
        let mut offsets = BTreeMap::new();
        for (partition, found) in stable {
            if let Ok(committed) = found
                && !changed.contains(&partition)
            {
                offsets.insert(partition, committed);
            }
        }
        self.renew_read_times(&mut offsets).await;
        let codes = self.send_commit(identity, &offsets, &topic_ids).await?;
        match codes.into_values().find(|code| *code != ErrorCode::None) {
            Some(code) => Err(BrokerError { code, about: self.about(), message: None }.into()),
            None => Ok(()),
        }
    }
}

/// A member's schedule of renewals. It uses the wall clock, which also runs while the machine is suspended.
pub(super) struct Renewal {
    group: Group,
    /// `enable.auto.commit`.
    is_enabled: bool,
    assigned: BTreeSet<TopicPartition>,
    pending: Option<Boxed<'static, bool>>,
    /// When the last attempt for this assignment began.
    begun_ms: Option<i64>,
    has_succeeded: bool,
}

impl Renewal {
    pub(super) fn new(group: Group, is_enabled: bool) -> Self {
        Self {
            group,
            is_enabled,
            assigned: BTreeSet::new(),
            pending: None,
            begun_ms: None,
            has_succeeded: false,
        }
    }

    /// Follows the assignment, and cancels a renewal of the previous one.
    pub(super) fn follow(&mut self, event: &MembershipEvent) {
        match event {
            MembershipEvent::Assigned(added) => self.assigned.extend(added.iter().cloned()),
            MembershipEvent::Revoked(gone) | MembershipEvent::Lost(gone) => {
                for partition in gone {
                    self.assigned.remove(partition);
                }
            }
            MembershipEvent::Failed(_) => self.assigned.clear(),
        }
        self.pending = None;
        self.begun_ms = None;
    }

    /// It has no timer, because every heartbeat leads to a call.
    pub(super) fn start_if_due(&mut self, identity: ConsumerGroupMetadata) {
        self.start_after(if self.has_succeeded { INTERVAL_MS } else { PAUSE_MS }, identity);
    }

    fn start_after(&mut self, pause_ms: u64, identity: ConsumerGroupMetadata) {
        if !self.is_enabled || self.pending.is_some() || self.assigned.is_empty() || !identity.is_member() {
            return;
        }
        let now_ms = self.group.cluster().clock().now_ms();
        if self.begun_ms.is_some_and(|begun_ms| now_ms.abs_diff(begun_ms) < pause_ms) {
            return;
        }
        self.begun_ms = Some(now_ms);
        // A renewal delays the member's own commits, and is repeated anyway.
        let group = self.group.through(self.group.cluster().briefly());
        let partitions: Vec<TopicPartition> = self.assigned.iter().cloned().collect();
        self.pending = Some(Box::pin(async move { group.renew(&identity, &partitions).await.is_ok() }));
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Runs the pending renewal, if there is one. It continues at the next call if this one is cancelled.
    pub(super) async fn complete(&mut self) {
        if let Some(pending) = &mut self.pending {
            self.has_succeeded = pending.await;
            self.pending = None;
        }
    }

    /// Gives the offsets their whole retention, before the member leaves.
    pub(super) async fn finish(&mut self, identity: ConsumerGroupMetadata) {
        let cluster = self.group.cluster().clone();
        let last = async {
            self.complete().await;
            self.start_after(if self.has_succeeded { PAUSE_MS } else { 0 }, identity);
            self.complete().await;
        };
        tokio::select! {
            () = last => {}
            () = cluster.clock().wait(LAST_TIMEOUT) => {}
        }
    }
}
