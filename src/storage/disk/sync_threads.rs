//! The threads that help with the files of a round. They are shared and reused, because starting one can cost as much as a sync.
//!
//! A round never waits for a free thread: its caller syncs the files that none has taken.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, ThreadId};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::DiskFile;

const THREADS_MAX: usize = 128;
const STACK_BYTES: usize = 256 << 10;
const IDLE_TIME_MAX: Duration = Duration::from_secs(1);

static POOL: Mutex<Pool> = Mutex::new(Pool { jobs: VecDeque::new(), threads: 0, is_growing: false });
static HAS_JOBS: Condvar = Condvar::new();

struct Pool {
    jobs: VecDeque<Job>,
    threads: usize,
    /// Threads start one after another, so a fast disk has done the jobs before there are many.
    is_growing: bool,
}

struct Job {
    file: Arc<dyn DiskFile>,
    caller: ThreadId,
    outcomes: Sender<io::Result<()>>,
}

impl Job {
    fn run(self) {
        let outcome = self.file.sync();
        // The caller may need the file closed.
        drop(self.file);
        // The caller listens unless it has panicked.
        let _ = self.outcomes.send(outcome);
    }
}

/// Syncs `files` at once, and runs `meanwhile` on this thread. Returns when all have ended, also after a failure.
pub(super) fn sync_beside(
    files: &[Arc<dyn DiskFile>],
    meanwhile: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let caller = thread::current().id();
    let outcomes = submit(files, caller);
    let mut outcome = meanwhile();
    while let Some(job) = take_back(caller) {
        job.run();
    }
    for _ in files {
        let synced = outcomes.recv().unwrap_or_else(|_| Err(io::Error::other("a sync has panicked")));
        outcome = outcome.and(synced);
    }
    outcome
}

fn submit(files: &[Arc<dyn DiskFile>], caller: ThreadId) -> Receiver<io::Result<()>> {
    let (sender, receiver) = mpsc::channel();
    let mut pool = POOL.lock();
    pool.jobs.extend(files.iter().map(|file| Job {
        file: Arc::clone(file),
        caller,
        outcomes: sender.clone(),
    }));
    call_thread(pool);
    receiver
}

fn take_back(caller: ThreadId) -> Option<Job> {
    let mut pool = POOL.lock();
    let index = pool.jobs.iter().position(|job| job.caller == caller)?;
    pool.jobs.remove(index)
}

/// Wakes or starts one thread if a job waits. That thread calls the next.
fn call_thread(mut pool: MutexGuard<'_, Pool>) {
    if pool.jobs.is_empty() || HAS_JOBS.notify_one() || pool.is_growing || pool.threads >= THREADS_MAX {
        return;
    }
    pool.is_growing = true;
    drop(pool);
    if thread::Builder::new().name("sync".to_owned()).stack_size(STACK_BYTES).spawn(serve).is_err() {
        POOL.lock().is_growing = false;
    }
}

fn serve() {
    let mut pool = POOL.lock();
    pool.is_growing = false;
    pool.threads += 1;
    loop {
        if let Some(job) = pool.jobs.pop_front() {
            call_thread(pool);
            job.run();
            pool = POOL.lock();
        } else if HAS_JOBS.wait_for(&mut pool, IDLE_TIME_MAX).timed_out() && pool.jobs.is_empty() {
            pool.threads -= 1;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::sync::Barrier;

    use super::*;
    use crate::disk::{Mapped, ReadFile, RealDisk, Region, SyncSet};

    /// Its sync ends only when all others have begun.
    #[derive(Debug)]
    struct Waiting {
        all: Arc<Barrier>,
        fails: bool,
    }

    impl ReadFile for Waiting {
        fn len(&self) -> io::Result<u64> {
            unreachable!()
        }

        fn read_some_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
            unreachable!()
        }
    }

    impl DiskFile for Waiting {
        fn sync(&self) -> io::Result<()> {
            self.all.wait();
            if self.fails { Err(io::Error::other("lost")) } else { Ok(()) }
        }

        fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn map(&self, _: usize) -> io::Result<Mapped> {
            unreachable!()
        }

        fn region(&self, _: u64, _: usize) -> io::Result<Region> {
            unreachable!()
        }
    }

    #[test]
    fn the_syncs_of_a_round_run_at_once_and_each_can_fail_it() {
        const FILES: usize = 6;
        let (disk, dir) = (RealDisk::new(), tempfile::tempdir().unwrap());
        let path = dir.path().join("witness");
        for failing in 0..=FILES {
            let all = Arc::new(Barrier::new(FILES));
            let file = |index| Arc::new(Waiting { all: Arc::clone(&all), fails: index == failing }) as _;
            let mut set = SyncSet::on(&*disk).with_files((0..FILES).map(file));
            set.replace(&path, b"x").unwrap();
            assert_eq!([set.sync().is_ok(), path.exists()], [failing == FILES; 2], "{failing}");
        }
    }
}
