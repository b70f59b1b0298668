import KVCore
import KVWire

/// Checks the call ids of a client that executes one command after the other.
struct CallAudit {
    /// The random number of each shard's calls.
    private var clients: [Int: UInt64] = [:]
    /// The first attempt of each call, by the shard and the number.
    private var calls: [Int: [UInt64: AskedRequest]] = [:]

    /// Returns the violation in this write's call id, or nil if the id is valid.
    mutating func fault(of write: AskedRequest, shard: Int) -> String? {
        let call = write.call
        if call.isNone { return "a write has no call id" }
        if clients[shard] == nil {
            if clients.values.contains(call.client) { return "the calls of two shards have the same random number" }
            clients[shard] = call.client
        }
        if call.client != clients[shard] { return "the client's random number has changed" }
        if call.number == 0 || call.firstOpen != call.number {
            return "call \(call.number) has first_open \(call.firstOpen), though no other call is open"
        }
        let write = write.contents
        let first = calls[shard]?[call.number] ?? write
        calls[shard, default: [:]][call.number] = first
        return write == first ? nil : "two requests with the call number \(call.number) differ"
    }
}
