// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import CKeyValueProto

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
