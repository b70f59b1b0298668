internal import Synchronization

/// Forwards what servers announce from the connections to the client. The connections are created first, so the client
/// registers its handler later.
final class Announcement<News>: Sendable {
    private struct State {
        var handler: (@Sendable (News) -> Void)?
    }

    private let state = Mutex(State())

    func handle(_ handler: @escaping @Sendable (News) -> Void) { state.withLock { $0.handler = handler } }

    func tell(_ news: News) { state.withLock { $0 }.handler?(news) }
}
