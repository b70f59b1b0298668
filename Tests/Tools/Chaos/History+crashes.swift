internal import KVHistory

extension History {
    /// Reads do not wait for the disk, so a crash may take what a read saw. This removes a read only if, at the next
    /// crash, the write that it saw had not returned, and no later write of its key had. All writes stay.
    /// - Parameter crashes: in their order.
    /// - Returns: how many reads it removed.
    mutating func removeDoubtfulReads(crashes: [Span]) -> Int {
        let writes = Dictionary(grouping: operations.filter(\.isWrite), by: \.key)
        let count = operations.count
        operations.removeAll { read in
            guard case .read(let seen) = read.action, let writes = writes[read.key],
                let crash = crashes.first(where: { !$0.precedes(read.span) })
            else { return false }
            return writes.contains { !$0.span.precedes(crash) && !read.span.precedes($0.span) && $0.mayLeave(seen) }
                && !writes.contains { $0.outcome == .done && read.span.precedes($0.span) && $0.span.precedes(crash) }
        }
        return count - operations.count
    }

    /// The duration of the slowest call that began after a moment and has returned, in milliseconds.
    func longestCall(since begin: UInt64) -> Int {
        let spans = operations.map(\.span).filter { $0.begin >= begin && $0.end != Span.never }
        return Int(spans.map { $0.end - $0.begin }.max() ?? 0) / 1000
    }

    /// The longest part of a span in which no write succeeded, or no read; in milliseconds.
    func longestGap(ofWrites: Bool, in span: Span) -> Int {
        let ends = operations.filter { $0.outcome == .done && $0.isWrite == ofWrites }.map(\.span.end)
        let times = [span.begin] + ends.filter { (span.begin...span.end).contains($0) }.sorted() + [span.end]
        return Int(zip(times, times.dropFirst()).map { $1 - $0 }.max() ?? 0) / 1000
    }
}

extension Operation {
    fileprivate func mayLeave(_ seen: [UInt8]?) -> Bool {
        guard case .write(let value, _) = action else { return false }
        return value == seen || seen == nil && ttlMilliseconds > 0
    }
}
