#include <sys/prctl.h>

// Makes this process the parent of its orphaned descendants. Swift cannot call prctl, which is variadic.
static inline int become_subreaper(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1L, 0L, 0L, 0L); }
