import KVCluster
import KVWire

extension Method {
    /// The authorisation that a method requires on a server with an ACL.
    enum Need: Equatable {
        case nothing
        /// The caller must be in the ACL, with any permission.
        case anyPermission
        case permission(Permissions)
        /// The caller must be a server of the cluster.
        case membership
    }

    /// The authorisation that this method requires. Methods not listed here need `administer`. An unknown method number
    /// needs nothing, because it only gets an error.
    var need: Need {
        switch self {
        case .authenticate, .introduce: .nothing
        case .getStatus, .getShardMap, .getView: .anyPermission
        // Each command of a Run is then checked against the caller's ACL: see `DraftKeyspace`.
        case .run: .permission(.read)
        case .get, .getShardContents, .scan, .watch: .permission(.read)
        case .set, .delete, .replicate, .raiseVersions, .increment, .touch, .transact, .lock: .permission(.write)
        case .heartbeat, .store, .gather, .getPositions, .getCommits, .reportFlushes, .getRegistryCopy: .membership
        case .recover, .changeSettings: .permission(.administer)
        default: Method.all.contains { $0.method == self } ? .permission(.administer) : .nothing
        }
    }

    /// Whether a server without an ACL accepts this method only from other nodes of its cluster: Recover, and the
    /// methods between servers except Introduce.
    @inline(__always)
    var isForMembers: Bool { rawValue >> 8 == 1 && self != .introduce || self == .recover }

    /// Whether the method's request names all the keys that it reads or writes, so a token that is limited to prefixes
    /// may call it.
    var namesItsKeys: Bool {
        switch self {
        case .get, .set, .delete, .replicate, .increment, .touch, .transact, .lock, .scan, .watch, .run: true
        default: false
        }
    }
}
