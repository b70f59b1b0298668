import KVMetadata
import KVReplica
import KVStorage
import KVWire

/// A request of a batch, decoded and checked. The messages are protobuf-c's, in the decoder's arena.
enum DecodedRequest {
    case get(GetRequest.Borrowed, KeyLocation)
    case write(Mutation, KeyLocation)
    /// A replicating client's copy of a write that the primary executes.
    case replicate(Mutation, shard: Int)
    /// A batch of Redis commands, which is decoded only when it is executed.
    case run
    case appendEntries(AppendEntriesRequest.Borrowed)
    /// A method off the hot path, whose request is decoded when it is executed.
    case cold
    case refused(Refusal)
    /// This node has no replica of the key's shard.
    case elsewhere(key: UnsafeRawBufferPointer, shard: Int)
    /// The caller lacks the permission for the request.
    case denied
    /// The caller may write, but not a database's layout.
    case layoutDenied

    /// The key by which the request is routed. It is empty if the request has none.
    var key: UnsafeRawBufferPointer {
        switch self {
        case .get(let get, _): get.key
        case .write(let mutation, _): mutation.key
        case .elsewhere(let key, _): key
        case .replicate, .run, .appendEntries, .cold, .refused, .denied, .layoutDenied:
            UnsafeRawBufferPointer(start: nil, count: 0)
        }
    }

    /// What becomes of a write whose caller may have given up.
    var expired: DecodedRequest {
        if case .elsewhere(_, let shard) = self { return .refused(.expired(shard: shard)) }
        return location.map { .refused(.expired(shard: $0.shard)) } ?? self
    }

    @inline(__always)
    var location: KeyLocation? {
        switch self {
        case .get(_, let location), .write(_, let location): location
        case .replicate, .run, .appendEntries, .cold, .refused, .elsewhere, .denied, .layoutDenied: nil
        }
    }
}
