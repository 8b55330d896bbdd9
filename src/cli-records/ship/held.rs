//! The files that a follower keeps open, so that it can read their last lines after they are deleted or moved away.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::disk::descriptor_budget;
use klamm_types::Order as _;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::content::Found;
use super::position::{Position, Stamp};

/// A rotated file stays open until it has not changed for this long.
const ROTATED_MS: i64 = 5_000;
/// The same for a file that has left its directory. An open file keeps its disk space.
const REMOVED_MS: i64 = 60_000;
const FILES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct HeldFiles {
    /// By inode.
    open: HashMap<u64, Arc<File>>,
    inotify: Option<OwnedFd>,
    /// The removed files that have been closed, by their watches. A program may still have them open.
    closed: BTreeMap<i32, PathBuf>,
}

impl HeldFiles {
    /// The file of `position`, which was in `directory`, if it is open.
    pub(super) fn file(&self, position: &Position, directory: &Path, is_text: bool) -> Option<Found> {
        let file = self.open.get(&position.stamp.inode)?;
        let mut found =
            Found::new(directory.join(&position.name), Stamp::of(&file.metadata().ok()?), true, is_text);
        found.held = Some(Arc::clone(file));
        Some(found)
    }

    /// Keeps those of `files` open that may still get lines, or have some that are not sent.
    pub(super) fn update(&mut self, mut files: Vec<(&Found, &Position)>, now_ms: i64) {
        let files_max = FILES_MAX.min(descriptor_budget().limit / 4);
        let mut before = std::mem::take(&mut self.open);
        files.order_by_key(|(file, _)| std::cmp::Reverse(file.stamp.modified_ns));
        for (file, position) in files {
            let is_active = match &file.held {
                // Its removal has changed that time too.
                Some(held) => held.metadata().is_ok_and(|it| now_ms - it.ctime() * 1_000 < REMOVED_MS),
                None => {
                    !file.is_rotated || position.unsent_bytes() > 0 || file.stamp.idle_ms(now_ms) < ROTATED_MS
                }
            };
            if (is_active || !position.is_read) && self.open.len() < files_max {
                let open = before.remove(&file.stamp.inode).or_else(|| file.open_file().ok().map(Arc::new));
                self.open.extend(open.map(|open| (file.stamp.inode, open)));
            } else if let Some(held) = &file.held {
                self.watch(held, &file.path);
            }
        }
    }

    fn watch(&mut self, file: &File, path: &Path) {
        if self.inotify.is_none() {
            self.inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        }
        let Some(inotify) = &self.inotify else { return };
        let link = format!("/proc/self/fd/{}", file.as_raw_fd());
        if let Ok(watch) = inotify::add_watch(inotify, link, WatchFlags::MODIFY | WatchFlags::ONESHOT) {
            self.closed.insert(watch, path.to_owned());
        }
        if self.closed.len() > FILES_MAX
            && let Some((oldest, _)) = self.closed.pop_first()
        {
            let _ = inotify::remove_watch(inotify, oldest);
        }
    }

    /// The files that have been written to since they were closed. Each is returned once.
    pub(super) fn take_grown(&mut self) -> Vec<PathBuf> {
        let Some(inotify) = &self.inotify else { return Vec::new() };
        let mut buffer = [MaybeUninit::uninit(); 4_096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        let mut grown = Vec::new();
        while let Ok(event) = events.next() {
            grown.extend(
                self.closed.remove(&event.wd()).filter(|_| event.events().contains(ReadFlags::MODIFY)),
            );
        }
        grown
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use klamm_types::{Clock as _, SystemClock};

    use super::*;

    #[test]
    fn a_deleted_file_is_kept_for_a_while_and_named_if_it_grows_later() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        let mut writer = File::create(&path).unwrap();
        let file = Found::new(path.clone(), Stamp::of(&writer.metadata().unwrap()), false, true);
        let position = file.start().unwrap();
        let now_ms = SystemClock::new().now_ms();
        let mut held = HeldFiles::default();
        held.update(vec![(&file, &position)], now_ms);
        std::fs::remove_file(&path).unwrap();
        for later_ms in [REMOVED_MS / 2, 2 * REMOVED_MS] {
            let deleted = held.file(&position, directory.path(), true).unwrap();
            held.update(vec![(&deleted, &position)], now_ms + later_ms);
        }
        assert!(held.file(&position, directory.path(), true).is_none() && held.take_grown().is_empty());
        writer.write_all(b"late\n").unwrap();
        assert_eq!(held.take_grown(), [path]);
    }
}
