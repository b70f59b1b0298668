// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

public import CClusterProto

public enum ShardState: UInt8, Sendable, CaseIterable {
    /// The node has no replica.
    case absent = 0
    /// The replica is copying the shard. It receives writes, but serves no reads yet.
    case joining = 1
    /// A member of the view: answers requests.
    case serving = 2
    /// A member that the map does not want any more: serves until the others have the shard.
    case leaving = 3
    /// The shard map assigns the shard to this node, but the node cannot join yet.
    case waiting = 4

    /// A value that this version does not know counts as the first one.
    @inlinable public init(_ value: Kv__ShardState) {
        switch value.rawValue {
        case 1: self = .joining
        case 2: self = .serving
        case 3: self = .leaving
        case 4: self = .waiting
        default: self = .absent
        }
    }
}

/// What a write waits for before it is acknowledged; see docs/concepts/consistency.md.
public enum DurabilityLevel: UInt8, Sendable, CaseIterable {
    /// In a change of the settings: keep the level.
    case sameLevel = 0
    /// Writes wait for the disks.
    case durable = 1
    /// Only up to release 0.3.0: nodes have disks, but writes do not wait for them.
    case logged = 2
    /// Nodes have no disks.
    case memory = 3

    /// A value that this version does not know counts as the first one.
    @inlinable public init(_ value: Kv__Durability) {
        switch value.rawValue {
        case 1: self = .durable
        case 2: self = .logged
        case 3: self = .memory
        default: self = .sameLevel
        }
    }
}

/// Whether the planner or a map file assigns shards to nodes.
public enum PlacementMode: UInt8, Sendable, CaseIterable {
    /// The mode stays as it is.
    case sameMode = 0
    case planned = 1
    /// Follow a map file. This change cannot be combined with any other.
    case file = 2

    /// A value that this version does not know counts as the first one.
    @inlinable public init(_ value: Kv__PlacementMode) {
        switch value.rawValue {
        case 1: self = .planned
        case 2: self = .file
        default: self = .sameMode
        }
    }
}

/// What a recovery does to a shard. A greater number is worse.
public enum RecoveryOutcome: UInt8, Sendable, CaseIterable {
    /// The request does not apply, or is an acknowledgement.
    case noRecovery = 0
    case nothingLost = 1
    /// The shard then waits for another node or disk.
    case stillWaits = 2
    case recentWritesLost = 3
    case olderCopy = 4
    case incompleteCopy = 5
    case allLost = 6

    /// A value that this version does not know counts as the first one.
    @inlinable public init(_ value: Kv__RecoveryOutcome) {
        switch value.rawValue {
        case 1: self = .nothingLost
        case 2: self = .stillWaits
        case 3: self = .recentWritesLost
        case 4: self = .olderCopy
        case 5: self = .incompleteCopy
        case 6: self = .allLost
        default: self = .noRecovery
        }
    }
}
