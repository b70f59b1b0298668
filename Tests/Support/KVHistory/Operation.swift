/// What one caller did to a key, and was told.
package struct Operation: Sendable, Hashable {
    package enum Action: Sendable, Hashable {
        /// A Get that was answered, or a conditional write that was refused, or nil if there was no value.
        case read([UInt8]?)
        /// A Set, or a Delete if the value is nil. No two Sets of a history have the same value.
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
        /// It may have happened, or may happen yet, until its span ends.
        case unknown
        /// It certainly did not happen.
        case failed
    }

    /// A write of a client that numbers its calls.
    package struct Call: Sendable, Hashable {
        /// Names the client; several callers may share one.
        package var series: String
        /// When the client stopped sending it.
        package var end: UInt64

        package init(series: String, end: UInt64) {
            self.series = series
            self.end = end
        }
    }

    package var client: String
    package var key: [UInt8]
    package var action: Action
    /// 0 = the value never expires.
    package var ttlMilliseconds: UInt64
    package var outcome: Outcome
    package var span: Span
    /// Of the value that was read or written; 0 = the caller was not told.
    package var version: UInt64
    package var call: Call?

    package init(
        client: String,
        key: [UInt8],
        action: Action,
        ttlMilliseconds: UInt64 = 0,
        outcome: Outcome = .done,
        span: Span,
        version: UInt64 = 0,
        call: Call? = nil
    ) {
        self.client = client
        self.key = key
        self.action = action
        self.ttlMilliseconds = ttlMilliseconds
        self.outcome = outcome
        self.span = span
        self.version = version
        self.call = call
    }

    /// The value that it read or wrote.
    package var value: [UInt8]? {
        switch action {
        case .read(let value), .write(let value, _): value
        }
    }

    package var isWrite: Bool { if case .write = action { true } else { false } }
}
