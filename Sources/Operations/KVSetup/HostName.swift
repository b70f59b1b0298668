import Glibc
import KVOperations

/// A DNS name or an IP address. It has no character that is special to a shell, to systemd or to OpenSSL.
package struct HostName: RawRepresentable, Codable, Hashable, CustomStringConvertible {
    package let rawValue: String

    package init?(rawValue: String) {
        self.rawValue = rawValue
        if isAddress { return }
        let labels = rawValue.split(separator: ".", omittingEmptySubsequences: false)
        func isValid(_ label: Substring) -> Bool {
            (1...63).contains(label.count) && label.first != "-"
                && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        }
        guard labels.allSatisfy(isValid), labels.last?.allSatisfy(\.isNumber) == false else { return nil }
    }

    package static func parse(_ text: String) throws -> HostName {
        let canonical = canonicalIPv6(text) ?? text
        if canonical == "0.0.0.0" || canonical == "::" {
            throw CommandFailure(
                "'\(text)' does not identify a host; give the address that the other hosts use to reach it"
            )
        }
        if let name = HostName(rawValue: canonical) { return name }
        throw CommandFailure("'\(text)' is neither a DNS name nor an IP address; give it without a port or a user")
    }

    /// Returns the canonical spelling of an IPv6 address, or nil if the text is not one.
    private static func canonicalIPv6(_ text: String) -> String? {
        var address = in6_addr()
        guard inet_pton(AF_INET6, text, &address) == 1 else { return nil }
        return withUnsafeTemporaryAllocation(of: CChar.self, capacity: Int(INET6_ADDRSTRLEN)) { room in
            inet_ntop(AF_INET6, &address, room.baseAddress, socklen_t(room.count)).map { String(cString: $0) }
        }
    }

    var isAddress: Bool {
        var address = in6_addr()
        return inet_pton(AF_INET, rawValue, &address) == 1 || inet_pton(AF_INET6, rawValue, &address) == 1
    }

    package var description: String { rawValue }

    /// Returns `host:port`, with brackets around an IPv6 address.
    func at(_ port: Int) -> String { rawValue.contains(":") ? "[\(self)]:\(port)" : "\(self):\(port)" }

    /// Returns the address on which to listen. For a DNS name it is 0.0.0.0, because a host often resolves its own name
    /// to a loopback address.
    func listener(_ port: Int) -> String { isAddress ? at(port) : "0.0.0.0:\(port)" }
}
