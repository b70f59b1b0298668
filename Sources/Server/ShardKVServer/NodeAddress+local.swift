import Glibc
import KVShardMap

extension NodeAddress {
    /// Whether the address belongs to this machine, as tested by binding a socket to it. It is also true if the test is
    /// inconclusive.
    var isLocal: Bool {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, &hints, &list) == 0, let first = list else { return true }
        defer { freeaddrinfo(list) }
        let socket = Glibc.socket(first.pointee.ai_family, first.pointee.ai_socktype, 0)
        guard socket >= 0 else { return true }
        defer { close(socket) }
        return bind(socket, first.pointee.ai_addr, first.pointee.ai_addrlen) == 0 || errno != EADDRNOTAVAIL
    }
}
