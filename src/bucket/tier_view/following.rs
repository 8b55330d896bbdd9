//! Shows a follower what the tier has received. Each partition has its own manifest, so those that are idle are read ever more
//! rarely, and one listing replaces many reads where it costs less.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use super::{TierFolder, TierTopic, TierView};
use crate::directory::PLAIN_REFRESH_MS;
use crate::error::BucketError;
use crate::store::OBJECT_BYTES;
use crate::tier::TIER_FOLDER;

/// With many partitions, an idle one is read as often as a backup writes by default.
const PAUSE_MS_MAX: i64 = 300_000;
/// Up to that, idle partitions together cost a request a second, as a backup does.
const PAUSE_MS_PER_PARTITION: i64 = 1_000;
/// A change is seen after at most this part of the time without one.
const IDLE_PER_PAUSE: i64 = 4;
const KEYS_PER_PAGE: u64 = 1_000;
/// The price of a page of a listing, in reads, at all three clouds.
const READS_PER_PAGE: u64 = 13;
/// A segment's list of files, two indexes, and the last part of its records.
const OTHER_OBJECTS_PER_SEGMENT: u64 = 4;

/// When a manifest was last read, and when it was last found changed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    read_ms: i64,
    changed_ms: i64,
}

impl Pace {
    pub(super) fn from(now_ms: i64) -> Self {
        Self { read_ms: now_ms, changed_ms: now_ms }
    }

    fn is_due(self, now_ms: i64, partitions: usize) -> bool {
        let pause_max = PAUSE_MS_MAX.min(PAUSE_MS_PER_PARTITION.saturating_mul(partitions as i64));
        let pause_ms =
            ((self.read_ms - self.changed_ms) / IDLE_PER_PAUSE).min(pause_max).max(PLAIN_REFRESH_MS);
        now_ms.abs_diff(self.read_ms) >= pause_ms.unsigned_abs()
    }
}

type Followed<'a> = (&'a TierTopic, i32, &'a TierFolder);

impl TierView {
    /// Reads those manifests in use again that are due, or else `all`.
    pub(crate) fn refresh(&self, all: bool) -> Result<(), BucketError> {
        let (mut read_ms, now_ms) = (self.read_ms.lock(), self.store.clock.now_ms());
        if !all && now_ms.abs_diff(*read_ms) < PLAIN_REFRESH_MS.unsigned_abs() {
            return Ok(());
        }
        *read_ms = now_ms;
        let is_used = |(topic, _, folder): &Followed<'_>| {
            topic.deleted_ms.is_none() && folder.is_used.load(Ordering::Relaxed)
        };
        let used: Vec<_> = self.intact().filter(is_used).collect();
        let mut due = used.clone();
        due.retain(|(.., folder)| all || folder.pace.lock().is_due(now_ms, used.len()));
        let is_listed = self.listing_pages() * READS_PER_PAGE < due.len() as u64;
        for (.., folder) in if is_listed { &used } else { &due } {
            folder.pace.lock().read_ms = now_ms;
        }
        let due = if is_listed { self.changed_among(used)? } else { due };
        let manifests =
            self.tier.manifests(due.iter().map(|(topic, number, _)| topic.key(*number)).collect())?;
        for ((topic, number, folder), manifest) in due.into_iter().zip(manifests) {
            let deleted = || BucketError::Rejected(format!("{}-{number} has left the tier", topic.name));
            let manifest = manifest.filter(|it| it.deleted_ms.is_none()).ok_or_else(deleted)?;
            if manifest.number != folder.log().manifest().number {
                self.has_changed.store(true, Ordering::Relaxed);
                *folder.log.lock() = self.log(topic, number, manifest);
                folder.pace.lock().changed_ms = now_ms;
            }
        }
        Ok(())
    }

    fn intact(&self) -> impl Iterator<Item = Followed<'_>> {
        self.topics.iter().flat_map(|topic| {
            topic
                .folders
                .iter()
                .filter_map(move |(number, it)| Some((&**topic, *number, &**it.as_ref().ok()?)))
        })
    }

    /// An estimate for a listing of the whole tier.
    fn listing_pages(&self) -> u64 {
        let objects = |(.., folder): Followed<'_>| {
            let log = folder.log.lock();
            let segments = log.manifest().segments.len() + log.manifest().retired.len();
            1 + segments as u64 * OTHER_OBJECTS_PER_SEGMENT + log.manifest().bytes() / OBJECT_BYTES as u64
        };
        self.intact().map(objects).sum::<u64>() / KEYS_PER_PAGE + 1
    }

    /// Those whose manifests a listing does not show to be the same.
    fn changed_among<'a>(&self, mut followed: Vec<Followed<'a>>) -> Result<Vec<Followed<'a>>, BucketError> {
        let listed = self.store.run(|store| async move {
            store.find(TIER_FOLDER, |key| key.ends_with("/manifest.json")).await
        })?;
        // Azure has quotes around an ETag only in a header.
        let etags: HashMap<&str, &str> = listed
            .iter()
            .filter_map(|it| Some((it.key.as_str(), it.etag.as_deref()?.trim_matches('"'))))
            .collect();
        followed.retain(|(topic, number, folder)| {
            let listed = etags.get(topic.key(*number).manifest_key().as_str()).copied();
            listed.is_none()
                || listed != folder.log.lock().manifest().etag.as_deref().map(|it| it.trim_matches('"'))
        });
        Ok(followed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_partition_is_read_more_rarely_the_more_there_are() {
        let reads_in_an_hour = |partitions| {
            let mut pace = Pace::from(-3_600_000);
            let is_read =
                |now_ms: &i64| pace.is_due(*now_ms, partitions).then(|| pace.read_ms = *now_ms).is_some();
            (0..3_600).map(|second| second * 1_000).filter(is_read).count()
        };
        assert_eq!([1, 60, 1_000].map(reads_in_an_hour), [720, 60, 12]);
        assert!(Pace::from(0).is_due(PLAIN_REFRESH_MS, 1_000));
    }
}
