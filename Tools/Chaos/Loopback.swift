internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Finds free ports of 127.0.0.1, and makes HTTP requests.
enum Loopback {
    /// The system gives higher ports to connections, so one of these stays free while its listener restarts.
    private static let ports = 12_000..<32_000
    private static let next = Atomic(Int.random(in: 0..<ports.count))

    static func freePort() async throws -> Int {
        for _ in ports {
            let port = ports.lowerBound + next.add(1, ordering: .relaxed).oldValue % ports.count
            let bound = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1).bind(host: "127.0.0.1", port: port)
            guard let listener = try? await bound.get() else { continue }
            try await listener.close()
            return port
        }
        throw ChaosError("no port of \(ports) is free")
    }

    /// - Parameter request: method and path.
    /// - Returns: the answer with its head; nil = there was none, or an error.
    static func ask(_ request: String, body: String = "", host: String = "127.0.0.1", port: Int) async -> String? {
        let connection = try? await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: host, port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.eventLoop.scheduleTask(in: .seconds(5)) { channel.close(promise: nil) }
                    return try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        let text = "\(request) HTTP/1.0\r\nHost: \(host)\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
        let answer = try? await connection?.executeThenClose { inbound, outbound in
            try await outbound.write(ByteBuffer(string: text))
            var answer = ""
            for try await bytes in inbound { answer += String(buffer: bytes) }
            return answer
        }
        return answer?.dropFirst("HTTP/1.0 ".count).hasPrefix("200") == true ? answer : nil
    }
}
