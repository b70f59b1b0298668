import KVSecurity
import KVWire

extension Method {
    /// What a caller must have proved before it may call a method, where a server has a list of who may do what.
    enum Need: Equatable {
        case nothing
        /// To be on the list.
        case anyPermission
        case permission(Permissions)
        /// To be a server of the cluster.
        case membership
    }

    /// A method that is not listed here needs an operator's permission. An unknown method reveals nothing.
    var need: Need {
        switch self {
        case .authenticate, .introduce: .nothing
        case .getStatus, .getShardMap, .getView: .anyPermission
        // Each command of a Run is then checked against the caller's ACL: see `RunACL`.
        case .run: .permission(.read)
        case .get, .getShardContents, .scan, .watch: .permission(.read)
        case .set, .delete, .replicateSet, .raiseVersions, .increment, .touch, .transact, .lock: .permission(.write)
        case .heartbeat, .store, .gather, .passOn, .getPositions, .getCommits: .membership
        case .recover, .changeSettings: .permission(.administer)
        default: Method.all.contains { $0.method == self } ? .permission(.administer) : .nothing
        }
    }

    /// Even a server without an access list allows it only to members of the cluster.
    @inline(__always)
    var isForMembers: Bool { rawValue >> 8 == 1 && self != .introduce || self == .recover }

    /// Its request names all the keys that it reads or writes, so a token that is limited to prefixes may call it.
    var namesItsKeys: Bool {
        switch self {
        case .get, .set, .delete, .replicateSet, .increment, .touch, .transact, .lock, .scan, .watch, .run: true
        default: false
        }
    }
}
