// A preloaded library that delays each fsync by the number of milliseconds in the file $CHAOS_FSYNC_DELAY.
// It appends one byte for each delay to the file $CHAOS_FSYNC_LOG.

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

static void delay(void) {
    FILE *setting = open_named_by("CHAOS_FSYNC_DELAY", "re");
    if (!setting) return;
    long millis;
    int fields = fscanf(setting, "%ld", &millis);
    fclose(setting);
    if (fields != 1 || millis <= 0) return;

    FILE *log = open_named_by("CHAOS_FSYNC_LOG", "ae");
    if (log) {
        fputc('.', log);
        fclose(log);
    }

    struct timespec left = {millis / 1000, millis % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {}
}

int fsync(int fd) {
    delay();
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    delay();
    return syscall(SYS_fdatasync, fd);
}
