import KVCore
import Synchronization

/// The copies that fill this node's replicas: their common rate, and how far each one is.
final class Copies: Sendable {
    struct Progress {
        let source: String
        let startedAt: MonotonicTime
        var keys = 0
        var bytes = 0
    }

    let pageBytes: Int
    private let pacer: Mutex<CopyPacer>
    /// The running copies, by shard.
    private let running = Mutex<[Int: Progress]>([:])

    init(_ options: Node.CopyOptions) {
        pageBytes = options.pageBytes
        pacer = Mutex(CopyPacer(bytesPerSecond: options.bytesPerSecond))
    }

    func begin(_ shard: Int, from source: String, now: MonotonicTime) {
        running.withLock { $0[shard] = Progress(source: source, startedAt: now) }
    }

    /// Adds a page to the progress of the shard's copy, if one runs.
    func count(keys: Int, bytes: Int, of shard: Int) {
        running.withLock { running in
            running[shard]?.keys += keys
            running[shard]?.bytes += bytes
        }
    }

    func end(_ shard: Int) { running.withLock { $0[shard] = nil } }

    /// Nil = no copy of the shard runs.
    func progress(of shard: Int) -> Progress? { running.withLock { $0[shard] } }

    /// How many milliseconds a copy must wait after a page of this size.
    func pause(after bytes: Int, now: MonotonicTime) -> UInt64 { pacer.withLock { $0.pause(after: bytes, now: now) } }
}
