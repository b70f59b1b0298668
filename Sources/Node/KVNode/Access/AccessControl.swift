import KVRedis
import KVSecurity
import KVWire
import Synchronization

/// Tracks the identity of each connection of one event loop, and authorizes its requests. This is the only permission
/// check: on a server with an ACL, every request from every port passes `verdict` before it is decoded.
final class AccessControl: Authenticator {
    enum Verdict {
        case allowed
        /// The caller may use only certain key prefixes, so each key of the request must be checked with `allows`.
        case limited
        case denied
    }

    /// The state of one connection. It is a class so that consecutive requests can reuse it without a dictionary
    /// lookup.
    private final class Entry {
        @exclusivity(unchecked) var caller = Caller()
        @exclusivity(unchecked) var name = ClientName()
        @exclusivity(unchecked) var counter: RequestMeter.TokenCounter?
        @exclusivity(unchecked) var runACL: [UInt8]?
    }

    /// The server's ACL, or nil if clients need no token.
    private let rules: AccessRules?
    private let node: String
    private let meter: RequestMeter
    /// Lets any connection call server-only methods. It is set only by the mutation test `Ablation.membership`.
    private let trustsNonMembers: Bool
    private var list = AccessList()
    @exclusivity(unchecked) private(set) var revision: UInt64 = 0
    @exclusivity(unchecked) private var entries: [UInt64: Entry] = [:]
    @exclusivity(unchecked) private var latest: (connection: UInt64, entry: Entry)?
    /// The anonymous entry that is used for a closed connection.
    private let nobody = Entry()

    init(rules: AccessRules?, node: String, meter: RequestMeter, trustsNonMembers: Bool) {
        self.rules = rules
        self.node = node
        self.meter = meter
        self.trustsNonMembers = trustsNonMembers
        if let rules { (revision, list) = (rules.revision, rules.current) }
    }

    // MARK: Callers

    private func caller(_ connection: UInt64) -> Caller { entry(connection).caller }
    func isMember(_ connection: UInt64) -> Bool { entry(connection).caller.isMember }
    func isKnown(_ connection: UInt64) -> Bool { isMember(connection) || entry(connection).caller.grant != nil }

    func name(of connection: UInt64) -> ClientName { entry(connection).name }

    /// Changes a connection's identity, and looks up its permissions again.
    func update(_ connection: UInt64, _ change: (inout Caller) -> Void) {
        let entry = entries[connection] ?? Entry()
        entries[connection] = entry
        change(&entry.caller)
        entry.caller.lookUp(in: list)
        entry.name = ClientName(token: entry.caller.name, host: entry.caller.host)
        entry.runACL = entry.caller.isMember ? nil : entry.caller.grant.flatMap(RunACL.encodedField)
        entry.counter = entry.caller.grant.map { meter.counter(ofToken: $0.name) }
    }

    func present(token: [UInt8]?, on connection: UInt64) {
        update(connection) { $0.token = token.map(TokenDigest.init(of:)) }
    }

    /// Sets the connection's token, and throws if the ACL does not list it. A server without an ACL accepts every
    /// token.
    func authenticate(_ request: AuthenticateRequest, on connection: UInt64) throws(RPCError) {
        guard rules != nil else { return }
        present(token: Array(request.token.utf8), on: connection)
        if caller(connection).grant != nil { return }
        throw audited(RPCError(.unauthenticated, caller(connection).missingProof(at: node)), on: connection)
    }

    func forget(_ connection: UInt64) { (entries[connection], latest) = (nil, nil) }

    /// Applies a changed access list to the open connections.
    /// - Returns: whether the access list has changed.
    func followRules() -> Bool {
        guard let rules, revision != rules.revision else { return false }
        (revision, list) = (rules.revision, rules.current)
        for connection in Array(entries.keys) { update(connection) { _ in } }
        return true
    }

    @inline(__always)
    private func entry(_ connection: UInt64) -> Entry {
        if let latest, latest.connection == connection { return latest.entry }
        guard let entry = entries[connection] else { return nobody }
        latest = (connection, entry)
        return entry
    }

