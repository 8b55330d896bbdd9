//! What one look has found of one log, and when that log has its turn.

use std::path::PathBuf;

use klamm_cli_base::zones::LogZone;

use super::content::Found;
use super::evidence::Basis;
use super::position::Family;
use super::store::Stored;

pub(super) struct FamilyLook {
    pub(super) root: PathBuf,
    /// What is to be stored for it, in place of the families at the paths that it `replaces`.
    pub(super) family: Family,
    pub(super) replaces: Vec<PathBuf>,
    /// The oldest first.
    pub(super) entries: Vec<Entry>,
    /// Whether its current file has got another name since the last look.
    pub(super) has_rotated: bool,
    /// The latest modification time of the missing files whose positions are dropped now.
    pub(super) expired_ns: Option<i64>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Turn {
    /// It continues a log under another name.
    Continuation,
    /// Its time is that of its compression, when newer lines may have been written.
    Archive,
    ByTime,
}

impl FamilyLook {
    /// Orders the families so that older lines are sent first.
    pub(super) fn turn(&self) -> Option<(Turn, i64)> {
        let Entry { file, id, has_moved, .. } = self.entries.last()?;
        let position = &self.family.positions[id];
        let is_archive = !position.is_read && file.is_compressed().unwrap_or(false);
        let turn = if *has_moved || (is_archive && position.sent_bytes > 0) {
            Turn::Continuation
        } else if is_archive && !file.stamp.has_kept_time() {
            Turn::Archive
        } else {
            Turn::ByTime
        };
        Some((turn, file.stamp.modified_ns))
    }

    /// Gives all its positions the zone that the log has had, also if its files are new.
    pub(super) fn settle_zone(&mut self, stored: &Stored) {
        let mut own =
            std::iter::once(&self.root).chain(&self.replaces).filter_map(|it| stored.families.get(it));
        let earlier = own
            .find_map(Family::zone)
            .or_else(|| self.family.zone())
            .or_else(|| self.family.patterns.iter().find_map(|pattern| stored.zone_of(pattern)));
        let zone = LogZone::continued(earlier);
        for position in self.family.positions.values_mut().filter(|it| it.zone.as_ref() != Some(&zone)) {
            position.zone = Some(zone.clone());
        }
    }

    /// Moves its positions into `stored`.
    pub(super) fn store_in(&mut self, stored: &mut Stored) {
        if let Some(modified_ns) = self.expired_ns {
            self.family.patterns.iter().for_each(|pattern| stored.note_expired(pattern, modified_ns));
        }
        for path in self.replaces.iter().filter(|path| **path != self.root) {
            stored.set_family(path.clone(), Family::default());
        }
        stored.set_family(self.root.clone(), std::mem::take(&mut self.family));
    }
}

/// A file that has a position.
pub(super) struct Entry {
    pub(super) file: Found,
    pub(super) id: u64,
    pub(super) basis: Basis,
    /// Whether the position has just come from another family.
    pub(super) has_moved: bool,
}
