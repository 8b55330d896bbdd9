//! Writes the catalog of an open backup, and commits and closes its runs.

use std::path::Path;

use klamm_log_reader::backup::Catalog;
use klamm_storage::Disk;
use klamm_storage::backup::CATALOG_FILE;
use klamm_storage::disk::{read_small, replace_file};

use super::{Store, metadata};
use crate::{Checkpoint, Context as _, CopyError, Description, Gap, Notice, SkippedItem, SkippedKind};

/// The distance that the next producer ID keeps from those in the logs. The source has also given out IDs that are in no
/// log yet, and their producers may turn to a served backup.
const PRODUCER_ID_MARGIN: i64 = 1_000_000_000;
/// Likewise for leader epochs: a client ignores metadata with an epoch below one that it has seen.
const LEADER_EPOCH_MARGIN: i32 = 1_000;

impl Store {
    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.directory.context().disk
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn notify_once(&mut self, notice: Notice) {
        if self.standing_notices.insert(notice.to_string()) {
            self.notices.push(notice);
        }
    }

    /// Replaces the catalog and the cluster metadata, and creates the logs that are new in it.
    pub(super) fn update(&mut self, catalog: Catalog) -> Result<(), CopyError> {
        if catalog == self.catalog {
            return Ok(());
        }
        self.catalog = catalog;
        self.write_catalog()?;
        self.logs.create_missing(&self.catalog, self.now_ms)
    }

    pub(super) fn write_catalog(&self) -> Result<(), CopyError> {
        let snapshot = metadata::render(&self.catalog, self.directory.id().unwrap_or_default())?;
        self.replace(Path::new(CATALOG_FILE), &serde_json::to_vec(&self.catalog)?)?;
        self.replace(&metadata::snapshot_path(), &snapshot)
    }

    /// Durable on return. An unchanged file keeps its modification time.
    pub(super) fn replace(&self, file: &Path, bytes: &[u8]) -> Result<(), CopyError> {
        let path = self.path().join(file);
        if read_small(self.disk(), &path).cannot("write", &path)?.as_deref() == Some(bytes) {
            // A killed process may have renamed it without a sync.
            return self.disk().sync_dir(path.parent().unwrap_or(&path)).cannot("write", &path);
        }
        replace_file(self.disk(), &path, bytes).cannot("write", &path)
    }

    /// Makes room in the metadata for a producer ID and a leader epoch that are about to be stored.
    pub(super) fn reserve(&mut self, producer_id: i64, leader_epoch: i32) -> Result<(), CopyError> {
        let Catalog { next_producer_id, leader_epoch: next_epoch, .. } = self.catalog;
        // Rewriting only after half of a margin is used makes it rare.
        let lacks_ids = producer_id.saturating_add(PRODUCER_ID_MARGIN / 2) > next_producer_id;
        let lacks_epochs = leader_epoch.saturating_add(LEADER_EPOCH_MARGIN / 2) > next_epoch;
        if !lacks_ids && !lacks_epochs {
            return Ok(());
        }
        self.update(Catalog {
            next_producer_id: next_producer_id.max(producer_id.max(0).saturating_add(PRODUCER_ID_MARGIN)),
            leader_epoch: next_epoch.max(leader_epoch.max(0).saturating_add(LEADER_EPOCH_MARGIN)),
            ..self.catalog.clone()
        })
    }

    pub(super) fn commit(&mut self, checkpoint: &Checkpoint) -> Result<Vec<SkippedItem>, CopyError> {
        let Checkpoint { description, report, .. } = checkpoint;
        for partition in report.partitions.iter().filter(|it| it.complete && it.error.is_none()) {
            self.logs.get_mut(&partition.topic_partition())?.complete_ms = Some(description.time_ms);
        }
        let may_scan = self.is_scan_due();
        self.apply_retention(checkpoint, may_scan)?;
        self.logs.sync(self.now_ms)?;
        self.groups.merge(&Description { time_ms: self.now_ms, ..description.clone() });
        let mut catalog = self.catalog_with_group_settings(description);
        self.follow_access(&mut catalog, description);
        for name in report.complete_topics() {
            catalog
                .topics
                .entry(name.to_string())
                .and_modify(|topic| topic.earlier_delete_retention_ms = None);
        }
        self.update(catalog)?;
        self.write_groups()?;
        self.write_run(checkpoint)?;
        self.logs.note_listed();
        self.expire_positions(checkpoint, may_scan)?;
        Ok(self.defects())
    }

    fn catalog_with_group_settings(&self, description: &Description) -> Catalog {
        let mut catalog = self.catalog.clone();
        let has_settings = description.skipped.iter().all(|it| it.kind != SkippedKind::GroupSettings);
        if has_settings {
            catalog.group_settings.retain(|name, _| self.groups.has(name));
            catalog
                .group_settings
                .extend(description.groups.iter().map(|it| (it.name.clone(), it.settings.clone())));
        }
        catalog.group_settings.retain(|_, settings| !settings.is_empty());
        catalog
    }

    pub(super) fn close(&mut self) -> Result<Vec<Gap>, CopyError> {
        self.logs.close(self.now_ms)?;
        self.directory.mark_clean(-1, None)?;
        Ok(std::mem::take(&mut self.unreported_gaps))
    }
}
