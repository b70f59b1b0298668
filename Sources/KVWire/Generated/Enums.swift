// Generated from proto/ by scripts/generate-proto.sh. Do not edit.
// swift-format-ignore-file

public import CKeyValueProto

/// The least that a write needs of the disks. A server may give it more.
public enum DurabilityLevel: UInt8, Sendable, CaseIterable {
    /// The level of the cluster's settings.
    case ofServer = 0
    /// Answer only when the record is on the disks of all replicas.
    case durable = 1
    /// All replicas must have a log. Wait for no disk.
    case logged = 2
    /// Need no disk, and wait for none.
    case memory = 3

    /// A value that this version does not know counts as the first one.
    @inlinable public init(_ value: Kv__Durability) {
        switch value.rawValue {
        case 1: self = .durable
        case 2: self = .logged
        case 3: self = .memory
        default: self = .ofServer
        }
    }
}

extension ShardCopy {
    package enum Part: UInt8, Sendable, CaseIterable {
        /// The default, records: values, also those past their deadline, and tombstones.
        case records = 0
        case digests = 1
        case calls = 2

        /// A value that this version does not know counts as the first one.
        package init(_ value: Kv__ShardCopy__Part) {
            switch value.rawValue {
            case 1: self = .digests
            case 2: self = .calls
            default: self = .records
            }
        }
    }
}

public enum ShardState: UInt8, Sendable, CaseIterable {
    /// The node has no replica.
    case absent = 0
    /// Copies the shard: written, not read yet.
    case joining = 1
    /// A member of the view: answers requests.
    case serving = 2
    /// A member that the map does not want any more: serves until the others have the shard.
    case leaving = 3
    /// The map wants it here, and it can't join yet.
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

/// What places the shards.
public enum PlacementMode: UInt8, Sendable, CaseIterable {
    /// The mode stays as it is.
    case sameMode = 0
    case planned = 1
    /// It goes with no other change.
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
