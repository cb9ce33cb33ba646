// Delays each fsync by the milliseconds in the file that FSYNC_DELAY_FILE names. A file with the
// suffix -PID applies to one process.

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int target) {
    char text[16] = {0}, own[4096];
    snprintf(own, sizeof own, "%s-%d", getenv("FSYNC_DELAY_FILE"), getpid());
    int file = open(access(own, F_OK) == 0 ? own : getenv("FSYNC_DELAY_FILE"), O_RDONLY);
    if (read(file, text, sizeof text - 1) > 0) usleep(1000 * atoi(text));
    close(file);
    return syscall(call, target);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
