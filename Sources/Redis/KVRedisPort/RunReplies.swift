internal import CKeyValueProto
internal import CProtobufC
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// The node's answer to a `LocalRun`. It owns nothing.
struct RunReplies {
    /// One reply for each command that has run.
    let bytes: Bytes
    /// The number of commands at the end that did not run.
    let unexecutedCount: Int

    /// Passes the content of a RESPONSE frame to one of the two functions.
    @inline(__always)
    static func read(_ header: FrameHeader, _ payload: Bytes, then take: (Self) -> Void, else fail: (RPCError) -> Void)
    {
        if header.flags & LocalRun.repliesFlag != 0 {
            take(Self(bytes: payload, unexecutedCount: Int(header.auxiliary)))
        } else if header.code != 0 {
            fail(RPCError(header: header, payload: payload))
        } else {
            let isValid = Kv__WriteResponse.withUnpacked(payload) {
                take(Self(bytes: $0.value.view, unexecutedCount: max(0, Int($0.counter))))
            }
            if !isValid { fail(RPCError(.internal, "the node's response is malformed")) }
        }
    }
}
