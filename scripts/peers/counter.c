/* A library that servers preload, which counts their writes to sockets and their fsyncs. scripts/peers/meters.py reads it.
 *
 * COUNTER_DIR names a folder. Each process keeps its two counts there, in a mapped file that is named after its id.
 * Only calls through libc are seen. It adds one system call for each opened descriptor, and none for each write.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { MESSAGES, FSYNCS, COUNTS };
enum { UNKNOWN, SOCKET, OTHER };
#define KNOWN_FDS 65536

static uint64_t unmapped[COUNTS], *counts = unmapped;
static unsigned char kinds[KNOWN_FDS];

/* The function that this one hides, which may be that of another preloaded library. */
#define NEXT(name) ({ \
    static void *next; \
    if (!next) next = dlsym(RTLD_NEXT, #name); \
    (__typeof__(&name))next; \
})

__attribute__((constructor)) static void map_counts(void) {
    const char *folder = getenv("COUNTER_DIR");
    char path[4096];
    void *mapped;
    int fd;
    if (!folder) return;
    snprintf(path, sizeof path, "%s/%d", folder, (int)getpid());
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) return;
    if (ftruncate(fd, sizeof unmapped) == 0) {
        mapped = mmap(NULL, sizeof unmapped, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        if (mapped != MAP_FAILED) counts = mapped;
    }
    close(fd);
}

static void count(int what) { __atomic_fetch_add(&counts[what], 1, __ATOMIC_RELAXED); }

static int is_socket(int fd) {
    struct stat st;
    int kind = fd < KNOWN_FDS ? kinds[fd] : UNKNOWN;
    if (kind == UNKNOWN) kind = fstat(fd, &st) == 0 && S_ISSOCK(st.st_mode) ? SOCKET : OTHER;
    if (fd < KNOWN_FDS) kinds[fd] = (unsigned char)kind;
    return kind == SOCKET;
}

static ssize_t written(int fd, ssize_t result) {
    if (result > 0 && is_socket(fd)) count(MESSAGES);
    return result;
}

int close(int fd) {
    if (fd >= 0 && fd < KNOWN_FDS) kinds[fd] = UNKNOWN;
    return NEXT(close)(fd);
}

ssize_t write(int fd, const void *data, size_t length) { return written(fd, NEXT(write)(fd, data, length)); }
ssize_t writev(int fd, const struct iovec *parts, int number) { return written(fd, NEXT(writev)(fd, parts, number)); }
ssize_t send(int fd, const void *data, size_t length, int flags) { return written(fd, NEXT(send)(fd, data, length, flags)); }
ssize_t sendmsg(int fd, const struct msghdr *message, int flags) { return written(fd, NEXT(sendmsg)(fd, message, flags)); }

int fsync(int fd) { count(FSYNCS); return NEXT(fsync)(fd); }
int fdatasync(int fd) { count(FSYNCS); return NEXT(fdatasync)(fd); }
