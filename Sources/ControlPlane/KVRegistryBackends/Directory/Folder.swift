internal import Glibc
internal import KVRegistry

/// An open directory descriptor. It refers to the same directory even if that is renamed.
final class Folder: Sendable {
    let path: String
    private let descriptor: Int32

    init(path: String) throws(RegistryError) {
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        self.path = path
        guard descriptor >= 0 else { throw Self.failure("open \(path)") }
    }

    deinit { close(descriptor) }

    /// Lists the files. The list is empty if the folder was removed.
    func names(withHidden: Bool = false) throws(RegistryError) -> [String] {
        // Open a new descriptor, because the position in a listing is shared by all users of a descriptor.
        let copy = openat(descriptor, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard copy >= 0, let stream = fdopendir(copy) else {
            if errno == ENOENT { return [] }
            throw Self.failure("list \(path)")
        }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                String(cString: UnsafeRawPointer($0).assumingMemoryBound(to: CChar.self))
            }
            if withHidden ? name != "." && name != ".." : !name.hasPrefix(".") { names.append(name) }
        }
        return names
    }

    /// Opens a file in this folder, like `openat`.
    func descriptor(of name: String, _ flags: Int32) -> Int32 {
        openat(descriptor, name, flags | O_CLOEXEC, 0o600)
    }

    /// The content of a file; nil if there is none of that name.
    func read(_ name: String) throws(RegistryError) -> [UInt8]? {
        let file = descriptor(of: name, O_RDONLY)
        guard file >= 0 else {
            if errno == ENOENT { return nil }
            throw failure("open", name)
        }
        defer { close(file) }
        var content: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = Glibc.read(file, &chunk, chunk.count)
            if count == 0 { return content }
            if count < 0 && errno != EINTR { throw failure("read", name) }
            if count > 0 { content.append(contentsOf: chunk[..<count]) }
        }
    }

    /// Creates a file, which must not exist yet.
    /// - Parameter flushed: whether to flush the file and its directory entry to disk before returning.
    func create(_ name: String, _ content: [UInt8], flushed: Bool = false) throws(RegistryError) {
        let file = descriptor(of: name, O_WRONLY | O_CREAT | O_EXCL)
        guard file >= 0 else { throw failure("create", name) }
        defer { close(file) }
        guard writeAll(content, to: file), !flushed || fsync(file) == 0 && fsync(descriptor) == 0 else {
            let error = failure("write", name)
            remove(name)
            throw error
        }
    }

    /// Renames a file, and flushes the directory to disk.
    /// - Returns: false if no file has the old name.
    func rename(_ old: String, to new: String) throws(RegistryError) -> Bool {
        guard renameat(descriptor, old, descriptor, new) == 0 else {
            if errno == ENOENT { return false }
            throw failure("rename", old)
        }
        if fsync(descriptor) == 0 { return true }
        var error = failure("flush", new)
        error.isInDoubt = true
        throw error
    }

    /// Flushes the names of the folder's files to disk.
    func flush() throws(RegistryError) {
        guard fsync(descriptor) == 0 else { throw Self.failure("flush \(path)") }
    }

    func remove(_ name: String) {
        unlinkat(descriptor, name, 0)
    }

    /// Builds an error about a file from the current `errno`.
    func failure(_ action: String, _ name: String) -> RegistryError {
        Self.failure("\(action) \(path)/\(name)")
    }

    /// Builds an error from the current `errno`.
    static func failure(_ action: String) -> RegistryError {
        let code = errno
        let message = "cannot \(action): \(String(cString: strerror(code)))"
        switch code {
        case EACCES, EPERM, EROFS, ENOTDIR, ENAMETOOLONG, ELOOP, ENOENT:
            return RegistryError(.unusable, "\(message); specify another directory for the registry: --registry DIR")
        default:
            return RegistryError(.unavailable, message)
        }
    }
}

/// Writes all bytes to a file. Returns false on failure, with the reason in `errno`.
func writeAll(_ content: [UInt8], to file: Int32) -> Bool {
    content.withUnsafeBytes { bytes in
        var offset = 0
        while offset < bytes.count {
            let count = write(file, bytes.baseAddress! + offset, bytes.count - offset)
            if count < 0 && errno != EINTR { return false }
            offset += max(count, 0)
        }
        return true
    }
}
