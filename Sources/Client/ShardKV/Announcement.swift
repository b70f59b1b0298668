internal import Synchronization

/// Forwards the shard map versions (epochs) that servers announce from the connections to the client. The connections
/// are created first, so the client registers its handler later.
final class Announcement: Sendable {
    private let handler = Mutex<(@Sendable (UInt64) -> Void)?>(nil)

    func handle(_ handler: @escaping @Sendable (UInt64) -> Void) { self.handler.withLock { $0 = handler } }

    func tell(_ epoch: UInt64) { handler.withLock { $0 }?(epoch) }
}
