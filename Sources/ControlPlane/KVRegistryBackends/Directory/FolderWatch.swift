internal import Glibc
internal import NIOCore
internal import NIOPosix

/// Waits for renames in a folder, using inotify. Only one task at a time may use it.
final class FolderWatch: Sendable {
    private let signals: AsyncStream<Void>
    private let signal: AsyncStream<Void>.Continuation
    private let channel: EventLoopFuture<any Channel>?
    private let timer: RepeatedTask

    /// Starts watching. No rename after this call is missed.
    init(_ path: String) {
        (signals, signal) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        let eventLoop = MultiThreadedEventLoopGroup.singleton.any()
        let signal = signal
        let descriptor = inotify_init1(Int32(IN_CLOEXEC | IN_NONBLOCK))
        if descriptor >= 0 && inotify_add_watch(descriptor, path, UInt32(IN_MOVED_TO)) >= 0 {
            channel = NIOPipeBootstrap(group: eventLoop)
                // Use a fixed buffer size, because a read fails if its buffer is too small for an event.
                .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 4096))
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(Events(signal: signal))
                    }
                }
                .takingOwnershipOfDescriptor(input: descriptor)
        } else {
            // The number of inotify watches per user is limited. Without one, fall back to polling.
            if descriptor >= 0 { close(descriptor) }
            channel = nil
        }
        let interval = TimeAmount.milliseconds(channel == nil ? 20 : 1000)
        timer = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in signal.yield() }
    }

    deinit {
        timer.cancel()
        channel?.whenSuccess { $0.close(promise: nil) }
    }

    /// Returns when something may have changed since the last call, or the task is cancelled.
    func next() async {
        var iterator = signals.makeAsyncIterator()
        _ = await iterator.next()
    }

    private final class Events: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        let signal: AsyncStream<Void>.Continuation

        init(signal: AsyncStream<Void>.Continuation) { self.signal = signal }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { signal.yield() }
    }
}
