//! A command that shows one state of a directory looks at each log once, however many questions it asks about it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_types::TopicPartition;
use parking_lot::Mutex;

use super::Directory;

#[derive(Debug, Default)]
pub(super) struct Looks {
    /// Whether [`Directory::log`] answers with them.
    are_kept: AtomicBool,
    logs: Mutex<BTreeMap<TopicPartition, LogReader>>,
}

impl Directory {
    /// From now on, each log appears as it is at its first use. See [`DirectoryReader::look_at`].
    pub fn keep_looks(&self) {
        self.looks.are_kept.store(true, Ordering::Relaxed);
    }

    /// Undoes [`Self::keep_looks`], for a command that begins to wait for changes.
    pub fn drop_looks(&self) {
        self.looks.are_kept.store(false, Ordering::Relaxed);
        self.looks.logs.lock().clear();
    }

    /// `None` if the partition is not in this directory. After an unclean stop, the log ends where recovery will end it.
    pub fn log(&self, partition: &TopicPartition) -> anyhow::Result<Option<LogReader>> {
        if !self.looks.are_kept.load(Ordering::Relaxed) {
            return self.current_log(partition);
        }
        if let Some(log) = self.looks.logs.lock().get(partition) {
            return Ok(Some(log.clone()));
        }
        let log = self.look_at(partition)?;
        if let Some(log) = log.as_ref().filter(|log| log.is_look()) {
            self.looks.logs.lock().insert(partition.clone(), log.clone());
        }
        Ok(log)
    }

    /// Like [`Self::log`], but never a look.
    pub fn current_log(&self, partition: &TopicPartition) -> anyhow::Result<Option<LogReader>> {
        self.open_log(partition, self.follows_recovery(), DirectoryReader::log)
    }

    /// Like [`Self::log`], with a new look that only the caller keeps.
    pub(crate) fn look_at(&self, partition: &TopicPartition) -> anyhow::Result<Option<LogReader>> {
        self.open_log(partition, self.follows_recovery(), DirectoryReader::look_at)
    }

    fn follows_recovery(&self) -> bool {
        self.copy.is_none_or(|copy| copy.is_continued)
    }
}
