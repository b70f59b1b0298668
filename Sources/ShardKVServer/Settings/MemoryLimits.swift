import KVCore
import KVEventLoop
import KVSharding

/// Divides `--max-memory` between the records and the reserve of the node's `MemoryBudget`.
package struct MemoryLimits: Sendable {
    /// 0 = no limit.
    let totalBytes: Int
    /// Nil = it follows the working memory.
    private let chosenConnectionBytes: Int?

    /// A value under way lies in several buffers: of the connection, the decoder, the tail, the log and the Stores.
    private static let copiesUnderWay = 6

    package init(totalBytes: Int = 0, connectionBytes: Int? = nil) {
        self.totalBytes = totalBytes
        chosenConnectionBytes = connectionBytes
    }

    /// What records never take: a quarter, from 512 MiB on an eighth, and room for the largest request.
    func reserveBytes(under settings: ClusterSettings) -> Int {
        let forRequest = min(totalBytes / 2, Self.copiesUnderWay * settings.storedLimits.maxPayloadBytes)
        return max(totalBytes / 8, min(totalBytes / 4, 64 << 20), forRequest, chosenConnectionBytes ?? 0)
    }

    /// 0 = no limit.
    func recordBytes(under settings: ClusterSettings) -> Int {
        totalBytes == 0 ? 0 : totalBytes - reserveBytes(under: settings)
    }

    /// For incomplete requests and unread answers.
    func connectionBytes(workingBytes: Int) -> Int {
        chosenConnectionBytes ?? (totalBytes == 0 ? ServerConfiguration.defaultMemoryBudgetBytes : workingBytes / 2)
    }

    /// How much one Lua script may allocate. Each event loop runs one at a time.
    func scriptBytes(loopCount: Int) -> Int {
        totalBytes == 0 ? 64 << 20 : min(64 << 20, max(8 << 20, totalBytes / 32 / loopCount))
    }

    /// The largest request for which the reserve can have room.
    var requestBytes: Int {
        let connectionBytes = chosenConnectionBytes ?? ServerConfiguration.defaultMemoryBudgetBytes
        return min(connectionBytes, totalBytes == 0 ? .max : totalBytes / 2 / Self.copiesUnderWay)
    }

    /// The largest request that costs the records little of their room.
    var modestRequestBytes: Int { min(requestBytes, totalBytes == 0 ? .max : totalBytes / 4 / Self.copiesUnderWay) }

    /// How many connections fit beside full records; nil = any number.
    package var connectionCount: Int? { totalBytes == 0 ? nil : max(1024, totalBytes / (64 << 10)) }
}
