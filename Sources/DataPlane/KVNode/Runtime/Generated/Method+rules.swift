// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

import KVCore
import KVMetadata
import KVWire

extension Method {
    /// The authorization that this method requires. An unknown method needs none, because it only gets an error.
    var need: Need {
        switch rawValue {
        case 0x0000: .permission(.read)  // Get
        case 0x0001: .permission(.write)  // Set
        case 0x0002: .permission(.write)  // Delete
        case 0x0003: .permission(.read)  // GetShardContents
        case 0x000B: .permission(.write)  // Increment
        case 0x000C: .permission(.write)  // Touch
        case 0x000D: .permission(.write)  // Transact
        case 0x000E: .permission(.write)  // Lock
        case 0x000F: .permission(.read)  // Scan
        case 0x0010: .permission(.read)  // Watch
        case 0x0005: .anyPermission  // GetShardMap
        case 0x0006: .anyPermission  // GetView
        case 0x0008: .nothing  // Authenticate
        case 0x0017: .permission(.write)  // Replicate
        case 0x0016: .permission(.read)  // Run
        case 0x0004: .anyPermission  // GetStatus
        case 0x0007: .permission(.administer)  // Recover
        case 0x000A: .permission(.write)  // RaiseVersions
        case 0x0011: .permission(.administer)  // ChangeSettings
        case 0x0012: .permission(.administer)  // GetTop
        case 0x0013: .permission(.administer)  // GetPolicy
        case 0x0014: .permission(.administer)  // ChangePolicy
        case 0x0015: .permission(.administer)  // GetPlan
        case 0x0018: .permission(.administer)  // RebuildRegistry
        case 0x0100: .nothing  // Introduce
        case 0x0101: .membership  // Heartbeat
        case 0x0102: .membership  // Store
        case 0x0103: .membership  // Gather
        case 0x0105: .membership  // GetPositions
        case 0x0106: .membership  // GetCommits
        case 0x0110: .membership  // ReportFlushes
        case 0x0111: .membership  // GetRegistryCopy
        case 0x0112: .membership  // ReportSubscribers
        default: .nothing
        }
    }

    /// Whether a server without an ACL accepts this method only from other nodes of its cluster.
    @inline(__always) var isForMembers: Bool {
        rawValue >> 8 == 1 && self != .introduce || self == .recover
    }

    /// Whether the request names all keys that it uses, so that a token that is limited to prefixes may send it.
    var namesItsKeys: Bool {
        switch rawValue {
        case 0x0000: true  // Get
        case 0x0001: true  // Set
        case 0x0002: true  // Delete
        case 0x000B: true  // Increment
        case 0x000C: true  // Touch
        case 0x000D: true  // Transact
        case 0x000E: true  // Lock
        case 0x000F: true  // Scan
        case 0x0010: true  // Watch
        case 0x0017: true  // Replicate
        case 0x0016: true  // Run
        default: false
        }
    }

    /// Whether each call goes to the audit log.
    var isAudited: Bool {
        switch rawValue {
        case 0x0007: true  // Recover
        case 0x000A: true  // RaiseVersions
        case 0x0011: true  // ChangeSettings
        case 0x0012: true  // GetTop
        case 0x0013: true  // GetPolicy
        case 0x0014: true  // ChangePolicy
        case 0x0015: true  // GetPlan
        case 0x0018: true  // RebuildRegistry
        default: false
        }
    }
}

extension Method {
    /// How a node decodes and executes a request.
    enum Path {
        /// As a `Mutation`.
        case write
        /// As a `ColdRequest`, or not at all.
        case cold
        case get
        case replicate
        case run
        case appendEntries
    }

    @inline(__always) var path: Path {
        switch rawValue {
        case 0x0000: .get  // Get
        case 0x0001: .write  // Set
        case 0x0002: .write  // Delete
        case 0x000B: .write  // Increment
        case 0x000C: .write  // Touch
        case 0x000D: .write  // Transact
        case 0x000E: .write  // Lock
        case 0x0017: .replicate  // Replicate
        case 0x0016: .run  // Run
        case 0x0102: .appendEntries  // Store
        default: .cold
        }
    }

    /// Whether the primary of the request's shard executes it as one entry.
    var isWrite: Bool {
        switch rawValue {
        case 0x0001: true  // Set
        case 0x0002: true  // Delete
        case 0x000B: true  // Increment
        case 0x000C: true  // Touch
        case 0x000D: true  // Transact
        case 0x000E: true  // Lock
        case 0x0016: true  // Run
        default: false
        }
    }

    /// Appends the fields that a forwarding node sets to an encoded request, as far as the method has them.
    func appendAttempt(_ attempt: RunRequest.Attempt, view: UInt64, call: CallID, clientHost: String, to payload: inout [UInt8]) {
        switch rawValue {
        case 0x0000: payload.append(encoding: GetRequest(view: view))  // Get
        case 0x0001: payload.append(encoding: SetRequest(view: view, call: call))  // Set
        case 0x0002: payload.append(encoding: DeleteRequest(view: view, call: call))  // Delete
        case 0x000B: payload.append(encoding: IncrementRequest(view: view, call: call))  // Increment
        case 0x000C: payload.append(encoding: TouchRequest(view: view, call: call))  // Touch
        case 0x000D: payload.append(encoding: TransactRequest(view: view, call: call))  // Transact
        case 0x000E: payload.append(encoding: LockRequest(view: view, call: call))  // Lock
        case 0x0016: payload.append(encoding: RunRequest(view: view, call: call, clientHost: clientHost, attempt: attempt))  // Run
        default: break
        }
    }

    /// The size of a table that has a place for each method.
    static var indexCount: Int {
        65
    }

    /// The method's place in such a table. The last place is for numbers beyond those of all methods.
    @inline(__always) var index: Int {
        rawValue & 0xFEE0 == 0 ? Int((rawValue & 0x100) >> 3 | rawValue & 0x1F) : 64
    }
}
