// The clocks and the disk of a server under chaos. LD_PRELOAD loads it; Machine.swift of Tests/Tools/Chaos
// controls it.
//
// CHAOS_MACHINE names a directory with:
//   settings            struct settings, which the runner changes while the server runs
//   data/               the server's data directory; it shows all writes, as the page cache does
//   journal/INODE.undo  a struct undo for each page of that file that changed since its last flush
//   journal/INODE       a link that keeps the file after its removal
//   journal/names       lines "INODE NAME": data/ at its last flush
//
// CHAOS_CLOCK_PERCENT is the rate of CLOCK_BOOTTIME, by which a server counts its leases and times to live.
//
// CHAOS_CALENDAR may name a file with one int64_t: the seconds that CLOCK_REALTIME and CLOCK_BOOTTIME have skipped, as
// when the machine sleeps. All servers of a cluster share that file, so their clocks skip at the same moment.
//
// The journal outlives the process, so a kill loses nothing. For a power cut the runner applies it. The library
// replaces the calls that Sources/DataPlane/KVDiskLog/FileDisk.swift makes; a new call there needs a replacement here.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

enum { page_bytes = 4096, name_bytes = 64, longest_flush_microseconds = 6000 };

struct settings {
    int64_t clock_offset_seconds;
    int64_t is_full;
    int64_t flush_delay_milliseconds;
    int64_t unreadable_page; // of each file; 0 = none
};

struct undo {
    int64_t file_size;
    int64_t position;
    char bytes[page_bytes];
};

static const volatile struct settings *settings;
static const volatile int64_t *skipped_seconds = &(const int64_t){0};
static int (*real_clock)(clockid_t, struct timespec *);
static int64_t clock_percent = 100;
static _Atomic int boot_timer = -1; // Dispatch's one timer of CLOCK_BOOTTIME, on which Swift's tasks sleep
static char data[PATH_MAX];
static int journal = -1;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

// A journal with a gap would make the check meaningless.
static void require(bool condition, const char *action) {
    if (condition) return;
    fprintf(stderr, "the chaos library can't %s: %s\n", action, strerror(errno));
    _exit(70);
}

__attribute__((constructor)) static void set_up(void) {
    real_clock = REAL(clock_gettime);
    if (getenv("CHAOS_CLOCK_PERCENT")) clock_percent = atoi(getenv("CHAOS_CLOCK_PERCENT"));
    if (getenv("CHAOS_CALENDAR")) {
        int calendar = open(getenv("CHAOS_CALENDAR"), O_RDONLY | O_CLOEXEC);
        skipped_seconds = mmap(NULL, sizeof *skipped_seconds, PROT_READ, MAP_SHARED, calendar, 0);
        require(skipped_seconds != MAP_FAILED, "open CHAOS_CALENDAR");
        close(calendar);
    }
    const char *path = getenv("CHAOS_MACHINE");
    require(path && realpath(path, data) && strlen(data) + sizeof "/data" <= sizeof data, "find CHAOS_MACHINE");
    int machine = open(data, O_RDONLY | O_CLOEXEC);
    strcat(data, "/data");
    int file = openat(machine, "settings", O_RDONLY | O_CLOEXEC);
    settings = mmap(NULL, sizeof *settings, PROT_READ, MAP_SHARED, file, 0);
    journal = openat(machine, "journal", O_RDONLY | O_CLOEXEC);
    require(settings != MAP_FAILED && journal >= 0, "open its files");
    close(file);
    close(machine);
}

// Rounds up, so that no timer ends early.
static struct timespec scaled(struct timespec time, int64_t factor, int64_t divisor) {
    __int128 nanoseconds = (((__int128)time.tv_sec * 1000000000 + time.tv_nsec) * factor + divisor - 1) / divisor;
    return (struct timespec){.tv_sec = nanoseconds / 1000000000, .tv_nsec = nanoseconds % 1000000000};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    // Other libraries may start before this one.
    if (!settings) return (int)syscall(SYS_clock_gettime, clock, time);
    int result = real_clock(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += settings->clock_offset_seconds;
    if (result == 0 && clock == CLOCK_BOOTTIME) *time = scaled(*time, clock_percent, 100);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME)) time->tv_sec += *skipped_seconds;
    return result;
}

