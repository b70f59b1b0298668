import KVRedisKeys

/// Implements PUBLISH for one Run (a batch of commands). It writes each message as a short-lived record, which
/// subscribers watch. The record's name consists of the channel, the Run's version, the scope and an index.
package struct Publisher {
    private static var retentionMilliseconds: Int64 { 10_000 }

    /// For each channel, the first message index to try. It is only a hint, because a script in the same Run may have
    /// used that index and later ones.
    private var nextIndices: [[UInt8]: UInt16] = [:]

    package init() {}

    mutating func reset() { if !nextIndices.isEmpty { nextIndices = [:] } }

    mutating func publish(_ call: Call) throws {
        let keyspace = call.keyspace
        guard call[2].count <= keyspace.maxValueBytes else {
            throw ExceededLimit(.value, keyspace.maxValueBytes)
        }
        publish(call[2], on: call[1], in: keyspace)
        call.reply.integer(keyspace.subscriberCount(of: call[1]))
    }

    /// Stores a message, unless its channel is reserved. The caller must have checked its size, and the permission for
    /// the channel.
    package mutating func publish(_ message: Bytes, on channel: Bytes, in keyspace: any Keyspace) {
        if MessageScope.isReserved(channel) { return }
        var prefix = Array(channel) + [Feed.terminator] + withUnsafeBytes(of: keyspace.version.bigEndian, [UInt8].init)
        prefix += withUnsafeBytes(of: keyspace.scope(of: channel).excluded.bigEndian, [UInt8].init)
        var index = nextIndices[prefix] ?? 0
        var name: [UInt8]
        repeat {
            guard index < .max else { return keyspace.exceedWorkLimit() }
            name = prefix + withUnsafeBytes(of: index.bigEndian, [UInt8].init)
            index += 1
        } while name.withUnsafeBytes({ keyspace.find($0, in: .message) != nil })
        nextIndices[prefix] = index
        name.withUnsafeBytes {
            keyspace.set($0, in: .message, to: message, expiresAt: keyspace.now + Self.retentionMilliseconds)
        }
    }
}
