//! Waits for changes in a log directory, through inotify.
//!
//! Everything is polled as well: a network file system does not report what other machines write, and a user can have
//! only so many watches. A bucket is only polled.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsStr;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klamm_bucket::Location;
use klamm_storage::checkpoint::HIGH_WATERMARK_FILE;
use klamm_types::Clock;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::io::unix::AsyncFd;

const POLL_INTERVAL_WATCHED: Duration = Duration::from_secs(1);
const POLL_INTERVAL_UNWATCHED: Duration = Duration::from_millis(100);
/// A removal of many files has ended when none was deleted for so long. It is awaited for at most the second time.
const DELETION_PAUSE: Duration = Duration::from_millis(500);
const DELETIONS_WAIT_MAX: Duration = Duration::from_secs(10);
/// Room for many events, and for one with the longest file name.
const EVENT_BYTES: usize = 4 << 10;
/// A directory's list of names has changed.
const NAMES: WatchFlags = WatchFlags::CREATE.union(WatchFlags::DELETE).union(WatchFlags::MOVE);

pub enum Changes {
    /// The partition directories that were written to, and the entries that a log directory has gained or lost.
    In(BTreeSet<PathBuf>),
    /// Anything may have changed.
    Unknown,
}

impl Changes {
    pub(super) fn includes(&self, path: &Path) -> bool {
        match self {
            Self::In(paths) => paths.contains(path),
            Self::Unknown => true,
        }
    }
}

pub struct Watch {
    location: Location,
    inotify: Option<AsyncFd<OwnedFd>>,
    log_dirs: BTreeSet<PathBuf>,
    partitions: BTreeSet<PathBuf>,
    /// The directory of each watch descriptor.
    watched: HashMap<i32, PathBuf>,
    /// Whether every directory that exists has a watch.
    is_complete: bool,
    polled_at: Duration,
    /// When the deletion of a file was last noticed.
    deleted_at: Option<Duration>,
    clock: Arc<dyn Clock>,
}

impl Watch {
    /// Must be called within a runtime.
    pub fn new(location: Location, clock: Arc<dyn Clock>) -> Self {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        #[allow(
            deprecated,
            reason = "its replacement is unsafe, and this is sound for a descriptor that it owns"
        )]
        let inotify = inotify.and_then(|descriptor| AsyncFd::new(descriptor).ok());
        Self {
            location,
            is_complete: inotify.is_some(),
            inotify,
            log_dirs: BTreeSet::new(),
            partitions: BTreeSet::new(),
            watched: HashMap::new(),
            polled_at: clock.elapsed(),
            deleted_at: None,
            clock,
        }
    }

    /// Watches which entries a log directory has.
    pub fn add_log_dir(&mut self, path: &Path) {
        if self.log_dirs.insert(path.to_owned()) {
            self.install(path);
        }
    }

    /// Watches the files of a partition, also if its directory is created or replaced later.
    pub(super) fn add_partition(&mut self, path: &Path) {
        path.parent().into_iter().for_each(|log_dir| self.add_log_dir(log_dir));
        self.partitions.insert(path.to_owned());
        self.install(path);
    }

    /// Adds to `known` what has changed since the last call, and waits until there is something.
    pub async fn changes(&mut self, mut known: BTreeSet<PathBuf>) -> Changes {
        loop {
            let interval = if self.is_complete { POLL_INTERVAL_WATCHED } else { POLL_INTERVAL_UNWATCHED };
            let poll_at = self.polled_at + interval;
            if !self.take_events(&mut known) || self.clock.elapsed() >= poll_at {
                return self.poll();
            }
            if !known.is_empty() {
                return Changes::In(known);
            }
            tokio::select! {
                () = readable(self.inotify.as_ref()) => {}
                () = self.clock.wait_until(poll_at) => {}
            }
        }
    }

    /// Waits while files are being deleted, and adds what changes meanwhile to `known`.
    pub(super) async fn outlast_deletions(&mut self, known: &mut BTreeSet<PathBuf>) {
        let give_up_at = self.clock.elapsed() + DELETIONS_WAIT_MAX;
        while self.clock.elapsed() < give_up_at {
            self.take_events(known);
            let Some(deleted_at) = self.deleted_at.take() else { return };
            self.clock.wait_until(deleted_at + DELETION_PAUSE).await;
        }
    }

    /// Renews the watches too, since a directory may have been replaced unnoticed.
    fn poll(&mut self) -> Changes {
        self.location.refresh();
        self.polled_at = self.clock.elapsed();
        self.is_complete = self.inotify.is_some();
        let all: Vec<PathBuf> = self.log_dirs.union(&self.partitions).cloned().collect();
        all.iter().for_each(|path| self.install(path));
        Changes::Unknown
    }

    fn install(&mut self, path: &Path) {
        let Some(inotify) = self.inotify.as_ref().filter(|_| !self.location.is_bucket()) else { return };
        let is_partition = self.partitions.contains(path);
        match inotify::add_watch(inotify, path, if is_partition { NAMES | WatchFlags::MODIFY } else { NAMES })
        {
            Ok(descriptor) => drop(self.watched.insert(descriptor, path.to_owned())),
            // The watch on the log directory reports its creation.
            Err(Errno::NOENT) if is_partition => {}
            Err(_) => self.is_complete = false,
        }
    }

    /// Adds the paths of the queued events to `paths`. Returns `false` if the events concern every partition.
    fn take_events(&mut self, paths: &mut BTreeSet<PathBuf>) -> bool {
        let Some(inotify) = &self.inotify else { return true };
        let mut buffer = [MaybeUninit::uninit(); EVENT_BYTES];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        let mut is_specific = true;
        let mut entries = Vec::new();
        while let Ok(event) = events.next() {
            is_specific &= !event.events().contains(ReadFlags::QUEUE_OVERFLOW);
            if event.events().contains(ReadFlags::DELETE) {
                self.deleted_at = Some(self.clock.elapsed());
            }
            let Some(directory) = self.watched.get(&event.wd()) else { continue };
            match event.file_name().map(|name| OsStr::from_bytes(name.to_bytes())) {
                // It determines how far replicated partitions can be read.
                Some(name) if name == HIGH_WATERMARK_FILE => is_specific = false,
                Some(name) if self.log_dirs.contains(directory) => entries.push(directory.join(name)),
                _ => drop(paths.insert(directory.clone())),
            }
            if event.events().contains(ReadFlags::IGNORED) {
                self.watched.remove(&event.wd());
            }
        }
        for entry in entries {
            if self.partitions.contains(&entry) {
                self.install(&entry);
            }
            paths.insert(entry);
        }
        is_specific
    }
}

