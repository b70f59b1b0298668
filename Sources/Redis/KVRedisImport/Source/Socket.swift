import COpenSSL
import Glibc
import KVOperations
import KVTLS
import KVWire

/// A blocking connection, with or without TLS. It belongs to one thread at a time.
final class Socket {
    private static let streamType = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)

    private let descriptor: Int32
    private var tls: OpaquePointer?

    private init(descriptor: Int32) { self.descriptor = descriptor }

    /// Connects to a Unix socket.
    convenience init(path: String) throws {
        self.init(descriptor: socket(AF_UNIX, Self.streamType, 0))
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8.prefix($0.count - 1)) }
        let result = withUnsafeBytes(of: address) {
            connect(descriptor, $0.baseAddress!.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
        }
        guard result == 0 else { throw Self.systemFailure() }
    }

    /// Nodes name each other by IP addresses, which certificates seldom have. So a certificate may also be for the host
    /// that the operator has named.
    static func open(_ source: SourceAddress, timeoutSeconds: Int) throws -> Socket {
        var socket = try Socket(to: source.endpoint, timeoutSeconds: timeoutSeconds)
        guard let files = source.tls else { return socket }
        do { try socket.startTLS(files, host: source.endpoint.host) } catch
            where source.endpoint.host != source.givenHost
        {
            socket = try Socket(to: source.endpoint, timeoutSeconds: timeoutSeconds)
            try socket.startTLS(files, host: source.givenHost)
        }
        return socket
    }

    private convenience init(to source: Endpoint, timeoutSeconds: Int) throws {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(source.host, "\(source.port)", &hints, &found)
        guard code == 0, let found else { throw CommandFailure(String(cString: gai_strerror(code))) }
        defer { freeaddrinfo(found) }
        var connected = Int32?.none
        var failure = CommandFailure("the host has no address")
        for address in sequence(first: found.pointee, next: { $0.ai_next?.pointee }) where connected == nil {
            let descriptor = socket(address.ai_family, Self.streamType, 0)
            var timeout = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
            for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
                setsockopt(descriptor, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
            }
            if connect(descriptor, address.ai_addr, address.ai_addrlen) == 0 {
                connected = descriptor
            } else {
                failure = errno == EINPROGRESS ? CommandFailure("the connection timed out") : Self.systemFailure()
                close(descriptor)
            }
        }
        guard let connected else { throw failure }
        self.init(descriptor: connected)
    }

    deinit {
        SSL_free(tls)
        close(descriptor)
    }

    static func systemFailure() -> CommandFailure { CommandFailure(String(cString: strerror(errno))) }

    func write(_ bytes: UnsafeRawBufferPointer) throws {
        var written = 0
        while written < bytes.count {
            let start = bytes.baseAddress! + written
            let wanted = min(bytes.count - written, 1 << 20)
            let count =
                tls.map { Int(SSL_write($0, start, Int32(wanted))) }
                ?? send(descriptor, start, wanted, Int32(MSG_NOSIGNAL))
            guard count > 0 || errno == EINTR else { throw failure() }
            written += max(count, 0)
        }
    }

    /// Appends what has arrived. That may be nothing, because TLS also has messages of its own.
    func read(into buffer: OutputBuffer) throws {
        let room = 256 << 10
        let start = buffer.reserve(room)
        errno = 0
        let count = tls.map { Int(SSL_read($0, start, Int32(room))) } ?? recv(descriptor, start, room, 0)
        if count > 0 { return buffer.commit(count) }
        if errno == EAGAIN { throw CommandFailure("the reply timed out") }
        if errno == EINTR || tls.map({ SSL_get_error($0, Int32(count)) == SSL_ERROR_WANT_READ }) == true { return }
        throw failure()
    }

    private func startTLS(_ files: TLSFiles, host: String) throws {
        guard let context = SSL_CTX_new(TLS_client_method()) else { throw failure() }
        defer { SSL_CTX_free(context) }
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nil)
        openssl_clear_mode(context, Int(SSL_MODE_AUTO_RETRY))
        if files.authorities == nil { SSL_CTX_set_default_verify_paths(context) }
        do throws(TLSError) { try files.load(into: context) } catch { throw CommandFailure(error.description) }
        tls = SSL_new(context)
        SSL_set_fd(tls, descriptor)
        if X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), host) != 1 {
            SSL_set1_host(tls, host)
            _ = openssl_set_server_name(tls, host)
        }
        ERR_clear_error()
        if SSL_connect(tls) == 1 { return }
        let verdict = SSL_get_verify_result(tls)
        guard verdict != X509_V_OK else { throw CommandFailure("the TLS handshake failed: \(failure().message)") }
        let reason = String(cString: X509_verify_cert_error_string(verdict))
        throw CommandFailure("its certificate was rejected (\(reason)): check the host name and --source-ca")
    }

    private func failure() -> CommandFailure {
        defer { ERR_clear_error() }
        if let reason = ERR_reason_error_string(ERR_get_error()) { return CommandFailure(String(cString: reason)) }
        return errno == 0 ? CommandFailure("the connection was closed") : Self.systemFailure()
    }
}
