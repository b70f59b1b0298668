package import KVWire

/// Delete: removes a key's value, unless the request has a condition that does not hold.
package struct DeleteWrite: WriteOperation {
    package let request: DeleteRequest.Borrowed

    /// The value that the condition requires, if it is such a condition. For a lock, this is the owner.
    @inline(__always)
    package var expectedValue: UnsafeRawBufferPointer? {
        if case .value(let value)? = request.condition?.test { value } else { nil }
    }

    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(request.key, request.condition) }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        let conditionHolds = try draft.begin(item, if: request.condition, withValue: request.withOldValue, response)
        guard conditionHolds else { return }
        draft.delete(item)
    }
}
