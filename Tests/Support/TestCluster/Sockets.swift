internal import Foundation
internal import Synchronization

/// The system gives higher ports to outgoing connections, so one of these stays free while its server restarts.
private let portRange = 10_000..<32_000
/// Ports are handed out in turn, so that this process gives none twice.
private let portTurn = Atomic(Int.random(in: 0..<22_000))
/// Test processes that run in parallel lock one byte of this file for each of their ports, until they exit.
private let portLocks = open("/tmp/shardkv-test-ports-\(getuid())", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)

/// Returns false if another test process has taken the port, even if its server is not listening at the moment.
private func claim(_ port: Int) -> Bool {
    var lock = flock(l_type: Int16(F_WRLCK), l_whence: Int16(SEEK_SET), l_start: port, l_len: 1, l_pid: 0)
    return portLocks < 0 || fcntl(portLocks, F_SETLK, &lock) == 0
}

/// Ports of 127.0.0.1 that were free a moment ago.
package func freePorts(_ count: Int) throws -> [Int] {
    try (0..<count).map { _ in
        let (socket, port) = try boundSocket()
        close(socket)
        return port
    }
}

/// A socket that is bound to a free port of 127.0.0.1.
package func boundSocket() throws -> (socket: Int32, port: Int) {
    let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    for _ in portRange {
        let port = portRange.lowerBound + portTurn.add(1, ordering: .relaxed).newValue % portRange.count
        if claim(port), withAddress("127.0.0.1", port, { bind(socket, $0, $1) }) == 0 { return (socket, port) }
    }
    close(socket)
    throw HarnessError("no port of \(portRange) is free")
}

/// Makes an HTTP request without TLS. Each step of it may take five seconds.
/// - Parameter request: the method and the path.
/// - Returns: the response with its header, or nil if there was none, or its status was not 200.
package func http(_ request: String, body: String = "", host: String = "127.0.0.1", port: Int) async -> String? {
    let text = "\(request) HTTP/1.0\r\nHost: \(host)\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
    let response: String = await withCheckedContinuation { continuation in
        Thread.detachNewThread { continuation.resume(returning: roundTrip(text, host: host, port: port)) }
    }
    return response.dropFirst("HTTP/1.0 ".count).hasPrefix("200") ? response : nil
}

/// Sends a text, and blocks until the peer closes the connection.
private func roundTrip(_ text: String, host: String, port: Int) -> String {
    guard let socket = connectedSocket(host: host, port: port) else { return "" }
    defer { close(socket) }
    guard send(socket, text, text.utf8.count, Int32(MSG_NOSIGNAL)) == text.utf8.count else { return "" }
    var (response, buffer) = ([UInt8](), [UInt8](repeating: 0, count: 65_536))
    while case let count = recv(socket, &buffer, 65_536, 0), count > 0 { response += buffer[..<count] }
    return String(decoding: response, as: UTF8.self)
}

/// A blocking socket whose calls time out after five seconds, or nil if it cannot connect. The caller closes it.
package func connectedSocket(host: String = "127.0.0.1", port: Int) -> Int32? {
    let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var limit = timeval(tv_sec: 5, tv_usec: 0)
    for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
        setsockopt(socket, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
    }
    if withAddress(host, port, { connect(socket, $0, $1) }) == 0 { return socket }
    close(socket)
    return nil
}

private func withAddress(_ host: String, _ port: Int, _ call: (UnsafePointer<sockaddr>, socklen_t) -> Int32) -> Int32 {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr(host)
    address.sin_port = in_port_t(port).bigEndian
    return withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { call($0, socklen_t(MemoryLayout<sockaddr_in>.size)) }
    }
}
