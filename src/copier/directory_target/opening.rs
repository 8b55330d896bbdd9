//! Decides whether a directory may be written as a backup, and opens or formats it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use klamm_log_reader::backup::{Backup, Catalog, Run};
use klamm_storage::backup::{CATALOG_FILE, MARKER_FILE, Marker, Stage};
use klamm_storage::checkpoint::{LOCK_FILE, MetaProperties, is_entry_of_empty_directory};
use klamm_storage::disk::create_dir_durably;
use klamm_storage::{Disk, LogDirectory};
use klamm_types::{TopicName, random};

use super::coordinator_logs::CoordinatorLogs;
use super::groups::Groups;
use super::logs::Logs;
use super::runs::Runs;
use super::timing::Timing;
use super::{Settings, Store, metadata, unchanged};
use crate::{Context as _, CopyError, Gap, Selection};

/// Returns the marker, or `None` for a directory that is missing or empty.
pub(super) fn check(shared: &Arc<dyn Disk>, path: &Path) -> Result<Option<Marker>, CopyError> {
    let disk = &**shared;
    let entries = match disk.list(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        entries => entries.cannot("read", path)?,
    };
    let Some(marker) = Marker::read(disk, path)? else {
        let unfinished = format!("{MARKER_FILE}.tmp");
        let is_empty =
            entries.iter().all(|it| it.name == unfinished || is_entry_of_empty_directory(&it.name));
        return if is_empty { Ok(None) } else { Err(CopyError::NotABackup(path.to_owned())) };
    };
    let is_continuable = match marker.stage {
        Stage::Backup => !metadata::has_log(disk, path)?,
        _ => marker.is_unserved() && marker.holds_records() && unchanged::is_unchanged(shared, path)?,
    };
    if !is_continuable {
        return Err(CopyError::BackupChanged(path.to_owned()));
    }
    if disk.is_locked(&path.join(LOCK_FILE)).cannot("lock", path)? {
        return Err(CopyError::BackupInUse(path.to_owned()));
    }
    Ok(Some(marker))
}

pub(super) fn check_source(marker: &Marker, path: &Path, cluster_id: &str) -> Result<(), CopyError> {
    if marker.source_cluster_id != cluster_id {
        return Err(CopyError::BackupOfOtherCluster {
            path: path.to_owned(),
            expected: marker.source_cluster_id.clone(),
            found: cluster_id.to_owned(),
        });
    }
    Ok(())
}

impl Store {
    pub(super) fn open(
        disk: &Arc<dyn Disk>,
        path: &Path,
        settings: Settings,
        cluster_id: &str,
        now_ms: i64,
    ) -> Result<Self, CopyError> {
        take_back(disk, path, cluster_id)?;
        let directory = LogDirectory::open(disk, path)?;
        let marker = claim(&directory, cluster_id)?;
        let backup = Backup::open(Arc::clone(disk), path)?.ok_or(CopyError::MarkerMissing)?;
        let last_run = backup.last_run()?.unwrap_or_default();
        let runs = Runs::list(&**disk, path, &backup.run_numbers()?)?;
        let catalog = backup.catalog;
        let mut logs = Logs::open(&directory, &catalog, &settings, now_ms)?;
        logs.recall_completion(&last_run, &catalog);
        let mut store = Self {
            groups: Groups::of(&last_run, &catalog),
            coordinator_logs: CoordinatorLogs::default(),
            unreported_gaps: gaps_since(&last_run, &catalog),
            last_selection: (last_run.number > 0).then(|| Selection::of_run(&last_run)),
            last_success: last_run.last_success(),
            last_timing: (last_run.number > 0).then(|| Timing::of(&last_run)),
            timing: Timing::at(now_ms),
            trusts_clock: settings.prunes,
            expired_records: 0,
            stopped: BTreeMap::new(),
            standing_notices: BTreeSet::new(),
            notices: Vec::new(),
            settings,
            directory,
            marker,
            catalog,
            logs,
            runs,
            now_ms,
        };
        store.write_catalog()?;
        // This also drops the checkpoint entries of partitions that were renamed just before a crash.
        store.logs.sync(now_ms)?;
        store.logs.create_missing(&store.catalog, now_ms)?;
        store.reserve(0, 0)?;
        store.finish_cuts()?;
        Ok(store)
    }
}

/// Makes a directory a backup again after commands that changed nothing. The marker comes last, so a crash repeats this.
fn take_back(disk: &Arc<dyn Disk>, path: &Path, cluster_id: &str) -> Result<(), CopyError> {
    if Marker::read(&**disk, path)?.is_none_or(|marker| marker.is_unopened()) {
        return Ok(());
    }
    let _lock = disk.lock(&path.join(LOCK_FILE))?;
    let marker = check(disk, path)?.ok_or(CopyError::MarkerMissing)?;
    check_source(&marker, path, cluster_id)?;
    unchanged::remove_traces(disk, path).cannot("continue", path)?;
    Ok(Marker { stage: Stage::Backup, ..marker }.write(&**disk, path)?)
}

/// Checks the directory again now that it is locked, and writes the files that identify it.
fn claim(directory: &LogDirectory, cluster_id: &str) -> Result<Marker, CopyError> {
    let disk = &*directory.context().disk;
    let path = directory.path();
    let found = check(&directory.context().disk, path)?;
    let mut marker = found.clone().unwrap_or_else(|| Marker::new(cluster_id.to_owned()));
    check_source(&marker, path, cluster_id)?;
    if !marker.is_unopened() {
        return Err(CopyError::BackupJustUsed(path.to_owned()));
    }
    marker.is_released = false;
    if found.as_ref() != Some(&marker) {
        marker.write(disk, path)?;
    }
    marker.finish_renames(disk, path)?;
    if directory.meta().is_none() {
        if disk.stat(&path.join(CATALOG_FILE))?.is_some() {
            return Err(CopyError::MetaPropertiesMissing(path.to_owned()));
        }
        // A served backup is a cluster of its own: its logs go on differently from the source's.
        directory.write_meta(MetaProperties {
            version: 1,
            cluster_id: Some(random::id().to_string()),
            node_id: Some(metadata::NODE_ID),
            directory_id: Some(random::id()),
        })?;
    }
    let dir = path.join(metadata::partition_dir());
    create_dir_durably(disk, &dir).cannot("create", &dir)?;
    directory.sync_entries()?;
    Ok(marker)
}

fn gaps_since(run: &Run, catalog: &Catalog) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for (name, topic) in
        catalog.topics.iter().filter(|(_, it)| !it.gaps.is_empty() && it.superseded.is_none())
    {
        let Ok(name) = TopicName::new(name) else { continue };
        let listed = run.catalog.topics.get(name.as_str()).map_or(&[][..], |then| &then.gaps);
        let is_listed = |gap: &&klamm_log_reader::backup::Gap| {
            listed.iter().any(|then| (then.partition, then.found_ms) == (gap.partition, gap.found_ms))
        };
        gaps.extend(topic.gaps.iter().filter(|gap| !is_listed(gap)).map(|gap| Gap {
            topic: name.clone(),
            partition: gap.partition,
            from: gap.start,
            to: gap.end,
        }));
    }
    gaps
}