/// The caller reads until no event is left.
async fn readable(inotify: Option<&AsyncFd<OwnedFd>>) {
    if let Some(inotify) = inotify
        && let Ok(mut ready) = inotify.readable().await
    {
        return ready.clear_ready();
    }
    std::future::pending::<()>().await;
}

#[cfg(test)]
mod tests {
    use klamm_types::ManualClock;

    use super::*;

    #[tokio::test]
    async fn a_write_is_reported_without_a_poll_even_in_a_directory_that_is_created_later() {
        let log_dir = tempfile::tempdir().unwrap();
        let quiet = log_dir.path().join("t-0");
        let later = log_dir.path().join("t-1");
        std::fs::create_dir(&quiet).unwrap();
        // Its time stands still, so there is no poll.
        let mut watch = Watch::new(Location::local(log_dir.path()), ManualClock::new(0));
        watch.add_partition(&quiet);
        watch.add_partition(&later);
        let steps: [&dyn Fn() -> std::io::Result<()>; 3] =
            [&|| std::fs::create_dir(&later), &|| std::fs::write(later.join("0.log"), "a"), &|| {
                std::fs::write(later.join("0.log"), "ab")
            }];
        for step in steps {
            step().unwrap();
            let changes = watch.changes(BTreeSet::new()).await;
            assert!(changes.includes(&later) && !changes.includes(&quiet));
        }
        std::fs::write(log_dir.path().join(HIGH_WATERMARK_FILE), "").unwrap();
        assert!(watch.changes(BTreeSet::new()).await.includes(&quiet));
    }

    #[tokio::test]
    async fn without_inotify_everything_is_polled() {
        let mut watch = Watch {
            inotify: None,
            is_complete: false,
            ..Watch::new(Location::local(Path::new("d")), klamm_types::SystemClock::new())
        };
        watch.add_partition(Path::new("d/t-0"));
        assert!(watch.changes(BTreeSet::new()).await.includes(Path::new("d/t-0")));
    }
}
