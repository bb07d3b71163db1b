// A preloaded library that delays each fsync by the number of milliseconds in the file $CHAOS_FSYNC_DELAY.
// It appends one byte for each delay to the file $CHAOS_FSYNC_LOG.
//
// While the file $CHAOS_DISK_FULL exists, fsync fails with ENOSPC instead, as on a full file system with
// delayed allocation. Each failure appends one byte to the file $CHAOS_DISK_FULL_LOG.
//
// While the file $CHAOS_DISK_HUNG exists, fsync does not return. That counts as one delay.

#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static FILE *open_named_by(const char *variable, const char *mode) {
    const char *path = getenv(variable);
    return path ? fopen(path, mode) : NULL;
}

static void count_in(const char *variable) {
    FILE *log = open_named_by(variable, "ae");
    if (!log) return;
    fputc('.', log);
    fclose(log);
}

static void delay(void) {
    FILE *setting = open_named_by("CHAOS_FSYNC_DELAY", "re");
    if (!setting) return;
    long millis;
    int fields = fscanf(setting, "%ld", &millis);
    fclose(setting);
    if (fields != 1 || millis <= 0) return;

    count_in("CHAOS_FSYNC_LOG");
    struct timespec left = {millis / 1000, millis % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {}
}

static int exists(const char *variable) {
    const char *marker = getenv(variable);
    return marker && access(marker, F_OK) == 0;
}

static int flush(long call, int fd) {
    if (exists("CHAOS_DISK_HUNG")) count_in("CHAOS_FSYNC_LOG");
    while (exists("CHAOS_DISK_HUNG")) usleep(100000);

    if (exists("CHAOS_DISK_FULL")) {
        count_in("CHAOS_DISK_FULL_LOG");
        errno = ENOSPC;
        return -1;
    }

    delay();
    return syscall(call, fd);
}

int fsync(int fd) {
    return flush(SYS_fsync, fd);
}

int fdatasync(int fd) {
    return flush(SYS_fdatasync, fd);
}
