internal import CKeyValueProto
package import KVCore

/// The primary gives records to another replica, and tells which earlier ones all replicas have.
package struct StoreRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = StoreResponse
    package static let method = Method.store

    package struct Entry: Sendable, Hashable {
        package var shard: Int
        package var view: UInt64
        /// Nil = only asks whether the view is in force.
        package var record: Record?

        package init(shard: Int, view: UInt64, record: Record?) {
            self.shard = shard
            self.view = view
            self.record = record
        }
    }

    package struct Committed: Sendable, Hashable {
        package var shard: Int
        package var key: [UInt8]
        package var version: Version

        package init(shard: Int, key: [UInt8], version: Version) {
            self.shard = shard
            self.key = key
            self.version = version
        }
    }

    package var entries: [Entry]
    package var committed: [Committed]
    /// Answered only when the records are on the disk.
    package var isDurable: Bool

    package init(entries: [Entry], committed: [Committed] = [], isDurable: Bool = false) {
        self.entries = entries
        self.committed = committed
        self.isDurable = isDurable
    }

    /// The most that an entry or a notice takes beside its key and value.
    package static let partBytes = 96

    package var maxEncodedBytes: Int {
        entries.reduce(2) { $0 + Self.partBytes + ($1.record?.bytes ?? 0) }
            + committed.reduce(0) { $0 + Self.partBytes + $1.key.count }
    }

    static var unpackC: UnpackFunction<Kv__StoreRequest> { kv__store_request__unpack }

    init(_ message: Kv__StoreRequest) {
        isDurable = message.durable != 0
        entries = (0..<message.n_entries).map { index in
            let entry = message.entries[index]!.pointee
            return Entry(shard: Int(entry.shard), view: entry.view, record: entry.record.map { Record($0.pointee) })
        }
        committed = (0..<message.n_committed).map { index in
            let entry = message.committed[index]!.pointee
            return Committed(
                shard: Int(entry.shard),
                key: Array(entry.key.view),
                version: Version(time: entry.version_time, writer: entry.version_writer)
            )
        }
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__StoreRequest> {
        let message = builder.make(kv__store_request__init)
        (message.pointee.n_entries, message.pointee.entries) = builder.list(entries) { entry in
            let part = builder.make(kv__store_request__entry__init)
            part.pointee.shard = Int32(truncatingIfNeeded: entry.shard)
            part.pointee.view = entry.view
            part.pointee.record = entry.record?.message(in: builder)
            return part
        }
        (message.pointee.n_committed, message.pointee.committed) = builder.list(committed) { entry in
            let part = builder.make(kv__store_request__committed__init)
            part.pointee.shard = Int32(truncatingIfNeeded: entry.shard)
            part.pointee.key = builder.bytes(entry.key)
            part.pointee.version_time = entry.version.time
            part.pointee.version_writer = entry.version.writer
            return part
        }
        message.pointee.durable = isDurable ? 1 : 0
        return message
    }
}

package struct StoreResponse: ConvertedMessage, Hashable {
    /// The places of the entries whose view is not in force at the replica.
    package var refused: [Int]

    package init(refused: [Int] = []) { self.refused = refused }

    static var unpackC: UnpackFunction<Kv__StoreResponse> { kv__store_response__unpack }
    init(_ message: Kv__StoreResponse) {
        self.init(refused: (0..<message.n_refused).map { Int(message.refused[$0]) })
    }
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__StoreResponse> {
        let message = builder.make(kv__store_response__init)
        (message.pointee.n_refused, message.pointee.refused) = builder.numbers(refused.map { UInt32($0) })
        return message
    }
}
