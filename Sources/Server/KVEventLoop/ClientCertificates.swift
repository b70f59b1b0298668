package import KVTLS
internal import Synchronization

/// The certificates that clients use at a server, so that the server can warn before one of them expires.
///
/// A certificate is in use while a connection has it, and for an hour afterwards, because many programs connect only
/// briefly. That hour ends early once its renewal has been presented.
package final class ClientCertificates: Sendable {
    /// Keeps a certificate in use until it is released.
    package final class Use {
        private let owner: ClientCertificates
        private let presented: ClientCertificate

        fileprivate init(of presented: ClientCertificate, in owner: ClientCertificates) {
            self.owner = owner
            self.presented = presented
        }

        deinit { owner.state.withLock { $0.entries[presented]?.connections -= 1 } }
    }

    private struct Entry {
        var connections = 0
        /// The number of its latest handshake.
        var handshake = 0
        /// When `inUse` last found a connection with it, or nil if it has been presented since that call.
        var usedAtSeconds: Int?
    }

    private struct State {
        var entries: [ClientCertificate: Entry] = [:]
        var handshakes = 0
    }

    /// A process runs one server.
    package static let ofProcess = ClientCertificates()

    private static let memorySeconds = 3600
    private static let maxEntries = 16_384

    private let state = Mutex(State())

    package init() {}

    /// Notes a handshake. The connection keeps the result for as long as it is open.
    package func note(_ presented: ClientCertificate) -> Use? {
        let isNoted = state.withLock { state in
            guard state.entries[presented] != nil || state.entries.count < Self.maxEntries else { return false }
            state.handshakes += 1
            let connections = (state.entries[presented]?.connections ?? 0) + 1
            state.entries[presented] = Entry(connections: connections, handshake: state.handshakes)
            return true
        }
        return isNoted ? Use(of: presented, in: self) : nil
    }

    /// Returns the certificates in use that expire before `limitSeconds`, the earliest first, and forgets those that
    /// are no longer in use. Call it periodically. Times are in seconds since 1970.
    package func inUse(nowSeconds: Int, expiringBefore limitSeconds: Int) -> [ClientCertificate] {
        let entries = state.withLock { state in
            // By subject: the certificate that expires last.
            let newest = Dictionary(
                state.entries.map { ($0.key.certificate.subject, ($0.key.certificate.expiresAtSeconds, $0.value)) },
                uniquingKeysWith: { $0.0 > $1.0 ? $0 : $1 }
            )
            for (presented, entry) in state.entries {
                guard entry.connections == 0, let usedAt = entry.usedAtSeconds else {
                    state.entries[presented]?.usedAtSeconds = nowSeconds
                    continue
                }
                let isRenewed = newest[presented.certificate.subject]!.1.handshake > entry.handshake
                if isRenewed || nowSeconds - usedAt >= Self.memorySeconds { state.entries[presented] = nil }
            }
            return state.entries
        }
        return entries.keys.filter { $0.certificate.expiresAtSeconds < limitSeconds }.sorted {
            ($0.certificate.expiresAtSeconds, $0.certificate.subject)
                < ($1.certificate.expiresAtSeconds, $1.certificate.subject)
        }
    }
}
