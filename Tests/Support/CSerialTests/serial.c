#include <stdlib.h>

// Swift Testing starts all tests at once by default, so those with real servers would time out behind those that only
// compute. A manifest cannot set the runner's options. If a toolchain ignores this variable, pass --no-parallel.
__attribute__((constructor)) static void run_tests_serially(void) {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0);
}
