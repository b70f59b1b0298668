// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import CKeyValueProto

extension RunRequest {
    package enum Attempt: UInt8, Sendable, CaseIterable {
        case unspecified = 0
        /// The forwarding node has chosen the id, and no earlier attempt can have run or can still run.
        case first = 1
        /// The forwarding node has chosen the id, and an earlier attempt is in doubt.
        case retry = 2
        /// The caller has chosen the id, and may have made other attempts.
        case relayed = 3

        /// A value that this version does not know counts as the first one.
        package init(_ value: Kv__RunRequest__Attempt) {
            switch value.rawValue {
            case 1: self = .first
            case 2: self = .retry
            case 3: self = .relayed
            default: self = .unspecified
            }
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
