/// The sizes of a connection's requests that wait for late answers. They decide only when reading pauses: the handler
/// counts and bounds the memory itself.
///
/// An answer does not say how large its request was, so it settles the largest debt. The sum is then never too high,
/// and no connection is paused for requests that were answered long ago.
struct Debts {
    /// What each request counts at least.
    private static let leastBytes = 512

    private(set) var count = 0
    private(set) var bytes = 0
    /// Those above `leastBytes`, in ascending order.
    private var large: [Int] = []

    /// - Parameter total: of all these requests.
    mutating func add(count added: Int, bytes total: Int) {
        let each = max(Self.leastBytes, total / added)
        (count, bytes) = (count + added, bytes + added * each)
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
