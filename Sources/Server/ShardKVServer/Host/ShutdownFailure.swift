import KVMetadata
import KVNode

/// The server has shut down, but some of its records were neither written to disk nor handed over.
package enum ShutdownFailure: Error, CustomStringConvertible {
    case diskLacksRecords(reason: String)
    /// The server has no disk, and no other node has these shards.
    case lastCopyLost(shards: [Int])
    /// The registry was rebuilt without this node.
    case leftOut(node: String)
    /// The registry was rebuilt without the registration of this process.
    case registrationLost

    package var exitCode: Int32 {
        switch self {
        case .diskLacksRecords, .leftOut, .registrationLost: 2
        case .lastCopyLost: 3
        }
    }

    package var description: String {
        switch self {
        case .diskLacksRecords(let reason):
            "the disk is missing records: \(reason); repair the disk, and do not stop any other node until this one "
                + "is running again"
        case .lastCopyLost(let shards):
            "the records of \(shards.listedShards) are lost: this process had their last copy, and no --data-dir"
        case .leftOut(let node): RegistrationCheck.leftOut(node)
        case .registrationLost: "the registry was rebuilt while this server was starting: start it again"
        }
    }
}
