/* A library for LD_PRELOAD: the files below each folder `disk-N` share a disk that writes 10 MB/s. */
#define _GNU_SOURCE
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { DISKS = 32, NS_PER_BYTE = 100, SECOND_NS = 1000000000 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static long long busy_until[DISKS];

static int disk_of(int file) {
    char link[64], path[4096] = "";
    int disk = -1;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    const char *folder = readlink(link, path, sizeof path - 1) > 0 ? strstr(path, "/disk-") : NULL;
    return folder && sscanf(folder, "/disk-%d", &disk) == 1 && disk < DISKS ? disk : -1;
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t position) {
    int disk = disk_of(file);
    if (disk >= 0) {
        struct timespec time;
        clock_gettime(CLOCK_MONOTONIC, &time);
        long long now = time.tv_sec * (long long)SECOND_NS + time.tv_nsec;
        pthread_mutex_lock(&lock);
        long long end = (busy_until[disk] > now ? busy_until[disk] : now) + count * NS_PER_BYTE;
        busy_until[disk] = end;
        pthread_mutex_unlock(&lock);
        time = (struct timespec){end / SECOND_NS, end % SECOND_NS};
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL);
    }
    return syscall(SYS_pwrite64, file, bytes, count, position);
}
