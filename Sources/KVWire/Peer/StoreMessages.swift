internal import CKeyValueProto
internal import CProtobufC

/// A primary sends the streams of its shards to another replica.
package struct StoreRequest: RequestMessage, UnpackedMessage, Hashable {
    package typealias Response = StoreResponse
    package static var method: Method { .store }

    /// For each shard: its view, its commit, and its next entries.
    package var runs: [UInt8]
    /// The sender's monotonic clock, which the entries' deadlines refer to.
    package var now: UInt64
    /// The answer waits until all entries of these shards are on the disk.
    package var flushes: Bool
    /// The views that the recipient may not know yet.
    package var views: [HeartbeatResponse.ViewEntry]

    package init(runs: [UInt8], now: UInt64, flushes: Bool = false, views: [HeartbeatResponse.ViewEntry] = []) {
        self.runs = runs
        self.now = now
        self.flushes = flushes
        self.views = views
    }

    static var unpackC: UnpackFunction<Kv__StoreRequest> { kv__store_request__unpack }

    init(_ message: Kv__StoreRequest) {
        self.init(
            runs: Array(message.runs.view),
            now: message.now_ms,
            flushes: message.flush != 0,
            views: .init(message.views, count: message.n_views)
        )
    }

    package var maxEncodedBytes: Int { runs.count + 24 + views.maxEncodedBytes }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__StoreRequest()
        kv__store_request__init(&message)
        message.now_ms = now
        message.flush = flushes ? 1 : 0
        let builder = views.isEmpty ? nil : MessageBuilder()
        defer { withExtendedLifetime(builder) {} }
        if let builder { (message.n_views, message.views) = builder.list(views) { $0.message(in: builder) } }
        return runs.withUnsafeBytes { runs in
            message.runs = ProtobufCBinaryData(viewing: runs)
            return kv__store_request__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
        }
    }
}

package struct StoreResponse: UnpackedMessage, Hashable {
    /// For each run: the recipient's view, and how far it has applied and flushed the stream.
    package var positions: [UInt8]

    package init(positions: [UInt8] = []) { self.positions = positions }

    static var unpackC: UnpackFunction<Kv__StoreResponse> { kv__store_response__unpack }
    init(_ message: Kv__StoreResponse) { self.init(positions: Array(message.positions.view)) }

    package var maxEncodedBytes: Int { positions.count + 8 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__StoreResponse()
        kv__store_response__init(&message)
        return positions.withUnsafeBytes { positions in
            message.positions = ProtobufCBinaryData(viewing: positions)
            return kv__store_response__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
        }
    }
}
