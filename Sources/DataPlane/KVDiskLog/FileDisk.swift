import CLinux
import Glibc

/// A `Disk` backed by a real directory. A file lock keeps other processes out.
package final class FileDisk: Disk {
    private let path: String
    private let directory: Int32

    /// - Parameter creates: whether to create the directory and its parents if they are missing.
    /// - Throws: if the directory cannot be created or opened, or another process has locked it.
    package convenience init(path: String, creates: Bool) throws(DiskError) {
        try self.init(path: path, creates: creates, locks: true)
    }

    /// Opens a directory without its lock, to read files that never change.
    package convenience init(reading path: String) throws(DiskError) {
        try self.init(path: path, creates: false, locks: false)
    }

    /// Returns whose data a directory holds, or nil if it has no readable manifest. It takes no lock, so it does not
    /// disturb a server that uses the directory.
    package static func owner(of path: String) -> LogIdentity? {
        try? Manifest(FileDisk(path: path, creates: false, locks: false))?.identity
    }

    private init(path: String, creates: Bool, locks: Bool) throws(DiskError) {
        self.path = path
        // Make a write beyond the file size limit return an error. By default, SIGXFSZ would kill the process.
        signal(SIGXFSZ, SIG_IGN)
        if creates { try Self.create(path) }
        directory = Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if directory < 0 { throw DiskError(errno, "open \(path)") }
        if locks, flock(directory, LOCK_EX | LOCK_NB) != 0 {
            let code = errno
            // All properties are set, so `deinit` runs and closes the directory.
            throw code == EWOULDBLOCK
                ? DiskError("use \(path)", "another process is using it") : DiskError(code, "lock \(path)")
        }
    }

    deinit { close(directory) }

    package var freeBytes: Int? {
        var system = statvfs()
        return fstatvfs(directory, &system) == 0 ? Int(clamping: system.f_bavail) * Int(system.f_frsize) : nil
    }

    private static func create(_ path: String) throws(DiskError) {
        var code = mkdir(path, 0o700) == 0 ? 0 : errno
        if code == ENOENT, let slash = path.drop(while: { $0 == "/" }).lastIndex(of: "/") {
            try create(String(path[..<slash]))
            code = mkdir(path, 0o700) == 0 ? 0 : errno
        }
        if code == EEXIST { return }
        if code != 0 { throw DiskError(code, "create \(path)") }
        // Sync the parent, or a power cut could lose the new directory and everything in it.
        let folder = Glibc.open(path + "/..", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        defer { close(folder) }
        if folder < 0 || fsync(folder) != 0 { throw DiskError(errno, "flush the folder of \(path)") }
    }

    package func names() throws(DiskError) -> [String] {
        guard let stream = opendir(path) else { throw DiskError(errno, "list \(path)") }
        defer { closedir(stream) }
        var names: [String] = []
        errno = 0
        while let entry = readdir(stream) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != "." && name != ".." { names.append(name) }
        }
        if errno != 0 { throw DiskError(errno, "list \(path)") }
        return names
    }

    package func open(_ name: String, room: Int?) throws(DiskError) -> any DiskFile {
        let mode = room == nil ? O_RDONLY : O_RDWR | O_CREAT
        let descriptor = openat(directory, name, mode | O_CLOEXEC, 0o600)
        if descriptor < 0 { throw DiskError(errno, "open \(name)") }
        let file = SystemFile(name: name, descriptor: descriptor)
        if let room, room > 0 { try file.allocate(room) }
        return file
    }

    package func rename(_ name: String, to newName: String) throws(DiskError) {
        if renameat(directory, name, directory, newName) != 0 { throw DiskError(errno, "rename \(name) to \(newName)") }
    }

    package func remove(_ name: String) throws(DiskError) {
        if unlinkat(directory, name, 0) != 0, errno != ENOENT { throw DiskError(errno, "remove \(name)") }
    }

    package func flushNames() throws(DiskError) {
        if fsync(directory) != 0 { throw DiskError(errno, "flush \(path)") }
    }
}

