// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

import KVMetadata
import KVWire

/// A decoded request of a method that is off the hot path.
enum ColdRequest {
    case getShardContents(GetShardContentsRequest)
    case scan(ScanRequest)
    case watch(WatchRequest)
    case getShardMap(GetShardMapRequest)
    case getView(GetViewRequest)
    case authenticate(AuthenticateRequest)
    case getStatus(GetStatusRequest)
    case recover(RecoverRequest)
    case raiseVersions(RaiseVersionsRequest)
    case changeSettings(ChangeSettingsRequest)
    case getTop(GetTopRequest)
    case getPolicy(GetPolicyRequest)
    case changePolicy(ChangePolicyRequest)
    case getPlan(GetPlanRequest)
    case rebuildRegistry(RebuildRegistryRequest)
    case introduce(IntroduceRequest)
    case heartbeat(HeartbeatRequest)
    case gather(GatherRequest)
    case getPositions(GetPositionsRequest)
    case getCommits(GetCommitsRequest)
    case reportFlushes(ReportFlushesRequest)
    case getRegistryCopy(GetRegistryCopyRequest)
    case reportSubscribers(ReportSubscribersRequest)

    /// The keys and prefixes that the request uses, or nil if it does not name them all.
    var keys: [[UInt8]]? {
        switch self {
        case .scan(let request): [request.prefix]
        case .watch(let request): [request.key]
        default: nil
        }
    }
}

extension ColdMethod {
    /// Returns nil for a method that is unknown, or on the hot path.
    init?(_ method: Method) {
        switch method.rawValue {
        case 0x0003: self.init(size: .medium) { payload throws(RPCError) in .getShardContents(try .init(decoding: payload)) }  // GetShardContents
        case 0x000F: self.init(size: .medium) { payload throws(RPCError) in .scan(try .init(decoding: payload)) }  // Scan
        case 0x0010: self.init(size: .large) { payload throws(RPCError) in .watch(try .init(decoding: payload)) }  // Watch
        case 0x0005: self.init(size: .small) { payload throws(RPCError) in .getShardMap(try .init(decoding: payload)) }  // GetShardMap
        case 0x0006: self.init(size: .small) { payload throws(RPCError) in .getView(try .init(decoding: payload)) }  // GetView
        case 0x0008: self.init(size: .small) { payload throws(RPCError) in .authenticate(try .init(decoding: payload)) }  // Authenticate
        case 0x0004: self.init(size: .small) { payload throws(RPCError) in .getStatus(try .init(decoding: payload)) }  // GetStatus
        case 0x0007: self.init(size: .medium) { payload throws(RPCError) in .recover(try .init(decoding: payload)) }  // Recover
        case 0x000A: self.init(size: .small) { payload throws(RPCError) in .raiseVersions(try .init(decoding: payload)) }  // RaiseVersions
        case 0x0011: self.init(size: .small) { payload throws(RPCError) in .changeSettings(try .init(decoding: payload)) }  // ChangeSettings
        case 0x0012: self.init(size: .small) { payload throws(RPCError) in .getTop(try .init(decoding: payload)) }  // GetTop
        case 0x0013: self.init(size: .small) { payload throws(RPCError) in .getPolicy(try .init(decoding: payload)) }  // GetPolicy
        case 0x0014: self.init(size: .large) { payload throws(RPCError) in .changePolicy(try .init(decoding: payload)) }  // ChangePolicy
        case 0x0015: self.init(size: .small) { payload throws(RPCError) in .getPlan(try .init(decoding: payload)) }  // GetPlan
        case 0x0018: self.init(size: .medium) { payload throws(RPCError) in .rebuildRegistry(try .init(decoding: payload)) }  // RebuildRegistry
        case 0x0100: self.init(size: .small) { payload throws(RPCError) in .introduce(try .init(decoding: payload)) }  // Introduce
        case 0x0101: self.init(size: .medium) { payload throws(RPCError) in .heartbeat(try .init(decoding: payload)) }  // Heartbeat
        case 0x0103: self.init(size: .medium) { payload throws(RPCError) in .gather(try .init(decoding: payload)) }  // Gather
        case 0x0105: self.init(size: .medium) { payload throws(RPCError) in .getPositions(try .init(decoding: payload)) }  // GetPositions
        case 0x0106: self.init(size: .medium) { payload throws(RPCError) in .getCommits(try .init(decoding: payload)) }  // GetCommits
        case 0x0110: self.init(size: .large) { payload throws(RPCError) in .reportFlushes(try .init(decoding: payload)) }  // ReportFlushes
        case 0x0111: self.init(size: .small) { payload throws(RPCError) in .getRegistryCopy(try .init(decoding: payload)) }  // GetRegistryCopy
        case 0x0112: self.init(size: .large) { payload throws(RPCError) in .reportSubscribers(try .init(decoding: payload)) }  // ReportSubscribers
        default: return nil
        }
    }
}
