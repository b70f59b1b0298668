#if ADDRESS_SANITIZER
    import CAddressSanitizer
#endif

/// Tells AddressSanitizer which parts of the slabs are free, since by itself it only tracks the blocks of `malloc`.
/// These functions are empty unless the build defines ADDRESS_SANITIZER, as `scripts/test.sh sanitizers` does.
enum AddressSanitizer {
    /// Makes each access to these bytes an error. Both ends must be aligned to 8 bytes.
    @inline(__always)
    static func poison(_ start: UnsafeRawPointer, bytes: Int) {
        #if ADDRESS_SANITIZER
            __asan_poison_memory_region(start, bytes)
        #endif
    }

    /// Allows accesses to these bytes again.
    @inline(__always)
    static func unpoison(_ start: UnsafeRawPointer, bytes: Int) {
        #if ADDRESS_SANITIZER
            __asan_unpoison_memory_region(start, bytes)
        #endif
    }
}
