/// Where a client's random numbers come from. A simulation passes its own, so that runs are reproducible.
package struct RandomSource: Sendable {
    /// Returns 64 random bits.
    package let next: @Sendable () -> UInt64

    package init(next: @escaping @Sendable () -> UInt64) { self.next = next }

    package static let system = RandomSource { .random(in: 0 ... .max) }
    /// A source that always returns `UInt64.max`, so that each exponential backoff has its full length.
    package static let greatest = RandomSource { .max }

    /// A random number from 0 to 1.
    package var fraction: Double { Double(next() >> 11) / Double(UInt64.max >> 11) }

    /// Returns the elements, rotated by a random offset.
    func turned<Element>(_ elements: [Element]) -> [Element] {
        guard elements.count > 1 else { return elements }
        let first = Int(next() % UInt64(elements.count))
        return Array(elements[first...] + elements[..<first])
    }
}
