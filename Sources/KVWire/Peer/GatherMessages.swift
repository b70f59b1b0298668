internal import CKeyValueProto
internal import CProtobufC
package import KVCore

/// A new primary asks another replica for the entries that it lacks.
package struct GatherRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = GatherResponse
    package static let method = Method.gather

    package var shard: Int
    /// The recipient must have exactly this view.
    package var view: UInt64
    /// The newest version that the sender has.
    package var after: Version
    /// The view, which the recipient may not know yet.
    package var views: [HeartbeatResponse.ViewEntry]

    package init(shard: Int, view: UInt64, after: Version = .none, views: [HeartbeatResponse.ViewEntry] = []) {
        self.shard = shard
        self.view = view
        self.after = after
        self.views = views
    }

    static var unpackC: UnpackFunction<Kv__GatherRequest> { kv__gather_request__unpack }

    init(_ message: Kv__GatherRequest) {
        self.init(
            shard: Int(message.shard),
            view: message.view,
            after: Version(rawValue: message.after),
            views: .init(message.views, count: message.n_views)
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GatherRequest> {
        let message = builder.make(kv__gather_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        message.pointee.view = view
        message.pointee.after = after.rawValue
        (message.pointee.n_views, message.pointee.views) = builder.list(views) { $0.message(in: builder) }
        return message
    }
}

package struct GatherResponse: ConvertedMessage, Hashable {
    /// Empty = the recipient has no newer entry.
    package var entries: [UInt8]
    /// The sender's monotonic clock, which the entries' deadlines refer to.
    package var now: UInt64

    package init(entries: [UInt8] = [], now: UInt64 = 0) {
        self.entries = entries
        self.now = now
    }

    static var unpackC: UnpackFunction<Kv__GatherResponse> { kv__gather_response__unpack }
    init(_ message: Kv__GatherResponse) { self.init(entries: Array(message.entries.view), now: message.now_ms) }

    package var maxEncodedBytes: Int { entries.count + 24 }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GatherResponse> {
        let message = builder.make(kv__gather_response__init)
        message.pointee.entries = builder.bytes(entries)
        message.pointee.now_ms = now
        return message
    }
}
