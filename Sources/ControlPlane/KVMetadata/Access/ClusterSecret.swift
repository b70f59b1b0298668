internal import COpenSSL

/// The secret that all servers of a cluster share. Each proves that it knows the secret, without sending it.
///
/// While the secret is being replaced, a server has several. It uses the first, and accepts proofs by any of them.
package struct ClusterSecret: Sendable {
    /// The side that makes a proof. The two sides' proofs differ, which prevents a reflection attack.
    package enum Side: String, Sendable {
        case client, server
    }

    /// The facts about a connection that both sides sign in their proofs.
    package struct Claim: Sendable {
        package var cluster: String
        /// The name of the connecting node, and the number that identifies its process.
        package var node: String
        package var process: UInt64
        /// The name of the node that was dialled. It keeps that node from passing the proof on to another one.
        package var server: String
        package var serverChallenge: [UInt8]
        package var clientChallenge: [UInt8]

        package init(
            cluster: String,
            node: String,
            process: UInt64,
            server: String,
            serverChallenge: [UInt8],
            clientChallenge: [UInt8]
        ) {
            self.cluster = cluster
            self.node = node
            self.process = process
            self.server = server
            self.serverChallenge = serverChallenge
            self.clientChallenge = clientChallenge
        }
    }

    private let keys: [[UInt8]]

    /// - Parameter text: the secrets, one in each line. They usually come from `random()`, but any text is accepted.
    package init(_ text: String) {
        keys = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map(Array.init)
    }

    /// 256 random bits in hexadecimal digits.
    package static func random() -> String { hexadecimal(randomBytes(32)) }

    /// A hash of each secret, for comparing them. It cannot be used to authenticate.
    package var fingerprints: [String] {
        keys.map { Self.hexadecimal(Self.digest(of: Array("fingerprint".utf8), key: $0)) }
    }

    /// Derives a number that only holders of the secret can compute, and that reveals nothing about other such numbers.
    package func number(for purpose: String, _ input: [UInt8]) -> UInt64 {
        let digest = Self.digest(of: Array("number for \(purpose)\0".utf8) + input, key: keys[0])
        return digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func hexadecimal(_ bytes: [UInt8]) -> String {
        bytes.map { byte in
            let digits = String(byte, radix: 16)
            return digits.count == 1 ? "0" + digits : digits
        }.joined()
    }

    /// Returns cryptographically secure random bytes.
    package static func randomBytes(_ count: Int) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        guard RAND_bytes(&bytes, Int32(count)) == 1 else { preconditionFailure("the system gives no random numbers") }
        return bytes
    }

    /// HMAC-SHA-256 of the claim: 32 bytes.
    package func proof(of claim: Claim, by side: Side) -> [UInt8] {
        Self.digest(of: Self.message(claim, side), key: keys[0])
    }

    private static func message(_ claim: Claim, _ side: Side) -> [UInt8] {
        var message: [UInt8] = []
        let number = withUnsafeBytes(of: claim.process.littleEndian) { Array($0) }
        // Prefix each part with its length, so that different claims never produce the same message.
        for part in [
            Array(side.rawValue.utf8), claim.serverChallenge, claim.clientChallenge, Array(claim.cluster.utf8),
            Array(claim.node.utf8), number, Array(claim.server.utf8),
        ] {
            withUnsafeBytes(of: UInt32(part.count).littleEndian) { message += $0 }
            message += part
        }
        return message
    }

    private static func digest(of message: [UInt8], key: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: 32)
        var count: UInt32 = 32
        _ = HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &digest, &count)
        return digest
    }

    /// Verifies a proof in constant time.
    package func accepts(_ proof: [UInt8], of claim: Claim, by side: Side) -> Bool {
        keys.contains { key in
            let expected = Self.digest(of: Self.message(claim, side), key: key)
            guard proof.count == expected.count else { return false }
            return zip(proof, expected).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
        }
    }
}
