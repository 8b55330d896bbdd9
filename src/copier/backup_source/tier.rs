//! Finds out which records of the source are in a tier beside the backup.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;

use klamm_bucket::{BucketError, PartitionKey, RemoteLog, Tier};
use klamm_config::{COPY_DISABLE, REMOTE_STORAGE_ENABLE, is_true};
use klamm_log_reader::LogReader;
use klamm_types::{Collect as _, Offset, Order as _, TopicPartition, suggest};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use super::{LocalBatch, Origin};
use crate::{
    Bounds, Context as _, CopyError, Description, PartitionError, SkippedItem, SkippedKind, Topic, Uploaded,
};

const CONCURRENT_PARTITIONS: usize = 16;

/// How long a backup that follows relies on a listing of a partition's objects. Each one costs a request or more.
const LISTING_MS: i64 = 600_000;

/// When all objects of each partition were last found, and where its tier ended then.
pub(super) type CheckedEnds = Arc<Mutex<HashMap<PartitionKey, (i64, i64)>>>;

/// Fills [`Description::tiered`], if `tier` is that of the source.
pub(super) async fn describe(
    source: &Arc<dyn Origin>,
    tier: &Arc<Tier>,
    checked: &CheckedEnds,
    description: &mut Description,
) -> Result<(), CopyError> {
    let mut topics: Vec<Topic> = description.topics.iter().filter(|it| is_uploaded(it)).cloned().collect();
    if topics.is_empty() {
        return Ok(());
    }
    tier.forget_failures();
    let owner = ask(tier, |tier| tier.cluster_id()).await?;
    if owner.is_none() || owner != description.cluster_id {
        return Ok(());
    }
    let mut keys = ask(tier, |tier| tier.partitions()).await?;
    keys.retain(|key| {
        let topic = description.topic(key.partition.topic.as_str());
        topic.is_some_and(|it| it.id == Some(key.topic_id) && is_uploaded(it))
    });
    // A restore may have created the topic again under its ID.
    keys.order_by_key(|key| key.created_at);
    let keys = keys.into_iter().map(|key| (key.partition.clone(), key)).collect_map();
    let found = for_each(keys.into_values().map(|key| read(Arc::clone(tier), key))).await?;
    let found = found.into_iter().collect::<Result<Vec<_>, _>>()?;
    let checks = found
        .iter()
        .flatten()
        .map(|it| check(Arc::clone(tier), it.log.clone(), Arc::clone(checked), description.time_ms));
    for incomplete in for_each(checks.collect::<Vec<_>>()).await? {
        description.skipped.extend(incomplete?);
    }
    // Ends that are read after the manifests include the markers of all transactions that the tier has.
    source.update_bounds(&mut topics).await;
    for topic in topics {
        description.tiered.insert(topic.name.clone(), BTreeMap::new());
        if let Ok(at) = description.topics.binary_search_by(|it| it.name.cmp(&topic.name)) {
            description.topics[at] = topic;
        }
    }
    let compared = found.into_iter().flatten().filter_map(|uploaded| {
        let (source, bounds) = (Arc::clone(source), description.bounds(&uploaded.log.key().partition)?);
        Some(async move { (is_continued(&*source, &uploaded.log, bounds).await, uploaded) })
    });
    for (is_continued, uploaded) in for_each(compared.collect::<Vec<_>>()).await? {
        let partition = uploaded.log.key().partition.clone();
        match is_continued {
            Ok(true) => {
                description.tiered.entry(partition.topic).or_default().insert(partition.partition, uploaded);
            }
            Err(PartitionError::Transient(_)) => postpone(description, &partition),
            // Reading the partition reports the error.
            Ok(false) | Err(_) => {}
        }
    }
    Ok(())
}

fn is_uploaded(topic: &Topic) -> bool {
    let is_on = |key| topic.setting(key).is_some_and(is_true);
    is_on(REMOTE_STORAGE_ENABLE) && !is_on(COPY_DISABLE)
}

/// A partition without bounds waits for the next description.
fn postpone(description: &mut Description, partition: &TopicPartition) {
    let topic = description.topics.iter_mut().find(|it| it.name == partition.topic);
    let at = usize::try_from(partition.partition).ok();
    if let Some(bounds) = topic.zip(at).and_then(|(topic, at)| topic.partitions.get_mut(at)) {
        *bounds = None;
    }
}

