import CNghttp2
import Glibc
import KVEventLoop
import KVWire

/// A blocking HTTP/2 client that sends any frames, right or wrong.
final class HTTP2Probe {
    struct Frame {
        var type: UInt8
        var flags: UInt8 = 0
        var stream: UInt32 = 0
        var payload: [UInt8] = []

        var bytes: [UInt8] {
            let length = withUnsafeBytes(of: UInt32(payload.count).bigEndian) { Array($0.dropFirst()) }
            return length + [type, flags] + withUnsafeBytes(of: stream.bigEndian) { Array($0) } + payload
        }
    }

    struct Answer: Equatable {
        var headers: [String: String] = [:]
        var messages: [[UInt8]] = []
        var status: String? { headers["grpc-status"] }
        var value: String? {
            messages.first.flatMap { try? GetResponse(decoding: $0) }.map { String(decoding: $0.value, as: UTF8.self) }
        }
    }

    enum FrameType {
        static let data: UInt8 = 0
        static let headers: UInt8 = 1
        static let reset: UInt8 = 3
        static let settings: UInt8 = 4
        static let ping: UInt8 = 6
        static let goAway: UInt8 = 7
        static let windowUpdate: UInt8 = 8
        static let continuation: UInt8 = 9
    }
    static let endStream: UInt8 = 1
    static let endHeaders: UInt8 = 4

    private let socket: Int32
    private var inflater: OpaquePointer?
    private var received: [UInt8] = []
    private var lastStream: UInt32 = 0
    /// The server has ended the connection.
    private(set) var isAtEnd = false

    /// Connects, and sends the preface and SETTINGS unless told otherwise.
    init(_ address: BoundAddress, settings: [UInt8]? = []) throws {
        socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        // No test waits for ever.
        var timeout = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        var target = sockaddr_in()
        target.sin_family = sa_family_t(AF_INET)
        target.sin_port = address.port.bigEndian
        target.sin_addr.s_addr = inet_addr(address.host)
        let failure = withUnsafePointer(to: &target) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(socket, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard failure == 0 else { throw ServerError(.system, "connect: \(String(cString: strerror(errno)))") }
        nghttp2_hd_inflate_new(&inflater)
        guard let settings else { return }
        send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + Frame(type: FrameType.settings, payload: settings).bytes)
    }

    deinit {
        nghttp2_hd_inflate_del(inflater)
        close(socket)
    }

