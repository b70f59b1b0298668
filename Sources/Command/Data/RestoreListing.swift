import KVBackup
import KVOperations
import KVStatus
import KVWire
import ShardKV
import Synchronization

/// Prints the keys that `shardkv restore --if-older` keeps, deletes or recreates on standard error.
final class RestoreListing: Sendable {
    private static let listedByDefault = 20

    private let listsAll: Bool
    private let isDryRun: Bool
    private let session: ClusterSession?
    private let counts = Mutex<[KeyNotice.Kind: Int]>([:])

    /// - Parameters:
    ///   - listsAll: whether to list all newer and deleted keys, instead of the first ones.
    ///   - session: reads the newer keys, so that both values of each are shown. With nil, no value is shown.
    init(listsAll: Bool, isDryRun: Bool, showingValuesOf session: ClusterSession?) {
        self.listsAll = listsAll
        self.isDryRun = isDryRun
        self.session = session
    }

    func list(_ notice: KeyNotice) async {
        let count = counts.withLock { counts in
            counts[notice.kind, default: 0] += 1
            return counts[notice.kind, default: 0]
        }
        if !listsAll, notice.kind == .newer || notice.kind == .deleted, count > Self.listedByDefault { return }
        let redisKey = RedisKey(record: notice.key)
        let name = String(decoding: Quoting.quoted(redisKey?.name ?? notice.key), as: UTF8.self)
        let label =
            switch notice.kind {
            case .deleted where isDryRun: "would delete"
            case .recreated where isDryRun: "would recreate"
            default: notice.kind.rawValue
            }
        StandardStream.note("\(label): \(name)" + (redisKey.map { " of database \($0.partition.database)" } ?? ""))
        guard notice.kind == .newer, let session else { return }
        await show("backup", notice.key, session) { notice.value }
        await show("cluster", notice.key, session) {
            let response = try await session.get(GetRequest(key: notice.key, anyLayout: true))
            return response.wasFound ? response.value : nil
        }
    }

    private func show(_ place: String, _ key: [UInt8], _ session: ClusterSession, read: () async throws -> [UInt8]?)
        async
    {
        var text = Quoting.reply(nil)
        do {
            if let value = try await read() {
                let timeout = session.timeouts.read
                text =
                    try await CollectionText.lines(key: key, value: value, session.client, timeout: timeout)
                    ?? Quoting.quoted(value)
            }
        } catch { text = Array("(unreadable: \("\(error)".onOneLine))".utf8) }
        let lines = String(decoding: text, as: UTF8.self).split(separator: "\n")
        StandardStream.note("  \(place): \(lines.joined(separator: "\n    "))")
    }
}
