// Executes one command from each line of its input, and prints the errno, or 0.
// Commands without a path use the file that was opened last.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define ON(name) if (!strcmp(command, name))

static char data[8192];
static char *view;
static int fd;

static long execute(const char *command, const char *first, const char *second) {
    int flags = !strcmp(second, "O_TRUNC") ? O_TRUNC : !strcmp(second, "O_DSYNC") ? O_DSYNC : !strcmp(second, "O_APPEND") ? O_APPEND : 0;
    struct statfs space;
    ON("open") return fd = open(first, O_RDWR | O_CREAT | flags, 0666);
    ON("write") return write(fd, data, sizeof data);
    ON("put") return execute("open", first, second) < 0 ? -1 : execute("write", "", "");
    ON("pwrite") return pwrite(fd, data, *second ? atol(second) : sizeof data, atol(first));
    ON("RWF_DSYNC") return pwritev2(fd, &(struct iovec){data, sizeof data}, 1, atol(first), RWF_DSYNC);
    // The flag is 0x20 where the C library lacks its name. Linux before 6.9 refuses it, and then nothing is written.
    ON("RWF_NOAPPEND") return pwritev2(fd, &(struct iovec){data, sizeof data}, 1, 0, 0x20) < 0 && errno != EOPNOTSUPP ? -1 : 0;
    // Without a listener, the bad descriptor gives EBADF on every file system.
    ON("clone") return ioctl(-1, _IOW(0x94, 9, int), fd);
    ON("splice-input") return mkfifo("input", 0666) ? -1 : splice(open("input", O_RDWR), 0, fd, 0, sizeof data, 0);
    ON("copy") return copy_file_range(open(first, O_RDONLY), 0, fd, 0, 1 << 30, 0);
    ON("fsync") return fsync(*first ? open(first, O_RDONLY) : fd);
    ON("fsync-O_PATH") return fsync(open(first, O_PATH));
    ON("fdatasync") return fdatasync(fd);
    ON("syncfs") return syncfs(fd);
    ON("child-syncs-f") return system("sync f") ? (errno = ECHILD, -1) : 0;
    ON("store") return (long)memcpy(view = mmap(0, sizeof data, PROT_WRITE, MAP_SHARED, fd, atol(first)), data, sizeof data);
    ON("map-private") return (long)(view = mmap(0, sizeof data, PROT_READ, MAP_PRIVATE, fd, 0));
    ON("msync") return msync(view, sizeof data, MS_SYNC);
    ON("truncate") return ftruncate(fd, atol(first));
    ON("allocate") return fallocate(fd, 0, 0, atol(first));
    ON("reserve") return fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, atol(first));
    ON("punch") return fallocate(fd, FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE, atol(first), sizeof data);
    ON("chmod") return fchmod(fd, strtol(first, 0, 8));
    ON("rename") return rename(first, second);
    ON("rename-new") return renameat2(AT_FDCWD, first, AT_FDCWD, second, RENAME_NOREPLACE);
    ON("rename-and-spin") for (rename(first, second);;) {}
    ON("link") return link(first, second);
    ON("symlink") return symlink(first, second);
    ON("unlink") return unlink(first);
    ON("mkdir") return mkdir(first, 0777);
    ON("has-space") return statfs(".", &space) ? -1 : space.f_bavail ? 0 : (errno = ENOSPC, -1);
    ON("io_uring") return syscall(SYS_io_uring_setup, 0, 0);
    ON("undumpable") return prctl(PR_SET_DUMPABLE, 0);
    abort();
}

int main(void) {
    memset(data, 'n', sizeof data);
    for (char line[100]; fgets(line, sizeof line, stdin);) {
        char words[3][100] = {0};
        sscanf(line, "%s %s %s", words[0], words[1], words[2]);
        dprintf(1, "%d\n", execute(words[0], words[1], words[2]) < 0 ? errno : 0);
    }
}
