import ArgumentParser
import Glibc

/// A DNS name or an IP address. It has no character that is special to a shell, to systemd or to OpenSSL.
struct HostName: RawRepresentable, Codable, Hashable, CustomStringConvertible {
    let rawValue: String

    init?(rawValue: String) {
        self.rawValue = rawValue
        if isAddress { return }
        let labels = rawValue.split(separator: ".", omittingEmptySubsequences: false)
        func isValid(_ label: Substring) -> Bool {
            (1...63).contains(label.count) && label.first != "-"
                && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        }
        guard labels.allSatisfy(isValid), labels.last?.allSatisfy(\.isNumber) == false else { return nil }
    }

    static func parse(_ text: String) throws -> HostName {
        if let name = HostName(rawValue: text) { return name }
        throw ValidationError("'\(text)' is neither a DNS name nor an IP address; give it without a port or a user")
    }

    var isAddress: Bool {
        var address = in6_addr()
        return inet_pton(AF_INET, rawValue, &address) == 1 || inet_pton(AF_INET6, rawValue, &address) == 1
    }

    var description: String { rawValue }

    /// `host:port`.
    func at(_ port: Int) -> String { rawValue.contains(":") ? "[\(self)]:\(port)" : "\(self):\(port)" }

    /// Where a server of this host listens. A host often resolves its own name to a loopback address.
    func listener(_ port: Int) -> String { isAddress ? at(port) : "0.0.0.0:\(port)" }
}
