// A preloaded library that delays one kind of disk operation. slow_disk.py switches it through the file $SLOW_DISK.
//
// It sees only calls of the C library, so page faults of mapped files and the kernel's readahead keep their speed. So does
// klamm's raw preadv2 with RWF_NOWAIT, which never waits for a disk.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum kind { NONE, SYNC, WRITE, COLD_READ };

// The layout of Control in slow_disk.py.
static struct {
    _Atomic int64_t kind, delay_us, calls_left, begun, ended;
    char within[128], outside[128];
} *control;

__attribute__((constructor)) static void map_control(void) {
    const char *path = getenv("SLOW_DISK");
    int fd = path ? open(path, O_RDWR) : -1;
    void *mapped = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        perror("cannot map $SLOW_DISK");
        _exit(1);
    }
    close(fd);
    control = mapped;
}

static bool is_on(enum kind kind) { return control && control->kind == kind && control->calls_left > 0; }

static bool applies(enum kind kind, int fd) {
    if (!is_on(kind)) return false;
    char link[32], path[1024] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0 || path[0] != '/') return false;
    return strstr(path, control->within) && !(control->outside[0] && strstr(path, control->outside));
}

static bool is_cold(int fd, off64_t position, size_t size) {
    struct stat file;
    if (!applies(COLD_READ, fd) || size == 0 || fstat(fd, &file) != 0 || position >= file.st_size) return false;
    size_t page = getpagesize(), rest = file.st_size - position;
    size_t length = position % page + (size < rest ? size : rest), pages = (length + page - 1) / page;
    void *mapped = mmap(NULL, length, PROT_READ, MAP_SHARED, fd, position - position % page);
    if (mapped == MAP_FAILED) return false;
    bool misses = false;
    unsigned char *cached = malloc(pages);
    if (cached && mincore(mapped, length, cached) == 0) {
        for (size_t at = 0; at < pages; at++) misses |= !(cached[at] & 1);
    }
    free(cached);
    munmap(mapped, length);
    return misses;
}

static void delay(void) {
    if (control->calls_left-- <= 0) return;
    int64_t us = control->delay_us;
    struct timespec left = {us / 1000000, us % 1000000 * 1000};
    control->begun++;
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {}
    control->ended++;
}

// The body of a function that waits if `is_slow`, and then calls its namesake in the C library.
#define FORWARD(is_slow, name, ...)                \
    {                                              \
        static __typeof__(name) *_Atomic next;     \
        if (!next) next = dlsym(RTLD_NEXT, #name); \
        if (is_slow) delay();                      \
        return next(__VA_ARGS__);                  \
    }

int fsync(int fd) FORWARD(applies(SYNC, fd), fsync, fd)
int fdatasync(int fd) FORWARD(applies(SYNC, fd), fdatasync, fd)
// Kafka syncs its indexes this way. There is no path to select by.
int msync(void *start, size_t size, int flags) FORWARD(is_on(SYNC) && (flags & MS_SYNC), msync, start, size, flags)

ssize_t write(int fd, const void *bytes, size_t size) FORWARD(applies(WRITE, fd), write, fd, bytes, size)
ssize_t writev(int fd, const struct iovec *parts, int count) FORWARD(applies(WRITE, fd), writev, fd, parts, count)
ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t at) FORWARD(applies(WRITE, fd), pwrite64, fd, bytes, size, at)
ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t at) FORWARD(applies(WRITE, fd), pwritev, fd, parts, count, at)

ssize_t pread64(int fd, void *bytes, size_t size, off64_t at) FORWARD(is_cold(fd, at, size), pread64, fd, bytes, size, at)
ssize_t sendfile64(int to, int fd, off64_t *at, size_t size) FORWARD(at && is_cold(fd, *at, size), sendfile64, to, fd, at, size)
