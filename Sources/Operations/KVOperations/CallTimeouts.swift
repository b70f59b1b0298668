import ShardKV

/// How long each kind of call may take.
package struct CallTimeouts: Sendable {
    private static let defaultTimeout = ShardKVClient.Configuration.defaultTimeout

    /// The timeout of all calls, or nil if each kind has its default.
    package var chosen: Duration?

    package init(chosen: Duration? = nil) { self.chosen = chosen }

    /// The timeout of a call that transfers no value.
    package var plain: Duration { chosen ?? Self.defaultTimeout }

    /// The timeout of a read, which is longer because the size of the values is not known in advance.
    package var read: Duration { chosen ?? .seconds(10) }

    /// The timeout of a write, which by default grows with the size of its value.
    package func write(valueBytes: Int) -> Duration {
        chosen ?? Self.defaultTimeout + .milliseconds(1000 * valueBytes / (8 << 20))
    }
}
