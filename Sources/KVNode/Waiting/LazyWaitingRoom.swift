/// Creates an event loop's `WaitingRoom` for the first Watch or Lock that waits. Until then, the loop pays nothing for
/// it.
final class LazyWaitingRoom {
    private let loop: LoopContext
    /// The room, or nil if no request has needed it yet.
    @exclusivity(unchecked) private(set) var existing: WaitingRoom?

    init(_ loop: LoopContext) { self.loop = loop }

    var room: WaitingRoom {
        if let existing { return existing }
        let room = WaitingRoom(loop)
        existing = room
        return room
    }
}
