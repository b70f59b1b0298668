internal import KVMetadata

/// The tokens of a simulated cluster that has an access list. The sender named `hostile` has that token.
package enum SimulatedToken: String {
    case application, hostile, tenant

    /// The hostile token may use only the keys with this prefix.
    static let hostilePrefix = "other:"

    /// The tenant may use only the Redis keys and channels with this prefix, in one database.
    static let tenantScope = (database: 12, prefix: "own:")
    static let accessList = try! AccessList(
        """
        application read,write,administer \(TokenDigest(of: application.bytes))
        hostile read,write \(TokenDigest(of: hostile.bytes)) prefix=\(hostilePrefix)
        tenant read,write \(TokenDigest(of: tenant.bytes)) prefix={db\(tenantScope.database)}:\(tenantScope.prefix)
        """
    )

    var bytes: [UInt8] { Array(rawValue.utf8) }
}
