//! Writes a journal. Logs stage their entries, and any thread commits all that are staged, in that order.
//!
//! A file is retired in three steps: [`Journal::close_file`], a flush of the logs that it names, and [`Journal::retire`].
//! Meanwhile the other file takes the entries. If that fills up, logs are synced themselves.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{Offset, TopicPartition, random};
use klamm_workers::DiskMutex;
use parking_lot::Mutex;

use super::entry::{BLOCK_BYTES, Entry, OVERHEAD_BYTES_MAX, Placement, SegmentName};
use super::file::JournalFile;
use super::readers::Readers;
use crate::copy_space::{Demand, Reserve};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;

const FILE_BYTES_MAX: u64 = 64 << 20;
/// A file takes at most this part of a small disk.
const DISK_DIVISOR: u64 = 64;
const COMMIT_BYTES_MAX: usize = 2 << 20;
/// The kernel writes the segments at about this age anyway. It bounds how long deleted records stay in the journal.
const FILE_AGE_MS_MAX: i64 = 30_000;
const IDLE_MS_MAX: i64 = 3_000;

#[derive(Debug)]
pub struct Journal {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
    /// Held during a commit. Taken before `state`, and never before the lock of a log.
    files: DiskMutex<Files>,
    /// Never held during a write or a sync.
    pub(super) state: Mutex<State>,
}

/// What becomes of a file whose logs are synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retirement {
    /// It has filled up quickly, and will be overwritten soon.
    Reuse,
    Remove,
}

#[derive(Debug, Default)]
struct Files {
    current: Option<JournalFile>,
    /// Its logs are being flushed.
    closed: Option<JournalFile>,
    /// Empty, with the salt that follows the current file's.
    spare: Option<JournalFile>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The segments that have entries in a file, or staged ones.
    pub(super) segments: BTreeMap<SegmentName, Journaled>,
    pub(super) staged: Vec<u8>,
    /// The number of the commit that will take `staged`.
    pub(super) next_commit: u64,
    /// The commits before this one are durable.
    pub(super) next_durable: u64,
    /// Of the file that will take `staged`.
    salt: u64,
    /// Set once that file has an entry, staged or written.
    usage: Option<Usage>,
    /// When the oldest bytes were written that a reused file may still have.
    reused_since_ms: Option<i64>,
    readers: Readers,
    /// Whether a file exists, whose readers cannot become fewer.
    has_file: bool,
}

#[derive(Debug, Clone, Copy)]
struct Usage {
    bytes: u64,
    /// 0 if the file must go, for the disk's space or for its mode.
    bytes_max: u64,
    first_ms: i64,
    last_ms: i64,
}

/// A segment that has entries.
#[derive(Debug, Default)]
pub(super) struct Journaled {
    /// The offset after its last entry in the current file, and in the closed one.
    current_end: Option<Offset>,
    closed_end: Option<Offset>,
    /// Where its last entry ends in the segment.
    pub(super) end_position: u64,
    synced_offset: Offset,
    /// The commit that makes its entries void.
    pub(super) voided_in: Option<u64>,
}

impl Journaled {
    pub(super) fn end(&self) -> Offset {
        self.current_end.max(self.closed_end).unwrap_or_default()
    }

    /// Whether the segment itself may lack batches below `end` after a power failure, and anybody would miss them.
    pub(super) fn is_unsynced_below(&self, end: Offset) -> bool {
        self.voided_in.is_none() && self.synced_offset < end
    }

    fn needs_closed_file(&self) -> bool {
        self.closed_end.is_some_and(|end| self.is_unsynced_below(end))
    }
}

impl State {
    pub(super) fn segments_of(
        &mut self,
        partition: &TopicPartition,
    ) -> impl Iterator<Item = (&SegmentName, &mut Journaled)> {
        let at = |base| SegmentName { partition: partition.clone(), base };
        self.segments.range_mut(at(Offset::ZERO)..=at(Offset(i64::MAX)))
    }

    fn take_commit(&mut self) -> Commit {
        self.next_commit += 1;
        self.has_file |= !self.staged.is_empty();
        if let Some(usage) = &mut self.usage {
            usage.bytes = usage.bytes.next_multiple_of(BLOCK_BYTES);
        }
        let entries = std::mem::take(&mut self.staged);
        Commit { entries, number: self.next_commit - 1, salt: self.salt }
    }
}

struct Commit {
    entries: Vec<u8>,
    number: u64,
    salt: u64,
}

