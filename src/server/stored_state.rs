//! Keeps the stored state within its share of the node's memory.
//!
//! | Of the share | Action |
//! |---|---|
//! | 3/4 | The log names the largest kind and its remedy. |
//! | 15/16 | Idempotent producers that can no longer retry are evicted. |
//! | All | Clients get a retriable error for new state of a kind that takes over a sixteenth. |
//!
//! Replication and replay add state regardless.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::MEMORY_LIMIT;
use klamm_replication::Partition;
use klamm_replication::state_limits::PRODUCER_BYTES;
use klamm_storage::Log;
use klamm_types::TargetFlags;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::broker::Broker;
use crate::core::Core;
use crate::groups::remedy_for_groups;

/// The memory of a replica and each of its segments.
const REPLICA_BYTES: usize = 2_700;
const SEGMENT_BYTES: usize = 900;
/// The memory of a topic and each of its partitions in the metadata image.
const TOPIC_BYTES: usize = 3_500;
const PARTITION_BYTES: usize = 300;
/// The state is also measured whenever it may have grown by a 32nd of its share.
const INTERVAL: Duration = Duration::from_secs(60);
/// While state is refused, so that a remedy takes effect soon.
const FULL_INTERVAL: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The approximate bytes of each kind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StateSizes {
    partitions: usize,
    producer_ids: usize,
    groups: usize,
    transactional_ids: usize,
}

pub(crate) struct StateKind {
    /// For metrics.
    pub label: &'static str,
    pub bytes: usize,
    name: &'static str,
    remedy: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Low,
    High,
    Full,
}

impl StateSizes {
    /// Locks each partition and shard briefly.
    pub(crate) fn measure(broker: &Broker) -> Self {
        let image = broker.core.image();
        let mut partitions: usize =
            image.topics().iter().map(|topic| TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES).sum();
        let mut producer_ids = 0;
        for replica in broker.core.partitions.all() {
            let (segments, producers) = replica.peek_log(|log| (log.segment_count(), log.producer_count()));
            partitions += REPLICA_BYTES + segments * SEGMENT_BYTES;
            producer_ids += producers * PRODUCER_BYTES;
        }
        Self {
            partitions,
            producer_ids,
            groups: broker.groups.memory_bytes()
                + broker.share_states.memory_bytes()
                + broker.shares.memory_bytes(),
            transactional_ids: broker.transactions.memory_bytes(),
        }
    }

    pub(crate) fn kinds(self) -> [StateKind; 4] {
        [
            StateKind {
                label: "partitions",
                bytes: self.partitions,
                name: "partitions",
                remedy: "Delete topics, or move partitions to other brokers".to_owned(),
            },
            StateKind {
                label: "producer_ids",
                bytes: self.producer_ids,
                name: "producer IDs",
                remedy: "Reuse producers, or lower producer.id.expiration.ms".to_owned(),
            },
            StateKind {
                label: "groups",
                bytes: self.groups,
                name: "groups and their offsets",
                remedy: remedy_for_groups(&TargetFlags::of_process()),
            },
            StateKind {
                label: "transactional_ids",
                bytes: self.transactional_ids,
                name: "transactional IDs",
                remedy: "Reuse them, or lower transactional.id.expiration.ms".to_owned(),
            },
        ]
    }

    fn total(self) -> usize {
        self.kinds().iter().map(|kind| kind.bytes).sum()
    }

    fn level(self, share: usize) -> Level {
        match self.total() {
            total if total >= share => Level::Full,
            total if total >= share / 4 * 3 => Level::High,
            _ => Level::Low,
        }
    }
}

