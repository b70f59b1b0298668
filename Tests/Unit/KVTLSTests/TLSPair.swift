import COpenSSL
@testable import KVTLS
import TestCluster

/// A client and a server that hand each other what they send.
final class TLSPair {
    /// How each side sees the end of TLS, or nil if it has not ended.
    struct Outcome: Equatable {
        var client: String?
        var server: String?
    }

    var client: TLSSession
    var server: TLSSession
    private let toClient = CipherBuffer()
    private let toServer = CipherBuffer()

    init(client: TLSContext, server: TLSContext, expectedName: String? = "n1") {
        self.client = TLSSession(client, expectedName: expectedName)
        self.server = TLSSession(server)
    }

    /// - Parameter step: how many bytes arrive at a time.
    func shakeHands(step: Int = .max) -> Outcome {
        var outcome = Outcome()
        do throws(TLSError) { try client.start(answer: toServer) } catch { outcome.client = error.description }
        while toServer.count + toClient.count > 0 {
            if outcome.server == nil {
                do throws(TLSError) { _ = try deliverToServer(step: step) } catch { outcome.server = error.description }
            } else {
                toServer.clear()
            }
            if outcome.client == nil {
                do throws(TLSError) { _ = try deliverToClient(step: step) } catch { outcome.client = error.description }
            } else {
                toClient.clear()
            }
        }
        return outcome
    }

    /// What the server reads of `bytes` that the client sends.
    func send(_ bytes: [UInt8], step: Int = .max) throws(TLSError) -> [UInt8] {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        defer { buffer.deallocate() }
        buffer.copyBytes(from: bytes)
        try client.encrypt(UnsafeRawBufferPointer(buffer), to: toServer)
        return try deliverToServer(step: step)
    }

    /// What the server reads of so many bytes at once, before each of which the client changes its key.
    func sendWithKeyUpdates(count: Int) throws(TLSError) -> [UInt8] {
        let byte = UnsafeMutableRawBufferPointer.allocate(byteCount: 1, alignment: 1)
        defer { byte.deallocate() }
        byte[0] = 7
        for _ in 0..<count {
            SSL_key_update(client.session, SSL_KEY_UPDATE_REQUESTED)
            try client.encrypt(UnsafeRawBufferPointer(byte), to: toServer)
        }
        return try deliverToServer(step: .max)
    }

    /// Delivers the hello with which a client of TLS 1.2 begins a second handshake, in several records.
    func renegotiate() throws(TLSError) {
        var ticket = [UInt8](repeating: 1, count: 2000)
        SSL_set_session_ticket_ext(client.session, &ticket, 2000)
        SSL_ctrl(client.session, SSL_CTRL_SET_MAX_SEND_FRAGMENT, 512, nil)
        SSL_renegotiate(client.session)
        try client.start(answer: toServer)
        _ = try deliverToServer(step: 100)
    }

    private func deliverToServer(step: Int) throws(TLSError) -> [UInt8] {
        try Self.deliver(toServer, to: &server, answer: toClient, step: step)
    }

    private func deliverToClient(step: Int) throws(TLSError) -> [UInt8] {
        try Self.deliver(toClient, to: &client, answer: toServer, step: step)
    }

    private static func deliver(
        _ buffer: CipherBuffer,
        to session: inout TLSSession,
        answer: CipherBuffer,
        step: Int
    ) throws(TLSError) -> [UInt8] {
        defer { buffer.clear() }
        var received: [UInt8] = []
        var start = 0
        while start < buffer.count {
            let end = min(buffer.count, start + min(step, buffer.count))
            let part = UnsafeRawBufferPointer(rebasing: buffer.bytes[start..<end])
            let room = UnsafeMutableRawBufferPointer.allocate(
                byteCount: session.heldBytes + part.count,
                alignment: 1
            )
            defer { room.deallocate() }
            let count = try session.decrypt(part, into: room, answer: answer)
            received += room[..<count]
            start = end
        }
        return received
    }
}
