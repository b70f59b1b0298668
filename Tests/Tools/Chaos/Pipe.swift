internal import NIOCore

/// One direction of a proxied connection: holds what has arrived until it is due and its way is open. Lives on one
/// event loop.
final class Pipe {
    private enum Item {
        case bytes(ByteBuffer)
        /// The sender has closed.
        case end
    }

    /// Whether anything passes now.
    var isOpen = true { didSet { pump() } }
    /// How long each piece is under way.
    var delay = TimeAmount.zero
    /// The channel that receives the bytes, once it is connected.
    var target: (any Channel)? { didSet { pump() } }
    private let loop: any EventLoop
    private var items: [(due: NIODeadline, item: Item)] = []
    /// A timer will look at what is due.
    private var isTimerSet = false

    init(loop: any EventLoop) { self.loop = loop }

    func append(_ bytes: ByteBuffer) { append(.bytes(bytes)) }

    func end() { append(.end) }

    private func append(_ item: Item) {
        // Order is kept even if the delay has just been shortened.
        let due = max(NIODeadline.now() + delay, items.last?.due ?? .distantPast)
        items.append((due, item))
        pump()
    }

    private func pump() {
        guard isOpen, let target else { return }
        let now = NIODeadline.now()
        let count = items.firstIndex { $0.due > now } ?? items.count
        // Writing may bring more through this very pipe.
        let ready = Array(items[..<count])
        items.removeFirst(count)
        for (_, item) in ready {
            switch item {
            case .bytes(let bytes): target.writeAndFlush(bytes, promise: nil)
            case .end: target.close(promise: nil)
            }
        }
        guard let next = items.first, !isTimerSet else { return }
        isTimerSet = true
        loop.assumeIsolated().scheduleTask(deadline: next.due) {
            self.isTimerSet = false
            self.pump()
        }
    }
}

/// Puts what a channel receives into a pipe.
final class PipeInlet: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let pipe: Pipe
    private let look: (ByteBuffer) -> Void

    /// - Parameter look: gets the bytes before they are passed on.
    init(_ pipe: Pipe, look: @escaping (ByteBuffer) -> Void = { _ in }) {
        self.pipe = pipe
        self.look = look
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        look(bytes)
        pipe.append(bytes)
    }

    func channelInactive(context: ChannelHandlerContext) { pipe.end() }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
