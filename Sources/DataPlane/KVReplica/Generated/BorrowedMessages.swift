// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import CClusterProto
package import CKeyValueProto
package import KVCore
package import KVMetadata
package import KVServerProtocol
package import KVWire

import CProtobufC

extension GetRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__GetRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__GetRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__get_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var withMetadata: Bool { pointer.pointee.with_metadata != 0 }
        @inline(__always) package var metadataOnly: Bool { pointer.pointee.metadata_only != 0 }
        @inline(__always) package var staleAllowed: Bool { pointer.pointee.stale_allowed != 0 }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var anyLayout: Bool { pointer.pointee.any_layout != 0 }

        package func copied() -> GetRequest { GetRequest(pointer.pointee) }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.with_metadata) &<< 18
            word |= Int(pointer.pointee.metadata_only) &<< 19
            word |= Int(pointer.pointee.stale_allowed) &<< 20
            digest.add(tag: word)
            digest.add(self.key, field: 1)
        }
    }
}

extension WriteCondition {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__Condition>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__Condition>) { self.pointer = pointer }

        package enum Test {
            case absent(Bool)
            case present(Bool)
            case version(Version)
            case value(UnsafeRawBufferPointer)
        }
        @inline(__always) package var test: Test? {
            switch pointer.pointee.test_case.rawValue {
            case 1: .absent(pointer.pointee.absent != 0)
            case 2: .present(pointer.pointee.present != 0)
            case 3: .version(Version(rawValue: pointer.pointee.version))
            case 4: .value(pointer.pointee.value.view)
            default: nil
            }
        }

        package func copied() -> WriteCondition { WriteCondition(pointer.pointee) }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            switch self.test {
            case .absent(let value): digest.add(tag: 1); digest.add(value ? 1 : 0, field: 1)
            case .present(let value): digest.add(tag: 2); digest.add(value ? 1 : 0, field: 2)
            case .version(let value): digest.add(tag: 3); digest.add(value.rawValue, field: 3)
            case .value(let value): digest.add(tag: 4); digest.add(value, field: 4)
            default: break
            }
        }
    }
}

extension SetRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__SetRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__SetRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__set_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var value: UnsafeRawBufferPointer { pointer.pointee.value.view }
        @inline(__always) package var ttlMilliseconds: Int64 { pointer.pointee.ttl_ms }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var condition: WriteCondition.Borrowed? { pointer.pointee.condition == nil ? nil : WriteCondition.Borrowed(pointer.pointee.condition.unsafelyUnwrapped) }
        @inline(__always) package var withVersion: Bool { pointer.pointee.with_version != 0 }
        @inline(__always) package var withOldValue: Bool { pointer.pointee.with_old_value != 0 }
        @inline(__always) package var keepTTL: Bool { pointer.pointee.keep_ttl != 0 }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }

        package func copied() -> SetRequest { SetRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.with_version) &<< 25
            word |= Int(pointer.pointee.with_old_value) &<< 26
            word |= Int(pointer.pointee.keep_ttl) &<< 27
            digest.add(tag: word)
            digest.add(self.key, field: 1)
            digest.add(self.value, field: 2)
            digest.add(self.ttlMilliseconds, field: 3)
            if let value = self.condition { value.add(to: &digest, tag: 7) }
        }
    }
}

extension ReplicateRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__ReplicateRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__ReplicateRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__replicate_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            self.init(message)
        }

        @inline(__always) package var shard: Int { Int(clamping: pointer.pointee.shard) }
        @inline(__always) package var writeMethod: Int { Int(clamping: pointer.pointee.write_method) }
        @inline(__always) package var write: UnsafeRawBufferPointer { pointer.pointee.write.view }

        package func copied() -> ReplicateRequest { ReplicateRequest(pointer.pointee) }
    }
}

