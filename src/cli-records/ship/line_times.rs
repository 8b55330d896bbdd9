//! What a shipper knows of the time of lines that have none: how long it has waited for them, when their file was written, and
//! which dated line follows them.

use std::collections::HashMap;

use super::Shipping;
use super::content::Found;
use super::ending::Ending;
use super::family_look::FamilyLook;
use super::position::{Family, Position};
use super::reading::{Format, Reading};
use crate::write::line_time::{LineTime, Moment, Waited};
use crate::write::parser::Receiver as _;
use crate::write::sender::time_search::{SEARCHED_BYTES_MAX, TimeSearch};
use crate::write::sender::{SendOptions, TopicRules};

/// A follower's waits for input. They enter a position only with its next lines, so that an idle follower commits nothing.
pub(super) struct Waits {
    /// By the IDs of the positions.
    files: HashMap<u64, FileWait>,
    looked_at: Moment,
    /// The start of the pause before the next look.
    pub(super) paused_at: Option<Moment>,
}

#[derive(Default)]
struct FileWait {
    pending: Waited,
    /// What the open transaction has taken.
    uncommitted: Waited,
}

impl Waits {
    pub(super) fn new(now: Moment) -> Self {
        Self { files: HashMap::new(), looked_at: now, paused_at: None }
    }

    /// For a log without new lines, all the time since the last look counts. New lines may have been there while the shipper was
    /// sending or waiting for the broker, so only the pause counts for them.
    pub(super) fn add_look(&mut self, families: &[FamilyLook], now: Moment) {
        let interval = now.since(std::mem::replace(&mut self.looked_at, now));
        let pause = now.since(self.paused_at.take().unwrap_or(now));
        let mut before = std::mem::take(&mut self.files);
        for FamilyLook { family, entries, .. } in families {
            let is_quiet = entries.iter().all(|entry| family.positions[&entry.id].is_read);
            for (id, position) in &family.positions {
                let mut wait = FileWait::default();
                if let Some(known) = before.remove(id) {
                    wait = known;
                    wait.pending += if is_quiet { interval } else { pause };
                } else if position.is_read {
                    // Earlier runs have waited since the last write.
                    wait.pending = Waited::of_ms(position.stamp.idle_ms(now.wall_ms));
                }
                self.files.insert(*id, wait);
            }
        }
    }

    pub(super) fn pending(&self, id: u64) -> Waited {
        self.files.get(&id).map(|wait| wait.pending).unwrap_or_default()
    }

    /// Notes that the position has got its pending wait.
    pub(super) fn take(&mut self, id: u64) {
        if let Some(wait) = self.files.get_mut(&id) {
            wait.uncommitted += std::mem::take(&mut wait.pending);
        }
    }

    pub(super) fn commit(&mut self) {
        self.files.values_mut().for_each(|wait| wait.uncommitted = Waited::default());
    }

    pub(super) fn roll_back(&mut self) {
        self.paused_at = None;
        self.files.values_mut().for_each(|wait| wait.pending += std::mem::take(&mut wait.uncommitted));
    }
}

/// The modification time of a file, unless it is seen to grow. The clock of its file system may be wrong.
pub(super) fn finished_ms(file: &Found, position: &Position) -> Option<i64> {
    let is_growing = position.is_live || (position.is_appended && !file.is_rotated);
    (!is_growing).then_some(file.stamp.modified_ns / 1_000_000)
}

/// Whether there are records after `position`, and none has a time. The reading that sends them reports any error.
pub(super) fn lacks_times(
    mut reading: Reading<'_>,
    mut position: Position,
    options: &SendOptions,
    now_ms: i64,
) -> bool {
    let mut search = TimeSearch::new(options, TopicRules::default(), now_ms);
    while !search.is_stopped() && matches!(reading.step(&mut position, &mut search), Ok(true)) {}
    search.has_records && search.found.is_none()
}

/// The time of the first unsent line that has one, from the entry at `first` on. It reads with copies of the positions in
/// `family`, so that none is committed behind a line that has not been sent.
pub(super) fn first_time(
    look: &FamilyLook,
    family: &Family,
    first: usize,
    shipping: &Shipping,
    format: Format<'_>,
    mut search: TimeSearch<'_>,
) -> Option<LineTime> {
    let mut searched_bytes = 0;
    for (index, entry) in look.entries.iter().enumerate().skip(first) {
        let mut position = family.positions.get(&entry.id)?.clone();
        let mut ending = Ending::of(look, index, &position, shipping, search.now_ms);
        search.file_modified_ms = finished_ms(&entry.file, &position);
        // A record of several lines shows its time before it is complete.
        ending.idle_ms = i64::MAX;
        let Ok(mut reading) = Reading::open(&entry.file, &position, ending, format) else { continue };
        let mut has_more = true;
        while has_more {
            let start = position.sent_bytes;
            has_more = matches!(reading.step(&mut position, &mut search), Ok(true));
            searched_bytes += position.sent_bytes - start;
            if search.is_stopped() || searched_bytes >= SEARCHED_BYTES_MAX as u64 {
                return search.found;
            }
        }
    }
    None
}
