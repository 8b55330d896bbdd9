//! The parts of this broker's logs that are in the tier: their manifests, and lookups in them.
//!
//! A request never waits for the store on the runtime or under a partition's lock. The work runs on a bounded number of blocking
//! threads.

mod reads;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use klamm_bucket::{BucketError, Mismatch, PartitionKey, RemoteLog, Tier, TierManifest};
use klamm_config::MemoryLimit;
use klamm_log_reader::LogReader;
use klamm_protocol::tier::TierStatus;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_replication::{Partition, PartitionError};
use klamm_storage::{Log, StorageError, TimestampOffset};
use klamm_types::{Clock, Offset, print_duration};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tracing::warn;

/// How long a request to the store is repeated. Clients and the tier's task then try again by themselves.
const PATIENCE: Duration = Duration::from_secs(5);
const READER_THREADS: usize = 32;

#[derive(Debug, Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The tier and the log do not fit together, which needs an operator.
    #[error(transparent)]
    Mismatch(Mismatch),
    /// The brokers do not all run this version with the same tier.
    #[error("{0}")]
    Cluster(String),
    #[error("nothing has moved for {}; check the store and the disk", print_duration(*.0))]
    Stalled(Duration),
    #[error(
        "the segment at offset {0} has waited for {waited}: a transaction in it is open, or it is not replicated; see 'klamm transactions list -b HOST:PORT' and \
         'klamm topics describe -b HOST:PORT'",
        waited = print_duration(*.1)
    )]
    Unstable(Offset, Duration),
}

impl From<Mismatch> for TierError {
    fn from(mismatch: Mismatch) -> Self {
        match mismatch {
            Mismatch::Unreadable(error) => Self::Partition(error.into()),
            mismatch => Self::Mismatch(mismatch),
        }
    }
}

/// Counts since the start.
#[derive(Debug, Default)]
pub(crate) struct TierCounts {
    pub copied_bytes: AtomicU64,
    pub copy_errors: AtomicU64,
    pub fetched_bytes: AtomicU64,
    pub fetch_errors: AtomicU64,
    /// Not a total: what the last sweep has found.
    pub unknown_folders: AtomicU64,
}

/// What this broker knows of a partition in the tier.
#[derive(Debug, Clone, Default)]
pub(crate) struct Known {
    pub manifest: Option<Arc<TierManifest>>,
    /// Why the last upload, expiry or deletion has failed.
    pub error: Option<String>,
    /// When its running round has last made progress.
    pub moved_at: Option<Duration>,
    /// The leader epoch and the leader's local start offset, if a follower must restart from the tier.
    pub restart: Option<(klamm_types::LeaderEpoch, Offset)>,
}

pub(crate) struct RemoteLogs {
    /// Otherwise why there is none.
    tier: Result<Arc<Tier>, BucketError>,
    /// The broker has no `--tier`, and knows the address only from its directory, if at all.
    is_read_only: bool,
    clock: Arc<dyn Clock>,
    known: Mutex<HashMap<PartitionKey, Known>>,
    chunks: Mutex<reads::Chunks>,
    threads: Semaphore,
    /// `remote.log.manager.fetch.max.bytes.per.second`
    pub(crate) fetch_rate: AtomicI64,
    pub(crate) counts: TierCounts,
}

pub(crate) fn key_of(partition: &Partition) -> PartitionKey {
    PartitionKey::new(partition.id(), partition.topic_id(), partition.created_at())
}

impl RemoteLogs {
    pub(crate) fn new(
        url: Option<&str>,
        is_read_only: bool,
        memory: MemoryLimit,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        let none = || BucketError::Invalid("the broker has no tier; start it with --tier".to_owned());
        Arc::new(Self {
            tier: url
                .ok_or_else(none)
                .and_then(|url| Tier::open_within(Path::new(url), Some(PATIENCE), memory)),
            is_read_only,
            clock,
            known: Mutex::default(),
            chunks: Mutex::new(reads::Chunks::within(memory)),
            threads: Semaphore::new(memory.scaled(READER_THREADS).max(2)),
            fetch_rate: AtomicI64::new(i64::MAX),
            counts: TierCounts::default(),
        })
    }

    pub(crate) fn tier(&self) -> Result<&Arc<Tier>, BucketError> {
        self.tier.as_ref().map_err(Clone::clone)
    }

    pub(crate) fn known(&self, key: &PartitionKey) -> Known {
        self.known.lock().get(key).cloned().unwrap_or_default()
    }

    pub(crate) fn update<T>(&self, key: &PartitionKey, change: impl FnOnce(&mut Known) -> T) -> T {
        change(self.known.lock().entry(key.clone()).or_default())
    }

    /// Keeps a manifest for reads, unless a later one is known. No deletion relies on it.
    pub(crate) fn remember(&self, key: &PartitionKey, manifest: &Arc<TierManifest>) {
        self.update(key, |known| {
            if known.manifest.as_ref().is_none_or(|it| it.number <= manifest.number) {
                known.manifest = Some(Arc::clone(manifest));
            }
        });
    }

    /// Keeps a manifest that this broker has just written.
    pub(crate) fn set_manifest(&self, key: &PartitionKey, manifest: &Arc<TierManifest>) {
        self.update(key, |known| known.manifest = Some(Arc::clone(manifest)));
    }

    pub(crate) fn note_progress(&self, key: &PartitionKey) {
        self.update(key, |known| known.moved_at = Some(self.clock.elapsed()));
    }

    /// Returns the count before.
    pub(crate) fn note_unknown_folders(&self, count: usize) -> usize {
        self.counts.unknown_folders.swap(count as u64, Ordering::Relaxed) as usize
    }