async fn ask<T: Send + 'static>(
    tier: &Arc<Tier>,
    request: impl FnOnce(&Arc<Tier>) -> Result<T, BucketError> + Send + 'static,
) -> Result<T, CopyError> {
    let shared = Arc::clone(tier);
    spawn_blocking(move || request(&shared)).await?.map_err(io::Error::from).cannot("read", &tier.url())
}

async fn for_each<T: Send + 'static>(
    work: impl IntoIterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Result<Vec<T>, CopyError> {
    let room = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
    let mut tasks = JoinSet::new();
    for one in work {
        let room = Arc::clone(&room);
        tasks.spawn(async move {
            let _permit = room.acquire().await;
            one.await
        });
    }
    let mut done = Vec::new();
    while let Some(one) = tasks.join_next().await {
        done.push(one?);
    }
    Ok(done)
}

/// `None` if the manifest is missing, damaged or marked as deleted.
async fn read(tier: Arc<Tier>, key: PartitionKey) -> Result<Option<Uploaded>, CopyError> {
    ask(&tier, move |tier| {
        let manifest = match tier.manifest(&key) {
            Err(error) if error.is_damage() => None,
            manifest => manifest?.filter(|it| it.deleted_ms.is_none()),
        };
        Ok(manifest.map(|manifest| {
            let end = manifest.end_offset;
            let last = manifest.segments.len().checked_sub(1);
            let log = tier.log(&key, manifest);
            let snapshot = last
                .and_then(|slot| LogReader::new(Arc::new(log.only(slot))).newest_snapshot(Offset(end)).ok());
            let open = snapshot.iter().flat_map(|(_, entries)| entries);
            let seam = open.filter_map(|it| it.transaction_first_offset).fold(Offset(end), Offset::min);
            Uploaded { log, seam: seam.0 }
        }))
    })
    .await
}

/// A run relies on the tier for the records that it does not copy, and a manifest does not prove that their objects exist.
async fn check(
    tier: Arc<Tier>,
    log: RemoteLog,
    checked: CheckedEnds,
    now_ms: i64,
) -> Result<Option<SkippedItem>, CopyError> {
    let end = log.manifest().end_offset;
    if checked
        .lock()
        .get(log.key())
        .is_some_and(|&(ms, known_end)| known_end == end && now_ms - ms < LISTING_MS)
    {
        return Ok(None);
    }
    ask(&tier, move |tier| {
        let Some(offsets) = tier.first_incomplete_segment(log.key(), log.manifest())? else {
            checked.lock().insert(log.key().clone(), (now_ms, end));
            return Ok(None);
        };
        let why = format!(
            "the tier lacks an object of offsets {} to {}; {} names it. Put it back from the bucket's \
             earlier versions, or back the topic up elsewhere while a broker's disk has these records",
            offsets.start,
            offsets.end.previous(),
            suggest!("verify {}", tier.url().display()).without_target()
        );
        Ok(Some(SkippedItem::failure(SkippedKind::Records, &log.key().partition, why)))
    })
    .await
}

/// Whether the source has the tier's last batch, and so all before it. After a start from an older copy of its disk, it has not.
async fn is_continued(source: &dyn Origin, log: &RemoteLog, bounds: Bounds) -> Result<bool, PartitionError> {
    let (key, manifest) = (log.key(), log.manifest());
    let end = manifest.end_offset;
    let Some(last) = manifest.segments.last().filter(|_| end > bounds.start) else { return Ok(true) };
    if end > bounds.end {
        return Ok(false);
    }
    Ok(match source.local_batch(key, end - 1).await? {
        LocalBatch::OnlyInTier => true,
        LocalBatch::Found(header) => {
            manifest.epochs.last().is_none_or(|(epoch, _)| *epoch == header.leader_epoch.0)
                && last.last_crc.is_none_or(|it| it == header.crc)
        }
        // Compaction may have removed the batch before the topic was tiered.
        LocalBatch::Absent => last.last_crc.is_none(),
    })
}