extension DeleteRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__DeleteRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__DeleteRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__delete_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var condition: WriteCondition.Borrowed? { pointer.pointee.condition == nil ? nil : WriteCondition.Borrowed(pointer.pointee.condition.unsafelyUnwrapped) }
        @inline(__always) package var withOldValue: Bool { pointer.pointee.with_old_value != 0 }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }

        package func copied() -> DeleteRequest { DeleteRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.with_old_value) &<< 22
            digest.add(tag: word)
            digest.add(self.key, field: 1)
            if let value = self.condition { value.add(to: &digest, tag: 5) }
        }
    }
}

extension IncrementRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__IncrementRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__IncrementRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__increment_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var amount: Int64 { pointer.pointee.amount }
        @inline(__always) package var ttlMilliseconds: Int64 { pointer.pointee.ttl_ms }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var limit: Int64? {
            switch pointer.pointee.bound_case.rawValue {
            case 7: .some(pointer.pointee.limit)
            default: nil
            }
        }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }
        @inline(__always) package var zeroAllowed: Bool { pointer.pointee.zero_allowed != 0 }

        package func copied() -> IncrementRequest { IncrementRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.zero_allowed) &<< 25
            digest.add(tag: word)
            digest.add(self.key, field: 1)
            digest.add(self.amount, field: 2)
            digest.add(self.ttlMilliseconds, field: 3)
            switch self.limit {
            case .some(let value): digest.add(tag: 7); digest.add(value, field: 7)
            default: break
            }
        }
    }
}

extension TouchRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__TouchRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__TouchRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__touch_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var withValue: Bool { pointer.pointee.with_value != 0 }
        @inline(__always) package var ttlMilliseconds: Int64 { pointer.pointee.ttl_ms }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var condition: WriteCondition.Borrowed? { pointer.pointee.condition == nil ? nil : WriteCondition.Borrowed(pointer.pointee.condition.unsafelyUnwrapped) }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }
        @inline(__always) package var persist: Bool { pointer.pointee.persist != 0 }
        @inline(__always) package var slackMilliseconds: Int64 { pointer.pointee.slack_ms }

        package func copied() -> TouchRequest { TouchRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.with_value) &<< 18
            word |= Int(pointer.pointee.persist) &<< 25
            digest.add(tag: word)
            digest.add(self.key, field: 1)
            digest.add(self.ttlMilliseconds, field: 3)
            if let value = self.condition { value.add(to: &digest, tag: 7) }
            digest.add(self.slackMilliseconds, field: 10)
        }
    }
}

extension TransactRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__TransactRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__TransactRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__transact_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var checks: some RandomAccessCollection<TransactRequest.Check.Borrowed> { UnsafeBufferPointer(start: pointer.pointee.checks, count: pointer.pointee.n_checks).lazy.map { TransactRequest.Check.Borrowed($0.unsafelyUnwrapped) } }
        @inline(__always) package var then: some RandomAccessCollection<TransactRequest.Operation.Borrowed> { UnsafeBufferPointer(start: pointer.pointee.then, count: pointer.pointee.n_then).lazy.map { TransactRequest.Operation.Borrowed($0.unsafelyUnwrapped) } }
        @inline(__always) package var otherwise: some RandomAccessCollection<TransactRequest.Operation.Borrowed> { UnsafeBufferPointer(start: pointer.pointee.otherwise, count: pointer.pointee.n_otherwise).lazy.map { TransactRequest.Operation.Borrowed($0.unsafelyUnwrapped) } }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }
        @inline(__always) package var anyLayout: Bool { pointer.pointee.any_layout != 0 }

        package func copied() -> TransactRequest { TransactRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            for value in self.checks { if !value.allKeys(satisfy: test) { return false } }
            for value in self.then { if !value.allKeys(satisfy: test) { return false } }
            for value in self.otherwise { if !value.allKeys(satisfy: test) { return false } }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(never) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            for value in self.checks { value.add(to: &digest, tag: 1) }
            for value in self.then { value.add(to: &digest, tag: 2) }
            for value in self.otherwise { value.add(to: &digest, tag: 3) }
        }
    }
}

