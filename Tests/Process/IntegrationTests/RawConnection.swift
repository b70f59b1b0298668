import Foundation
import KVWire

/// A bare socket, for what no client of ours would send. One thread may send while another receives.
final class RawConnection: @unchecked Sendable {
    static let preface = Array("ShardKV".utf8) + [2]

    struct Failure: Error { var number: Int32 }
    private var descriptor: Int32

    init(accepted descriptor: Int32) { self.descriptor = descriptor }

    init(_ port: Int, at address: String = "127.0.0.1") throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var target = sockaddr_in()
        target.sin_family = sa_family_t(AF_INET)
        target.sin_port = in_port_t(UInt16(port)).bigEndian
        target.sin_addr.s_addr = inet_addr(address)
        // A read never waits longer than this: a test that would hang fails instead.
        var limit = timeval(tv_sec: 30, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        let result = withUnsafePointer(to: &target) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        if result != 0 {
            let number = errno
            close()
            throw Failure(number: number)
        }
    }

    deinit { close() }

    func sendAtOnce() {
        var isOn: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, socklen_t(MemoryLayout<Int32>.size))
    }

    func endSending() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Ends both directions, also under a thread that waits for them.
    func end() { shutdown(descriptor, Int32(SHUT_RDWR)) }

    func close() {
        if descriptor >= 0 { Glibc.close(descriptor) }
        descriptor = -1
    }

    /// Sends what the peer takes without waiting; returns how much that was, -1 once the connection has ended.
    @discardableResult
    func send(_ bytes: [UInt8], waits: Bool = true) -> Int {
        var sent = 0
        while sent < bytes.count {
            let flags = Int32(MSG_NOSIGNAL) | (waits ? 0 : Int32(MSG_DONTWAIT))
            let count = bytes[sent...].withUnsafeBytes { Glibc.send(descriptor, $0.baseAddress, $0.count, flags) }
            if count < 0 { return errno == EAGAIN ? sent : -1 }
            sent += count
        }
        return sent
    }

    /// What has arrived, at least one byte; empty at the connection's end.
    func receive(_ limit: Int = 65_536) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: limit)
        let count = recv(descriptor, &bytes, limit, 0)
        return count > 0 ? Array(bytes[..<count]) : []
    }

    /// Reads until the peer ends the connection.
    func receiveAll() -> [UInt8] {
        var all: [UInt8] = []
        while case let bytes = receive(), !bytes.isEmpty { all += bytes }
        return all
    }
}

/// Requests to one node as they are given: no routing, no call ids, no second attempt.
extension RawConnection {
    static func toServer(at port: Int) throws -> RawConnection {
        let connection = try RawConnection(port)
        connection.sendAtOnce()
        connection.send(preface)
        return connection
    }

    /// The frames of requests, numbered from 0.
    static func frames<Request: RequestMessage>(_ requests: [Request], timeoutMilliseconds: UInt32 = 0) -> [UInt8] {
        requests.enumerated().flatMap { number, request in
            let payload = request.encoded()
            let header = FrameHeader(
                type: .request,
                code: Request.method.rawValue,
                requestID: UInt32(number),
                auxiliary: timeoutMilliseconds,
                payloadLength: payload.count
            )
            var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
            header.write(to: &bytes)
            return bytes + payload
        }
    }

    /// The answers to `frames`, in the order of the requests. Throws if one is an error.
    func responses<Response: Message>(_ count: Int, as _: Response.Type) throws -> [Response] {
        var responses: [UInt32: Response] = [:]
        while responses.count < count {
            let header = FrameHeader(reading: try receive(exactly: FrameHeader.byteCount))
            let payload = try receive(exactly: Int(header.payloadLength))
            guard header.code == 0 else {
                throw Refusal(status: header.code, text: String(decoding: payload, as: UTF8.self))
            }
            if header.type == FrameType.response.rawValue {
                responses[header.requestID] = try Response(decoding: payload)
            }
        }
        return responses.sorted { $0.key < $1.key }.map(\.value)
    }

    @discardableResult
    func call<Request: RequestMessage>(_ requests: [Request]) throws -> [Request.Response] {
        send(Self.frames(requests))
        return try responses(requests.count, as: Request.Response.self)
    }

    struct Refusal: Error {
        var status: UInt16
        var text: String
    }

    private func receive(exactly count: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < count {
            let part = receive(count - bytes.count)
            if part.isEmpty { throw Failure(number: errno) }
            bytes += part
        }
        return bytes
    }
}
