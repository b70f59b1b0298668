internal import Foundation
internal import KVRedisCommands
internal import KVTLS
internal import KVWire
internal import TestCluster

/// Runs a function that blocks on a thread of its own.
func onThread(_ body: @escaping @Sendable () throws -> Void) async throws {
    try await withCheckedThrowingContinuation { continuation in
        Thread.detachNewThread { continuation.resume(with: Result(catching: body)) }
    }
}

/// A blocking connection to a node's Redis port, with the cluster's TLS and token.
final class RedisConnection {
    enum Reply: Equatable {
        /// Nil is a null reply.
        case value([UInt8]?)
        case refused
        case inDoubt
    }

    private let socket: Int32
    private var session: TLSSession?
    private let cipher = CipherBuffer()
    private let input = OutputBuffer(capacity: 4096)

    /// Returns nil if the node does not answer.
    init?(to server: ServerProcess, of cluster: Cluster) throws {
        guard let socket = connectedSocket(host: server.host, port: server.redisPort) else { return nil }
        self.socket = socket
        guard let certificates = cluster.certificates, let token = cluster.token else { return }
        let context = try TLSContext(TLSFiles(authorities: certificates.authority), role: .client)
        session = TLSSession(context, expectedName: server.host)
        try session?.start(answer: cipher)
        while session?.isEstablished == false { guard sendCipher(), try receive() else { return nil } }
        guard try send([Array("AUTH".utf8), Array(token.utf8)]) == .value([]) else { return nil }
    }

    deinit { close(socket) }

    /// After a reply that is in doubt, the connection is of no further use.
    /// - Throws: if the reply is an error that no fault explains.
    func send(_ command: [[UInt8]]) throws -> Reply {
        let request = ReplyWriter(OutputBuffer(capacity: 256), resp3: false)
        request.array(command.count)
        for word in command { request.bulk(word) }
        try session?.encrypt(request.output.bytes, to: cipher)
        guard session == nil ? write(request.output.bytes) : sendCipher() else { return .inDoubt }
        input.clear()
        while try receive() {
            var reader = ReplyReader(input.bytes)
            switch reader.next() {
            case nil: continue
            case .null: return .value(nil)
            case .bulk(let value): return .value(Array(value))
            case .error(let error) where error.text.hasPrefix("INDETERMINATE"): return .inDoubt
            case .error(let error) where error.text.hasPrefix("TRYAGAIN"): return .refused
            case .error(let error): throw ChaosError("the Redis port replied: \(error.text)")
            default: return .value([])
            }
        }
        return .inDoubt
    }

    private func sendCipher() -> Bool {
        defer { cipher.clear() }
        return write(cipher.bytes)
    }

    private func write(_ bytes: UnsafeRawBufferPointer) -> Bool {
        Glibc.send(socket, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count
    }

    /// Appends what has arrived to `input`. Returns false if the connection has ended or timed out.
    private func receive() throws -> Bool {
        try withUnsafeTemporaryAllocation(byteCount: 16_384, alignment: 1) { buffer in
            let count = recv(socket, buffer.baseAddress, buffer.count, 0)
            guard count > 0 else { return false }
            let (arrived, size) = (
                UnsafeRawBufferPointer(rebasing: buffer[..<count]), count + (session?.heldBytes ?? 0)
            )
            let room = UnsafeMutableRawBufferPointer(start: input.reserve(size), count: size)
            room.copyMemory(from: arrived)
            input.commit(try session?.decrypt(arrived, into: room, answer: cipher) ?? count)
            return true
        }
    }
}
