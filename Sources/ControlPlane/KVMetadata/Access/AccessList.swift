import KVWire

/// A server's access control list (ACL), parsed from its token file.
///
/// ```
/// # name  permissions  SHA-256 of the token, or "certificate" to match a client certificate with this name
/// web     read,write   9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
/// shop    read,write   60303ae22b998861bce3b28f33eec1be758a213c86c93c076dbe9f558c11c752  prefix=shop:
/// ops     read,write,administer  certificate
/// # revoked 2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
/// ```
/// A name may have two valid tokens at once, so that a token can be rotated without an outage. A revoked
/// credential is refused whatever the other lines say. Its line has the form of a comment, which release 0.5.0 skips.
package struct AccessList: Sendable, Hashable {
    package struct Credential: Sendable, Hashable {
        package enum Proof: Sendable, Hashable {
            case token(TokenDigest)
            case certificate
        }

        package var name: String
        package var permissions: Permissions
        package var proof: Proof
        /// The key prefixes that the credential may access. An empty list allows all keys.
        package var prefixes: [KeyPrefix]

        package init(name: String, permissions: Permissions, proof: Proof, prefixes: [KeyPrefix] = []) {
            self.name = name
            self.permissions = permissions
            self.proof = proof
            self.prefixes = prefixes
        }

        package var line: String {
            let proof = if case .token(let digest) = proof { "\(digest)" } else { "certificate" }
            return "\(name) \(permissions) \(proof)" + prefixes.map { " prefix=\($0)" }.joined()
        }

        /// The hash by which the credential is revoked. A certificate's covers all certificates with that name.
        package var digest: TokenDigest {
            if case .token(let digest) = proof { digest } else { TokenDigest(of: Array("certificate \(name)".utf8)) }
        }

        /// Whether this credential has a permission, or may access a key, that `other` does not.
        package func exceeds(_ other: Credential) -> Bool {
            if !other.permissions.isSuperset(of: permissions) { return true }
            if other.prefixes.isEmpty { return false }
            if prefixes.isEmpty { return true }
            return !prefixes.allSatisfy { prefix in other.prefixes.contains { prefix.bytes.starts(with: $0.bytes) } }
        }

        package var revocationLine: String { "# revoked \(digest)" }

        fileprivate var title: String { proof == .certificate ? "the certificate of \(name)" : "a token of \(name)" }
        fileprivate var rights: String { prefixes.isEmpty ? "\(permissions)" : "\(permissions) for some keys" }
    }

    /// A one-line description of an error in the token file.
    package struct Fault: Error, Sendable, Hashable, CustomStringConvertible {
        package let description: String
    }

    package static let maxTokensPerName = 2
    package static let cannotBeLimited =
        "administer and backup affect all keys, so they cannot be limited to prefixes: use a separate token"

    private var tokens: [TokenDigest: Credential] = [:]
    private var certificates: [String: [Credential]] = [:]
    package private(set) var revoked: Set<TokenDigest> = []
    private var revokedIDs: Set<UInt64> = []

    package init() {}

    package init(_ text: String) throws(Fault) {
        var tokenCounts: [String: Int] = [:]
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        var revocations: [TokenDigest] = []
        for (index, line) in lines.enumerated() {
            if let digest = try Self.revocation(line, number: index + 1) { revocations.append(digest) }
            guard let entry = try Self.entry(line, number: index + 1) else { continue }
            switch entry.proof {
            case .certificate: certificates[entry.name, default: []].append(entry)
            case .token(let digest):
                tokenCounts[entry.name, default: 0] += 1
                if tokenCounts[entry.name]! > Self.maxTokensPerName {
                    let limit = "(limit \(Self.maxTokensPerName))"
                    throw Fault(
                        description: "line \(index + 1): \(entry.name) has another token \(limit): remove the oldest"
                    )
                }
                tokens[digest] = entry
            }
        }
        revoke(revocations)
    }

    /// The valid revocations of a file, whatever its other lines are.
    package static func revocations(in text: String) -> [TokenDigest] {
        text.split(whereSeparator: \.isNewline).compactMap { try? revocation($0, number: 0) }
    }

    /// Parses a line `# revoked HASH`. Returns nil for any other line.
    private static func revocation(_ line: Substring, number: Int) throws(Fault) -> TokenDigest? {
        let text = line.drop(while: \.isWhitespace)
        guard text.first == "#" else { return nil }
        let words = text.dropFirst().split(whereSeparator: \.isWhitespace)
        guard words.count >= 2, words[0].lowercased() == "revoked", words[1].count > 48,
            words[1].allSatisfy(\.isHexDigit)
        else {
            return nil
        }
        guard let digest = TokenDigest(hexadecimal: words[1]) else {
            throw Fault(description: "line \(number): a revoked hash has 64 digits, but this has \(words[1].count)")
        }
        return digest
    }

    /// Removes the credentials with these hashes, and remembers the hashes.
    package mutating func revoke(_ digests: some Collection<TokenDigest>) {
        revoked.formUnion(digests)
        revokedIDs.formUnion(digests.map(\.id))
        for digest in digests { tokens[digest] = nil }
        certificates = certificates.filter { !revoked.contains($0.value[0].digest) }
    }

    /// - Parameter credential: a `TokenDigest.id`.
    package func hasRevoked(_ credential: UInt64) -> Bool { revokedIDs.contains(credential) }

    package var isEmpty: Bool { tokens.isEmpty && certificates.isEmpty }

    /// The `TokenDigest.id` of each credential, in no particular order.
    package var credentialIDs: [UInt64] { tokens.keys.map(\.id) + certificates.values.map { $0[0].digest.id } }

    /// Parses one line of the file. Returns nil for an empty line or a comment.
    package static func entry(_ line: some StringProtocol, number: Int) throws(Fault) -> Credential? {
        let words = line.split(whereSeparator: \.isWhitespace).prefix { $0.first != "#" }
        if words.isEmpty { return nil }
        func fault(_ what: String) -> Fault { Fault(description: "line \(number): \(what)") }
        guard words.count >= 3 else { throw fault("expected 3 fields, found \(words.count): NAME PERMISSIONS SHA-256") }
        guard isValid(name: words[0]) else { throw fault("the name has a control character or an invisible one") }
        guard let permissions = Permissions(words[1]) else {
            throw fault("unknown permission in the second field: use read, write, administer or backup")
        }
        // These error messages never quote the offending word, because it may be a token.
        if AccessToken(words[2]) != nil {
            throw fault("the third field is a plaintext token: replace it with the token's SHA-256")
        }
        let prefixes = words.dropFirst(3).compactMap { $0.hasPrefix("prefix=") ? KeyPrefix($0.dropFirst(7)) : nil }
        guard prefixes.count == words.count - 3 else {
            throw fault("each field after the third must be prefix=TEXT, with %20 for a space and %25 for a %")
        }
        if !prefixes.isEmpty, permissions.needAllKeys { throw fault(cannotBeLimited) }
        if words[2] == "certificate" {
            return Credential(name: String(words[0]), permissions: permissions, proof: .certificate, prefixes: prefixes)
        }
        guard let digest = TokenDigest(hexadecimal: words[2]) else {
            throw fault("the third field is neither a SHA-256 in 64 digits nor \"certificate\"")
        }
        return Credential(name: String(words[0]), permissions: permissions, proof: .token(digest), prefixes: prefixes)
    }

    /// Whether a name is what it looks like, so that an operator can revoke it by typing it.
    package static func isValid(name: some StringProtocol) -> Bool {
        !name.unicodeScalars.contains { [.control, .format].contains($0.properties.generalCategory) }
    }

    /// All entries, ordered by their lines.
    package var credentials: [Credential] {
        let entries = Set(tokens.values).union(certificates.values.joined()).map { (line: $0.line, credential: $0) }
        return entries.sorted { $0.line < $1.line }.map(\.credential)
    }

    /// Whether a node's report shows that it lacks one of this list's revocations, which `fingerprint` leaves out.
    /// Only administrators get such a report.
    package func hasRevocations(missingFrom status: GetStatusResponse) -> Bool {
        !status.tokenUses.isEmpty && !revokedIDs.isSubset(of: status.tokenUses.filter(\.isRevoked).map(\.credential))
    }

    /// Equal for files that differ only in their comments, spacing and order of lines.
    package var fingerprint: String {
        let text = credentials.map(\.line).joined(separator: "\n")
        return String(TokenDigest(of: Array(text.utf8)).description.prefix(16))
    }

    /// Says which entries came, went or changed, for the audit log. It leaves out the prefixes.
    package func changes(since old: AccessList) -> [String] {
        let kept = Set(old.credentials).intersection(credentials)
        var gone = old.credentials.filter { !kept.contains($0) }
        var lines: [String] = []
        for new in credentials where !kept.contains(new) {
            guard let index = gone.firstIndex(where: { $0.name == new.name && $0.proof == new.proof }) else {
                lines.append("added \(new.title) (\(new.rights))")
                continue
            }
            let before = gone.remove(at: index).rights
            lines.append(
                before == new.rights
                    ? "changed the prefixes of \(new.title)" : "changed \(new.title) from \(before) to \(new.rights)"
            )
        }
        return gone.map { "revoked \($0.title) (\($0.rights))" } + lines
    }

    /// Returns a token's permissions, or nil if the token is unknown.
    package func grant(of token: TokenDigest) -> Grant? { tokens[token].flatMap { Grant([$0]) } }

    /// Returns the combined permissions of a certificate's names, or nil if none of them is listed.
    package func grant(ofCertificate names: [String]) -> Grant? { Grant(names.flatMap { certificates[$0] ?? [] }) }
}
