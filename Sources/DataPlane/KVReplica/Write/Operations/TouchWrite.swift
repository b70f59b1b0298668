import KVCore
import KVWire

/// Gives a key's value a new time to live.
package struct TouchWrite: WriteOperation {
    let request: TouchRequest.Borrowed

    /// Whether the Touch has a slack, and so usually makes no entry.
    package var hasSlack: Bool { request.slackMilliseconds > 0 }

    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(request.key, ttlMilliseconds: request.ttlMilliseconds, request.condition)
        if (request.ttlMilliseconds > 0) == request.persist {
            throw .invalid("a Touch needs either ttl_ms above 0, or persist for a key that never expires")
        }
        if request.slackMilliseconds < 0 || hasSlack && request.persist {
            throw .invalid("slack_ms must not be negative, and needs ttl_ms instead of persist")
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        guard try draft.begin(item, if: request.condition, withValue: request.withValue, response), item.hasValue
        else { return }
        if hasSlack {
            let (sum, overflows) = request.ttlMilliseconds.addingReportingOverflow(request.slackMilliseconds)
            draft.extend(item, toAtLeast: overflows ? .max : sum)
        } else {
            draft.renew(item, ttlMilliseconds: request.ttlMilliseconds)
        }
        response.version = draft.version
    }

    /// Answers a Touch with slack like a read, if it has nothing to write.
    /// - Parameter view: the view of which this replica is the primary, or nil to trust the deadlines of any view.
    /// - Returns: the version of the record that the answer shows, or nil if the Touch must be executed as a write.
    func read(in draft: inout Draft, at hashes: KeyHashes, view: UInt64?, _ response: Draft.Response) -> Version? {
        let (item, recordVersion) = draft.add(request.key, at: hashes)
        guard !item.isWritten,
            let holds = try? draft.begin(item, if: request.condition, withValue: request.withValue, response)
        else { return nil }
        response.version = item.version
        guard holds, item.hasValue, item.deadline != 0 else { return recordVersion }
        // No replica's deadline is earlier than that of the primary which set it (S1). A deadline that has come from an
        // earlier primary may be later here than elsewhere, so a failover could cut it short.
        let isOwn = view == nil || recordVersion.view == view
        return isOwn && draft.ttlMillisecondsRemaining(of: item) >= request.ttlMilliseconds ? recordVersion : nil
    }
}
