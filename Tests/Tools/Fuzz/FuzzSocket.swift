internal import Foundation

/// A socket that never blocks, with or without TLS.
final class FuzzSocket {
    let tls: FuzzTLS?
    /// The bytes for the wire that `flush` has not sent yet.
    var unsent: ArraySlice<UInt8> = []
    private let socket: Int32

    /// - Parameter isNarrow: the kernels keep little of what it does not read.
    init(_ port: Int, tls options: FuzzTLS.Options? = nil, isNarrow: Bool = false) throws {
        socket = try Self.connect(to: port, isNarrow: isNarrow)
        tls = options.map(FuzzTLS.init)
        write([])
    }

    deinit { close(socket) }

    func write(_ bytes: [UInt8]) {
        tls?.encrypt(bytes)
        unsent += tls?.takeCiphertext() ?? bytes
    }

    /// Sends what the kernel takes. Returns false if the connection has ended.
    func flush(limit: Int = .max) -> Bool {
        if unsent.isEmpty { return true }
        let sent = unsent.prefix(limit).withUnsafeBytes { send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
        guard sent >= 0 else { return errno == EAGAIN }
        unsent = sent == unsent.count ? [] : unsent.dropFirst(sent)
        return true
    }

    /// What has arrived, maybe nothing, or nil if the connection has ended.
    func receive(limit: Int = 1 << 18) -> [UInt8]? {
        var isOpen = true
        let arrived = [UInt8](unsafeUninitializedCapacity: limit) { bytes, count in
            let result = recv(socket, bytes.baseAddress, limit, 0)
            isOpen = result > 0 || result < 0 && errno == EAGAIN
            count = max(0, result)
        }
        guard isOpen else { return nil }
        guard let tls, !arrived.isEmpty else { return arrived }
        defer { write([]) }
        return tls.decrypt(arrived)
    }

    /// Waits until the socket can send or receive. Returns false after a timeout that no working server reaches.
    func wait() -> Bool {
        var wanted = pollfd(fd: socket, events: Int16(POLLIN | (unsent.isEmpty ? 0 : POLLOUT)), revents: 0)
        return poll(&wanted, 1, 60_000) > 0
    }

    /// Ends this side's half of the connection.
    func endSending() { shutdown(socket, Int32(SHUT_WR)) }

    /// The connection will end by a reset.
    func dropOnClose() {
        var none = linger(l_onoff: 1, l_linger: 0)
        setsockopt(socket, SOL_SOCKET, SO_LINGER, &none, socklen_t(MemoryLayout<linger>.size))
    }

    private static func connect(to port: Int, isNarrow: Bool) throws -> Int32 {
        let socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        func set(_ level: Int32, _ option: Int32, to value: Int32) {
            setsockopt(socket, level, option, [value], socklen_t(MemoryLayout<Int32>.size))
        }
        set(Int32(IPPROTO_TCP), TCP_NODELAY, to: 1)
        if isNarrow {
            set(SOL_SOCKET, SO_RCVBUF, to: 2048)
            set(Int32(IPPROTO_TCP), TCP_MAXSEG, to: 536)
        }
        var address = loopback(port)
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                Glibc.connect(socket, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 else {
            close(socket)
            throw FuzzError("nobody listens at port \(port)")
        }
        _ = fcntl(socket, F_SETFL, O_NONBLOCK)
        return socket
    }

    private static func loopback(_ port: Int) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(UInt16(port)).bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        return address
    }
}
