internal import KVCore
internal import KVMetadata
internal import KVNode
import KVReplica
internal import KVWire

/// Checks that the tables of all members agree with their own records. The other checkers read tables by scans, and
/// would not notice a record that no lookup finds after a split or a compaction, or a wrong count or digest.
struct StoreChecker {
    private struct Records: Hashable {
        let shard: Int
        let versions: [[UInt8]: Version]
    }

    let scenario: Scenario
    let cluster: SimulatedCluster
    let verdict: Verdict

    /// No time passes.
    func check() {
        var digests: [Records: UInt64] = [:]
        for (name, process) in cluster.processes.sorted(by: { $0.key < $1.key }) {
            for status in process.node.fullStatus(now: process.now).shards where status.state == .serving {
                guard let values = process.node.observedValues(of: status.shard) else { continue }
                func fail(_ text: String) { verdict.report(.wrongStore, "shard \(status.shard) on \(name) \(text)") }
                verdict.count(.stores)
                let versions = Dictionary(values.map { ($0.key, $0.version) }) { $1 }
                let bytes = values.reduce(0) { $0 + $1.key.count + ($1.value?.count ?? 0) }
                if status.keys != versions.count || values.count != versions.count || status.bytes != bytes {
                    fail("counts \(status.keys) keys and \(status.bytes) bytes, but has \(values.count) and \(bytes)")
                }
                let other = digests.updateValue(status.digest, forKey: Records(shard: status.shard, versions: versions))
                if let other, other != status.digest { fail("has the records of another member, but not its digest") }
                for value in values where isMissed(value, by: process) {
                    fail("has \(String(decoding: value.key, as: UTF8.self)), which a Get does not find")
                }
            }
        }
    }

    /// Whether a Get of a session or of a key of the load is answered at once, and with another version.
    private func isMissed(_ value: ObservedRecord, by process: SimulatedProcess) -> Bool {
        guard value.key.first == UInt8(ascii: "k") || value.key.starts(with: scenario.key(0).dropLast()),
            value.ttlMilliseconds == 0 || value.ttlMilliseconds > 1000
        else { return false }
        var response: GetResponse?
        process.answer(GetRequest(key: value.key, withMetadata: true), connection: 0, timeoutMilliseconds: 0) {
            response = try? $0.get()
        }
        return response.map { $0.version != value.version } ?? false
    }
}
