/// Estimates the size of a connection's requests whose responses are pending. The estimate only drives backpressure:
/// the handler counts and bounds the memory itself.
///
/// A response does not say how large its request was, so each response removes the largest recorded size. The sum is
/// then never too high, and no connection is paused for requests that were answered long ago.
struct InFlightRequests {
    /// The minimum size that is counted for a request.
    private static let leastBytes = 512

    private(set) var count = 0
    private(set) var bytes = 0
    /// The request sizes above `leastBytes`, in ascending order.
    private var large: [Int] = []

    /// - Parameter total: the combined size of the added requests.
    mutating func add(count added: Int, bytes total: Int) {
        let each = max(Self.leastBytes, total / added)
        count += added
        bytes += added * each
        guard each > Self.leastBytes else { return }
        let index = (large.lastIndex { $0 <= each } ?? -1) + 1
        large.insert(contentsOf: repeatElement(each, count: added), at: index)
    }

    mutating func settle(count answers: Int) {
        for _ in 0..<min(answers, count) {
            count -= 1
            bytes -= large.popLast() ?? Self.leastBytes
        }
    }
}
