import KVCore
import KVSharding
import KVWire

/// A request that a fake node understands.
struct AskedRequest: Equatable {
    let event: NodeEvent
    /// Empty = the request is about a whole shard.
    let key: [UInt8]
    /// The shard that the request names, or nil if its key determines the shard.
    private let shard: Int?
    /// Of a write: the number of the view by which it was sent.
    var view = View.Number.none
    var call = CallID.none
    var value: [UInt8]?
    var ttlMilliseconds: Int64 = 0
    var condition: WriteCondition?
    var withVersion = false
    /// Of a Get.
    var withMetadata = false

    /// Decodes a request. Returns nil for an unsupported method or a malformed payload.
    init?(_ header: FrameHeader, _ payload: [UInt8]) {
        guard let event = NodeEvent(method: header.code) else { return nil }
        self.event = event
        switch event {
        case .connect: return nil
        case .view:
            guard let request = try? GetViewRequest(decoding: payload) else { return nil }
            (key, shard) = ([], request.shard)
            return
        case .get:
            guard let request = try? GetRequest(decoding: payload) else { return nil }
            (key, shard) = (request.key, nil)
            withMetadata = request.withMetadata || request.metadataOnly
        case .set:
            guard let request = try? SetRequest(decoding: payload) else { return nil }
            (key, shard) = (request.key, nil)
            (view, call, value, condition) = (request.view, request.call, request.value, request.condition)
            (ttlMilliseconds, withVersion) = (request.ttlMilliseconds, request.withVersion)
        case .delete:
            guard let request = try? DeleteRequest(decoding: payload) else { return nil }
            (key, shard) = (request.key, nil)
            (view, call, condition) = (request.view, request.call, request.condition)
        }
        if key.isEmpty || ttlMilliseconds < 0 { return nil }
    }

    func shard(by map: ShardMap) -> Int { shard ?? map.shard(ofKey: key) }
}

extension NodeEvent {
    init?(method: UInt16) {
        switch Method(rawValue: method) {
        case .get: self = .get
        case .set: self = .set
        case .delete: self = .delete
        case .getView: self = .view
        default: return nil
        }
    }
}
