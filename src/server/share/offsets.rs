//! The progress of share groups: start offsets from the share coordinators, and lag from the high watermarks.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::share::{ShareKey, Summary};
use klamm_protocol::{ErrorCode, Str};
use tokio::task::JoinSet;

use super::Persister;
use crate::core::Core;
use crate::inter_broker::end_offsets::{self, Leaders};

/// Each query takes about 2 KB.
const PENDING_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub struct ShareOffsets {
    summaries: HashMap<ShareKey, Result<Summary, ErrorCode>>,
    lags: HashMap<ShareKey, i64>,
}

impl ShareOffsets {
    /// Queries the share coordinators, until none has responded for `timeout`.
    pub async fn read(persister: &Arc<Persister>, keys: HashSet<ShareKey>, timeout: Duration) -> Self {
        let mut summaries = HashMap::new();
        let mut pending = JoinSet::new();
        let mut keys = keys.into_iter();
        loop {
            for key in keys.by_ref().take(PENDING_MAX - pending.len()) {
                let persister = Arc::clone(persister);
                pending.spawn(async move { (persister.summary(&key).await, key) });
            }
            let joined = tokio::select! {
                biased;
                joined = pending.join_next() => joined,
                () = persister.core.clock.wait(timeout) => None,
            };
            let Some(Ok((summary, key))) = joined else { break };
            summaries.insert(key, summary);
        }
        Self { summaries, lags: HashMap::new() }
    }

    /// Adds the lag. It stays unknown for state written by Kafka before 4.2, which does not count completed deliveries.
    pub async fn with_lags(mut self, core: &Arc<Core>, leaders: &Arc<Leaders>) -> Self {
        let image = core.image();
        let counted = self.summaries.iter().filter_map(|(key, summary)| {
            let summary = summary.ok().filter(|it| it.start_offset >= 0 && it.complete_count >= 0)?;
            let partition = (Str::from(image.topic_by_id(key.topic_id)?.name.as_str()), key.partition);
            Some((key, partition, summary.start_offset.saturating_add(summary.complete_count.into())))
        });
        let counted: Vec<_> = counted.collect();
        let partitions: BTreeSet<_> = counted.iter().map(|(_, partition, _)| partition.clone()).collect();
        let ends = end_offsets::fetch(core, leaders, partitions.into_iter().collect()).await;
        for (key, partition, finished) in counted {
            self.lags.extend(ends.get(&partition).map(|end| (key.clone(), (end - finished).max(0))));
        }
        self
    }

    pub fn summary(&self, key: &ShareKey) -> Result<Summary, ErrorCode> {
        self.summaries.get(key).copied().unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    /// How many offsets are neither acknowledged nor archived (KIP-1226), if known.
    pub fn lag(&self, key: &ShareKey) -> Option<i64> {
        self.lags.get(key).copied()
    }
}
