// A preloaded library that notes how much of each file is durable, for the power failures of power.py.
//
// It appends a note to $POWER_NOTES after each sync and truncation. While the file $POWER_STALL exists, the syncs of
// partitions' segments wait.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int notes;
static const char *stall;
static int (*next_fsync)(int), (*next_fdatasync)(int), (*next_ftruncate64)(int, off64_t);

static void fail(const char *what) {
    perror(what);
    _exit(1);
}

__attribute__((constructor)) static void open_notes(void) {
    const char *path = getenv("POWER_NOTES");
    stall = getenv("POWER_STALL");
    notes = path && stall ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (notes < 0) fail("cannot open $POWER_NOTES");
    next_fsync = dlsym(RTLD_NEXT, "fsync");
    next_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    next_ftruncate64 = dlsym(RTLD_NEXT, "ftruncate64");
}

// The layout of NOTE in power.py. Its size divides a page, so a kill tears no note.
static void note(const struct stat *file, bool is_sync) {
    uint64_t fields[] = {file->st_dev, file->st_ino, file->st_size, is_sync};
    if (write(notes, fields, sizeof fields) != sizeof fields) fail("cannot write $POWER_NOTES");
}

static bool is_segment(int fd) {
    char link[32], path[1024] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    return length > 4 && strcmp(path + length - 4, ".log") == 0 && !strstr(path, "__cluster_metadata");
}

// A sync covers only what was written before it began.
static int noted_sync(int (*next)(int), int fd) {
    struct stat file;
    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) return next(fd);
    while (access(stall, F_OK) == 0 && is_segment(fd)) usleep(50000);
    int result = next(fd);
    if (result == 0) note(&file, true);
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
