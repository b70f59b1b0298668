import KVCore
import KVStorage

/// The keys of the messages that a primary has stored in one shard, in the order of their publication. It lets the
/// primary drop the oldest ones early. It is not replicated: the messages of an earlier primary soon expire.
final class PublishedMessages {
    /// The messages of one database. Each is a header, followed by its key.
    private final class Queue {
        struct Header: BitwiseCopyable {
            let deadline: UInt64
            let keyBytes: UInt32
            let recordBytes: UInt32
        }

        var contents = ByteFIFO()
        /// The memory of the messages' records.
        var recordBytes = 0

        var first: Header? {
            contents.isEmpty ? nil : contents.address(of: contents.start).loadUnaligned(as: Header.self)
        }

        func removeFirst(_ header: Header) {
            recordBytes -= Int(header.recordBytes)
            contents.removeFirst(MemoryLayout<Header>.size + Int(header.keyBytes))
        }

        func forgetExpired(now: MonotonicTime) {
            while let first, first.deadline + sweepMilliseconds < now.milliseconds { removeFirst(first) }
        }
    }

    /// However crowded a sharded database is, each shard may keep this many bytes of its messages.
    static var leastBytes: Int { 4 << 10 }
    /// How long after its deadline a message may still wait for the sweep.
    private static var sweepMilliseconds: UInt64 { 10_000 }

    private var queues: [Int: Queue] = [:]

    /// The memory that dropping all messages of a database would free, unless they have expired.
    func bytes(of database: Int) -> Int { queues[database]?.recordBytes ?? 0 }

    func append(_ message: Draft.Item, to database: Int) {
        let queue = queues[database] ?? Queue()
        if queue.contents.isEmpty { queues[database] = queue }
        let key = message.key
        let bytes = MemoryPool.bytesOfRecord(key: key.count, value: message.value.count)
        let header = Queue.Header(deadline: message.deadline, keyBytes: UInt32(key.count), recordBytes: UInt32(bytes))
        let start = queue.contents.append(count: MemoryLayout<Queue.Header>.size + key.count)
        start.storeBytes(of: header, as: Queue.Header.self)
        UnsafeMutableRawBufferPointer(start: start + MemoryLayout<Queue.Header>.size, count: key.count).copyMemory(
            from: key
        )
        queue.recordBytes += bytes
    }

    /// Removes the oldest message of a database from the queue, and returns its key.
    func takeOldest(of database: Int) -> [UInt8]? {
        guard let queue = queues[database], let header = queue.first else { return nil }
        defer { queue.removeFirst(header) }
        let start = queue.contents.address(of: queue.contents.start) + MemoryLayout<Queue.Header>.size
        return Array(UnsafeRawBufferPointer(start: start, count: Int(header.keyBytes)))
    }

    func forgetExpired(now: MonotonicTime) {
        for queue in queues.values { queue.forgetExpired(now: now) }
        queues = queues.filter { !$0.value.contents.isEmpty }
    }
}
