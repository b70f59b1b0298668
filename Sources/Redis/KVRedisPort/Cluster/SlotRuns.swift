internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// Work that needs a Run for each of several hash slots, of which many are under way together. Each slot is a *group*
/// of `SlotGroups`, and has at most one Run under way.
///
/// A Run is written only when the node takes it, into the same `LocalRun` as the previous one. So a slot costs no
/// allocation, and the replies of local reads are counted before the next Run is sent.
///
/// The connection is busy while the work is its `Client.slotRuns`. The work removes itself when it has answered.
protocol SlotRuns: AnyObject {
    /// Whether `prepare` would return a Run.
    var hasReady: Bool { get }

    /// Returns the next Run, which is valid until another function is called or more bytes arrive.
    func prepare() -> (run: LocalRun, group: Int)?
    /// Notes that the node has taken the Run that was prepared last.
    func markTaken()
    func complete(_ group: Int, with replies: RunReplies)
    func fail(_ group: Int, with error: RPCError)
}

extension SlotRuns {
    func peek(_ meter: CommandMeter) -> RequestFrame? {
        guard let (run, group) = prepare() else { return nil }
        let call = meter.call(timeoutMilliseconds: Calls.timeoutMilliseconds)
        return RequestFrame(run, requestID: SlotGroups.requestIDs.lowerBound + UInt32(group), call: call)
    }

    /// Consumes the node's RESPONSE frame for one of the Runs.
    func deliver(_ header: FrameHeader, _ payload: Bytes) {
        let group = Int(header.requestID - SlotGroups.requestIDs.lowerBound)
        RunReplies.read(header, payload, then: { complete(group, with: $0) }, else: { fail(group, with: $0) })
    }
}

extension SlotGroups {
    /// The request ids of the groups' Runs. They lie between that of the `Pipeline` and those of `Calls`.
    static var requestIDs: ClosedRange<UInt32> {
        Pipeline.requestID + 1...Pipeline.requestID + UInt32(RedisPartition.slotCount)
    }
}
