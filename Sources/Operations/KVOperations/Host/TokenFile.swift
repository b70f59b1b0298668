import Glibc
package import KVMetadata
import KVShardMap
import KVTLS

/// Edits the servers' tokens file (their ACL), and preserves the lines that it does not change.
package struct TokenFile {
    private let path: String
    private var lines: [Substring]

    /// Reads the file. A missing file is treated as empty.
    package init(path: String) throws(CommandFailure) {
        self.path = path
        guard access(path, F_OK) == 0 else {
            lines = []
            return
        }
        lines = try Self.read(path).split(whereSeparator: \.isNewline)
    }

    /// Reads a file that must exist.
    package init(existing path: String) throws(CommandFailure) {
        self.path = path
        lines = try Self.read(path).split(whereSeparator: \.isNewline)
    }

    package static func read(_ path: String) throws(CommandFailure) -> String {
        do throws(ShardMapError) { return String(decoding: try FileSnapshot(path: path).content, as: UTF8.self) } catch
        {
            throw CommandFailure(error.summary)
        }
    }

    /// Adds a token for `name`, and revokes the oldest one if the name already has two. If `allow` or `prefixes` is
    /// nil, it is copied from the name's newest token.
    /// - Returns: whether a token was revoked.
    package mutating func add(_ token: TokenDigest, for name: String, allow: Permissions?, prefixes: [KeyPrefix]? = nil)
        throws(CommandFailure) -> Bool
    {
        var known: [(line: Int, entry: AccessList.Credential)] = []
        do throws(AccessList.Fault) {
            for (index, line) in lines.enumerated() {
                guard let entry = try AccessList.entry(line, number: index + 1), entry.name == name,
                    case .token = entry.proof
                else { continue }
                known.append((index, entry))
            }
        } catch { throw CommandFailure("\(path): \(error)") }
        guard let permissions = allow ?? known.last?.entry.permissions else {
            throw CommandFailure("\(name) has no token yet: specify its permissions, such as --allow read,write")
        }
        var credential = AccessList.Credential(name: name, permissions: permissions, proof: .token(token))
        credential.prefixes = prefixes ?? known.last?.entry.prefixes ?? []
        if permissions.needAllKeys, !credential.prefixes.isEmpty {
            throw CommandFailure(AccessList.cannotBeLimited)
        }
        lines.append(Substring(credential.line))
        guard known.count >= AccessList.maxTokensPerName else { return false }
        try remove([known[0].line], of: name)
        return true
    }

    /// The list that a server makes of the file.
    package func accessList() throws(CommandFailure) -> AccessList {
        do { return try AccessList(lines.joined(separator: "\n")) } catch { throw CommandFailure("\(path): \(error)") }
    }

    /// The valid entries, in the file's order.
    package var credentials: [AccessList.Credential] { lines.compactMap(Self.entry) }

    private static func entry(_ line: Substring) -> AccessList.Credential? { try? AccessList.entry(line, number: 0) }

    /// Revokes the tokens and the certificate of a name, or only the older of its two tokens.
    /// - Throws: if there is none, or if no administrator or no entry would be left.
    package mutating func revoke(_ name: String, onlyOlder: Bool) throws(CommandFailure) {
        let own = lines.indices.filter { Self.entry(lines[$0])?.name == name }
        if own.isEmpty { throw CommandFailure("\(path) does not list \(name): see shardkv token list --file \(path)") }
        let tokens = own.filter { Self.entry(lines[$0])?.proof != .certificate }
        guard onlyOlder else { return try remove(own + copies(of: tokens), of: name) }
        guard tokens.count > 1 else { throw CommandFailure("nothing was changed: \(name) has no older token") }
        try remove(copies(of: [tokens[0]]), of: name)
    }

    /// All lines that have the tokens of these lines. One under another name would keep a revoked token working.
    private func copies(of indices: [Int]) -> [Int] {
        let proofs = indices.map { Self.entry(lines[$0])?.proof }
        return lines.indices.filter { proofs.contains(Self.entry(lines[$0])?.proof) }
    }

    private mutating func remove(_ indices: [Int], of name: String) throws(CommandFailure) {
        func administers(_ entry: AccessList.Credential) -> Bool { entry.permissions.contains(.administer) }
        let rest = lines.indices.filter { !indices.contains($0) }.map { lines[$0] }
        // Of two lines with one token, a server takes only the later one.
        let left = (try? AccessList(rest.joined(separator: "\n")))?.credentials ?? rest.compactMap(Self.entry)
        if credentials.contains(where: administers), !left.contains(where: administers) {
            throw CommandFailure(
                "nothing was changed: \(name) is the last administrator; first create another token with the "
                    + "administer permission"
            )
        }
        if left.isEmpty {
            throw CommandFailure("nothing was changed: servers refuse an empty list; first create another token")
        }
        lines = rest
    }

    /// Removes all entries of a name. Returns whether it had any.
    package mutating func revokeAll(of name: String) -> Bool {
        let count = lines.count
        lines.removeAll { (try? AccessList.entry($0, number: 0))?.name == name }
        return lines.count < count
    }

    /// The names of the client certificates that the file admits.
    package var certificateNames: Set<String> {
        Set(credentials.filter { $0.proof == .certificate }.map(\.name))
    }

    /// Adds an entry for a client certificate's name. An existing entry is kept, with any restrictions that it has.
    /// - Parameter allow: the permissions. It may be nil only if the name is already listed.
    package mutating func listCertificate(_ name: String, allow: Permissions?) throws(CommandFailure) {
        if let listed = credentials.first(where: { $0.name == name && $0.proof == .certificate }) {
            if allow == nil || allow == listed.permissions { return }
            throw CommandFailure("\(name) has the permissions \(listed.permissions): to change them, edit \(path)")
        }
        guard let allow else {
            throw CommandFailure("\(name) is new: specify its permissions, such as --allow read,write")
        }
        lines.append(Substring(AccessList.Credential(name: name, permissions: allow, proof: .certificate).line))
    }

    /// Replaces the file atomically, so that servers never read a partial change.
    package func write() throws(CommandFailure) {
        try FollowedFile.replace(path, with: lines.joined(separator: "\n") + "\n", mode: 0o600)
    }
}
