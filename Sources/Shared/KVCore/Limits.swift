/// The largest key and value that a server accepts, in bytes.
package struct Limits: Sendable, Hashable {
    package var maxKeyBytes: Int
    package var maxValueBytes: Int

    package static let defaultMaxKeyBytes = 64 << 10
    /// An event loop copies a value in one step, which must stay far shorter than the silence that gets a node dropped.
    package static let defaultMaxValueBytes = 4 << 20

    package init(maxKeyBytes: Int = defaultMaxKeyBytes, maxValueBytes: Int = defaultMaxValueBytes) {
        self.maxKeyBytes = maxKeyBytes
        self.maxValueBytes = maxValueBytes
    }

    /// The largest payload that clients and other nodes accept. A larger record could be neither read nor copied.
    package static let largestPayloadBytes = 128 << 20

    /// The largest payload of a frame: a key and a value with room for the other fields of their message.
    package var maxPayloadBytes: Int { maxKeyBytes + maxValueBytes + 1024 }
}
