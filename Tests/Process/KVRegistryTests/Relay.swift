import Foundation
import Synchronization

/// Passes connections on to a port, counts their answers, and can delay or lose them.
final class Relay: Sendable {
    private struct State {
        var connectionCount = 0
        var answerBytes = 0
        /// The answers of connections with a lower number are lost.
        var firstAnswered = 0
        var delayMicroseconds: UInt32 = 0
    }

    let port: Int
    private let listener: Int32
    private let state = Mutex(State())

    init(to target: Int) throws {
        (listener, port) = try listen()
        Thread.detachNewThread { [self] in
            while case let client = accept(listener, nil, nil), client >= 0 {
                let number = state.withLock { state in
                    defer { state.connectionCount += 1 }
                    return state.connectionCount
                }
                Thread.detachNewThread { self.pass(client, number: number, to: target) }
            }
            Foundation.close(listener)
        }
    }

    var answerBytes: Int { state.withLock { $0.answerBytes } }
    var connectionCount: Int { state.withLock { $0.connectionCount } }

    /// The connections so far get no more answers, and stay open. So do `next` more of them.
    func loseAnswers(next: Int = 0) { state.withLock { $0.firstAnswered = $0.connectionCount + next } }

    func delayAnswers(milliseconds: UInt32) { state.withLock { $0.delayMicroseconds = 1000 * milliseconds } }

    func close() { shutdown(listener, Int32(SHUT_RDWR)) }

    private func pass(_ client: Int32, number: Int, to target: Int) {
        let server = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { for socket in [client, server] { Foundation.close(socket) } }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        address.sin_port = UInt16(target).bigEndian
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(server, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 else { return }
        var sockets = [client, server].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        while poll(&sockets, 2, -1) > 0 || errno == EINTR {
            if sockets[0].revents != 0 {
                let count = recv(client, &buffer, buffer.count, 0)
                guard count > 0, send(server, buffer, count, Int32(MSG_NOSIGNAL)) == count else { return }
            }
            guard sockets[1].revents != 0 else { continue }
            let count = recv(server, &buffer, buffer.count, 0)
            usleep(state.withLock { $0.delayMicroseconds })
            let isLost = state.withLock { state in
                state.answerBytes += max(0, count)
                return number < state.firstAnswered
            }
            if isLost {
                if count <= 0 { sockets[1].fd = -1 }
            } else if count <= 0 || send(client, buffer, count, Int32(MSG_NOSIGNAL)) != count {
                return
            }
        }
    }
}
