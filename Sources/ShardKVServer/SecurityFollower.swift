import KVCore
import KVSecurity
import KVEventLoop
import Logging
import Synchronization

/// Keeps a server's certificates and its list of tokens as their files are, and finds what is wrong with them.
final class SecurityFollower: Sendable {
    /// What the node knows of its cluster.
    struct Neighbours {
        /// Where clients find this node.
        var host: String?
        var hasOtherNodes: Bool
        /// Why no connection to a node is possible although its address answers, by the node's name.
        var wrongPeers: [String: String]
    }

    private static let warningSeconds = 14 * 86_400
    /// Refused requests get one line of the log in so many calls of `refresh`.
    private static let refusalSeconds = 60

    private struct State {
        var rules: FollowedRules?
        /// Why a changed file is refused, by the kind of file.
        var faults: [String: String] = [:]
        /// The problems that the last call found.
        var problems: [String] = []
        var secondsUntilRefusals = 0
    }

    private let security: ServerSecurity
    private let logger: Logger
    private let state: Mutex<State>

    init(_ security: ServerSecurity, _ logger: Logger) {
        self.security = security
        state = Mutex(State(rules: security.rules))
        self.logger = logger
    }

    /// The last second of the server's certificate, since 1970; nil = it has none.
    var expiresAtSeconds: Int? { security.credentials?.context.expiresAtSeconds }

    /// Looks at the files, and logs what is new; to be called once a second.
    /// - Returns: what an operator has to do.
    func refresh(_ neighbours: Neighbours) -> [String] {
        // These credentials use the same files, so their errors are reported only once.
        _ = security.peerCredentials?.refresh(host: neighbours.host)
        return state.withLock { state in
            switch security.credentials?.refresh(host: neighbours.host) ?? .none {
            case .none: break
            case .loaded: note("certificates", nil, &state)
            case .refused(let error): note("certificates", error.description, &state)
            }
            switch state.rules?.poll() ?? .none {
            case .none: break
            case .loaded: note("tokens", nil, &state)
            case .refused(let why): note("tokens", why, &state)
            }
            logRefusals(&state)
            let problems =
                state.faults.sorted { $0.key < $1.key }.map(\.value) + [expiry].compactMap(\.self)
                + connectionProblems(neighbours)
            for problem in problems where !state.problems.contains(problem) { logger.error("\(problem)") }
            state.problems = problems
            return problems
        }
    }

    /// The next `refresh` reads all files, even if they seem unchanged.
    func forgetFiles() {
        logger.info("SIGHUP: reading the certificates and tokens again")
        security.credentials?.forgetFiles()
        security.peerCredentials?.forgetFiles()
        state.withLock { $0.rules?.forgetFile() }
    }

    private func note(_ what: String, _ fault: String?, _ state: inout State) {
        state.faults[what] = fault.map { "the changed \(what) are refused, the last good ones stay: \($0)" }
        if fault == nil { logger.info("the changed \(what) are in force") }
    }

    private func logRefusals(_ state: inout State) {
        state.secondsUntilRefusals = max(0, state.secondsUntilRefusals - 1)
        guard state.secondsUntilRefusals == 0, let refusals = state.rules?.rules.takeRefusals() else { return }
        state.secondsUntilRefusals = Self.refusalSeconds
        logger.warning("a request was refused: \(refusals.last)", metadata: ["refusals": "\(refusals.count)"])
    }

    private func connectionProblems(_ neighbours: Neighbours) -> [String] {
        if security.isMapSecure, neighbours.hasOtherNodes, let refusal = security.credentials?.refusal {
            return ["\(refusal): replace the certificate"]
        }
        if security.isMapSecure, let host = neighbours.host, security.credentials?.context.isFor(host) == false {
            return ["clients refuse the certificate: it is not for \(host); make one that names this address"]
        }
        let advice = security.isMapSecure && !security.hasAuthority ? "; this node has no --tls-ca" : ""
        return neighbours.wrongPeers.sorted { $0.key < $1.key }.map { "cannot connect to \($0): \($1)\(advice)" }
    }

    private var expiry: String? {
        guard let expiresAtSeconds else { return nil }
        let left = expiresAtSeconds - Int(SteadyClock.wall.milliseconds / 1000)
        if left <= 0 { return "the certificate has expired: renew it" }
        return left < Self.warningSeconds
            ? "the certificate expires in \(left / 86_400) days: renew it" : nil
    }
}
