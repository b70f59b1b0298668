package import KVTLS
package import NIOCore

/// Encrypts a connection with the OpenSSL that servers use. swift-nio-ssl would add a second TLS library to the build.
package final class TLSClientHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    private var session: TLSSession
    private let output = CipherBuffer()
    /// The writes that wait for the end of the handshake.
    private var waiting: [(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)] = []
    private var hasFailed = false
    /// Called when the TLS handshake has completed.
    package var onEstablished: ((borrowing TLSSession) -> Void)?

    package init(_ context: TLSContext, expectedName: String) {
        session = TLSSession(context, expectedName: expectedName)
    }

    package func channelActive(context: ChannelHandlerContext) {
        attempt(context) { () throws(TLSError) in try session.start(answer: output) }
        context.fireChannelActive()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        fail(ChannelError.ioOnClosedChannel)
        context.fireChannelInactive()
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if hasFailed { return }
        let arrived = unwrapInboundIn(data)
        let wasEstablished = session.isEstablished
        var plain = context.channel.allocator.buffer(capacity: session.heldBytes + arrived.readableBytes)
        let succeeded = attempt(context) { () throws(TLSError) in
            // Pass the error out in a `Result`, because `ByteBuffer`'s methods rethrow only untyped errors.
            var result = Result<Int, TLSError>.success(0)
            plain.writeWithUnsafeMutableBytes(minimumWritableBytes: session.heldBytes + arrived.readableBytes) { room in
                result = arrived.withUnsafeReadableBytes { bytes in
                    do throws(TLSError) {
                        return .success(try session.decrypt(bytes, into: room, answer: output))
                    } catch { return .failure(error) }
                }
                return (try? result.get()) ?? 0
            }
            _ = try result.get()
        }
        guard succeeded else { return }
        if session.isEstablished && !wasEstablished {
            onEstablished?(session)
            sendWaiting(context)
        }
        if plain.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(plain)) }
        if session.isClosed { context.close(promise: nil) }
    }

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        if hasFailed {
            promise?.fail(ChannelError.ioOnClosedChannel)
        } else if session.isEstablished {
            encrypt(context, bytes, promise)
        } else {
            waiting.append((bytes, promise))
        }
    }

    private func sendWaiting(_ context: ChannelHandlerContext) {
        let waiting = self.waiting
        self.waiting = []
        for (bytes, promise) in waiting { encrypt(context, bytes, promise) }
        context.flush()
    }

    private func encrypt(_ context: ChannelHandlerContext, _ bytes: ByteBuffer, _ promise: EventLoopPromise<Void>?) {
        let result = bytes.withUnsafeReadableBytes { bytes -> Result<Void, TLSError> in
            do throws(TLSError) { return .success(try session.encrypt(bytes, to: output)) } catch {
                return .failure(error)
            }
        }
        switch result {
        case .success: context.write(takeOutput(context), promise: promise)
        case .failure(let error):
            promise?.fail(error)
            end(context, error)
        }
    }

    /// Runs `body`, and sends the handshake messages or alerts that it has produced. Returns false if `body` threw.
    @discardableResult
    private func attempt(_ context: ChannelHandlerContext, _ body: () throws(TLSError) -> Void) -> Bool {
        var failure: TLSError?
        do throws(TLSError) { try body() } catch { failure = error }
        if output.count > 0 { context.writeAndFlush(takeOutput(context), promise: nil) }
        if let failure { end(context, failure) }
        return failure == nil
    }

    private func takeOutput(_ context: ChannelHandlerContext) -> NIOAny {
        defer { output.clear() }
        return wrapOutboundOut(context.channel.allocator.buffer(bytes: output.bytes))
    }

    private func end(_ context: ChannelHandlerContext, _ error: TLSError) {
        fail(error)
        context.fireErrorCaught(error)
    }

    private func fail(_ error: any Error) {
        hasFailed = true
        let waiting = self.waiting
        self.waiting = []
        for (_, promise) in waiting { promise?.fail(error) }
    }
}
