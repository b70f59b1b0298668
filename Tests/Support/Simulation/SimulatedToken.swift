internal import KVCluster

/// The tokens of a simulated cluster that has an access list. The sender named `hostile` has that token.
package enum SimulatedToken: String {
    case application, hostile

    /// The hostile token may use only the keys with this prefix.
    static let hostilePrefix = "other:"

    static let accessList = try! AccessList(
        """
        application read,write \(TokenDigest(of: application.bytes))
        hostile read,write \(TokenDigest(of: hostile.bytes)) prefix=\(hostilePrefix)
        """
    )

    var bytes: [UInt8] { Array(rawValue.utf8) }
}
