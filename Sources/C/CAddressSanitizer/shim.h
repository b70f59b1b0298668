#include <sanitizer/asan_interface.h>