/// Runs until the broker begins to stop.
pub(crate) async fn run(broker: Arc<Broker>) {
    let core = &broker.core;
    let share = core.config().memory.state_bytes();
    let mut logged = (Level::Low, Duration::ZERO);
    loop {
        let grown = core.partitions.context().state_limits().grown_by(share / 32);
        let worker = Arc::clone(&broker);
        let sizes = match spawn_blocking(move || enforce(&worker, share)).await {
            Ok(sizes) => sizes,
            Err(error) => return error!("cannot measure the stored state: {error}"),
        };
        let level = sizes.level(share);
        let now = core.clock.elapsed();
        let is_reminder_due = level > Level::Low && now >= logged.1 + WARNING_INTERVAL;
        if level != logged.0 || is_reminder_due {
            log(sizes, share);
            logged = (level, now);
        }
        tokio::select! {
            () = core.clock.wait(if level == Level::Full { FULL_INTERVAL } else { INTERVAL }) => {}
            () = grown => {}
            () = core.stopping() => return,
        }
    }
}

/// Frees what may be freed, and sets what is refused. Blocks.
fn enforce(broker: &Broker, share: usize) -> StateSizes {
    let core = &broker.core;
    broker.sessions.drop_idle(core.clock.now_ms());
    let mut sizes = StateSizes::measure(broker);
    // A kind up to this size is not the cause of a shortage, and neither is a partition with its part of so many producers.
    let minor_bytes = share / 16;
    let replicas = core.partitions.all();
    let minor_producers = (minor_bytes / PRODUCER_BYTES / replicas.len().max(1)).max(1);
    if sizes.producer_ids > minor_bytes {
        let elapsed_ms = core.clock.elapsed_ms();
        replicas.iter().for_each(|replica| replica.with_log_unchecked(|log| log.note_time(elapsed_ms)));
        if sizes.total() >= share - minor_bytes {
            evict_producers(core, &replicas);
            sizes = StateSizes::measure(broker);
        }
    }
    let is_refused = |bytes: usize| sizes.level(share) == Level::Full && bytes > minor_bytes;
    let producers_max = if is_refused(sizes.producer_ids) { minor_producers } else { usize::MAX };
    core.partitions.context().state_limits().set_producers_max(producers_max);
    broker.groups.set_full(is_refused(sizes.groups));
    broker.shares.set_full(is_refused(sizes.groups));
    broker.transactions.set_full(is_refused(sizes.transactional_ids));
    broker.pools.set_state_bytes(sizes.total());
    sizes
}

fn evict_producers(core: &Core, replicas: &[Arc<Partition>]) {
    let image = core.image();
    let mut evicted = 0;
    for replica in replicas {
        let id = replica.id();
        let registration = image.partition(id.topic.as_str(), id.partition);
        let is_catching_up = registration.is_some_and(|it| it.leader >= 0 && !it.isr.contains(&core.id.0));
        let evict = |log: &mut Log| {
            Ok(log.evict_producers(core.clock.elapsed_ms(), core.clock.now_ms(), is_catching_up)?)
        };
        match replica.with_log(-1, evict) {
            Ok(count) => evicted += count,
            Err(error) => core.note_failure(replica, &error),
        }
    }
    if evicted > 0 {
        warn!(
            "evicted {evicted} idle producer IDs before their expiration, for lack of memory ({MEMORY_LIMIT})"
        );
    }
}

fn log(sizes: StateSizes, share: usize) {
    let usage = format!(
        "stored state takes about {} of the {} MiB that the memory limit leaves it",
        sizes.total() >> 20,
        share >> 20
    );
    let consequence = match sizes.level(share) {
        Level::Low => return info!("{usage}"),
        Level::High => "At the limit, new IDs and groups must wait",
        Level::Full => "New IDs and groups must wait",
    };
    let Some(StateKind { name, bytes, remedy, .. }) = sizes.kinds().into_iter().max_by_key(|kind| kind.bytes)
    else {
        return;
    };
    warn!(
        "{usage}, mostly {name} ({} MiB). {consequence}. {remedy}, or give the node more memory ({MEMORY_LIMIT})",
        bytes >> 20
    );
}