private final class SystemFile: DiskFile {
    private let name: String
    private let descriptor: Int32

    init(name: String, descriptor: Int32) {
        self.name = name
        self.descriptor = descriptor
    }

    deinit { close(descriptor) }

    /// Reserves the disk space for the first `room` bytes. It asks only for the part that is missing, because XFS wants
    /// free space for the whole range, even if the file has it already.
    func allocate(_ room: Int) throws(DiskError) {
        var status = stat()
        if fstat(descriptor, &status) != 0 { throw DiskError(errno, "read \(name)") }
        let hasHoles = status.st_blocks * 512 < status.st_size
        let start = hasHoles ? 0 : Int(status.st_size)
        guard start < room else { return }
        var code: Int32
        repeat { code = posix_fallocate(descriptor, off_t(start), off_t(room - start)) } while code == EINTR
        if code != 0 { throw DiskError(code, "make room for \(name)") }
    }

    func size() throws(DiskError) -> Int {
        let end = lseek(descriptor, 0, SEEK_END)
        if end < 0 { throw DiskError(errno, "read \(name)") }
        return Int(end)
    }

    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(DiskError) -> Int {
        var done = 0
        while done < buffer.count {
            let count = pread(descriptor, buffer.baseAddress! + done, buffer.count - done, off_t(position + done))
            if count == 0 { break }
            if count > 0 { done += count } else if errno != EINTR { throw DiskError(errno, "read \(name)") }
        }
        return done
    }

    func write(_ parts: [UnsafeRawBufferPointer], at position: Int) throws(DiskError) {
        var vectors = parts.filter { !$0.isEmpty }.map {
            iovec(iov_base: UnsafeMutableRawPointer(mutating: $0.baseAddress!), iov_len: $0.count)
        }
        var next = 0
        var position = position
        while next < vectors.count {
            let count = vectors.withUnsafeBufferPointer {
                pwritev(
                    descriptor,
                    $0.baseAddress! + next,
                    Int32(min($0.count - next, Self.maxVectors)),
                    off_t(position)
                )
            }
            if count < 0 {
                if errno == EINTR { continue }
                throw DiskError(errno, "write \(name)")
            }
            position += count
            var rest = count
            while next < vectors.count, rest >= vectors[next].iov_len {
                rest -= vectors[next].iov_len
                next += 1
            }
            if rest > 0 {
                vectors[next].iov_base += rest
                vectors[next].iov_len -= rest
            }
        }
    }

    func truncate(to size: Int) throws(DiskError) {
        if ftruncate(descriptor, off_t(size)) != 0 { throw DiskError(errno, "truncate \(name)") }
    }

    func flush() throws(DiskError) {
        if fdatasync(descriptor) != 0 { throw DiskError(errno, "flush \(name)") }
        if linux_is_removed(descriptor) { throw DiskError("flush \(name)", "it was removed") }
    }

    func evict(_ range: Range<Int>) {
        // The kernel keeps each folio (a run of pages of up to 2 MiB) that the range covers only in part.
        let mask = 2 << 20 - 1
        let start = range.lowerBound & ~mask
        let end = (range.upperBound + mask) & ~mask
        posix_fadvise(descriptor, off_t(start), off_t(end - start), POSIX_FADV_DONTNEED)
        // Pages that the kernel reads ahead would only be evicted again.
        posix_fadvise(descriptor, 0, 0, POSIX_FADV_RANDOM)
    }

    /// The maximum number of buffers in one `pwritev` call (`IOV_MAX`).
    private static let maxVectors = 1024
}

extension DiskError {
    /// Creates an error from an `errno` value.
    fileprivate init(_ code: Int32, _ action: String) {
        self.init(action, String(cString: strerror(code)), isFull: [ENOSPC, EDQUOT, EFBIG].contains(code))
    }
}
