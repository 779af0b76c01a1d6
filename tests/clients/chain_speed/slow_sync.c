/* A library for LD_PRELOAD: each sync takes at least 2 ms, and so does each write with O_DSYNC. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { SYNC_NS = 2000000, SECOND_NS = 1000000000 };

static long slowly(long call, int file, const void *bytes, size_t count, off64_t position) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += (end.tv_nsec + SYNC_NS) / SECOND_NS;
    end.tv_nsec = (end.tv_nsec + SYNC_NS) % SECOND_NS;
    long result = syscall(call, file, bytes, count, position);
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL);
    return result;
}

int fsync(int file) { return slowly(SYS_fsync, file, NULL, 0, 0); }

int fdatasync(int file) { return slowly(SYS_fdatasync, file, NULL, 0, 0); }

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t position) {
    if (fcntl(file, F_GETFL) & O_DSYNC) {
        return slowly(SYS_pwrite64, file, bytes, count, position);
    }
    return syscall(SYS_pwrite64, file, bytes, count, position);
}
