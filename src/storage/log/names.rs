//! The names that lead to a log's batches: the entries of its folder, the folder's own entry, and the topic id.

use klamm_types::Offset;

use super::Log;

/// Which of them a ticket syncs.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnsyncedNames {
    dir_changes: u64,
    active_base: Offset,
    /// The partition's directory has new entries.
    pub(super) needs_dir_sync: bool,
    /// The partition's directory itself is new.
    pub(super) needs_parent_sync: bool,
    /// `partition.metadata` is among the ticket's files.
    pub(super) has_topic_id: bool,
}

impl UnsyncedNames {
    pub(super) fn are_any(&self) -> bool {
        self.needs_dir_sync || self.needs_parent_sync || self.has_topic_id
    }
}

impl Log {
    pub(super) fn unsynced_names(&self) -> UnsyncedNames {
        UnsyncedNames {
            dir_changes: self.dir_changes,
            active_base: self.active_segment_base_offset(),
            needs_dir_sync: self.has_unsynced_dir_changes(),
            needs_parent_sync: !self.is_dir_synced,
            has_topic_id: self.has_unsynced_topic_id,
        }
    }

    pub(super) fn mark_names_synced(&mut self, names: &UnsyncedNames) {
        self.has_unsynced_topic_id &= !names.has_topic_id;
        self.is_dir_synced |= names.needs_parent_sync;
        self.dir_changes_synced = self.dir_changes_synced.max(names.dir_changes);
        self.synced_base = self.synced_base.max(names.active_base);
    }
}
