// Prints a number of milliseconds for each line of its input: a Unix time, or how long a wait has taken.
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

#define ON(name) if (!strcmp(line, name "\n"))

static sem_t semaphore;

static long read_ms(clockid_t clock) {
    struct timespec now;
    assert(!clock_gettime(clock, &now) && now.tv_nsec >= 0 && now.tv_nsec < 1000000000);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static struct timespec *after(long ms) {
    static struct timespec time;
    ms += read_ms(CLOCK_REALTIME) + 1;
    time = (struct timespec){ms / 1000, ms % 1000 * 1000000};
    return &time;
}

static void *post_later(void *unused) {
    usleep(100000);
    sem_post(&semaphore);
    return unused;
}

static void on_alarm(int signal) {}

static long execute(const char *line) {
    long start = read_ms(CLOCK_MONOTONIC);
    struct timeval now;
    struct timespec raw;
    struct timex state = {0};
    struct sigevent silent = {.sigev_notify = SIGEV_NONE};
    timer_t timer;
    pthread_t thread;
    ON("now") return read_ms(CLOCK_REALTIME);
    ON("coarse") return read_ms(CLOCK_REALTIME_COARSE);
    ON("tai") return read_ms(CLOCK_TAI);
    ON("monotonic") return start;
    ON("time") return time(0) * 1000;
    ON("gettimeofday") return gettimeofday(&now, 0), now.tv_sec * 1000 + now.tv_usec / 1000;
    ON("raw now") return syscall(SYS_clock_gettime, CLOCK_REALTIME, &raw), raw.tv_sec * 1000 + raw.tv_nsec / 1000000;
    ON("raw gettimeofday") return syscall(SYS_gettimeofday, &now, 0), now.tv_sec * 1000 + now.tv_usec / 1000;
    ON("raw time") return syscall(SYS_time, 0) * 1000;
    ON("adjtimex") return adjtimex(&state), state.time.tv_sec * 1000 + state.time.tv_usec / (state.status & STA_NANO ? 1000000 : 1000);
    for (clockid_t clock = CLOCK_REALTIME; clock <= CLOCK_MONOTONIC; clock++) {
        struct itimerspec when = {.it_value = *after(100)};
        if (!strcmp(line, clock ? "monotonic timerfd\n" : "timerfd\n")) assert(!timerfd_settime(timerfd_create(clock, 0), TFD_TIMER_ABSTIME, &when, 0));
        if (!strcmp(line, clock ? "monotonic timer\n" : "timer\n")) assert(!timer_create(clock, &silent, &timer) && !timer_settime(timer, TIMER_ABSTIME, &when, 0));
    }
    ON("sleep") assert(!clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, after(100), 0));
    ON("futex") assert(sem_timedwait(&semaphore, after(100)) && errno == ETIMEDOUT);
    ON("woken futex") assert(!pthread_create(&thread, 0, post_later, 0) && !sem_timedwait(&semaphore, after(600000)));
    ON("interrupted sleep") {
        ualarm(100000, 100000);
        assert(clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, after(600000), 0) == EINTR);
        ualarm(0, 0);
    }
    return read_ms(CLOCK_MONOTONIC) - start;
}

int main(void) {
    struct timespec resolution;
    unsigned cpu;
    assert(!clock_getres(CLOCK_REALTIME, &resolution) && !getcpu(&cpu, 0) && !sem_init(&semaphore, 0, 0));
    signal(SIGALRM, on_alarm);
    for (char line[100]; fgets(line, sizeof line, stdin);) {
        ON("child") assert(!system("env -i PATH=/missing:/bin date +%s%3N"));
        else dprintf(1, "%ld\n", execute(line));
    }
}
