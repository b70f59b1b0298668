import Dispatch
import Glibc
import KVOperations
import KVWire

/// Carries the temporary replica's connections from a loopback port to a source with TLS, until this process exits. The
/// replica's own TLS would need a certificate, and would not check the source's name.
enum TLSTunnel {
    /// - Returns: the port at 127.0.0.1.
    static func open(to source: SourceAddress) throws -> Int {
        let listener = socket(AF_INET, Socket.streamType, 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
        guard call(&address, { bind(listener, $0, $1.pointee) }) == 0, listen(listener, 8) == 0,
            call(&address, { getsockname(listener, $0, $1) }) == 0
        else { throw CommandFailure("cannot listen on 127.0.0.1: \(Socket.systemFailure().message)") }
        let port = Int(address.sin_port.bigEndian)
        DispatchQueue.global().async {
            while true {
                var peer = sockaddr_in()
                let descriptor = call(&peer) { accept(listener, $0, $1) }
                guard descriptor >= 0 else { continue }
                // The tunnel shows the client's certificate, so other users of this host must not get through.
                guard source.tls?.certificate == nil || isOwn(peer, to: port) else {
                    close(descriptor)
                    continue
                }
                DispatchQueue.global().async { try? relay(Socket(descriptor: descriptor), Socket(to: source)) }
            }
        }
        return port
    }

    private static func relay(_ first: Socket, _ second: Socket) throws {
        let sockets = [first, second]
        let buffer = OutputBuffer()
        var waits = sockets.map { pollfd(fd: $0.descriptor, events: Int16(POLLIN), revents: 0) }
        while true {
            guard poll(&waits, 2, -1) > 0 else { continue }
            for index in 0...1 where waits[index].revents != 0 {
                try sockets[index].read(into: buffer)
                try sockets[1 - index].write(buffer.bytes)
                buffer.truncate(to: 0)
            }
        }
    }

    /// Whether the other end of a connection belongs to this process's user.
    private static func isOwn(_ peer: sockaddr_in, to port: Int) -> Bool {
        let wanted = [Int(peer.sin_addr.s_addr), Int(peer.sin_port.bigEndian), Int(INADDR_LOOPBACK.bigEndian), port]
        return TemporaryServer.lines(ofFile: "/proc/net/tcp").contains { line in
            let fields = line.split(separator: " ")
            guard fields.count > 7, fields[3] == "01", fields[7] == "\(geteuid())" else { return false }
            return fields[1...2].flatMap { $0.split(separator: ":") }.compactMap { Int($0, radix: 16) } == wanted
        }
    }

    private static func call(
        _ address: inout sockaddr_in,
        _ body: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
    ) -> Int32 {
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        return withUnsafeMutableBytes(of: &address) {
            body($0.baseAddress!.assumingMemoryBound(to: sockaddr.self), &length)
        }
    }
}