// OpenSSL checks the dates of certificates by this.
time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}

int timerfd_create(clockid_t clock, int flags) {
    int timer = REAL(timerfd_create)(clock, flags);
    if (clock == CLOCK_BOOTTIME) boot_timer = timer;
    return timer;
}

// The kernel knows only the real clock.
int timerfd_settime(int timer, int flags, const struct itimerspec *setting, struct itimerspec *old) {
    struct itimerspec real = *setting;
    bool is_armed = real.it_value.tv_sec != 0 || real.it_value.tv_nsec != 0;
    if (timer == boot_timer && is_armed) {
        if (flags & TFD_TIMER_ABSTIME) real.it_value.tv_sec -= *skipped_seconds;
        if (real.it_value.tv_sec < 0) real.it_value = (struct timespec){.tv_nsec = 1};
        real.it_value = scaled(real.it_value, 100, clock_percent);
    }
    return (int)syscall(SYS_timerfd_settime, timer, flags, &real, old);
}

// Gives what follows the data directory in a file's path; NULL = it is elsewhere.
static const char *name_in_data(int file, char path[PATH_MAX]) {
    char link[name_bytes];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t end = readlink(link, path, PATH_MAX - 1);
    if (journal < 0 || end < 0) return NULL;
    path[end] = 0;
    size_t length = strlen(data);
    return strncmp(path, data, length) == 0 && (path[length] == '/' || path[length] == 0) ? path + length : NULL;
}

static bool is_data(int file) {
    char path[PATH_MAX];
    return name_in_data(file, path) != NULL;
}

// With CHAOS_NO_FLUSH the server acts as if it forgot to flush its log.
static bool skips_flush(int file) {
    char path[PATH_MAX];
    return getenv("CHAOS_NO_FLUSH") && strncmp(name_in_data(file, path), "/log-", 5) == 0;
}

static struct stat status_of(int file) {
    struct stat status;
    require(fstat(file, &status) == 0, "look at a file");
    return status;
}

// Also keeps the system from giving the inode's number to another file.
static uintmax_t keep(int file) {
    char link[name_bytes], name[name_bytes];
    uintmax_t inode = status_of(file).st_ino;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    snprintf(name, sizeof name, "%ju", inode);
    require(linkat(AT_FDCWD, link, journal, name, AT_SYMLINK_FOLLOW) == 0 || errno == EEXIST, "keep a file");
    return inode;
}

static int open_undo(int file, int flags) {
    char name[name_bytes];
    snprintf(name, sizeof name, "%ju.undo", keep(file));
    int undo = openat(journal, name, O_WRONLY | O_CREAT | O_CLOEXEC | flags, 0600);
    require(undo >= 0, "open a journal");
    return undo;
}

// Saves the size of a file and the pages of a range, at least one.
static void save(int file, off_t from, off_t to) {
    int undo = open_undo(file, 0);
    // A killed process may have left half a record.
    off_t end = status_of(undo).st_size / sizeof(struct undo) * sizeof(struct undo);
    off_t size = status_of(file).st_size, position = from - from % page_bytes;
    do {
        struct undo record = {.file_size = size, .position = position};
        require(REAL(pread)(file, record.bytes, page_bytes, position) >= 0, "read a page");
        require(pwrite(undo, &record, sizeof record, end) == sizeof record, "save a page");
        end += sizeof record;
        position += page_bytes;
    } while (position < to);
    close(undo);
}

