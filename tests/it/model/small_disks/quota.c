/* Makes a small tmpfs look like a user's quota on an empty disk of 64 MiB: statvfs shows no limit, and a write gets EDQUOT. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>

#define REAL(name) ((long (*)(long, long, long, long))dlsym(RTLD_NEXT, #name))

#define REFUSING(name, type) \
    type name(long a, long b, long c, long d) { \
        type result = REAL(name)(a, b, c, d); \
        if (result < 0 && errno == ENOSPC) errno = EDQUOT; \
        return result; \
    }

/* The third to eighth fields are the total, free and available numbers of blocks and of inodes. */
#define HIDING(name) \
    int name(long file, unsigned long *found) { \
        int result = REAL(name)(file, (long)found, 0, 0); \
        for (int field = 2; result == 0 && field < 8; field++) found[field] = field < 5 ? 1 << 14 : 1 << 28; \
        return result; \
    }

REFUSING(pwritev, long)
REFUSING(pwritev64, long)
REFUSING(fallocate, int)
REFUSING(fallocate64, int)
HIDING(fstatvfs)
HIDING(fstatvfs64)
