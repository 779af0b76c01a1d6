/* A library for LD_PRELOAD: each read of 4 KiB or more at a position takes 10 ms longer. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int file, void *bytes, size_t count, off64_t position) {
    if (count >= 4096) {
        usleep(10000);
    }
    return syscall(SYS_pread64, file, bytes, count, position);
}
