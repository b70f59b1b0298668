import KVCore
import KVEventLoop
import KVMetadata

/// Divides `--max-memory` between the records and the reserve: the part of the node's `MemoryBudget` that is kept for
/// other uses, such as the buffers of requests.
package struct MemoryLimits: Sendable {
    /// The value of `--max-memory`, or 0 for no limit.
    let totalBytes: Int
    /// The value of `--max-connection-memory`. If nil, the limit is derived from the memory that records leave free.
    private let chosenConnectionBytes: Int?

    /// How many buffers hold a value while it is written: those of the connection, the decoder, the write-ahead log and
    /// replication.
    private static let copiesUnderWay = 6

    package init(totalBytes: Int = 0, connectionBytes: Int? = nil) {
        self.totalBytes = totalBytes
        chosenConnectionBytes = connectionBytes
    }

    /// The memory that records may never use. It is a quarter of the total up to 64 MiB, but at least an eighth. It
    /// also covers `--max-connection-memory`, and the buffers of the largest request up to half of the total.
    func reserveBytes(under settings: ClusterSettings) -> Int {
        let forRequest = min(totalBytes / 2, Self.copiesUnderWay * settings.storedLimits.maxPayloadBytes)
        return max(totalBytes / 8, min(totalBytes / 4, 64 << 20), forRequest, chosenConnectionBytes ?? 0)
    }

    /// The memory limit for records, or 0 for no limit.
    func recordBytes(under settings: ClusterSettings) -> Int {
        totalBytes == 0 ? 0 : totalBytes - reserveBytes(under: settings)
    }

    /// The memory limit for incomplete requests and unsent responses.
    func connectionBytes(workingBytes: Int) -> Int {
        chosenConnectionBytes ?? (totalBytes == 0 ? ServerConfiguration.defaultMemoryBudgetBytes : workingBytes / 2)
    }

    /// How much one Lua script may allocate. Each event loop runs one at a time. The limit is the same for up to four
    /// loops, the largest default, so that a script does not fail because its host has more cores.
    func scriptBytes(loopCount: Int) -> Int {
        totalBytes == 0 ? 64 << 20 : min(64 << 20, max(8 << 20, totalBytes / 8 / max(4, loopCount)))
    }

    /// The size of the largest request that this node can handle. The request must fit into the connections' memory,
    /// and its buffers into half of the total.
    var requestBytes: Int {
        let connectionBytes = chosenConnectionBytes ?? ServerConfiguration.defaultMemoryBudgetBytes
        return min(connectionBytes, totalBytes == 0 ? .max : totalBytes / 2 / Self.copiesUnderWay)
    }

    /// Like `requestBytes`, but the request's buffers may use only a quarter of the total, which leaves more memory for
    /// records.
    var modestRequestBytes: Int { min(requestBytes, totalBytes == 0 ? .max : totalBytes / 4 / Self.copiesUnderWay) }

    /// How many connections fit when the records are at their limit, or nil if memory is unlimited.
    package var connectionCount: Int? { totalBytes == 0 ? nil : max(1024, totalBytes / (64 << 10)) }
}
