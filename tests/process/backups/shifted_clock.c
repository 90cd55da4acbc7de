/* Preloaded into a server, it shifts the wall clock by CLOCK_SHIFT_SECONDS, until the file CLOCK_SHIFT_END exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = syscall(SYS_clock_gettime, clock, time);
    const char *shift = getenv("CLOCK_SHIFT_SECONDS");
    const char *end = getenv("CLOCK_SHIFT_END");
    if (!failed && shift && clock == CLOCK_REALTIME && !(end && access(end, F_OK) == 0)) {
        time->tv_sec += atol(shift);
    }
    return failed;
}
