internal import CLinux
internal import Glibc
internal import KVTLS

/// A non-blocking listening socket.
struct Listener: Sendable {
    let socket: Int32
    let address: BoundAddress
    /// Nil if connections are not encrypted.
    let credentials: TLSCredentials?
    private let acceptsPlain: Bool

    /// The listener's protocol, or nil for ShardKV's own.
    let port: (any Port)?

    /// Creates the TLS state of a new connection, with the current certificates.
    func makeTLS() -> TLSLayer? {
        credentials.map { TLSLayer($0.context, acceptsPlain: acceptsPlain, port: port, clients: .ofProcess) }
    }

    /// Resolves the host, binds exactly that address and listens. Where a name has several addresses, an IPv4 one is
    /// preferred, because not every client has IPv6.
    init(_ configuration: ListenerConfiguration) throws(ServerError) {
        let host = configuration.host
        let port = configuration.port
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = AI_NUMERICSERV
        var found: UnsafeMutablePointer<addrinfo>?
        let failure = getaddrinfo(host, String(port), &hints, &found)
        guard failure == 0, let found else {
            throw ServerError(
                .addressNotAvailable,
                "\(host) does not resolve: \(String(cString: gai_strerror(failure)))"
            )
        }
        defer { freeaddrinfo(found) }
        let candidates = sequence(first: found, next: { $0.pointee.ai_next }).map(\.pointee)
        let sorted = candidates.filter { $0.ai_family == AF_INET } + candidates.filter { $0.ai_family == AF_INET6 }

        var refusal = ServerError(.addressNotAvailable, "\(host) has no IP address")
        for candidate in sorted {
            do throws(ServerError) {
                self = try Self(on: candidate, named: "\(host):\(port)", configuration)
                return
            } catch {
                refusal = error
                // Try the host's next address only if this address is not available on this machine.
                if error.cause != .addressNotAvailable { break }
            }
        }
        throw refusal
    }

    private init(
        on candidate: addrinfo,
        named name: String,
        _ configuration: ListenerConfiguration
    ) throws(ServerError) {
        let type = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let socket = Glibc.socket(candidate.ai_family, type, 0)
        guard socket >= 0 else { throw Self.error(errno, name) }
        Self.set(socket, SOL_SOCKET, SO_REUSEADDR, 1)
        if candidate.ai_family == AF_INET6 { Self.set(socket, Int32(IPPROTO_IPV6), IPV6_V6ONLY, 1) }
        // Accepted sockets inherit these options from the listener.
        Self.setConnectionOptions(socket)
        guard bind(socket, candidate.ai_addr, candidate.ai_addrlen) == 0, let address = BoundAddress(of: socket) else {
            let failure = errno
            close(socket)
            throw Self.error(failure, name)
        }
        if configuration.isForThisMachine && !address.isLoopback {
            close(socket)
            throw ServerError(.notPermitted, "other machines can reach \(address)")
        }
        guard listen(socket, 1024) == 0 else {
            let failure = errno
            close(socket)
            throw Self.error(failure, name)
        }
        self.socket = socket
        self.address = address
        credentials = configuration.credentials
        acceptsPlain = configuration.acceptsPlain
        port = configuration.translator
    }

    /// Disables Nagle's algorithm, and enables keepalive so that a dead peer is detected after two minutes.
    static func setConnectionOptions(_ socket: Int32) {
        set(socket, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        set(socket, SOL_SOCKET, SO_KEEPALIVE, 1)
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPIDLE, 60)
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPINTVL, 15)
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPCNT, 4)
    }

    /// Makes a connection keep its last, partly filled packet until `shutdown`.
    static func cork(_ socket: Int32) { set(socket, Int32(IPPROTO_TCP), TCP_CORK, 1) }

    private static func set(_ socket: Int32, _ level: Int32, _ option: Int32, _ value: Int32) {
        var value = value
        setsockopt(socket, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
    }

    private static func error(_ failure: Int32, _ name: String) -> ServerError {
        switch failure {
        case EADDRINUSE: ServerError(.addressInUse, "\(name) is in use: another process listens there")
        case EADDRNOTAVAIL, EAFNOSUPPORT:
            ServerError(.addressNotAvailable, "\(name) is not an address of this machine")
        case EACCES, EPERM: ServerError(.permissionDenied, "no permission to listen on \(name)")
        default: ServerError(.system, "cannot listen on \(name): \(String(cString: strerror(failure)))")
        }
    }
}
