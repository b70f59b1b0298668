/// Writes the messages of one Run as short-lived records, which subscribers watch.
struct Publisher {
    private static var retentionMilliseconds: Int64 { 10_000 }

    /// For each channel, an index below which all are taken. A script's worker may have taken more.
    private var nextIndices: [[UInt8]: UInt32] = [:]

    mutating func reset() { if !nextIndices.isEmpty { nextIndices = [:] } }

    mutating func publish(_ call: Call) throws {
        let keyspace = call.keyspace
        guard call[2].count <= keyspace.maxValueBytes else {
            throw CommandError("ERR the message is longer than \(keyspace.maxValueBytes) bytes")
        }
        let prefix =
            RecordSpace.messagePrefix(ofChannel: call[1])
            + withUnsafeBytes(of: keyspace.version.bigEndian, [UInt8].init)
        var index = nextIndices[prefix] ?? 0
        var name: [UInt8]
        repeat {
            name = prefix + withUnsafeBytes(of: index.bigEndian, [UInt8].init)
            index += 1
        } while name.withUnsafeBytes({ keyspace.find($0, in: .message) != nil })
        nextIndices[prefix] = index
        name.withUnsafeBytes {
            keyspace.set($0, in: .message, to: call[2], expiresAt: keyspace.now + Self.retentionMilliseconds)
        }
        // The number of subscribers is unknown: they may be at any node.
        call.reply.integer(0)
    }
}
