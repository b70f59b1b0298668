// Linked into the servers of scripts/test.sh sanitizers, which wraps each function that has a __wrap_ here. Shows our
// locks and continuations to ThreadSanitizer as they are.
#include <sanitizer/tsan_interface.h>
#include <stdint.h>

// A Mutex that nobody waits for is an atomic operation in our own code, which the sanitizer sees. A contended one
// changes hands in Swift's library and in the kernel, which it does not see. These wrappers report that handover.
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

SWIFT void __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, SELF void *mutex);
SWIFT void __wrap_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, SELF void *mutex) {
    __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(thread, mutex);
    __tsan_acquire(mutex);
}

SWIFT void __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(SELF void *mutex);
SWIFT void __wrap_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(SELF void *mutex) {
    __tsan_release(mutex);
    __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(mutex);
}

// Swift reports a change of any field of a struct as a write to the struct's first byte. In stripes, slabs and shards
// the lock lies there, so a thread that waits for it would seem to race with the holder. Locks have 32 bits. With these
// wrappers an atomic operation of that size still orders the threads, but does not count as an access.
void AnnotateIgnoreWritesBegin(const char *file, int line);
void AnnotateIgnoreWritesEnd(const char *file, int line);

static void end_ignoring(const char *unused) { AnnotateIgnoreWritesEnd(__FILE__, __LINE__); }
#define IGNORE_ACCESSES                                          \
    __attribute__((cleanup(end_ignoring))) const char scope = 0; \
    AnnotateIgnoreWritesBegin(__FILE__, __LINE__)

int __real___tsan_atomic32_load(void *word, int order);
int __wrap___tsan_atomic32_load(void *word, int order) {
    IGNORE_ACCESSES;
    return __real___tsan_atomic32_load(word, order);
}

void __real___tsan_atomic32_store(void *word, int value, int order);
void __wrap___tsan_atomic32_store(void *word, int value, int order) {
    IGNORE_ACCESSES;
    __real___tsan_atomic32_store(word, value, order);
}

int __real___tsan_atomic32_exchange(void *word, int value, int order);
int __wrap___tsan_atomic32_exchange(void *word, int value, int order) {
    IGNORE_ACCESSES;
    return __real___tsan_atomic32_exchange(word, value, order);
}

int __real___tsan_atomic32_compare_exchange_val(void *word, int expected, int value, int order, int failure_order);
int __wrap___tsan_atomic32_compare_exchange_val(void *word, int expected, int value, int order, int failure_order) {
    IGNORE_ACCESSES;
    return __real___tsan_atomic32_compare_exchange_val(word, expected, value, order, failure_order);
}

// Swift's library reports that it resumes a continuation as a release of the task, and acquires the task when it runs
// it again. If the continuation is resumed before the task has suspended, the task just continues, and the library
// omits that acquire. This wrapper adds it, unless the resumption falls into the few instructions that follow.
#define ASYNC __attribute__((swiftasynccall))

SWIFT void *swift_task_getCurrent(void);
ASYNC void __real_swift_continuation_await(void *context);
ASYNC void __wrap_swift_continuation_await(void *context) {
    __tsan_acquire(swift_task_getCurrent());
    return __real_swift_continuation_await(context);
}
