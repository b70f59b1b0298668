/// The position of a scan in a store: all records before it have been visited. It holds a hash and not a slot index, so
/// it stays valid when tables are resized or records are deleted. It can be sent to another process and back.
package struct ScanCursor: Hashable, Sendable {
    package var stripe: UInt32
    /// The lowest hash that has not been visited in the current stripe (one of the store's hash tables).
    package var position: UInt64

    package static let start = ScanCursor(stripe: 0, position: 0)
    /// The position after the last record.
    package static let end = ScanCursor(stripe: .max, position: .max)

    package init(stripe: UInt32, position: UInt64) {
        self.stripe = stripe
        self.position = position
    }

    /// About which share of a store's records lies before the cursor, from 0 to 1.
    package func share(ofStripes count: Int) -> Double {
        min(1, (Double(stripe) + Double(position) / 0x1p64) / Double(count))
    }

    /// Advances past `hash`. After the greatest hash, it moves to the start of the next stripe.
    mutating func advance(past hash: UInt64) {
        let (next, overflow) = hash.addingReportingOverflow(1)
        position = next
        if overflow { stripe += 1 }
    }
}
