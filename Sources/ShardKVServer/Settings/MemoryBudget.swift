import KVCore
import KVEventLoop
import KVSharding

/// Divides a server's memory between records and connections.
package struct MemoryBudget: Sendable {
    /// 0 = no limit.
    private let totalBytes: Int
    /// Nil = it follows from the cluster's limits.
    private let chosenConnectionBytes: Int?

    package init(totalBytes: Int = 0, connectionBytes: Int? = nil) {
        self.totalBytes = totalBytes
        chosenConnectionBytes = connectionBytes
    }

    /// For incomplete requests and unread answers: an eighth, but room for the largest record, up to a half.
    func connectionBytes(under settings: ClusterSettings) -> Int {
        if let chosenConnectionBytes { return chosenConnectionBytes }
        if totalBytes == 0 { return ServerConfiguration.defaultMemoryBudgetBytes }
        return min(max(totalBytes / 8, settings.storedLimits.maxPayloadBytes), totalBytes / 2)
    }

    /// 0 = no limit.
    func recordBytes(under settings: ClusterSettings) -> Int {
        totalBytes == 0 ? 0 : totalBytes - connectionBytes(under: settings)
    }

    /// The largest request that fits into both parts.
    func requestBytes(under settings: ClusterSettings) -> Int {
        min(connectionBytes(under: settings), totalBytes == 0 ? .max : recordBytes(under: settings))
    }
}