extension TransactRequest.Check {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__TransactRequest__Check>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__TransactRequest__Check>) { self.pointer = pointer }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var condition: WriteCondition.Borrowed? { pointer.pointee.condition == nil ? nil : WriteCondition.Borrowed(pointer.pointee.condition.unsafelyUnwrapped) }

        package func copied() -> TransactRequest.Check { TransactRequest.Check(pointer.pointee) }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            digest.add(self.key, field: 1)
            if let value = self.condition { value.add(to: &digest, tag: 2) }
        }
    }
}

extension TransactRequest.Operation {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__TransactRequest__Operation>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__TransactRequest__Operation>) { self.pointer = pointer }

        package enum Request {
            case get(GetRequest.Borrowed)
            case set(SetRequest.Borrowed)
            case delete(DeleteRequest.Borrowed)
            case increment(IncrementRequest.Borrowed)
            case touch(TouchRequest.Borrowed)
        }
        @inline(__always) package var request: Request? {
            switch pointer.pointee.request_case.rawValue {
            case 1: .get(GetRequest.Borrowed(pointer.pointee.get.unsafelyUnwrapped))
            case 2: .set(SetRequest.Borrowed(pointer.pointee.set.unsafelyUnwrapped))
            case 3: .delete(DeleteRequest.Borrowed(pointer.pointee.delete_.unsafelyUnwrapped))
            case 4: .increment(IncrementRequest.Borrowed(pointer.pointee.increment.unsafelyUnwrapped))
            case 5: .touch(TouchRequest.Borrowed(pointer.pointee.touch.unsafelyUnwrapped))
            default: nil
            }
        }

        package func copied() -> TransactRequest.Operation { TransactRequest.Operation(pointer.pointee) }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            switch self.request {
            case .get(let value): if !value.allKeys(satisfy: test) { return false }
            case .set(let value): if !value.allKeys(satisfy: test) { return false }
            case .delete(let value): if !value.allKeys(satisfy: test) { return false }
            case .increment(let value): if !value.allKeys(satisfy: test) { return false }
            case .touch(let value): if !value.allKeys(satisfy: test) { return false }
            default: break
            }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            switch self.request {
            case .get(let value): value.add(to: &digest, tag: 1)
            case .set(let value): value.add(to: &digest, tag: 2)
            case .delete(let value): value.add(to: &digest, tag: 3)
            case .increment(let value): value.add(to: &digest, tag: 4)
            case .touch(let value): value.add(to: &digest, tag: 5)
            default: break
            }
        }
    }
}

extension LockRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__LockRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__LockRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__lock_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var owner: UnsafeRawBufferPointer { pointer.pointee.owner.view }
        @inline(__always) package var ttlMilliseconds: Int64 { pointer.pointee.ttl_ms }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var waitMilliseconds: Int { Int(clamping: pointer.pointee.wait_ms) }
        @inline(__always) package var ticket: UInt64 { pointer.pointee.ticket }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }
        @inline(__always) package var ageMilliseconds: Int { Int(clamping: pointer.pointee.age_ms) }

        package func copied() -> LockRequest { LockRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            digest.add(self.key, field: 1)
            digest.add(self.owner, field: 2)
            digest.add(self.ttlMilliseconds, field: 3)
        }
    }
}

