/* A wall clock that can be set for one process: preloaded, it shifts what the kernel says of CLOCK_REALTIME.
 *
 * The file $FAULTY_CLOCK holds one signed 64-bit number, the shift in nanoseconds, which may be changed at any time. The
 * monotonic clocks are left alone, as they are when somebody sets a host's clock.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static constexpr int64_t SECOND = 1'000'000'000;

static const int64_t none = 0;

static int64_t shift() {
    static const volatile int64_t *at;
    if (at == nullptr) {
        const char *path = getenv("FAULTY_CLOCK");
        int fd = path == nullptr ? -1 : open(path, O_RDONLY | O_CLOEXEC);
        void *map = fd < 0 ? MAP_FAILED : mmap(nullptr, sizeof none, PROT_READ, MAP_SHARED, fd, 0);
        if (fd >= 0) close(fd);
        at = map == MAP_FAILED ? &none : map;
    }
    return *at;
}

int clock_gettime(clockid_t clock, struct timespec *found) {
    static int (*real)(clockid_t, struct timespec *);
    if (real == nullptr) real = (typeof(real))dlsym(RTLD_NEXT, "clock_gettime");
    int code = real != nullptr ? real(clock, found) : (int)syscall(SYS_clock_gettime, clock, found);
    if (code == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        int64_t now = found->tv_sec * SECOND + found->tv_nsec + shift();
        found->tv_sec = now / SECOND;
        found->tv_nsec = now % SECOND;
    }
    return code;
}

int gettimeofday(struct timeval *restrict found, [[maybe_unused]] void *restrict zone) {
    struct timespec now;
    if (clock_gettime(CLOCK_REALTIME, &now) != 0) return -1;
    found->tv_sec = now.tv_sec;
    found->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *found) {
    struct timespec now;
    if (clock_gettime(CLOCK_REALTIME, &now) != 0) return -1;
    if (found != nullptr) *found = now.tv_sec;
    return now.tv_sec;
}
