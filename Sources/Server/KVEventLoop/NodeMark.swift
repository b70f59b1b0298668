internal import CLinux
internal import Glibc

/// The bytes by which the TLS hello of another node differs from a client's.
struct NodeMark {
    let bytes: [UInt8]

    /// Whether the socket's first bytes, as many as fit into `buffer`, contain the mark. They stay in the socket.
    func isWaiting(in socket: Int32, buffer: UnsafeMutableRawBufferPointer) -> Bool {
        guard let first = bytes.first else { return false }
        let count = recv(socket, buffer.baseAddress, buffer.count, Int32(MSG_PEEK))
        let hello = buffer[..<max(0, count)]
        return hello.indices.contains { hello[$0] == first && hello[$0...].starts(with: bytes) }
    }
}