extension RunRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__RunRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__RunRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__run_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var database: Int { Int(clamping: pointer.pointee.database) }
        @inline(__always) package var commands: UnsafeRawBufferPointer { pointer.pointee.commands.view }
        @inline(__always) package var partition: Int { Int(clamping: pointer.pointee.partition) }
        @inline(__always) package var view: UInt64 { pointer.pointee.view }
        @inline(__always) package var call: CallID { CallID(pointer.pointee.call) }
        @inline(__always) package var requestID: String { String(cString: pointer.pointee.request_id!) }
        @inline(__always) package var resp3: Bool { pointer.pointee.resp3 != 0 }
        @inline(__always) package var atomic: Bool { pointer.pointee.atomic != 0 }
        @inline(__always) package var readOnly: Bool { pointer.pointee.read_only != 0 }
        @inline(__always) package var withVersion: Bool { pointer.pointee.with_version != 0 }
        @inline(__always) package var watched: some RandomAccessCollection<RunRequest.WatchedKey.Borrowed> { UnsafeBufferPointer(start: pointer.pointee.watched, count: pointer.pointee.n_watched).lazy.map { RunRequest.WatchedKey.Borrowed($0.unsafelyUnwrapped) } }
        @inline(__always) package var transactionSizes: some RandomAccessCollection<Int> { UnsafeBufferPointer(start: pointer.pointee.transaction_sizes, count: pointer.pointee.n_transaction_sizes).lazy.map { Int(clamping: $0) } }
        @inline(__always) package var clientHost: String { String(cString: pointer.pointee.client_host!) }
        @inline(__always) package var watchVersion: Version { Version(rawValue: pointer.pointee.watch_version) }
        @inline(__always) package var attempt: RunRequest.Attempt { RunRequest.Attempt(pointer.pointee.attempt) }

        package func copied() -> RunRequest { RunRequest(pointer.pointee) }

        @inline(__always) var options: WriteOptions {
            WriteOptions(view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id)
        }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            for value in self.watched { if !value.allKeys(satisfy: test) { return false } }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(never) func add(to digest: inout RequestDigest, tag: Int) {
            var word = tag
            word |= Int(pointer.pointee.resp3) &<< 24
            word |= Int(pointer.pointee.atomic) &<< 25
            word |= Int(pointer.pointee.read_only) &<< 26
            word |= Int(pointer.pointee.with_version) &<< 27
            digest.add(tag: word)
            digest.add(self.database, field: 1)
            digest.add(self.commands, field: 2)
            digest.add(self.partition, field: 3)
            for value in self.watched { value.add(to: &digest, tag: 12) }
        }
    }
}

extension RunRequest.WatchedKey {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__RunRequest__WatchedKey>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__RunRequest__WatchedKey>) { self.pointer = pointer }

        @inline(__always) package var key: UnsafeRawBufferPointer { pointer.pointee.key.view }
        @inline(__always) package var version: Version { Version(rawValue: pointer.pointee.version) }

        package func copied() -> RunRequest.WatchedKey { RunRequest.WatchedKey(pointer.pointee) }

        @inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
            if !test(self.key) { return false }
            return true
        }

        /// Adds all fields but those marked `per_attempt`.
        @inline(__always) func add(to digest: inout RequestDigest, tag: Int) {
            digest.add(tag: tag)
            digest.add(self.key, field: 1)
            digest.add(self.version.rawValue, field: 2)
        }
    }
}

extension HeartbeatResponse.ViewEntry {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__RegistryEntry>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__RegistryEntry>) { self.pointer = pointer }

        @inline(__always) package var key: String { String(cString: pointer.pointee.key!) }
        @inline(__always) package var value: UnsafeRawBufferPointer { pointer.pointee.value.view }
        @inline(__always) package var revision: UInt64 { pointer.pointee.revision }

        package func copied() -> HeartbeatResponse.ViewEntry { HeartbeatResponse.ViewEntry(pointer.pointee) }
    }
}

extension AppendEntriesRequest {
    /// Reads the message in place. It is valid only as long as the memory into which it was unpacked.
    package struct Borrowed {
        private let pointer: UnsafePointer<Kv__StoreRequest>

        @inline(__always) package init(_ pointer: UnsafePointer<Kv__StoreRequest>) { self.pointer = pointer }

        /// Returns nil if the payload is malformed, or the decoder is full.
        @inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder) {
            guard let message = kv__store_request__unpack(decoder.allocator, payload.count, payload.start) else { return nil }
            guard decoder.accepts(message.pointee.base, from: payload) else { return nil }
            self.init(message)
        }

        @inline(__always) package var batches: UnsafeRawBufferPointer { pointer.pointee.runs.view }
        @inline(__always) package var now: UInt64 { pointer.pointee.now_ms }
        @inline(__always) package var views: some RandomAccessCollection<HeartbeatResponse.ViewEntry.Borrowed> { UnsafeBufferPointer(start: pointer.pointee.views, count: pointer.pointee.n_views).lazy.map { HeartbeatResponse.ViewEntry.Borrowed($0.unsafelyUnwrapped) } }

