/// What one caller did to a key, and was told.
package struct Operation: Sendable, Hashable {
    package enum Action: Sendable, Hashable {
        /// A Get that was answered, or a conditional write that was refused; nil = there was no value.
        case read([UInt8]?)
        /// A Set; nil = a Delete. No two Sets of a history have the same value.
        case write([UInt8]?, Condition)
    }

    /// What a write requires to be in place.
    package enum Condition: Sendable, Hashable {
        case none
        case absent
        /// The record that was read with this value.
        case value([UInt8])
    }

    package enum Outcome: Sendable, Hashable {
        case done
        /// It may have happened, or may happen yet.
        case unknown
        /// It certainly did not happen.
        case failed
    }

    package var client: String
    package var key: [UInt8]
    package var action: Action
    /// 0 = the value never expires.
    package var ttlMilliseconds: UInt64
    package var outcome: Outcome
    package var span: Span

    package init(
        client: String,
        key: [UInt8],
        action: Action,
        ttlMilliseconds: UInt64 = 0,
        outcome: Outcome = .done,
        span: Span
    ) {
        self.client = client
        self.key = key
        self.action = action
        self.ttlMilliseconds = ttlMilliseconds
        self.outcome = outcome
        self.span = span
    }
}

/// All that had a shard have lost their memory, or a map gave the shard to no node: it began again, with nothing.
package struct Loss: Sendable, Hashable {
    package var shard: Int
    /// From when the records may have been gone until the shard served again.
    package var span: Span
    /// It went on with older records: each key has one of its earlier values, or none.
    package var leavesOlder: Bool

    package init(shard: Int, span: Span, leavesOlder: Bool = false) {
        self.shard = shard
        self.span = span
        self.leavesOlder = leavesOlder
    }
}
