// Preloaded into the cluster to hang the disk or step the wall clock of one node.
//
// It acts only in a process whose command line contains FAILOVER_VICTIM. FAILOVER_CONTROL names a file of two bytes: the
// benchmark writes the fault into the first, and the shim copies it to the second when a call is affected.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { HUNG_DISK = 'd', WRONG_CLOCK = 'c', CLOCK_STEP_SECONDS = 2 * 3600 };

static volatile char *control;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void attach(int argc, char **argv) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    const char *victim = getenv("FAILOVER_VICTIM");
    const char *path = getenv("FAILOVER_CONTROL");
    for (int i = 1; victim && path && !control && i < argc; i++) {
        if (!strstr(argv[i], victim)) continue;
        int file = open(path, O_RDWR);
        control = mmap(NULL, 2, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        if (control == MAP_FAILED) abort();
        close(file);
    }
}

static int is_active(char fault) {
    if (!control || control[0] != fault) return 0;
    if (control[1] != fault) control[1] = fault;
    return 1;
}

static int sync_when_healed(long call, int file) {
    while (is_active(HUNG_DISK)) usleep(10000);
    return syscall(call, file);
}

int fsync(int file) { return sync_when_healed(SYS_fsync, file); }

int fdatasync(int file) { return sync_when_healed(SYS_fdatasync, file); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = real_clock_gettime ? real_clock_gettime(clock, time) : syscall(SYS_clock_gettime, clock, time);
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    if (result == 0 && is_wall && is_active(WRONG_CLOCK)) time->tv_sec += CLOCK_STEP_SECONDS;
    return result;
}