        package func copied() -> AppendEntriesRequest { AppendEntriesRequest(pointer.pointee) }
    }
}

extension MutationResponse {
    /// Fills in protobuf-c's struct in place. A bytes field points at the bytes that it is given.
    struct Builder {
        let pointer: UnsafeMutablePointer<Kv__WriteResponse>

        var isConditionFailed: Bool {
            @inline(__always) get { pointer.pointee.condition_failed != 0 }
            @inline(__always) nonmutating set { pointer.pointee.condition_failed = newValue ? 1 : 0 }
        }

        var version: Version {
            @inline(__always) get { Version(rawValue: pointer.pointee.version) }
            @inline(__always) nonmutating set { pointer.pointee.version = newValue.rawValue }
        }

        var wasFound: Bool {
            @inline(__always) get { pointer.pointee.was_found != 0 }
            @inline(__always) nonmutating set { pointer.pointee.was_found = newValue ? 1 : 0 }
        }

        var value: UnsafeRawBufferPointer {
            @inline(__always) get { pointer.pointee.value.view }
            @inline(__always) nonmutating set { pointer.pointee.value = .init(viewing: newValue) }
        }

        var counter: Int64 {
            @inline(__always) get { pointer.pointee.counter }
            @inline(__always) nonmutating set { pointer.pointee.counter = newValue }
        }

        var ttlMillisecondsRemaining: Int64 {
            @inline(__always) get { pointer.pointee.ttl_ms_remaining }
            @inline(__always) nonmutating set { pointer.pointee.ttl_ms_remaining = newValue }
        }

        var ticket: UInt64 {
            @inline(__always) get { pointer.pointee.ticket }
            @inline(__always) nonmutating set { pointer.pointee.ticket = newValue }
        }

        /// An upper bound on an encoded response, excluding its value and nested results.
        static var fixedBytes: Int {
            72
        }

        /// Whether no field is set, so that the encoding is empty. That is the case for a plain Set.
        @inline(__always) var isEmpty: Bool {
            var bits = 0
            bits |= Int(truncatingIfNeeded: pointer.pointee.condition_failed)
            bits |= Int(truncatingIfNeeded: pointer.pointee.version)
            bits |= Int(truncatingIfNeeded: pointer.pointee.was_found)
            bits |= Int(truncatingIfNeeded: pointer.pointee.value.len)
            bits |= Int(truncatingIfNeeded: pointer.pointee.counter)
            bits |= Int(truncatingIfNeeded: pointer.pointee.ttl_ms_remaining)
            bits |= Int(truncatingIfNeeded: pointer.pointee.n_results)
            bits |= Int(truncatingIfNeeded: pointer.pointee.ticket)
            return bits == 0
        }

        /// Whether all fields that are set also exist in the smaller SetResponse.
        @inline(__always) private var fitsSetResponse: Bool {
            var bits = 0
            bits |= Int(truncatingIfNeeded: pointer.pointee.counter)
            bits |= Int(truncatingIfNeeded: pointer.pointee.ttl_ms_remaining)
            bits |= Int(truncatingIfNeeded: pointer.pointee.n_results)
            bits |= Int(truncatingIfNeeded: pointer.pointee.ticket)
            return bits == 0
        }

        /// Encodes the response, and returns its size. A SetResponse has the same bytes, and is faster to pack,
        /// because protobuf-c visits even unset fields.
        func pack(to bytes: UnsafeMutableRawPointer) -> Int {
            let bytes = bytes.assumingMemoryBound(to: UInt8.self)
            guard fitsSetResponse else { return kv__write_response__pack(pointer, bytes) }
            var short = Kv__SetResponse()
            kv__set_response__init(&short)
            short.condition_failed = pointer.pointee.condition_failed
            short.version = pointer.pointee.version
            short.was_found = pointer.pointee.was_found
            short.value = pointer.pointee.value
            return kv__set_response__pack(&short, bytes)
        }
    }
}
