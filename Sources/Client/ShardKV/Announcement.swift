internal import Synchronization

/// Forwards the shard map versions (epochs) that servers announce from the connections to the client. The connections
/// are created first, so the client registers its handler later.
final class Announcement: Sendable {
    private struct State {
        var handler: (@Sendable (UInt64) -> Void)?
    }

    private let state = Mutex(State())

    func handle(_ handler: @escaping @Sendable (UInt64) -> Void) { state.withLock { $0.handler = handler } }

    func tell(_ epoch: UInt64) { state.withLock { $0 }.handler?(epoch) }
}
