#if canImport(Glibc)
    package import Glibc
#else
    package import Darwin
#endif

/// A file's inode, size and modification time, used to detect that the file was changed or replaced. Two changes within
/// one tick of the file system's clock can look alike.
package struct FileIdentity: Sendable, Equatable {
    private let device: UInt64
    private let inode: UInt64
    private let size: Int64
    private let modifiedSeconds: Int64
    private let modifiedNanoseconds: Int64

    /// Reads the identity of the file at `path`, following symbolic links. Returns nil if `stat` fails.
    package init?(path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        self.init(status)
    }

    package init(_ status: stat) {
        device = UInt64(truncatingIfNeeded: status.st_dev)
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

    /// The modification time in milliseconds since 1970, or 0 if it is earlier than that.
    package var modifiedAtMilliseconds: UInt64 {
        modifiedSeconds < 0 ? 0 : UInt64(modifiedSeconds) &* 1000 &+ UInt64(modifiedNanoseconds / 1_000_000)
    }
}
