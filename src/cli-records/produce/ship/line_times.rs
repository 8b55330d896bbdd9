//! What a shipper knows of the time of lines that have none: how long it has waited for them, or else when their file was written.

use std::collections::HashMap;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::Delimited;

use super::look::FamilyLook;
use super::position::Position;
use super::reading::Reading;
use crate::produce::error::SendError;
use crate::produce::line_time::{Moment, Waited};
use crate::produce::parser::{Place, Receiver};
use crate::produce::sender::SendOptions;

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

/// Whether there are records after `position`, and none has a time. The reading that sends them reports any error.
pub(super) fn lacks_times(
    mut reading: Reading<'_>,
    mut position: Position,
    options: &SendOptions,
    now_ms: i64,
) -> bool {
    let mut search = TimeSearch { options, now_ms, has_records: false, has_time: false };
    while !search.has_time && matches!(reading.step(&mut position, &mut search), Ok(true)) {}
    search.has_records && !search.has_time
}

struct TimeSearch<'a> {
    options: &'a SendOptions,
    now_ms: i64,
    has_records: bool,
    has_time: bool,
}

impl Receiver for TimeSearch<'_> {
    fn is_stopped(&self) -> bool {
        self.has_time
    }

    fn admit(&mut self, _: usize) -> Result<bool, SendError> {
        Ok(!self.has_time)
    }

    fn record(&mut self, record: &mut InputRecord<'_>, _: &[u8]) -> Result<(), SendError> {
        self.has_records = true;
        self.has_time |= self.options.fields.has_time(record, &self.options.fixed, self.now_ms);
        Ok(())
    }

    fn records(&mut self, _: &Delimited, _: &[u8]) -> Result<usize, SendError> {
        Ok(0)
    }

    fn header(&mut self, _: &[u8]) -> Result<(), SendError> {
        Ok(())
    }

    fn skip(&mut self, _: u64) {}

    fn reject(&mut self, _: String, _: bool) {}

    fn reject_too_large(&mut self, _: usize) {}

    fn warn(&mut self, _: Place, _: &str) {}
}
