import CLinux
import Glibc

/// Memory in whole pages, straight from the system.
enum Pages {
    static let pageBytes = sysconf(Int32(_SC_PAGESIZE))

    static func roundedUp(_ bytes: Int) -> Int {
        (bytes + pageBytes - 1) & ~(pageBytes - 1)
    }

    /// Maps zeroed memory, or returns nil on failure. `bytes` must be a multiple of the page size.
    static func map(bytes: Int) -> UnsafeMutableRawPointer? {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let address = mmap(nil, bytes, PROT_READ | PROT_WRITE, flags, -1, 0)
        return address == MAP_FAILED ? nil : address
    }

    static func unmap(_ address: UnsafeMutableRawPointer, bytes: Int) {
        // `munmap` can fail if splitting a mapping would exceed the kernel's limit on mappings. Then release the memory
        // with `madvise`, which leaks only address space.
        if munmap(address, bytes) != 0 { madvise(address, bytes, MADV_DONTNEED) }
    }

    /// Reserves an address range aligned to `alignment` (a power of two), or returns nil on failure. Its pages cost no
    /// memory until they are touched.
    static func reserve(bytes: Int, alignment: Int) -> UnsafeMutableRawPointer? {
        guard let start = map(bytes: bytes + alignment) else { return nil }
        let base = start.alignedUp(toMultipleOf: alignment)
        let before = base - start
        if before > 0 { munmap(start, before) }
        munmap(base + bytes, alignment - before)
        return base
    }
}
