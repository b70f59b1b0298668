internal import CLinux
internal import Glibc
internal import KVShardMap
internal import Synchronization

/// Finds the socket addresses of a host. A name is resolved on a thread of its own, because that blocks.
final class HostLookup: Sendable {
    private let found = Mutex<[[UInt8]]?>(nil)

    /// - Parameter mailbox: wakes the event loop once the name is resolved.
    init(_ address: NodeAddress, waking mailbox: LoopMailbox) {
        let numeric = Self.resolve(address, flags: AI_NUMERICHOST)
        guard numeric.isEmpty else {
            found.withLock { $0 = numeric }
            return
        }
        let thread = Thread.start(named: "resolver") { [self] in
            let addresses = Self.resolve(address, flags: 0)
            found.withLock { $0 = addresses }
            mailbox.wake()
        }
        pthread_detach(thread)
    }

    /// The bytes of each `sockaddr`, or nil until the lookup has finished. IPv4 addresses come first, because a server
    /// binds to one if it can.
    var addresses: [[UInt8]]? { found.withLock { $0 } }

    private static func resolve(_ address: NodeAddress, flags: Int32) -> [[UInt8]] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = AI_NUMERICSERV | flags
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, String(address.port), &hints, &first) == 0, let first else { return [] }
        defer { freeaddrinfo(first) }
        let all = sequence(first: first, next: { $0.pointee.ai_next }).map(\.pointee)
        return (all.filter { $0.ai_family == AF_INET } + all.filter { $0.ai_family == AF_INET6 }).map {
            Array(UnsafeRawBufferPointer(start: $0.ai_addr, count: Int($0.ai_addrlen)))
        }
    }
}
