package import KVCore

#if canImport(Glibc)
    import Glibc
#else
    import Darwin
#endif

extension ShardMap {
    /// Reads a map once, from a file or, for `-`, from standard input. Every error message names the file.
    package init(path: String) throws(ShardMapError) {
        let content = path == "-" ? try FileSnapshot.readStandardInput() : try FileSnapshot(path: path).content
        do throws(ShardMapError) {
            try self.init(json: content)
        } catch {
            throw error.located(in: path)
        }
    }
}

/// The content of a regular file, with the metadata that identifies this revision of it.
package struct FileSnapshot: Sendable {
    package typealias Identity = FileIdentity

    package static let maxBytes = 128 << 20

    package let content: [UInt8]
    package let identity: Identity

    /// Reads the file. A pipe or a device is rejected, because reading it could block.
    package init(path: String, maxBytes: Int = maxBytes) throws(ShardMapError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { throw Self.unreadable(path) }
        defer { close(descriptor) }
        // If the file changes while it is read, the content may be inconsistent. Try up to three times.
        var attempt = 0
        var content = [UInt8]()
        var identity = Identity?.none
        repeat {
            identity = Self.identity(descriptor: descriptor)
            guard identity != nil else { throw ShardMapError(place: path, message: "not a regular file") }
            guard lseek(descriptor, 0, SEEK_END) <= maxBytes else { throw Self.tooLarge(path, maxBytes) }
            lseek(descriptor, 0, SEEK_SET)
            content = try Self.readAll(descriptor: descriptor, name: path)
            attempt += 1
        } while attempt < 3 && Self.identity(descriptor: descriptor) != identity
        self.content = content
        self.identity = identity!
    }

    /// Returns the identity of an open file, or nil if it is not a regular file.
    private static func identity(descriptor: Int32) -> Identity? {
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
        return Identity(status)
    }

    /// Reads standard input to its end, blocking until then.
    package static func readStandardInput() throws(ShardMapError) -> [UInt8] {
        try readAll(descriptor: STDIN_FILENO, name: "-")
    }

    /// Reads to the end of the file. Throws if there are more than `maxBytes`.
    private static func readAll(descriptor: Int32, name: String) throws(ShardMapError) -> [UInt8] {
        var content: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = read(descriptor, &chunk, chunk.count)
            if count == 0 { return content }
            if count < 0 {
                if errno == EINTR { continue }
                throw unreadable(name)
            }
            content.append(contentsOf: chunk[..<count])
            guard content.count <= maxBytes else { throw tooLarge(name, maxBytes) }
        }
    }

    private static func tooLarge(_ name: String, _ limit: Int) -> ShardMapError {
        let size = limit < 1 << 20 ? "\(limit >> 10) KiB" : "\(limit >> 20) MiB"
        return ShardMapError(place: name, message: "larger than \(size)")
    }

    private static func unreadable(_ name: String) -> ShardMapError {
        ShardMapError(place: name, message: "cannot be read: \(String(cString: strerror(errno)))")
    }
}
