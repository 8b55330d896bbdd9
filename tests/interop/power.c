// A preloaded library that notes how much of each file is durable, for the power failures of power.py.
//
// It appends a note to $POWER_NOTES after each sync and truncation. A journal is also overwritten, so the former content of its blocks
// stays in a file of the folder $POWER_UNDO until its next sync. While the file $POWER_STALL exists, the syncs of partitions'
// segments wait. While $POWER_SLOW exists, those of journals take as long as a slow disk's.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { BLOCK_BYTES = 4096, PATH_BYTES = 1024, PAUSE_US = 50000 };
enum kind { OTHER, SEGMENT, FIRST_JOURNAL, SECOND_JOURNAL };

static int notes;
static const char *stall, *slow, *undo;
// A journal is not written while it is synced, so that a sync covers all of its saved blocks.
static pthread_mutex_t journal_locks[] = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_MUTEX_INITIALIZER};
static typeof(fsync) *next_fsync, *next_fdatasync;
static typeof(ftruncate64) *next_ftruncate64;
static typeof(pwrite64) *next_pwrite64;
static typeof(pwritev) *next_pwritev;

[[noreturn]] static void fail(const char *what) {
    perror(what);
    _exit(1);
}

[[gnu::constructor]] static void open_notes() {
    const char *path = getenv("POWER_NOTES");
    stall = getenv("POWER_STALL");
    slow = getenv("POWER_SLOW");
    undo = getenv("POWER_UNDO");
    notes = path && stall && slow && undo ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (notes < 0) fail("cannot open $POWER_NOTES");
    next_fsync = dlsym(RTLD_NEXT, "fsync");
    next_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    next_ftruncate64 = dlsym(RTLD_NEXT, "ftruncate64");
    next_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
    next_pwritev = dlsym(RTLD_NEXT, "pwritev");
}

// The layout of NOTE in power.py. Its size divides a page, so a kill tears no note.
static void note(const struct stat *file, bool is_sync) {
    uint64_t fields[] = {file->st_dev, file->st_ino, file->st_size, is_sync};
    if (write(notes, fields, sizeof fields) != sizeof fields) fail("cannot write $POWER_NOTES");
}

static bool ends_with(const char *text, const char *end) {
    return strlen(text) >= strlen(end) && strcmp(text + strlen(text) - strlen(end), end) == 0;
}

static enum kind kind_of(int fd) {
    char link[32], path[PATH_BYTES] = {};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0) return OTHER;
    if (ends_with(path, "/klamm-0.journal")) return FIRST_JOURNAL;
    if (ends_with(path, "/klamm-1.journal")) return SECOND_JOURNAL;
    return ends_with(path, ".log") && !strstr(path, "__cluster_metadata") ? SEGMENT : OTHER;
}

// Returns nullptr for a file that is no journal.
static pthread_mutex_t *lock_journal(enum kind kind) {
    if (kind < FIRST_JOURNAL) return nullptr;
    pthread_mutex_t *lock = &journal_locks[kind - FIRST_JOURNAL];
    pthread_mutex_lock(lock);
    return lock;
}

static void unlock_journal(pthread_mutex_t *lock) {
    int error = errno;
    if (lock) pthread_mutex_unlock(lock);
    errno = error;
}

static int open_undo(const struct stat *journal, int flags) {
    char path[PATH_BYTES];
    snprintf(path, sizeof path, "%s/%ju-%ju", undo, (uintmax_t)journal->st_dev, (uintmax_t)journal->st_ino);
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | flags, 0600);
    if (fd < 0) fail("cannot open a file in $POWER_UNDO");
    return fd;
}

// Saves the blocks that a write is about to change.
static void save_blocks(int fd, off64_t position, size_t length) {
    struct stat journal;
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    // The writer's descriptor may not allow reading.
    int reader = open(link, O_RDONLY | O_CLOEXEC);
    if (reader < 0 || fstat(reader, &journal) != 0) fail("cannot open a journal");
    // A new file can have the inode of a removed one.
    int saved = open_undo(&journal, journal.st_size == 0 ? O_TRUNC : 0);
    off64_t end = position + length;
    for (off64_t at = position - position % BLOCK_BYTES; at < end && at < journal.st_size; at += BLOCK_BYTES) {
        // The layout of SAVED_BLOCK in power.py.
        struct { uint64_t position; char content[BLOCK_BYTES]; } block = {.position = at};
        if (pread(reader, block.content, BLOCK_BYTES, at) < 0) fail("cannot read a journal");
        if (write(saved, &block, sizeof block) != sizeof block) fail("cannot write a file in $POWER_UNDO");
    }
    close(saved);
    close(reader);
}

// A sync covers only what was written before it began.
static int noted_sync(typeof(fsync) *next, int fd) {
    struct stat file;
    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) return next(fd);
    enum kind kind = kind_of(fd);
    while (kind == SEGMENT && access(stall, F_OK) == 0) usleep(PAUSE_US);
    pthread_mutex_t *journal = lock_journal(kind);
    if (journal && access(slow, F_OK) == 0) usleep(PAUSE_US);
    int result = next(fd);
    if (result == 0) note(&file, true);
    if (result == 0 && journal) close(open_undo(&file, O_TRUNC));
    unlock_journal(journal);
    return result;
}

int fsync(int fd) { return noted_sync(next_fsync, fd); }
int fdatasync(int fd) { return noted_sync(next_fdatasync, fd); }

int ftruncate64(int fd, off64_t length) {
    struct stat file;
    int result = next_ftruncate64(fd, length);
    if (result == 0 && fstat(fd, &file) == 0) note(&file, false);
    return result;
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t position) {
    pthread_mutex_t *journal = lock_journal(kind_of(fd));
    if (journal) save_blocks(fd, position, length);
    ssize_t result = next_pwrite64(fd, bytes, length, position);
    unlock_journal(journal);
    return result;
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t position) {
    size_t length = 0;
    for (int part = 0; part < count; part++) length += parts[part].iov_len;
    pthread_mutex_t *journal = lock_journal(kind_of(fd));
    if (journal) save_blocks(fd, position, length);
    ssize_t result = next_pwritev(fd, parts, count, position);
    unlock_journal(journal);
    return result;
}
