import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Logging
import Synchronization
import Testing

@testable import KVEventLoop

/// Answers that are not ready when their requests' batch is over.
struct DeferredResponseTests {
    /// Answers a Get of `late` when it is told to, and one of `stop` by stopping its loop until it may go on.
    private final class LateHandler: RequestHandler {
        final class Shared: Sendable {
            let addresses = Mutex<[ReplyAddress]>([])
            let isStopped = Atomic(false)
            let mayGoOn = Atomic(false)
        }

        private let shared: Shared
        let meter = CallMeter(isShared: true) { SteadyClock.stopwatch }
        private let answers: any DeferredResponseSink
        private let echo = EchoHandler()

        init(_ shared: Shared, _ answers: any DeferredResponseSink) {
            self.shared = shared
            self.answers = answers
        }

        func handle(
            _ requests: UnsafeBufferPointer<RequestFrame>,
            now: MonotonicTime,
            outputLimit: Int,
            output: OutputBuffer
        ) -> Int {
            let key = (try? GetRequest(decoding: requests[0].payload))?.key ?? []
            if key == Array("late".utf8) {
                let request = requests[0]
                let address = ReplyAddress(
                    answers: answers,
                    call: request.call,
                    requestID: request.requestID,
                    meter: meter
                )
                shared.addresses.withLock { $0.append(address) }
                return 1
            }
            if key == Array("stop".utf8) {
                shared.isStopped.store(true, ordering: .releasing)
                while !shared.mayGoOn.load(ordering: .acquiring) { usleep(1000) }
            }
            let first = UnsafeBufferPointer(rebasing: requests[..<1])
            return echo.handle(first, now: now, outputLimit: outputLimit, output: output)
        }

        func hello(connection: UInt64, now: MonotonicTime) -> Hello { echo.hello(connection: connection, now: now) }
        func maintain(now: MonotonicTime) -> Int { 20 }
    }

    private func client(_ address: BoundAddress) throws -> TestClient {
        let client = try TestClient(address)
        try client.send(Preface.bytes)
        _ = try client.receive()
        return client
    }

    @Test func anAnswerAndTheEndOfItsConnectionCanComeAtOnce() throws {
        let shared = LateHandler.Shared()
        let configuration = ServerConfiguration(host: "127.0.0.1", port: 0, threadCount: 1)
        let server = EpollServer(configuration: configuration, logger: Logger(label: "test")) { _, answers in
            LateHandler(shared, answers)
        }
        let address = try server.start()[0]
        defer { server.shutDown() }
        let late = try (0..<20).map { _ in try client(address) }
        for client in late { try client.get("late", requestID: 1) }
        try eventually("all have asked") { shared.addresses.withLock { $0.count == late.count } }

        let other = try client(address)
        try other.get("stop", requestID: 2)
        try eventually("the loop does nothing else") { shared.isStopped.load(ordering: .acquiring) }
        for client in late { client.reset() }
        for address in shared.addresses.withLock({ $0 }) { address.send(GetResponse(value: [1], wasFound: true)) }
        shared.mayGoOn.store(true, ordering: .releasing)

        #expect(try other.receive()?.value == Array("stop".utf8))
        try eventually("the connections are gone") { server.connectionCount == 1 }
        try other.get("still there", requestID: 3)
        #expect(try other.receive()?.value == Array("still there".utf8))
    }
}
