import KVMetadata

/// The secret and the nonce with which a node verifies that a connection comes from another server of its cluster.
struct MembershipProofs: Sendable {
    let secret: ClusterSecret
    private let nonce = ClusterSecret.randomBytes(16)

    init(secret: ClusterSecret) { self.secret = secret }

    /// The bytes that a proof on this connection must cover. They differ for each connection and each process.
    func challenge(of connection: UInt64) -> [UInt8] {
        nonce + withUnsafeBytes(of: connection.littleEndian) { Array($0) }
    }
}
