// Preloaded into a node to emulate its disk. SLOW_DISK names a file that holds `struct times`.
//
// A sync sleeps instead of reaching the real disk. With SLOW_DISK_READS, the page cache never hits, and reads are served one at
// a time. The node reads without libc, so seccomp intercepts those calls.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { NANOS = 1000000000 };

static volatile struct times { int64_t sync_nanos, read_nanos; } *times;
static int listener;

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * NANOS + time.tv_nsec;
}

static void sleep_until(int64_t nanos) {
    struct timespec time = {nanos / NANOS, nanos % NANOS};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR) {}
}

static void *serve_reads(void *unused) {
    for (int64_t done = now();;) {
        // A queued read starts when the previous one was due, so late wake-ups do not lower the rate.
        int is_queued = poll(&(struct pollfd){listener, POLLIN, 0}, 1, 0) > 0;
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        done = (is_queued ? done : now()) + times->read_nanos;
        sleep_until(done);
        struct seccomp_notif_resp reply = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &reply);
    }
    return unused;
}

static void intercept_reads(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_preadv2, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAGAIN),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pread64, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    pthread_t thread;
    if (listener < 0 || (errno = pthread_create(&thread, NULL, serve_reads, NULL))) err(1, "cannot intercept reads");
}

__attribute__((constructor)) static void attach(void) {
    int file = open(getenv("SLOW_DISK"), O_RDONLY);
    times = mmap(NULL, sizeof *times, PROT_READ, MAP_SHARED, file, 0);
    if (times == MAP_FAILED) err(1, "cannot map SLOW_DISK");
    close(file);
    if (getenv("SLOW_DISK_READS")) intercept_reads();
}

int fsync(int file) {
    (void)file;
    if (times->sync_nanos) sleep_until(now() + times->sync_nanos);
    return 0;
}

int fdatasync(int file) { return fsync(file); }
