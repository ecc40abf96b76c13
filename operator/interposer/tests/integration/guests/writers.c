// writers SEED: threads write pages of shared files in random ways, and print "FILE PAGE NUMBER" once that is synced.
// Each page belongs to one thread, and is filled with a number that only grows, also from one seed to the next.
#include <assert.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

enum { THREADS = 4, PAGES = 16, PAGE = 4096 };
static long seed;
static _Atomic long log_pages;

// Adds a page to a file that all threads extend, with or without reserving space first.
static void extend_log(int way, const long *data) {
    long page = log_pages++;
    int fd = open("log", O_WRONLY | (way % 3 == 0 ? O_DSYNC : 0));
    if (way % 4 == 0) assert(!posix_fallocate(fd, page * PAGE, 2 * PAGE));
    assert(pwrite(fd, data, PAGE, page * PAGE) == PAGE);
    if (way % 3 == 0 || (way % 3 == 1 && !fdatasync(fd))) dprintf(1, "log %ld %ld\n", page, *data);
    close(fd);
}

static void replace(const char *temporary, const char *name, const long *data) {
    int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC, 0666);
    assert(write(fd, data, PAGE) == PAGE && !fsync(fd) && !close(fd) && !rename(temporary, name));
}

static void *work(void *argument) {
    long me = (long)argument;
    unsigned state = seed * THREADS + me;
    int folder = open(".", O_RDONLY);
    int plain[] = {open("0", O_RDWR), open("1", O_RDWR)};
    int synchronous[] = {open("0", O_RDWR | O_DSYNC), open("1", O_RDWR | O_DSYNC)};
    // Only one file is mapped, because mapped files are tracked in a different way.
    char *view = mmap(0, PAGES * PAGE, PROT_WRITE, MAP_SHARED, plain[0], 0);
    char temporary[] = {'t', '0' + me, 0};
    char own[] = {'r', '0' + me, 0};
    long unsynced[2][PAGES] = {0};
    long data[PAGE / sizeof(long)];
    for (long number = (seed << 32) + 1;; number++) {
        int file = rand_r(&state) % 2;
        int page = rand_r(&state) % (PAGES / THREADS) * THREADS + me;
        int way = rand_r(&state) % 44;
        for (size_t i = 0; i < PAGE / sizeof(long); i++) data[i] = number;
        if (way < 2) {
            assert(pwrite(synchronous[file], data, PAGE, page * PAGE) == PAGE);
            dprintf(1, "%d %d %ld\n", file, page, number);
        } else if (way < 5) {
            assert(!(way == 2 && !file ? msync(view, PAGES * PAGE, MS_SYNC) : way == 3 ? fsync(plain[file]) : fdatasync(plain[file])));
            for (int i = 0; i < PAGES; unsynced[file][i++] = 0)
                if (unsynced[file][i]) dprintf(1, "%d %d %ld\n", file, i, unsynced[file][i]);
        } else if (way < 9) {
            // All threads replace "shared", so it only has to be complete.
            replace(temporary, way < 7 ? own : "shared", data);
            if (way == 5 && !fsync(folder)) dprintf(1, "%s 0 %ld\n", own, number);
            if (way == 7 && !fsync(folder)) dprintf(1, "shared 0 1\n");
        } else if (way >= 32) {
            extend_log(way, data);
        } else {
            struct iovec parts[] = {{data, 512}, {data, PAGE - 512}};
            if (way < 16 && !file) memcpy(view + page * PAGE, data, PAGE);
            else if (way < 24) assert(lseek(plain[file], page * PAGE, SEEK_SET) >= 0 && writev(plain[file], parts, 2) == PAGE);
            else assert(pwrite(plain[file], data, PAGE, page * PAGE) == PAGE);
            unsynced[file][page] = number;
        }
    }
}

int main(int argc, char **argv) {
    assert(argc == 2);
    pthread_t thread;
    seed = atol(argv[1]);
    assert(!close(creat("log", 0666)));
    for (long me = 1; me < THREADS; me++) assert(!pthread_create(&thread, 0, work, (void *)me));
    work(0);
}
