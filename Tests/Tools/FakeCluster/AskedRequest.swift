import KVCore
import KVShardMap
import KVWire

/// A request that a fake node understands.
struct AskedRequest: Equatable {
    let event: NodeEvent
    /// Empty = the request is about a whole shard.
    let key: [UInt8]
    /// The shard that the request names, or nil if its key determines the shard.
    private var shard: Int?
    /// Of a write: the number of the view by which it was sent.
    var view = View.Number.none
    var call = CallID.none
    var value: [UInt8]?
    var ttlMilliseconds: Int64 = 0
    var condition: WriteCondition?
    var withVersion = false
    /// Of a Get.
    var withMetadata = false
    /// Whether the write came inside a Replicate.
    var isCopy = false

    /// The kind of request by which a scenario refers to this one.
    var kind: NodeEvent { isCopy ? .replicate : event }

    /// Decodes a request. Returns nil for an unsupported method or a malformed payload.
    init?(_ header: FrameHeader, _ payload: [UInt8]) {
        guard let event = NodeEvent(method: header.code) else { return nil }
        guard event == .replicate else {
            self.init(event: event, payload)
            return
        }
        guard let request = try? ReplicateRequest(decoding: payload),
            let write = NodeEvent(method: UInt16(clamping: request.writeMethod)), write.isWrite
        else { return nil }
        self.init(event: write, request.write)
        (shard, isCopy) = (request.shard, true)
    }

    private init?(event: NodeEvent, _ payload: [UInt8]) {
        self.event = event
        switch event {
        case .connect, .replicate: return nil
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

    /// The request without the fields that may differ between the attempts and copies of one call.
    var contents: AskedRequest {
        var request = self
        (request.view, request.shard, request.isCopy) = (View.Number.none, nil, false)
        return request
    }

    func shard(by map: ShardMap) -> Int { shard ?? map.shard(ofKey: key) }
}

extension NodeEvent {
    init?(method: UInt16) {
        switch Method(rawValue: method) {
        case .get: self = .get
        case .set: self = .set
        case .delete: self = .delete
        case .replicate: self = .replicate
        case .getView: self = .view
        default: return nil
        }
    }
}
