internal import KVWire

/// Collects responses that became ready after their requests were handled, such as those of replicated writes. The
/// event loop sends them at the end of its iteration. Only the loop's thread uses this type.
final class DeferredFrames {
    /// Consecutive response frames in `bytes` that belong to one connection.
    struct Run {
        let connection: UInt64
        let start: Int
        var end: Int
        var count: Int
    }

    let bytes = OutputBuffer()
    private(set) var runs: [Run] = []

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

    /// Groups the runs by connection, keeping their order within each connection.
    func sort() { if runs.count > 2 { runs.sort { $0.connection < $1.connection } } }

    func removeAll() {
        runs.removeAll(keepingCapacity: true)
        bytes.clear()
    }
}