    /// `None` unless this broker leads the partition, and it is tiered.
    pub(crate) fn status(&self, partition: &Partition) -> Option<TierStatus> {
        let known = (partition.peek_log(Log::is_tiered)
            && (partition.is_leader() || partition.awaits_tier()))
        .then(|| self.known(&key_of(partition)))?;
        let end = known.manifest.as_ref().map_or(Offset::ZERO, |it| Offset(it.end_offset));
        let sealed = |log: &Log| {
            Some(
                log.bytes_from(end)
                    .ok()?
                    .saturating_sub(log.bytes_from(log.active_segment_base_offset()).ok()?),
            )
        };
        let oldest_ms = partition.peek_log(|log| log.timestamp_from(end)).ok();
        let age_ms = |timestamp_ms: Option<i64>| {
            timestamp_ms.map_or(0, |it| self.clock.now_ms().saturating_sub(it).max(0))
        };
        let copies = partition.config().tier.copies;
        Some(TierStatus {
            remote_bytes: known.manifest.map(|it| it.bytes().cast_signed()),
            upload_lag_bytes: partition.peek_log(sealed).filter(|_| copies).unwrap_or(0).cast_signed(),
            upload_lag_ms: oldest_ms.map(age_ms),
            error: known
                .error
                .or_else(|| self.is_read_only.then(|| "the leader runs without --tier".to_owned())),
        })
    }

    /// Frees what belongs to other partitions than these, and the records that nobody has read for a while.
    pub(crate) fn retain(&self, is_kept: impl Fn(&PartitionKey) -> bool) {
        self.known.lock().retain(|key, _| is_kept(key));
        self.chunks.lock().drop_idle(self.clock.elapsed());
    }

    /// The remote part of a log that reaches `local_start`. Blocks, unless such a manifest is known.
    pub(crate) fn log(&self, key: &PartitionKey, local_start: Offset) -> Result<RemoteLog, TierError> {
        let tier = self.tier()?;
        let manifest = match self.known(key).manifest.filter(|it| it.end_offset >= local_start.0) {
            Some(manifest) => Some(manifest),
            None => tier.manifest(key)?.inspect(|manifest| self.remember(key, manifest)),
        };
        let end = manifest.as_ref().map(|it| it.end_offset);
        match manifest.filter(|it| it.end_offset >= local_start.0) {
            Some(manifest) => Ok(tier.log(key, manifest)),
            None => Err(Mismatch::Lacks { end, local_start }.into()),
        }
    }

    /// Runs `work` on a blocking thread. A failure of the store is counted and logged.
    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        work: impl FnOnce(&Self, &Partition) -> Result<T, TierError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let _thread = self.threads.acquire().await;
        let (this, shared) = (Arc::clone(self), Arc::clone(partition));
        let error = match spawn_blocking(move || work(&this, &shared)).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(TierError::Partition(error))) => return Err(error.into()),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        self.counts.fetch_errors.fetch_add(1, Ordering::Relaxed);
        self.tier.iter().for_each(|tier| tier.forget_failures());
        if self.is_read_only {
            // Its manifest may name segments that have expired since.
            self.known.lock().remove(&key_of(partition));
        }
        warn!(partition = %partition.id(), "cannot read from the tier: {error}");
        Err(ApiError::new(
            ErrorCode::KafkaStorageError,
            format!("the broker cannot read from its tier: {error}"),
        ))
    }

    /// The offset after the last record in the tier; `None` if it has none.
    pub(crate) async fn end_offset(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
    ) -> Result<Option<Offset>, ApiError> {
        let key = key_of(partition);
        let manifest = match self.known(&key).manifest {
            Some(manifest) => Some(manifest),
            None => self.run(partition, move |this, _| Ok(this.tier()?.manifest(&key)?)).await?,
        };
        Ok(manifest.and_then(|manifest| Some(Offset(manifest.segments.last()?.end_offset))))
    }

    /// The first record of both tiers with a timestamp of at least `timestamp_ms`, or else with the largest timestamp.
    pub(crate) async fn find_by_time(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        timestamp_ms: Option<i64>,
    ) -> Result<Option<TimestampOffset>, ApiError> {
        let look = move |log: &mut Log| {
            let found =
                timestamp_ms.map_or_else(|| log.max_timestamp(), |it| log.offset_for_timestamp(it))?;
            Ok((found, log.log_start_offset()..log.local_log_start_offset()))
        };
        let (local, offsets) = partition.with_log(-1, look)?;
        if offsets.is_empty() {
            return Ok(local);
        }
        self.run(partition, move |this, partition| {
            let remote = this.log(&key_of(partition), offsets.end)?;
            let segments =
                remote.manifest().segments.iter().enumerate().skip(remote.manifest().slot_of(offsets.start));
            let segments = segments.take_while(|(_, it)| it.base_offset < offsets.end.0);
            let largest_ms = segments.clone().map(|(_, it)| it.max_timestamp_ms).max().unwrap_or(-1);
            let wanted_ms = timestamp_ms.unwrap_or(largest_ms.max(local.map_or(0, |it| it.timestamp_ms)));
            for (slot, _) in segments.filter(|(_, it)| it.max_timestamp_ms >= wanted_ms) {
                let log = LogReader::new(Arc::new(remote.only(slot))).starting_at(offsets.start);
                if let Some(found) = log.offset_for_timestamp(wanted_ms)? {
                    return Ok(Some(found));
                }
            }
            Ok(local)
        })
        .await
    }
}
