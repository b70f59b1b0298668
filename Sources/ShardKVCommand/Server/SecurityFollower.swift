import KVSecurity
import KVServer
import Logging
import Synchronization

/// Keeps a server's certificates and its list of tokens as their files are.
final class SecurityFollower: Sendable {
    private static let warningSeconds = 14 * 86_400

    private struct State {
        var rules: FollowedRules?
        /// Why a changed file is refused, by what it is.
        var faults: [String: String] = [:]
    }

    private let credentials: TLSCredentials?
    private let peerCredentials: TLSCredentials?
    private let logger: Logger
    private let state: Mutex<State>

    init(_ security: ServerSecurity, _ logger: Logger) {
        credentials = security.credentials
        peerCredentials = security.peerCredentials
        state = Mutex(State(rules: security.rules))
        self.logger = logger
    }

    /// Looks at the files; to be called once a second.
    /// - Returns: what an operator has to do about them.
    func refresh() -> [String] {
        // The same files: their faults are told once.
        _ = peerCredentials?.refresh()
        return state.withLock { state in
            switch credentials?.refresh() ?? .none {
            case .none: break
            case .loaded: note("certificates", nil, &state)
            case .refused(let error): note("certificates", error.description, &state)
            }
            switch state.rules?.poll() ?? .none {
            case .none: break
            case .loaded: note("tokens", nil, &state)
            case .refused(let why): note("tokens", why, &state)
            }
            return state.faults.sorted { $0.key < $1.key }.map { "the changed \($0.key) are refused: \($0.value)" }
                + [expiry].compactMap(\.self)
        }
    }

    private func note(_ what: String, _ fault: String?, _ state: inout State) {
        state.faults[what] = fault
        if let fault {
            logger.error("the changed \(what) are refused, the last good ones stay: \(fault)")
        } else {
            logger.info("the changed \(what) are in force")
        }
    }

    private var expiry: String? {
        guard let expiresAt = credentials?.context.expiresAtSeconds else { return nil }
        let left = expiresAt - Int(SteadyClock.wallMilliseconds / 1000)
        if left <= 0 { return "the certificate has expired: renew it" }
        return left < Self.warningSeconds
            ? "the certificate expires in \(left / 86_400) days: renew it" : nil
    }
}