static void save_names(void) {
    DIR *directory = opendir(data);
    int names = openat(journal, "names.new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    require(directory && names >= 0, "list the names");
    for (struct dirent *entry; (entry = readdir(directory));) {
        // A directory has a copy that was quarantined. No check reads it, and a power cut drops it.
        if (entry->d_name[0] == '.' || entry->d_type == DT_DIR) continue;
        int file = openat(dirfd(directory), entry->d_name, O_RDONLY | O_CLOEXEC);
        require(dprintf(names, "%ju %s\n", keep(file), entry->d_name) > 0, "save a name");
        close(file);
    }
    closedir(directory);
    close(names);
    require(REAL(renameat)(journal, "names.new", journal, "names") == 0, "save the names");
}

ssize_t pread(int file, void *bytes, size_t count, off_t position) {
    off_t bad = settings ? settings->unreadable_page * page_bytes : 0;
    if (bad > 0 && position < bad + page_bytes && bad < position + (off_t)count && is_data(file) &&
        bad < status_of(file).st_size) {
        errno = EIO;
        return -1;
    }
    return REAL(pread)(file, bytes, count, position);
}

// A full disk refuses writes into reserved room too, as a copy-on-write file system does. Otherwise a short history
// would never notice it.
ssize_t pwritev(int file, const struct iovec *parts, int count, off_t position) {
    if (!is_data(file)) return REAL(pwritev)(file, parts, count, position);
    if (settings->is_full) {
        errno = ENOSPC;
        return -1;
    }
    off_t end = position;
    for (int index = 0; index < count; index++) end += parts[index].iov_len;
    pthread_mutex_lock(&lock);
    save(file, position, end);
    ssize_t result = REAL(pwritev)(file, parts, count, position);
    pthread_mutex_unlock(&lock);
    return result;
}

int ftruncate(int file, off_t size) {
    if (!is_data(file)) return REAL(ftruncate)(file, size);
    pthread_mutex_lock(&lock);
    save(file, size, size);
    for (off_t from, to = size; (from = lseek(file, to, SEEK_DATA)) >= 0;) {
        to = lseek(file, from, SEEK_HOLE);
        save(file, from, to);
    }
    int result = REAL(ftruncate)(file, size);
    pthread_mutex_unlock(&lock);
    return result;
}

// The room is a hole, so that many servers fit on the real disk.
int posix_fallocate(int file, off_t position, off_t length) {
    if (!is_data(file)) return REAL(posix_fallocate)(file, position, length);
    if (position + length <= status_of(file).st_size) return 0;
    if (settings->is_full) return ENOSPC;
    return ftruncate(file, position + length) == 0 ? 0 : errno;
}

// Takes some time, so that power cuts happen during flushes. The real disk need not flush.
static int flush(int file) {
    struct timespec now;
    real_clock(CLOCK_MONOTONIC, &now);
    usleep(now.tv_nsec % longest_flush_microseconds);
    // A flush that has stalled ends with the fault.
    for (int64_t waited = 0; waited < settings->flush_delay_milliseconds; waited += 10) usleep(10000);
    pthread_mutex_lock(&lock);
    if (S_ISDIR(status_of(file).st_mode)) {
        save_names();
    } else if (!skips_flush(file)) {
        close(open_undo(file, O_TRUNC));
    }
    pthread_mutex_unlock(&lock);
    return 0;
}

int fsync(int file) { return is_data(file) ? flush(file) : REAL(fsync)(file); }

int fdatasync(int file) { return is_data(file) ? flush(file) : REAL(fdatasync)(file); }

// These two wait while save_names lists the directory.
int renameat(int directory, const char *name, int new_directory, const char *new_name) {
    pthread_mutex_lock(&lock);
    int result = REAL(renameat)(directory, name, new_directory, new_name);
    pthread_mutex_unlock(&lock);
    return result;
}

int unlinkat(int directory, const char *name, int flags) {
    pthread_mutex_lock(&lock);
    int result = REAL(unlinkat)(directory, name, flags);
    pthread_mutex_unlock(&lock);
    return result;
}
