// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import KVServerProtocol
package import KVWire

/// A decoded write request, with its meaning.
package enum Mutation: WriteOperation {
    case set(SetWrite)
    case delete(DeleteWrite)
    case increment(IncrementWrite)
    case touch(TouchWrite)
    case transact(TransactWrite)
    case lock(LockWrite)
    case run(RunWrite)

    /// The writes that `decode` knows, for messages.
    package static var decodedNames: String {
        "Set, Delete, Increment, Touch, Transact or Lock"
    }

    /// Returns nil if the method's path is not `write`, the payload is malformed, or the decoder is full.
    @inline(__always) package static func decode(_ method: Method, _ payload: UnsafeRawBufferPointer, _ decoder: RequestDecoder) -> Mutation? {
        switch method.rawValue {
        case 0x0001: SetRequest.Borrowed(payload, decoder).map { .set(SetWrite(request: $0)) }  // Set
        case 0x0002: DeleteRequest.Borrowed(payload, decoder).map { .delete(DeleteWrite(request: $0)) }  // Delete
        case 0x000B: IncrementRequest.Borrowed(payload, decoder).map { .increment(IncrementWrite(request: $0)) }  // Increment
        case 0x000C: TouchRequest.Borrowed(payload, decoder).map { .touch(TouchWrite(request: $0)) }  // Touch
        case 0x000D: TransactRequest.Borrowed(payload, decoder).map { .transact(TransactWrite(request: $0)) }  // Transact
        case 0x000E: LockRequest.Borrowed(payload, decoder).map { .lock(LockWrite(request: $0)) }  // Lock
        default: nil
        }
    }

    /// The request's first key, by which it is routed.
    @inline(__always) package var key: UnsafeRawBufferPointer {
        switch self {
        case .set(let write): write.request.key
        case .delete(let write): write.request.key
        case .increment(let write): write.request.key
        case .touch(let write): write.request.key
        case .transact(let write): write.key
        case .lock(let write): write.request.key
        case .run(let write): write.key
        }
    }

    @inline(__always) package var options: WriteOptions {
        switch self {
        case .set(let write): write.request.options
        case .delete(let write): write.request.options
        case .increment(let write): write.request.options
        case .touch(let write): write.request.options
        case .transact(let write): write.request.options
        case .lock(let write): write.request.options
        case .run(let write): write.request.options
        }
    }

    /// The most keys that one execution looks up.
    var steps: Int {
        switch self {
        case .set: 1
        case .delete: 1
        case .increment: 1
        case .touch: 1
        case .transact(let write): write.steps
        case .lock: 1
        case .run(let write): write.steps
        }
    }

    /// Whether every key in the request passes `test`. It is false for a write that does not list its keys.
    package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        switch self {
        case .set(let write): write.request.allKeys(satisfy: test)
        case .delete(let write): write.request.allKeys(satisfy: test)
        case .increment(let write): write.request.allKeys(satisfy: test)
        case .touch(let write): write.request.allKeys(satisfy: test)
        case .transact(let write): write.request.allKeys(satisfy: test)
        case .lock(let write): write.request.allKeys(satisfy: test)
        case .run: false
        }
    }

    @inline(__always) func add(to digest: inout RequestDigest) {
        switch self {
        case .set(let write): write.request.add(to: &digest, tag: 0x0001)
        case .delete(let write): write.request.add(to: &digest, tag: 0x0002)
        case .increment(let write): write.request.add(to: &digest, tag: 0x000B)
        case .touch(let write): write.request.add(to: &digest, tag: 0x000C)
        case .transact(let write): write.request.add(to: &digest, tag: 0x000D)
        case .lock(let write): write.request.add(to: &digest, tag: 0x000E)
        case .run(let write): write.request.add(to: &digest, tag: 0x0016)
        }
    }

    func check(_ rules: RequestRules) throws(Refusal) {
        switch self {
        case .set(let write): try write.check(rules)
        case .delete(let write): try write.check(rules)
        case .increment(let write): try write.check(rules)
        case .touch(let write): try write.check(rules)
        case .transact(let write): try write.check(rules); try rules.checkOneShard(self)
        case .lock(let write): try write.check(rules)
        case .run(let write): try write.check(rules)
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        switch self {
        case .set(let write): try write.run(in: &draft, response)
        case .delete(let write): try write.run(in: &draft, response)
        case .increment(let write): try write.run(in: &draft, response)
        case .touch(let write): try write.run(in: &draft, response)
        case .transact(let write): try write.run(in: &draft, response)
        case .lock(let write): try write.run(in: &draft, response)
        case .run(let write): try write.run(in: &draft, response)
        }
    }

    @inline(__always) func finish(_ draft: borrowing Draft, in replica: inout ShardReplica) {
        switch self {
        case .set(let write): write.finish(draft, in: &replica)
        case .delete(let write): write.finish(draft, in: &replica)
        case .increment(let write): write.finish(draft, in: &replica)
        case .touch(let write): write.finish(draft, in: &replica)
        case .transact(let write): write.finish(draft, in: &replica)
        case .lock(let write): write.finish(draft, in: &replica)
        case .run(let write): write.finish(draft, in: &replica)
        }
    }

    func note(_ refusal: Refusal) {
        switch self {
        case .set(let write): write.note(refusal)
        case .delete(let write): write.note(refusal)
        case .increment(let write): write.note(refusal)
        case .touch(let write): write.note(refusal)
        case .transact(let write): write.note(refusal)
        case .lock(let write): write.note(refusal)
        case .run(let write): write.note(refusal)
        }
    }
}
