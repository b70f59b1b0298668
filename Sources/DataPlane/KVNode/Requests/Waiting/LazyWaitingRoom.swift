/// Creates an event loop's `WaitingRoom` for the first request that waits. A loop that never gets such a request avoids
/// the overhead.
final class LazyWaitingRoom {
    private let loop: LoopContext
    /// The room, or nil if no request has needed it yet.
    private(set) var existing: WaitingRoom?

    init(_ loop: LoopContext) { self.loop = loop }

    var room: WaitingRoom {
        if let existing { return existing }
        let room = WaitingRoom(loop)
        existing = room
        return room
    }
}
