import KVWire

/// A batch of Redis commands: the Run request that an executor decoded last.
package struct RunWrite: WriteOperation {
    let executor: Unmanaged<RunExecutor>

    package init(executor: Unmanaged<RunExecutor>) { self.executor = executor }

    var request: RunRequest.Borrowed { executor.takeUnretainedValue().request }
    var key: UnsafeRawBufferPointer { executor.takeUnretainedValue().tag }
    /// A Run learns its keys as it executes, and moves the draft's items to memory of its own.
    var steps: Int { 1 }

    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(key) }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        try executor.takeUnretainedValue().run(in: &draft, response)
        draft.namesEvents = true
    }

    func finish(_ draft: borrowing Draft, in replica: inout ShardReplica) {
        executor.takeUnretainedValue().finish(draft, in: &replica)
    }

    func note(_ refusal: Refusal) { executor.takeUnretainedValue().note(refusal) }
}