    /// Sends all, or as much as the server takes before it ends the connection; returns false in that case.
    @discardableResult
    func send(_ bytes: [UInt8]) -> Bool {
        var sent = 0
        while sent < bytes.count {
            let count = bytes[sent...].withUnsafeBytes {
                Glibc.send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            if count < 0 { return false }
            sent += count
        }
        return true
    }

    /// The next frame; nil at the connection's end.
    func receive() -> Frame? {
        while true {
            if received.count >= 9 {
                let length = received[..<3].reduce(0) { $0 << 8 | Int($1) }
                if received.count >= 9 + length {
                    defer { received.removeFirst(9 + length) }
                    let stream = received[5..<9].reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
                    return Frame(
                        type: received[3],
                        flags: received[4],
                        stream: stream,
                        payload: Array(received[9..<9 + length])
                    )
                }
            }
            var buffer = [UInt8](repeating: 0, count: 65_536)
            let count = recv(socket, &buffer, buffer.count, 0)
            guard count > 0 else {
                isAtEnd = count == 0 || errno == ECONNRESET
                return nil
            }
            received += buffer[..<count]
        }
    }

    /// Header fields as a client may send them that compresses nothing.
    static func block(_ fields: [(String, String)]) -> [UInt8] {
        var block: [UInt8] = []
        for (name, value) in fields {
            block += [0, UInt8(name.utf8.count)]
            block += name.utf8
            block += length(value.utf8.count)
            block += value.utf8
        }
        return block
    }

    private static func length(_ count: Int) -> [UInt8] {
        if count < 127 { return [UInt8(count)] }
        var (rest, bytes) = (count - 127, [UInt8(127)])
        while rest >= 128 {
            bytes.append(UInt8(rest % 128 + 128))
            rest /= 128
        }
        return bytes + [UInt8(rest)]
    }

    static func callFields(_ path: String) -> [(String, String)] {
        [
            (":method", "POST"), (":scheme", "http"), (":authority", "test"), (":path", path),
            ("content-type", "application/grpc"), ("te", "trailers"),
        ]
    }

    static func message(_ payload: [UInt8]) -> [UInt8] {
        [0] + withUnsafeBytes(of: UInt32(payload.count).bigEndian) { Array($0) } + payload
    }

    /// The frames of a whole call, and its stream.
    func call(_ path: String, _ payload: [UInt8], _ more: [(String, String)] = []) -> (stream: UInt32, bytes: [UInt8]) {
        lastStream += lastStream == 0 ? 1 : 2
        let headers = Frame(
            type: FrameType.headers,
            flags: Self.endHeaders,
            stream: lastStream,
            payload: Self.block(Self.callFields(path) + more)
        )
        let data = Frame(
            type: FrameType.data,
            flags: Self.endStream,
            stream: lastStream,
            payload: Self.message(payload)
        )
        return (lastStream, headers.bytes + data.bytes)
    }

    /// Drops frames until the server answers a ping. A server books a client's memory and trust after it has sent to
    /// it, so its gauges then count all that was received before this call.
    func ping() {
        send(Frame(type: FrameType.ping, payload: Array(repeating: 1, count: 8)).bytes)
        while let frame = receive(), frame.type != FrameType.ping {}
    }

    func get(_ key: String) throws -> Answer {
        answer(to: send("/kv.Kv/Get", GetRequest(key: Array(key.utf8)).encoded()))
    }

    func send(_ path: String, _ payload: [UInt8], _ more: [(String, String)] = []) -> UInt32 {
        let call = call(path, payload, more)
        send(call.bytes)
        return call.stream
    }

    /// Reads until the call's end, and grants the server room for what comes.
    func answer(to stream: UInt32) -> Answer {
        var (answer, data) = (Answer(), [UInt8]())
        while let frame = receive() {
            if frame.type == FrameType.headers { answer.headers.merge(inflate(frame.payload)) { $1 } }
            if frame.stream != stream { continue }
            if frame.type == FrameType.reset { answer.headers["reset"] = "\(frame.payload[3])" }
            if frame.type == FrameType.data, !frame.payload.isEmpty {
                data += frame.payload
                let room = withUnsafeBytes(of: UInt32(frame.payload.count).bigEndian) { Array($0) }
                for stream in [0, stream] {
                    send(Frame(type: FrameType.windowUpdate, stream: stream, payload: room).bytes)
                }
            }
            if frame.flags & Self.endStream != 0 || frame.type == FrameType.reset { break }
        }
        while data.count >= 5 {
            let count = data[1..<5].reduce(0) { $0 << 8 | Int($1) }
            answer.messages.append(Array(data[5..<5 + count]))
            data.removeFirst(5 + count)
        }
        return answer
    }

    private func inflate(_ block: [UInt8]) -> [String: String] {
        var (fields, rest) = ([String: String](), block[...])
        while true {
            var (field, flags) = (nghttp2_nv(), Int32(0))
            let count = rest.withUnsafeBufferPointer {
                nghttp2_hd_inflate_hd2(inflater, &field, &flags, $0.baseAddress, $0.count, 1)
            }
            guard count >= 0 else { return fields }
            rest = rest.dropFirst(count)
            if flags & Int32(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 {
                let name = String(decoding: UnsafeBufferPointer(start: field.name, count: field.namelen), as: UTF8.self)
                let value = UnsafeBufferPointer(start: field.value, count: field.valuelen)
                fields[name] = String(decoding: value, as: UTF8.self)
            }
            if flags & Int32(NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
                nghttp2_hd_inflate_end_headers(inflater)
                return fields
            }
        }
    }
}