impl Journal {
    /// It has no file until its first commit. Those of an earlier run must be [written back](super::write_back) by then.
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: &Path) -> Arc<Self> {
        let state = Mutex::new(State { salt: random::seed(), ..State::default() });
        Arc::new(Self { disk, directory: directory.to_owned(), files: DiskMutex::default(), state })
    }

    /// Stages the `bytes` that `file` has at `placement`. Returns `false` if the segment must be synced instead.
    pub(crate) fn stage(
        &self,
        segment: SegmentName,
        file: &dyn DiskFile,
        placement: Placement,
        bytes: &[u8],
        now_ms: i64,
    ) -> io::Result<bool> {
        if !self.admit(&segment, file, now_ms)? {
            return Ok(false);
        }
        let state = &mut *self.state.lock();
        // Without a usage, the file has been closed since.
        let Some(usage) = &mut state.usage else { return Ok(false) };
        if usage.bytes + OVERHEAD_BYTES_MAX + bytes.len() as u64 > usage.bytes_max {
            return Ok(false);
        }
        let journaled = state.segments.entry(segment.clone()).or_default();
        if journaled.voided_in.is_some() {
            *journaled = Journaled::default();
        }
        journaled.current_end = Some(placement.offsets.end);
        journaled.end_position = placement.position + bytes.len() as u64;
        let before = state.staged.len();
        Entry::Batches { segment, placement, bytes }.put(&mut state.staged);
        usage.bytes += (state.staged.len() - before) as u64;
        usage.last_ms = now_ms;
        Ok(true)
    }

    /// Checks the space for a file's first entry, and the mode for a segment's first entry in it.
    fn admit(&self, segment: &SegmentName, file: &dyn DiskFile, now_ms: i64) -> io::Result<bool> {
        let state = self.state.lock();
        if state.segments.get(segment).is_some_and(|it| it.current_end.is_some() && it.voided_in.is_none()) {
            return Ok(true);
        }
        let readers = state.readers.clone();
        let known_max = state.usage.map(|usage| usage.bytes_max);
        drop(state);
        let bytes_max = known_max.unwrap_or_else(|| self.file_bytes_max());
        if bytes_max == 0 {
            return Ok(false);
        }
        let folder = self.directory.join(segment.partition.to_string());
        let readers = readers.of(&*self.disk, &folder, file)?;
        let state = &mut *self.state.lock();
        let first_ms = state.reused_since_ms.unwrap_or(now_ms);
        let first = Usage { bytes: BLOCK_BYTES, bytes_max, first_ms, last_ms: now_ms };
        let usage = state.usage.get_or_insert(first);
        if state.has_file && readers.are_fewer_than(&state.readers) {
            usage.bytes_max = 0;
        }
        state.readers = readers;
        Ok(true)
    }

    /// 0 if a whole file would leave the disk nearly full.
    fn file_bytes_max(&self) -> u64 {
        let Ok(space) = self.disk.space(&self.directory) else { return 0 };
        // A file is longer than its entries, by zeros and by the rest of each commit's last block.
        let allowed_bytes = crate::disk::file_bytes_max().saturating_sub(1 << 20) / 2;
        let bytes = FILE_BYTES_MAX.min(space.total_bytes / DISK_DIVISOR).min(allowed_bytes);
        if Demand::of(bytes, Reserve::Untouched).check_against(space).is_ok() { bytes } else { 0 }
    }

    /// Whether enough is staged for one commit.
    pub fn is_commit_due(&self) -> bool {
        self.state.lock().staged.len() >= COMMIT_BYTES_MAX
    }

    /// Makes everything durable that is staged. Blocks on the disk. An error takes the log directory offline.
    pub fn commit(&self) -> Result<(), StorageError> {
        let mut files = self.files.lock();
        let commit = self.state.lock().take_commit();
        self.write(&mut files, commit)
    }

    fn write(&self, files: &mut Files, commit: Commit) -> Result<(), StorageError> {
        // An empty commit stands for the earlier ones, which another thread may have failed to write.
        if self.state.lock().next_durable < commit.number {
            let failed = io::Error::other("an earlier write has failed");
            return Err(StorageError::io("write the journal of", &self.directory)(failed));
        }
        if !commit.entries.is_empty()
            && let Err(error) = self.append(files, commit.entries, commit.salt)
        {
            self.disk.take_offline(&format!("write the journal of {}: {error}", self.directory.display()));
            return Err(StorageError::io("write the journal of", &self.directory)(error));
        }
        self.state.lock().next_durable = commit.number + 1;
        Ok(())
    }

    fn append(&self, files: &mut Files, mut entries: Vec<u8>, salt: u64) -> io::Result<()> {
        let file = match &mut files.current {
            Some(file) => file,
            None => {
                if let Some(closed) = &files.closed {
                    Entry::Continues { previous_end: closed.end as u32 }.put(&mut entries);
                }
                let readers = self.state.lock().readers.clone();
                let next = match files.spare.take() {
                    Some(spare) if !readers.are_fewer_than(&spare.readers) => spare,
                    _ => JournalFile::create(&*self.disk, &self.directory, salt, readers)?,
                };
                files.current.insert(next)
            }
        };
        let len_before = file.len;
        file.commit(entries)?;
        if file.len > len_before
            && self.file_bytes_max() == 0
            && let Some(usage) = &mut self.state.lock().usage
        {
            usage.bytes_max = 0;
        }
        Ok(())
    }

    /// The log's own files are synced below `offset`.
    pub(crate) fn note_synced(&self, partition: &TopicPartition, offset: Offset) {
        for (_, journaled) in self.state.lock().segments_of(partition) {
            journaled.synced_offset = journaled.synced_offset.max(offset);
        }
    }

    /// Whether it has a file, or is about to.
    pub fn is_in_use(&self) -> bool {
        let state = self.state.lock();
        state.has_file || state.usage.is_some() || !state.staged.is_empty()
    }

    /// `None` if the current file can stay.
    pub fn due_retirement(&self, now_ms: i64) -> Option<Retirement> {
        let state = self.state.lock();
        let Some(usage) = state.usage else {
            // A spare file, or one with voids alone.
            return (state.has_file || !state.staged.is_empty()).then_some(Retirement::Remove);
        };
        let is_old = now_ms - usage.first_ms >= FILE_AGE_MS_MAX || now_ms - usage.last_ms >= IDLE_MS_MAX;
        if is_old || usage.bytes_max == 0 {
            return Some(Retirement::Remove);
        }
        (usage.bytes >= usage.bytes_max / 8 * 7).then_some(Retirement::Reuse)
    }

    /// Ends the current file, unless one is closed already. Returns the logs that must be flushed before it is retired, sorted.
    pub fn close_file(&self, retirement: Retirement) -> Result<Vec<TopicPartition>, StorageError> {
        let mut files = self.files.lock();
        if files.closed.is_none() {
            let mut state = self.state.lock();
            let commit = state.take_commit();
            let has_file = files.current.is_some() || !commit.entries.is_empty();
            state.salt = state.salt.wrapping_add(has_file.into());
            state.reused_since_ms = match (retirement, state.usage.take()) {
                (Retirement::Reuse, Some(usage)) => Some(usage.first_ms),
                _ => None,
            };
            for journaled in state.segments.values_mut() {
                journaled.closed_end = journaled.current_end.take();
            }
            drop(state);
            self.write(&mut files, commit)?;
            files.closed = files.current.take();
            if retirement == Retirement::Remove
                && let Some(spare) = files.spare.take()
            {
                self.remove(&spare).map_err(StorageError::io("remove", &spare.path))?;
            }
        }
        let state = self.state.lock();
        let unsynced = state.segments.iter().filter(|(_, journaled)| journaled.needs_closed_file());
        Ok(unsynced.map(|(segment, _)| segment.partition.clone()).collect())
    }

    /// Gives the closed file up. Returns `false`, and keeps it, if one of its logs is not synced yet. Only one thread may close
    /// and retire files.
    pub fn retire(&self, retirement: Retirement) -> Result<bool, StorageError> {
        let state = self.state.lock();
        if state.segments.values().any(Journaled::needs_closed_file) {
            return Ok(false);
        }
        let salt = state.salt.wrapping_add(1);
        drop(state);
        let mut files = self.files.lock();
        // Without a successor, the spare file would be the next one, which has the other name.
        let is_reused = retirement == Retirement::Reuse && files.current.is_some();
        let closed = files.closed.take();
        drop(files);
        let mut spare = None;
        if let Some(mut closed) = closed {
            let retired = if is_reused { closed.restart(salt) } else { self.remove(&closed) };
            retired.map_err(StorageError::io("retire", &closed.path))?;
            spare = is_reused.then_some(closed);
        }
        let mut files = self.files.lock();
        files.spare = spare.or(files.spare.take());
        self.forget_closed_file(&files);
        Ok(true)
    }

    fn remove(&self, file: &JournalFile) -> io::Result<()> {
        self.disk.remove_file(&file.path)?;
        self.disk.sync_dir(&self.directory)
    }

    fn forget_closed_file(&self, files: &Files) {
        let mut state = self.state.lock();
        state.segments.retain(|_, journaled| {
            journaled.closed_end = None;
            journaled.current_end.is_some()
        });
        state.has_file = files.current.is_some() || files.spare.is_some();
        if !state.has_file && state.usage.is_none() {
            state.readers = Readers::default();
            state.reused_since_ms = None;
        }
    }

    /// Removes its files, after all logs are closed. Returns `false` if a log has not been synced.
    pub(crate) fn remove_files(&self) -> Result<bool, StorageError> {
        while self.is_in_use() {
            self.close_file(Retirement::Remove)?;
            if !self.retire(Retirement::Remove)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
