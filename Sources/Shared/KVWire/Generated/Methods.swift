// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

extension Method {
    /// `kv.Kv.Get`.
    @inlinable public static var get: Method { Method(rawValue: 0x0000) }
    /// `kv.Kv.Set`.
    @inlinable public static var set: Method { Method(rawValue: 0x0001) }
    /// `kv.Kv.Delete`.
    @inlinable public static var delete: Method { Method(rawValue: 0x0002) }
    /// `kv.Kv.GetShardContents`.
    @inlinable public static var getShardContents: Method { Method(rawValue: 0x0003) }
    /// `kv.Kv.Increment`.
    @inlinable public static var increment: Method { Method(rawValue: 0x000B) }
    /// `kv.Kv.Touch`.
    @inlinable public static var touch: Method { Method(rawValue: 0x000C) }
    /// `kv.Kv.Transact`.
    @inlinable public static var transact: Method { Method(rawValue: 0x000D) }
    /// `kv.Kv.Lock`.
    @inlinable public static var lock: Method { Method(rawValue: 0x000E) }
    /// `kv.Kv.Scan`.
    @inlinable public static var scan: Method { Method(rawValue: 0x000F) }
    /// `kv.Kv.Watch`.
    @inlinable public static var watch: Method { Method(rawValue: 0x0010) }
    /// `kv.Kv.GetShardMap`.
    @inlinable public static var getShardMap: Method { Method(rawValue: 0x0005) }
    /// `kv.Kv.GetView`.
    @inlinable public static var getView: Method { Method(rawValue: 0x0006) }
    /// `kv.Kv.Authenticate`.
    @inlinable public static var authenticate: Method { Method(rawValue: 0x0008) }
    /// `kv.Kv.Replicate`.
    @inlinable public static var replicate: Method { Method(rawValue: 0x0017) }
    /// `kv.Kv.Run`.
    @inlinable public static var run: Method { Method(rawValue: 0x0016) }
    /// `kv.AdminService.GetStatus`.
    @inlinable public static var getStatus: Method { Method(rawValue: 0x0004) }
    /// `kv.AdminService.Recover`.
    @inlinable public static var recover: Method { Method(rawValue: 0x0007) }
    /// `kv.AdminService.RaiseVersions`.
    @inlinable public static var raiseVersions: Method { Method(rawValue: 0x000A) }
    /// `kv.AdminService.ChangeSettings`.
    @inlinable public static var changeSettings: Method { Method(rawValue: 0x0011) }
    /// `kv.AdminService.GetTop`.
    @inlinable public static var getTop: Method { Method(rawValue: 0x0012) }
    /// `kv.AdminService.GetPolicy`.
    @inlinable public static var getPolicy: Method { Method(rawValue: 0x0013) }
    /// `kv.AdminService.ChangePolicy`.
    @inlinable public static var changePolicy: Method { Method(rawValue: 0x0014) }
    /// `kv.AdminService.GetPlan`.
    @inlinable public static var getPlan: Method { Method(rawValue: 0x0015) }
    /// `kv.AdminService.RebuildRegistry`.
    @inlinable public static var rebuildRegistry: Method { Method(rawValue: 0x0018) }
    /// `kv.PeerService.Introduce`.
    @inlinable public static var introduce: Method { Method(rawValue: 0x0100) }
    /// `kv.PeerService.Heartbeat`.
    @inlinable public static var heartbeat: Method { Method(rawValue: 0x0101) }
    /// `kv.PeerService.Store`.
    @inlinable public static var appendEntries: Method { Method(rawValue: 0x0102) }
    /// `kv.PeerService.Gather`.
    @inlinable public static var gather: Method { Method(rawValue: 0x0103) }
    /// `kv.PeerService.GetPositions`.
    @inlinable public static var getPositions: Method { Method(rawValue: 0x0105) }
    /// `kv.PeerService.GetCommits`.
    @inlinable public static var getCommits: Method { Method(rawValue: 0x0106) }
    /// `kv.PeerService.ReportFlushes`.
    @inlinable public static var reportFlushes: Method { Method(rawValue: 0x0110) }
    /// `kv.PeerService.GetRegistryCopy`.
    @inlinable public static var getRegistryCopy: Method { Method(rawValue: 0x0111) }
    /// `kv.PeerService.ReportSubscribers`.
    @inlinable public static var reportSubscribers: Method { Method(rawValue: 0x0112) }

    /// Every method with its full name, in the order of their numbers.
    package static let all: [(method: Method, name: String)] = [
        (.get, "kv.Kv.Get"),
        (.set, "kv.Kv.Set"),
        (.delete, "kv.Kv.Delete"),
        (.getShardContents, "kv.Kv.GetShardContents"),
        (.getStatus, "kv.AdminService.GetStatus"),
        (.getShardMap, "kv.Kv.GetShardMap"),
        (.getView, "kv.Kv.GetView"),
        (.recover, "kv.AdminService.Recover"),
        (.authenticate, "kv.Kv.Authenticate"),
        (.raiseVersions, "kv.AdminService.RaiseVersions"),
        (.increment, "kv.Kv.Increment"),
        (.touch, "kv.Kv.Touch"),
        (.transact, "kv.Kv.Transact"),
        (.lock, "kv.Kv.Lock"),
        (.scan, "kv.Kv.Scan"),
        (.watch, "kv.Kv.Watch"),
        (.changeSettings, "kv.AdminService.ChangeSettings"),
        (.getTop, "kv.AdminService.GetTop"),
        (.getPolicy, "kv.AdminService.GetPolicy"),
        (.changePolicy, "kv.AdminService.ChangePolicy"),
        (.getPlan, "kv.AdminService.GetPlan"),
        (.run, "kv.Kv.Run"),
        (.replicate, "kv.Kv.Replicate"),
        (.rebuildRegistry, "kv.AdminService.RebuildRegistry"),
        (.introduce, "kv.PeerService.Introduce"),
        (.heartbeat, "kv.PeerService.Heartbeat"),
        (.appendEntries, "kv.PeerService.Store"),
        (.gather, "kv.PeerService.Gather"),
        (.getPositions, "kv.PeerService.GetPositions"),
        (.getCommits, "kv.PeerService.GetCommits"),
        (.reportFlushes, "kv.PeerService.ReportFlushes"),
        (.getRegistryCopy, "kv.PeerService.GetRegistryCopy"),
        (.reportSubscribers, "kv.PeerService.ReportSubscribers"),
    ]
}
