import Glibc
import KVOperations

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A folder for keys and secrets: only its owner can read the files that are created in it.
struct PrivateFolder {
    /// The folder's absolute path.
    let path: String

    /// Creates the folder and its parents if they are missing.
    init(_ path: String) throws(CommandFailure) {
        for end in path.indices.dropFirst().filter({ path[$0] == "/" }) + [path.endIndex] {
            guard mkdir(String(path[..<end]), 0o700) == 0 || errno == EEXIST else { throw Self.failure(path) }
        }
        guard let resolved = realpath(path, nil) else { throw Self.failure(path) }
        defer { free(resolved) }
        self.path = String(cString: resolved)
    }

    /// The path of one of its files.
    subscript(name: String) -> String { "\(path)/\(name)" }

    func has(_ name: String) -> Bool { access(self[name], F_OK) == 0 }

    /// The names of its entries, in order.
    func names() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: path).sorted() }

    func read(_ name: String) throws(CommandFailure) -> String { try TokenFile.read(self[name]) }

    /// Replaces the file atomically, unless it has this content already.
    func write(_ name: String, _ text: String) throws(CommandFailure) {
        if (try? read(name)) != text { try FollowedFile.replace(self[name], with: text, mode: 0o600) }
    }

    func link(_ name: String, to target: String) throws(CommandFailure) {
        unlink(self[name])
        guard symlink(target, self[name]) == 0 else { throw Self.failure(self[name]) }
    }

    func move(_ name: String, to folder: PrivateFolder) throws(CommandFailure) {
        guard rename(self[name], folder[name]) == 0 else { throw Self.failure(folder[name]) }
    }

    /// Deletes a file or a folder, if it exists.
    func delete(_ name: String) throws(CommandFailure) {
        guard has(name) else { return }
        do { try FileManager.default.removeItem(atPath: self[name]) } catch {
            throw CommandFailure("cannot delete \(self[name]): \(error)")
        }
    }

    private static func failure(_ path: String) -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure("cannot create \(path): \(reason)")
    }
}
