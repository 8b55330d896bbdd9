//! Sets up the process: its allocator, what it must note before `main`, and what it asks of its standard output.

#![allow(
    unsafe_code,
    reason = "an allocator, a function that runs before main and an ioctl have no safe interface"
)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::libc;

static HAS_THRESHOLDS: AtomicBool = AtomicBool::new(false);

/// Makes glibc return large allocations to the system when they are freed. By default its mmap threshold adapts: after
/// one request of 30 MB, the memory of every later one of that size stays resident.
pub fn return_large_allocations() {
    return_allocations_from(4);
}

/// Like [`return_large_allocations`], for those of so many MiB or more.
#[cfg_attr(not(target_env = "gnu"), allow(unused_variables))]
pub fn return_allocations_from(mebibytes: u8) {
    HAS_THRESHOLDS.store(true, Ordering::Relaxed);
    #[cfg(target_env = "gnu")]
    {
        // SAFETY: `mallopt` takes two integers and only tunes the allocator, which does its own locking. A failure is
        // harmless.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, libc::c_int::from(mebibytes) << 20);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
        }
    }
}

/// For a process whose threads are about to make many small allocations. glibc grows the heap of a thread by one system call for
/// each page, unless it has begun with room.
pub fn begin_heaps_with_room() {
    // Any setting stops the thresholds from adapting.
    if !HAS_THRESHOLDS.load(Ordering::Relaxed) {
        return_large_allocations();
    }
    #[cfg(target_env = "gnu")]
    // SAFETY: as in `return_allocations_from`.
    unsafe {
        libc::mallopt(libc::M_TOP_PAD, 8 << 20);
    }
}

/// Limits the number of glibc's heaps, by default eight for each processor. Memory that is free in one cannot serve the
/// threads of another, so each may grow to the peak of the whole process.
#[cfg_attr(not(target_env = "gnu"), allow(unused_variables))]
pub fn limit_heaps(count: usize) {
    #[cfg(target_env = "gnu")]
    // SAFETY: as in `return_allocations_from`.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, count.try_into().unwrap_or(libc::c_int::MAX));
    }
}

/// Returns the free pages of all heaps to the system. By itself, glibc returns only those at a heap's end.
pub fn return_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` takes an integer, touches only free memory, and does its own locking.
    unsafe {
        libc::malloc_trim(0);
    }
}

static WAS_STDOUT_CLOSED: AtomicBool = AtomicBool::new(false);

// SAFETY: the C library calls the functions in this section before `main`, and this one needs nothing of Rust's runtime.
#[unsafe(link_section = ".init_array")]
#[used]
static AT_START: extern "C" fn() = note_stdout;

extern "C" fn note_stdout() {
    // SAFETY: F_GETFD takes no pointer, and only fails for a descriptor that is not open.
    let flags = unsafe { libc::fcntl(libc::STDOUT_FILENO, libc::F_GETFD) };
    WAS_STDOUT_CLOSED.store(flags == -1, Ordering::Relaxed);
}

/// Whether the process was started without a standard output. By `main`, Rust has opened /dev/null in its place.
pub fn was_stdout_closed() -> bool {
    WAS_STDOUT_CLOSED.load(Ordering::Relaxed)
}

/// The memory that a socket's unread data takes, which is at least its length. TCP counts what is not acknowledged.
pub(crate) fn queued_in_socket(socket: BorrowedFd<'_>) -> io::Result<u64> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and TIOCOUTQ writes one integer.
    let outcome = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    nix::errno::Errno::result(outcome)?;
    Ok(bytes.unsigned_abs().into())
}

static LACK_OF_MEMORY: OnceLock<&str> = OnceLock::new();

/// From now on, an allocation that fails prints `message` and exits with 1, where Rust would abort. It is for commands that
/// only read, and whose memory grows with the data: any allocation of any thread can be the one that fails.
pub fn explain_lack_of_memory(message: &'static str) {
    LACK_OF_MEMORY.get_or_init(|| message);
}

/// The system's allocator, with [`explain_lack_of_memory`].
pub struct Allocator;

#[inline]
fn checked(memory: *mut u8) -> *mut u8 {
    if memory.is_null()
        && let Some(message) = LACK_OF_MEMORY.get()
    {
        static IS_ENDING: AtomicBool = AtomicBool::new(false);
        // SAFETY: none of the calls takes a pointer or allocates.
        unsafe {
            // Another thread is about to end the process.
            while IS_ENDING.swap(true, Ordering::Relaxed) {
                libc::pause();
            }
            klamm_observe::streams::write_stderr_without_memory(message);
            libc::_exit(1);
        }
    }
    memory
}

// SAFETY: every call is passed to the system's allocator as it is, and its result is returned unless the process ends.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller keeps the same contract.
        checked(unsafe { System.alloc(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        checked(unsafe { System.alloc_zeroed(layout) })
    }

    #[inline]
    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as above.
        checked(unsafe { System.realloc(memory, layout, size) })
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }
}
