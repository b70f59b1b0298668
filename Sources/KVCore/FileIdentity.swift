#if canImport(Glibc)
    package import Glibc
#else
    package import Darwin
#endif

/// Equal as long as a path leads to the same file in the same state, as far as the file system's clock can tell.
package struct FileIdentity: Sendable, Equatable {
    private let device: UInt64
    private let inode: UInt64
    private let size: Int64
    private let modifiedSeconds: Int64
    private let modifiedNanoseconds: Int64

    /// What the path leads to now, through symbolic links; nil if nothing.
    package init?(path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        self.init(status)
    }

    package init(_ status: stat) {
        device = UInt64(status.st_dev)
        inode = UInt64(status.st_ino)
        size = Int64(status.st_size)
        #if canImport(Glibc)
            let modified = status.st_mtim
        #else
            let modified = status.st_mtimespec
        #endif
        modifiedSeconds = Int64(modified.tv_sec)
        modifiedNanoseconds = Int64(modified.tv_nsec)
    }

    /// Milliseconds since 1970; 0 for a time before.
    package var modifiedAtMilliseconds: UInt64 {
        modifiedSeconds < 0 ? 0 : UInt64(modifiedSeconds) &* 1000 &+ UInt64(modifiedNanoseconds / 1_000_000)
    }
}
