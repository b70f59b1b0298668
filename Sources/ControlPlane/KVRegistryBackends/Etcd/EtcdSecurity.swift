import KVConnections
package import KVTLS
package import NIOCore
import Synchronization

/// TLS for the connections to etcd. It reloads the client's files, and remembers the members' certificates so that
/// their expiry can be reported.
package final class EtcdSecurity: Sendable {
    /// How long a member's certificates are remembered after the last connection to it.
    private static let keptTime = Duration.seconds(600)

    private struct State {
        /// The error that prevented the last reload of the files, or nil if the reload succeeded.
        var fault: String?
        var shown: [String: (certificates: [Certificate], at: ContinuousClock.Instant)] = [:]
    }

    private let credentials: TLSCredentials
    private let state = Mutex(State())

    /// - Throws: if a file cannot be read or used.
    package init(_ files: TLSFiles) throws(TLSError) { credentials = try TLSCredentials(files, role: .client) }

    /// Creates the TLS handler for one connection to an etcd member.
    package func makeHandler(host: String) -> any ChannelHandler {
        refresh()
        let handler = TLSClientHandler(credentials.context, expectedName: host)
        handler.onEstablished = { [self] session in
            let certificates = session.peerCertificates(source: "etcd at \(host)")
            state.withLock { $0.shown[host] = (certificates, .now) }
        }
        return handler
    }

    /// The next `refresh` reads the files even if they seem unchanged.
    package func forgetFiles() { credentials.forgetFiles() }

    /// Loads the files if they have changed.
    /// - Returns: the reason why the current files are rejected, or nil if they are in use.
    @discardableResult
    package func refresh() -> String? {
        state.withLock { state in
            switch credentials.refresh() {
            case .none: break
            case .loaded: state.fault = nil
            case .refused(let error): state.fault = error.description
            }
            return state.fault
        }
    }

    /// All certificates that the connections to etcd depend on.
    package var certificates: [Certificate] {
        let shown = state.withLock { $0.shown }.filter { .now < $0.value.at + Self.keptTime }
        return credentials.context.certificates + shown.sorted { $0.key < $1.key }.flatMap(\.value.certificates)
    }
}
