import KVCore
import KVEventLoop
import KVMetadata
import KVNode
import KVRegistryBackends
import KVStatus
import KVTLS
import Logging
import Synchronization

/// Reloads the server's certificates and tokens when their files change, and reports problems such as an expiry.
final class SecurityReloader: Sendable {
    /// The facts about the cluster against which the certificates are checked.
    struct Neighbours {
        /// The host name or IP address at which clients reach this node.
        var host: String?
        /// The names of all nodes, with this one's.
        var nodes: Set<String>
        /// For each node whose address is reachable but fails the handshake, the reason for the failure.
        var wrongPeers: [String: String]
        /// For each node that answers only on connections that are open already, why new ones fail.
        var failingDials: [String: String] = [:]
    }

    private static let warningSeconds = 14 * 86_400
    /// How many certificates of clients are reported at once.
    private static let maxClients = 32
    /// The period of the audit log, in calls of `refresh`.
    private static let auditSeconds = 60

    private struct State {
        var rules: FollowedRules?
        /// The error for each kind of file (certificates, tokens) whose last reload failed.
        var faults: [String: String] = [:]
        /// The problems that the last `refresh` found, which have already been logged.
        var problems: [Problem] = []
        /// The certificates that clients use, and that expire soon.
        var expiringClients: [Certificate] = []
        var refreshCount = 0
    }

    private let node: String
    private let security: ServerSecurity
    private let etcd: EtcdSecurity?
    private let audit: AuditLog
    private let logger: Logger
    private let state: Mutex<State>

    init(node: String, _ security: ServerSecurity, etcd: EtcdSecurity?, audit: AuditLog, _ logger: Logger) {
        self.node = node
        self.security = security
        self.etcd = etcd
        self.audit = audit
        state = Mutex(State(rules: security.rules))
        self.logger = logger
    }

    /// All certificates that the server depends on, and those of its clients that expire soon.
    var certificates: [Certificate] { ownCertificates + state.withLock { $0.expiringClients } }

    var tokens: TokensInForce { state.withLock { $0.rules?.inForce } ?? TokensInForce() }

    /// The server's own chain, the CAs, and the certificates for etcd.
    private var ownCertificates: [Certificate] {
        (security.credentials?.context.certificates ?? []) + (etcd?.certificates ?? [])
    }

    private func auditTokenChanges(_ changes: [String]) {
        for change in changes { audit.note(.init(.change, name: AuditLog.Entry.tokensFile, host: "", change)) }
    }

    /// Reloads changed files, logs new problems, and returns all current ones. Call it once a second.
    func refresh(_ neighbours: Neighbours) -> [Problem] {
        // Ignore errors here. `credentials` loads the same files, and its errors are reported below.
        _ = security.peerCredentials?.refresh(host: neighbours.host)
        return state.withLock { state in
            switch security.credentials?.refresh(host: neighbours.host) ?? .none {
            case .none: break
            case .loaded: note("certificates", nil, &state)
            case .refused(let error): note("certificates", error.description, &state)
            }
            switch state.rules?.poll() ?? .none {
            case .none: break
            case .loaded(let changes):
                note("tokens", nil, &state)
                auditTokenChanges(changes)
            case .refused(let why, let changes):
                note("tokens", why, &state)
                auditTokenChanges(changes)
            }
            state.refreshCount += 1
            writeAuditLog(endsPeriod: state.refreshCount.isMultiple(of: Self.auditSeconds))
            state.faults["certificates for etcd"] = etcd?.refresh()
            let clientProblems = checkClients(neighbours, &state)
            let problems =
                state.faults.sorted { $0.key < $1.key }.map { Problem.fileRefused(at: node, files: $0, $1) }
                + expiryProblems + clientProblems + connectionProblems(neighbours)
                + neighbours.failingDials.sorted { $0.key < $1.key }.map { .cannotConnect(from: node, to: $0, $1) }
            for problem in problems where !state.problems.contains(problem) {
                logger.log(level: problem.severity == .notice ? .notice : .error, "\(problem.text)")
            }
            state.problems = problems
            return problems
        }
    }

    /// The next `refresh` reads all files, even if they seem unchanged.
    func forgetFiles() {
        logger.info("SIGHUP: reading the certificates and tokens again")
        security.credentials?.forgetFiles()
        security.peerCredentials?.forgetFiles()
        etcd?.forgetFiles()
        state.withLock { $0.rules?.forgetFile() }
    }

    private func note(_ what: String, _ fault: String?, _ state: inout State) {
        state.faults[what] = fault
        if fault == nil { logger.info("the changed \(what) are in effect") }
    }

    /// Logs the audit log's entries since the previous call.
    func writeAuditLog(endsPeriod: Bool) { audit.take(endsPeriod: endsPeriod).forEach(logger.write) }

    private func connectionProblems(_ neighbours: Neighbours) -> [Problem] {
        if security.isMapSecure, neighbours.nodes.count > 1, let refusal = security.credentials?.refusal {
            return [.certificateRefused(at: node, refusal.description)]
        }
        if security.isMapSecure, let host = neighbours.host, security.credentials?.context.isFor(host) == false {
            return [.certificateLacksHost(at: node, host)]
        }
        let lacksAuthority = security.isMapSecure && !security.hasAuthority
        return neighbours.wrongPeers.sorted { $0.key < $1.key }.map {
            .wrongPeer(at: node, $0, $1, lacksAuthority: lacksAuthority)
        }
    }

    /// Other nodes are left out: each reports its own certificate, and keeps its connections after a renewal.
    private func checkClients(_ neighbours: Neighbours, _ state: inout State) -> [Problem] {
        let now = Int(SteadyClock.wall.milliseconds / 1000)
        let expiring = ClientCertificates.ofProcess.inUse(nowSeconds: now, expiringBefore: now + Self.warningSeconds)
        let ofClients = expiring.filter { neighbours.nodes.isDisjoint(with: $0.names) }
        state.expiringClients = ofClients.prefix(Self.maxClients).map(\.certificate)
        return state.expiringClients.map {
            .clientCertificateExpires(at: node, subject: $0.subject, secondsLeft: $0.expiresAtSeconds - now)
        }
    }

    private var expiryProblems: [Problem] {
        let now = Int(SteadyClock.wall.milliseconds / 1000)
        return ownCertificates.filter { $0.expiresAtSeconds < now + Self.warningSeconds }.map {
            .certificateExpires(
                at: node,
                subject: $0.subject,
                source: $0.source,
                secondsLeft: $0.expiresAtSeconds - now,
                isSpare: $0.isSpare
            )
        }
    }
}
