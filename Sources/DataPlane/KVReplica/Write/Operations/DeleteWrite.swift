import KVWire

/// Delete: removes a key's value, unless the request has a condition that does not hold.
package struct DeleteWrite: WriteOperation {
    let request: DeleteRequest.Borrowed

    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(request.key, request.condition) }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        let conditionHolds = try draft.begin(item, if: request.condition, withValue: request.withOldValue, response)
        guard conditionHolds else { return }
        draft.delete(item)
    }
}
