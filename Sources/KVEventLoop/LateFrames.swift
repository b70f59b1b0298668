internal import KVWire

/// The late answers of one pass, until the loop writes them. Only the loop's thread uses it.
final class LateFrames {
    /// RESPONSEs for one connection that lie side by side in `bytes`.
    struct Run {
        let connection: UInt64
        let start: Int
        var end: Int
        var count: Int
    }

    let bytes = OutputBuffer()
    @exclusivity(unchecked) private(set) var runs: [Run] = []

    /// - Parameter frame: one whole RESPONSE.
    func append(_ frame: UnsafeRawBufferPointer, to connection: UInt64) {
        let start = bytes.count
        bytes.append(frame)
        if runs.last?.connection == connection {
            runs[runs.count - 1].end = bytes.count
            runs[runs.count - 1].count += 1
        } else {
            runs.append(Run(connection: connection, start: start, end: bytes.count, count: 1))
        }
    }

    /// Brings the runs of each connection together, in the order in which they came.
    func sort() { if runs.count > 2 { runs.sort { $0.connection < $1.connection } } }

    func removeAll() {
        runs.removeAll(keepingCapacity: true)
        bytes.clear()
    }
}
