//! How far share groups have come: start offsets from the share coordinators, lags by the ends that leaders know.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::share::{ShareKey, Summary};
use klamm_protocol::{ErrorCode, Str};
use tokio::task::JoinSet;

use super::Persister;
use crate::core::Core;
use crate::inter_broker::end_offsets::{self, Leaders};

/// Where share groups stand in some partitions.
#[derive(Debug, Default)]
pub struct ShareOffsets {
    summaries: HashMap<ShareKey, Result<Summary, ErrorCode>>,
    lags: HashMap<ShareKey, i64>,
}

impl ShareOffsets {
    /// Asks the share coordinators, and waits no longer than `patience` for them.
    pub async fn read(persister: &Arc<Persister>, keys: HashSet<ShareKey>, patience: Duration) -> Self {
        let mut summaries = HashMap::new();
        let mut asked = JoinSet::new();
        for key in keys {
            let persister = Arc::clone(persister);
            asked.spawn(async move { (persister.summary(&key).await, key) });
        }
        let gathering = async {
            while let Some(Ok((summary, key))) = asked.join_next().await {
                summaries.insert(key, summary);
            }
        };
        tokio::select! {
            biased;
            () = gathering => {}
            () = persister.core.clock.wait(patience) => {}
        }
        Self { summaries, lags: HashMap::new() }
    }

    /// Asks the partitions' leaders for their ends. State of a Kafka before 4.2 does not count what is finished.
    pub async fn with_lags(mut self, core: &Arc<Core>, leaders: &Arc<Leaders>) -> Self {
        let image = core.image();
        let counted = self.summaries.iter().filter_map(|(key, summary)| {
            let summary = summary.ok().filter(|it| it.start_offset >= 0 && it.complete_count >= 0)?;
            let partition = (Str::from(image.topic_by_id(key.topic_id)?.name.as_str()), key.partition);
            Some((key, partition, summary.start_offset.saturating_add(summary.complete_count.into())))
        });
        let counted: Vec<_> = counted.collect();
        let partitions: BTreeSet<_> = counted.iter().map(|(_, partition, _)| partition.clone()).collect();
        let ends = end_offsets::ask(core, leaders, partitions.into_iter().collect()).await;
        for (key, partition, finished) in counted {
            self.lags.extend(ends.get(&partition).map(|end| (key.clone(), (end - finished).max(0))));
        }
        self
    }

    /// What the share coordinator said.
    pub fn summary(&self, key: &ShareKey) -> Result<Summary, ErrorCode> {
        self.summaries.get(key).copied().unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    /// How many offsets are neither acknowledged nor given up (KIP-1226), where that is known.
    pub fn lag(&self, key: &ShareKey) -> Option<i64> {
        self.lags.get(key).copied()
    }
}