    // MARK: Decisions

    func verdict(on method: Method, of connection: UInt64) -> Verdict {
        let entry = entry(connection)
        if entry.caller.isMember { return .allowed }
        guard rules != nil else { return method.isForMembers && !trustsNonMembers ? .denied : .allowed }
        switch method.need {
        case .nothing: return .allowed
        case .membership: return .denied
        case .anyPermission: return entry.caller.grant == nil ? .denied : .allowed
        case .permission(let permission):
            guard entry.caller.grant?.permissions.contains(permission) == true else { return .denied }
            if prefixes(of: entry, for: permission) == nil { return .allowed }
            return method.namesItsKeys ? .limited : .denied
        }
    }

    /// Whether a caller with the verdict `limited` may use `key`. Permissions are granted by prefix, so true also
    /// covers every key that begins with `key`.
    func allows(_ key: UnsafeRawBufferPointer, to permission: Permissions, on connection: UInt64) -> Bool {
        guard let prefixes = prefixes(of: entry(connection), for: permission) else { return false }
        if prefixes.contains(where: { key.begins(with: $0.bytes) }) { return true }
        guard let redisKey = RecordSpace.aclKey(ofRecord: key) else { return false }
        return prefixes.contains { redisKey.starts(with: $0.bytes) }
    }

    /// The encoded field that limits this caller's Redis commands, or nil if the caller may read and write every key.
    func runACL(of connection: UInt64) -> [UInt8]? { entry(connection).runACL }

    /// Checks all permissions of a request that is not on the hot path. An administrative call goes to the audit log.
    func admit(_ request: RequestFrame) throws(RPCError) {
        let (method, connection) = (request.method, request.connection)
        switch verdict(on: method, of: connection) {
        case .denied: throw denial(of: method, on: connection)
        case .limited:
            let prefix: [UInt8] =
                switch method {
                case .scan: try ScanRequest(decoding: request.payload).prefix
                case .watch: try WatchRequest(decoding: request.payload).key
                default: []
                }
            guard prefix.withUnsafeBytes({ allows($0, to: .read, on: connection) }) else {
                throw denial(of: method, on: connection)
            }
        case .allowed:
            guard let rules, method.need == .permission(.administer) || method == .raiseVersions else { return }
            let caller = caller(connection)
            rules.audit.note(.init(.administrative, name: caller.name, host: caller.host, method.name))
        }
    }

    @inline(__always)
    private func prefixes(of entry: Entry, for permission: Permissions) -> [KeyPrefix]? {
        if permission == .read { return entry.caller.grant?.readPrefixes }
        return permission == .write ? entry.caller.grant?.writePrefixes : nil
    }

    // MARK: Records

    /// Counts a request for its token's metric.
    func count(on connection: UInt64) { entry(connection).counter?.requests.add(1, ordering: .relaxed) }

    /// Returns the error for a request that is not allowed, and writes it to the audit log.
    func denial(of method: Method, on connection: UInt64) -> RPCError {
        guard rules != nil, method.need != .membership else { return denial(ofNonMember: connection, method.name) }
        return audited(caller(connection).refusal(of: method, at: node), on: connection)
    }

    /// Returns and audits the error for a call that only members of the cluster may make.
    func denial(ofNonMember connection: UInt64, _ call: String) -> RPCError {
        let message = "only servers of the cluster may call \(call), after Introduce"
        return audited(RPCError(.unauthenticated, message), on: connection)
    }

    func refuse(_ method: Method, on connection: UInt64) -> RPCError {
        let error = denial(of: method, on: connection)
        meter.count(method)
        meter.fail(method, error.code)
        return error
    }

    func audited(_ error: RPCError, on connection: UInt64) -> RPCError {
        let caller = caller(connection)
        let kind: AuditLog.Kind = caller.grant == nil && error.code != .permissionDenied ? .unauthenticated : .denied
        rules?.audit.note(.init(kind, name: caller.name, host: caller.host, error.message))
        return error
    }
}
