internal import Foundation
internal import KVRedisCommands
internal import Synchronization

/// A program that stays connected to a Redis port through all rounds. It sends a script once with EVAL, and from then
/// on only its digest, as ioredis does. The script renews a session. Neither may vanish, however many days pass.
final class Resident: Sendable {
    private static let sessionMilliseconds = 10 * ClusterCalendar.daySeconds * 1000
    private static let script = """
        if redis.call('pexpire', KEYS[1], ARGV[1]) == 1 then return 'renewed' end
        redis.call('set', KEYS[1], 'open', 'px', ARGV[1])
        """

    private let cluster: ChaosCluster
    private let isStopped = Atomic(false)

    init(_ cluster: ChaosCluster) { self.cluster = cluster }

    /// Calls on a thread of its own, whenever the other callers do.
    func start() {
        Thread.detachNewThread { [self] in
            do { try run() } catch { cluster.recorder.report(.retention, "a script that is in use fails: \(error)") }
        }
    }

    func stop() { isStopped.store(true, ordering: .relaxed) }

    private func run() throws {
        let recorder = cluster.recorder
        let digest = String(decoding: Array(Self.script.utf8).withUnsafeBytes(\.sha1Hex), as: UTF8.self)
        var client = RedisClient(cluster, nodes: cluster.nodes)
        // When the last successful call began.
        var renewedAt: UInt64?
        while !isStopped.load(ordering: .relaxed) {
            usleep(50_000)
            guard recorder.isLoaded else { continue }
            let begin = recorder.now
            let command = renewedAt == nil ? ["EVAL", Self.script] : ["EVALSHA", digest]
            guard case .value(let value) = try client.send(command + ["1", "resident", "\(Self.sessionMilliseconds)"])
            else { continue }
            if let renewedAt, recorder.now - renewedAt < 1000 * UInt64(Self.sessionMilliseconds) * 96 / 100 {
                recorder.count(checked: .retention)
                if value == nil { recorder.report(.retention, "a session that was renewed at \(renewedAt) µs is gone") }
            }
            renewedAt = begin
        }
    }
}
