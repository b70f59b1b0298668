import Glibc
import KVCore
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
        lines = access(path, F_OK) == 0 ? try Self.lines(of: path) : []
    }

    /// Reads a file that must exist.
    package init(existing path: String) throws(CommandFailure) {
        self.path = path
        lines = try Self.lines(of: path)
    }

    /// Keeps the empty lines, so that a message has the right line number.
    private static func lines(of path: String) throws(CommandFailure) -> [Substring] {
        let lines = try read(path).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        return lines.last == "" ? lines.dropLast() : lines
    }

    package static func read(_ path: String) throws(CommandFailure) -> String {
        do throws(ShardMapError) { return try TextFile.read(path) } catch { throw CommandFailure(error.summary) }
    }

    /// Adds a token for `name`, and revokes the oldest one if the name already has two.
    ///
    /// A name has one set of rights, so `allow` and `prefixes` also apply to its other token and its certificate. If
    /// one of them is nil, it is copied from the name's newest token, or else from its certificate.
    /// - Returns: whether a token was revoked.
    package mutating func add(_ token: TokenDigest, for name: String, allow: Permissions?, prefixes: [KeyPrefix]? = nil)
        throws(CommandFailure) -> Bool
    {
        do throws(AccessList.Fault) {
            for (index, line) in lines.enumerated() { _ = try AccessList.entry(line, number: index + 1) }
        } catch { throw CommandFailure("\(path): \(error)") }
        let own = indices(of: name)
        let tokens = own.filter { Self.entry(lines[$0])?.proof != .certificate }
        let newest = (tokens.last ?? own.last).flatMap { Self.entry(lines[$0]) }
        guard let permissions = allow ?? newest?.permissions else {
            throw CommandFailure("\(name) has no token yet: specify its permissions, such as --allow read,write")
        }
        var credential = AccessList.Credential(name: name, permissions: permissions, proof: .token(token))
        credential.prefixes = prefixes ?? newest?.prefixes ?? []
        if permissions.needAllKeys, !credential.prefixes.isEmpty {
            throw CommandFailure(AccessList.cannotBeLimited)
        }
        var next = lines + [Substring(credential.line)]
        if allow != nil || prefixes != nil {
            for index in own { next[index] = Self.line(next[index], withRightsOf: credential) }
        }
        let isFull = tokens.count >= AccessList.maxTokensPerName
        try replace(with: Self.revoking(isFull ? copies(of: [tokens[0]]) : [], in: next), changing: name)
        return isFull
    }

    private static func line(_ line: Substring, withRightsOf model: AccessList.Credential) -> Substring {
        guard var entry = entry(line), entry.permissions != model.permissions || entry.prefixes != model.prefixes
        else { return line }
        entry.permissions = model.permissions
        entry.prefixes = model.prefixes
        let comment = line.indices.first { line[$0] == "#" && line[..<$0].last?.isWhitespace == true }
        return Substring(entry.line + (comment.map { " " + line[$0...] } ?? ""))
    }

    /// The list that a server makes of the file.
    package func accessList() throws(CommandFailure) -> AccessList {
        do { return try AccessList(lines.joined(separator: "\n")) } catch { throw CommandFailure("\(path): \(error)") }
    }

    /// The valid entries, in the file's order.
    package var credentials: [AccessList.Credential] { lines.compactMap(Self.entry) }

    private static func entry(_ line: Substring) -> AccessList.Credential? { try? AccessList.entry(line, number: 0) }

    private func indices(of name: String) -> [Int] { lines.indices.filter { Self.entry(lines[$0])?.name == name } }

    /// The older of a name's two tokens.
    package func olderToken(of name: String) -> AccessList.Credential? {
        let tokens = credentials.filter { $0.name == name && $0.proof != .certificate }
        return tokens.count > 1 ? tokens.first : nil
    }

    /// Revokes the tokens and the certificate of a name, or only the older of its two tokens.
    /// - Throws: if there is none, or if no administrator or no entry would be left.
    package mutating func revoke(_ name: String, onlyOlder: Bool) throws(CommandFailure) {
        let own = indices(of: name)
        if own.isEmpty {
            // A line that cannot be read may be the one that is meant.
            _ = try accessList()
            throw CommandFailure("\(path) does not list \(name): see shardkv token list --file \(path.quotedForShell)")
        }
        let tokens = own.filter { Self.entry(lines[$0])?.proof != .certificate }
        if onlyOlder, tokens.count < 2 { throw CommandFailure("nothing was changed: \(name) has no older token") }
        let revoked = onlyOlder ? copies(of: [tokens[0]]) : own + copies(of: tokens)
        try replace(with: Self.revoking(revoked, in: lines), changing: name)
    }

    /// Removes these lines, and appends a revocation for each of their entries.
    private static func revoking(_ indices: [Int], in lines: [Substring]) -> [Substring] {
        let revocations = Set(indices.compactMap { entry(lines[$0])?.revocationLine })
        return lines.indices.filter { !indices.contains($0) }.map { lines[$0] } + revocations.sorted().map { $0[...] }
    }

    /// All lines that have the tokens of these lines. One under another name would keep a revoked token working.
    private func copies(of indices: [Int]) -> [Int] {
        let proofs = indices.map { Self.entry(lines[$0])?.proof }
        return lines.indices.filter { proofs.contains(Self.entry(lines[$0])?.proof) }
    }

    private mutating func replace(with next: [Substring], changing name: String) throws(CommandFailure) {
        func administers(_ entry: AccessList.Credential) -> Bool { entry.permissions.contains(.administer) }
        // Of two lines with one token, a server takes only the later one.
        let left = (try? AccessList(next.joined(separator: "\n")))?.credentials ?? next.compactMap(Self.entry)
        if credentials.contains(where: administers), !left.contains(where: administers) {
            throw CommandFailure(
                "nothing was changed: \(name) is the last administrator; first create another token with the "
                    + "administer permission"
            )
        }
        if left.isEmpty {
            throw CommandFailure("nothing was changed: servers refuse an empty list; first create another token")
        }
        lines = next
    }

    /// Revokes all entries of a name. Returns whether it had any.
    package mutating func revokeAll(of name: String) -> Bool {
        let own = indices(of: name)
        lines = Self.revoking(own, in: lines)
        return !own.isEmpty
    }

    /// The names of the client certificates that the file admits.
    package var certificateNames: Set<String> {
        Set(credentials.filter { $0.proof == .certificate }.map(\.name))
    }

    /// Adds an entry for a client certificate's name. An existing entry is kept, with any restrictions that it has. A
    /// name that has a token keeps its rights too.
    /// - Parameter allow: the permissions. It may be nil only if the name is already listed.
    package mutating func listCertificate(_ name: String, allow: Permissions?) throws(CommandFailure) {
        let own = credentials.filter { $0.name == name }
        let listed = own.first { $0.proof == .certificate } ?? own.last
        if let listed, let allow, allow != listed.permissions {
            throw CommandFailure("\(name) has the permissions \(listed.permissions): to change them, edit \(path)")
        }
        var entry = AccessList.Credential(name: name, permissions: [], proof: .certificate)
        if try accessList().revoked.contains(entry.digest) {
            throw CommandFailure("the certificates of \(name) are revoked for good: give the client another name")
        }
        if listed?.proof == .certificate { return }
        guard let permissions = allow ?? listed?.permissions else {
            throw CommandFailure("\(name) is new: specify its permissions, such as --allow read,write")
        }
        entry.permissions = permissions
        entry.prefixes = listed?.prefixes ?? []
        lines.append(Substring(entry.line))
    }

    /// Replaces the file atomically, so that servers never read a partial change.
    package func write() throws(CommandFailure) {
        try FollowedFile.replace(path, with: lines.joined(separator: "\n") + "\n", mode: 0o600)
    }
}
