// Shifts the wall clock of a process by the seconds in the file that CLOCK_ERROR_FILE names.
// libfaketime cannot do this, because it deadlocks with jemalloc.

#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) {
        char text[16] = {0};
        int file = open(getenv("CLOCK_ERROR_FILE"), O_RDONLY);
        if (read(file, text, sizeof text - 1) > 0) {
            time->tv_sec += atol(text);
        }
        close(file);
    }
    return result;
}

// RocksDB takes the age of its files from this function.
time_t time(time_t *out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return out ? (*out = now.tv_sec) : now.tv_sec;
}
