public import CKeyValueProto
public import KVCore

/// A write. The primary of its key's shard executes it.
package protocol MutationRequest: RequestMessage where Response == MutationResponse {
    /// The key by which the request is routed.
    var key: [UInt8] { get }
    /// The number of the view (the shard's replica list) by which the sender chose the primary. With 0, any replica
    /// forwards the request to the primary.
    var view: UInt64 { get set }
    /// The write's id. Every retry carries the same id, so that the write takes effect once.
    var call: CallID { get set }
    /// The textual id that applications send instead of `call`.
    var requestID: String { get }
    /// Whether the primary usually answers without an entry, so that no other replica could send a receipt.
    var isUsuallyRead: Bool { get }
}

extension MutationRequest {
    /// The id that the caller set in `requestID` or `call`, or `.none` if the request has no valid id.
    package var callerID: CallID { requestID.isEmpty ? call : CallID(requestID: requestID) ?? .none }

    package var isUsuallyRead: Bool { false }
}

extension TouchRequest {
    package var isUsuallyRead: Bool { slackMilliseconds > 0 }
}

extension RunRequest {
    /// The routing key: the hash tag that starts the keys of all records in the request's Redis partition.
    package var key: [UInt8] { RedisPartition(database: database, number: partition)?.tag ?? [] }
}

extension TransactRequest {
    /// The transaction's first key, which routes it. It is empty if the transaction has no keys.
    package var key: [UInt8] { checks.first?.key ?? (then.first ?? otherwise.first)?.key ?? [] }

    /// The keys of the checks, then those of the operations.
    package var keys: [[UInt8]] { checks.map(\.key) + then.map(\.key) + otherwise.map(\.key) }
}

extension TransactRequest.Operation {
    /// The operation's key. It is empty if this release does not know the kind of operation.
    package var key: [UInt8] {
        switch request {
        case .get(let get): get.key
        case .set(let set): set.key
        case .delete(let delete): delete.key
        case .increment(let increment): increment.key
        case .touch(let touch): touch.key
        case nil: []
        }
    }
}

extension LockRequest {
    /// Calls `body` with the request as a protobuf-c struct, which is valid only during the call.
    package func withUnpacked<Result>(_ body: (UnsafePointer<Kv__LockRequest>) -> Result) -> Result {
        Arena.withRoomForPacking { arena in body(stored(in: &arena)) }
    }
}

extension ReplicateRequest {
    /// The copy of `write` that a replicating client sends to the members other than the primary.
    package init<Write: MutationRequest>(_ write: Write, shard: Int) {
        self.init(shard: shard, writeMethod: .init(Write.method.rawValue), write: write.encoded())
    }
}

extension CallID {
    /// The id of an unpacked request; `none` if it has no id.
    @inlinable
    public init(_ message: UnsafeMutablePointer<Kv__CallId>?) {
        guard let message else {
            self = .none
            return
        }
        self.init(
            client: message.pointee.client,
            number: message.pointee.number,
            firstOpen: message.pointee.first_open,
            began: message.pointee.began_ms,
            lane: message.pointee.lane
        )
    }

    var maxEncodedBytes: Int { 49 }

    /// Stores the id in the arena as a request's field. Returns nil if there is no id.
    @inline(__always)
    func stored(in arena: inout Arena) -> UnsafeMutablePointer<Kv__CallId>? {
        if isNone { return nil }
        var message = Kv__CallId()
        kv__call_id__init(&message)
        message.client = client
        message.number = number
        message.first_open = firstOpen
        message.began_ms = began
        message.lane = lane
        return arena.store(message)
    }
}

extension Kv__WriteResponse {
    /// Calls `body` with the unpacked response, which is on the stack if it is small.
    /// - Returns: false if the payload is malformed.
    package static func withUnpacked(_ payload: UnsafeRawBufferPointer, _ body: (Self) -> Void) -> Bool {
        Arena.withAllocator(payloadBytes: payload.count, extraBytes: MutationResponse.maxDecodingBytes) { allocator in
            kv__write_response__unpack(allocator, payload.count, payload.start).map { body($0.pointee) } != nil
        }
    }
}
