import KVCore
import KVWire

/// Set: stores a value and its TTL under a key, unless the request has a condition that does not hold.
package struct SetWrite: WriteOperation {
    let request: SetRequest.Borrowed

    @inline(__always)
    func check(_ rules: RequestRules) throws(Refusal) {
        let valueBytes = request.value.count
        try rules.check(request.key, value: valueBytes, ttlMilliseconds: request.ttlMilliseconds, request.condition)
    }

    @inline(__always)
    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        let conditionHolds = try draft.begin(item, if: request.condition, withValue: request.withOldValue, response)
        // A Set reports whether the key existed only if the caller asked for the old value.
        if !request.withOldValue { response.wasFound = false }
        guard conditionHolds else { return }
        draft.set(item, to: request.value, ttlMilliseconds: request.ttlMilliseconds, keepsDeadline: request.keepTTL)
        if request.withVersion { response.version = draft.version }
    }
}
