package import KVCore
package import KVStorage
import KVWire

extension ShardStore {
    /// The version of the key's value or tombstone, or `.none` if it has neither.
    func version(of key: UnsafeRawBufferPointer, hash: UInt64) -> Version {
        let stripe = stripe(hash)
        stripe.lock()
        defer { stripe.unlock() }
        return stripe.find(key, hash: hash)?.version ?? .none
    }

    /// Runs `body` under the stripe's lock. Returns nil if the key has no record.
    package func withRecord<Result>(_ key: [UInt8], _ body: (RecordView) -> Result) -> Result? {
        key.withUnsafeBytes { key in
            let hash = pool.hash(key)
            let stripe = stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return stripe.find(key, hash: hash).map(body)
        }
    }
}

extension RecordView {
    /// Whether the record has a deadline that has passed.
    @inline(__always)
    package func isExpired(at now: MonotonicTime) -> Bool {
        TimeToLive.isExpired(deadline: expiresAt, now: now.milliseconds)
    }

    package func hasValue(at now: MonotonicTime) -> Bool { kind == .live && !isExpired(at: now) }
}

extension ShardValue {
    /// A copy of a record in memory.
    package init(_ record: RecordView, now: MonotonicTime) {
        self.init(
            key: Array(record.key),
            value: Array(record.value),
            ttlMillisecondsRemaining: TimeToLive.remainingMilliseconds(
                deadline: record.expiresAt,
                now: now.milliseconds
            ),
            version: record.version,
            kind: record.kind
        )
    }
}
