import KVMetadata
import KVWire

extension Method {
    /// The authorization that a method requires on a server with an ACL. Its rpc declares it with `needs=`.
    enum Need: Equatable {
        case nothing
        /// The caller must be in the ACL, with any permission.
        case anyPermission
        case permission(Permissions)
        /// The caller must be a server of the cluster.
        case membership
    }
}
