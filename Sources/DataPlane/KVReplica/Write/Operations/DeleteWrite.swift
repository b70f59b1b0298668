import KVWire

/// Removes a key's value.
package struct DeleteWrite: WriteOperation {
    let request: DeleteRequest.Borrowed

    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(request.key, request.condition) }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        guard try draft.begin(item, if: request.condition, withValue: request.withOldValue, response) else { return }
        draft.delete(item)
    }
}
