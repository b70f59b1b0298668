import Glibc
import KVCore
import KVMetadata
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVWire
import Synchronization

/// Tracks the identity of each connection of one event loop, and authorizes its requests. This is the only permission
/// check: on a server with an ACL, every request from every port passes `verdict` before it is decoded.
final class AccessControl: Authenticator {
    enum Verdict {
        case allowed
        /// The caller may use only certain key prefixes, so each key of the request must be checked with `allows`.
        /// For ChangeSettings it means that the caller may only record a backup.
        case limited
        case denied
        /// The request has passed all checks before it began to wait.
        case admitted
    }

    /// The state of one connection.
    private final class Entry {
        var credentials = Credentials()
        var name = ClientName()
        var counter: RequestCounts.TokenCounter?
        var caller: Caller?

        /// Counts the connection for another credential from now on.
        func count(in next: RequestCounts.TokenCounter?) {
            if next === counter { return }
            counter?.connections.subtract(1, ordering: .relaxed)
            next?.connections.add(1, ordering: .relaxed)
            next?.logins.add(1, ordering: .relaxed)
            counter = next
        }
    }

    /// The server's ACL, or nil if clients need no token.
    private let rules: AccessRules?
    private let auditLog: AuditLog
    private let callers: Callers
    private let unrestricted: Caller
    /// The caller in the last envelope, which the next one probably has too.
    private var lastForwarded: Caller?
    private var isLastForwardedRevoked = false
    private let node: String
    private let counts: RequestCounts
    /// Lets any connection call server-only methods. It is set only by the mutation test `Ablation.membership`.
    private let trustsNonMembers: Bool
    private var list = AccessList()
    private(set) var revision: UInt64 = 0
    /// How often the identity or the permissions of a connection have been set.
    private(set) var updateCount: UInt64 = 0
    private var entries: [UInt64: Entry] = [:]
    /// Recently used entries, by the low bits of their connections' numbers. It saves most requests a hashed lookup.
    private var recent = [(connection: UInt64, entry: Entry)?](repeating: nil, count: AccessControl.recentCount)
    private static var recentCount: Int { 1024 }
    /// The anonymous entry that is used for a closed connection.
    private let nobody = Entry()

    init(
        rules: AccessRules?,
        auditLog: AuditLog,
        callers: Callers,
        node: String,
        counts: RequestCounts,
        trustsNonMembers: Bool
    ) {
        self.rules = rules
        self.auditLog = auditLog
        self.callers = callers
        unrestricted = callers.unrestricted
        self.node = node
        self.counts = counts
        self.trustsNonMembers = trustsNonMembers
        if let rules {
            revision = rules.revision
            list = rules.current
        }
    }

    // MARK: Callers

    private func credentials(_ connection: UInt64) -> Credentials { entry(connection).credentials }
    func isMember(_ connection: UInt64) -> Bool { entry(connection).credentials.isMember }
    func isKnown(_ connection: UInt64) -> Bool { isMember(connection) || entry(connection).credentials.grant != nil }

    func grant(of connection: UInt64) -> CallerGrant? { entry(connection).caller?.grant }

    func account(of connection: UInt64) -> SchedulingAccount? {
        let entry = entry(connection)
        if entry.credentials.isMember || rules == nil { return entry.credentials.memberAccount }
        return entry.caller.map { .caller($0.id) }
    }

    /// Who uses a connection. Another node has one for each caller whose requests it forwards.
    func name(of connection: UInt64) -> ClientName {
        var name = entry(connection).name
        if let lastForwarded, entry(connection).credentials.memberAccount == .caller(lastForwarded.id) {
            name.token = lastForwarded.name
        }
        return name
    }

    func host(of connection: UInt64) -> String { entry(connection).credentials.host }
    func node(of connection: UInt64) -> String { entry(connection).credentials.node }
    func acceptedAt(_ connection: UInt64) -> MonotonicTime { entry(connection).credentials.acceptedAt }

    /// Changes a connection's identity, and looks up its permissions again.
    func update(_ connection: UInt64, _ change: (inout Credentials) -> Void) {
        let entry = entries[connection] ?? Entry()
        entries[connection] = entry
        updateCount += 1
        change(&entry.credentials)
        entry.credentials.lookUp(in: list)
        entry.name = ClientName(token: entry.credentials.name, host: entry.credentials.host)
        entry.caller = entry.credentials.isMember ? nil : entry.credentials.grant.map { callers.caller(with: $0) }
        entry.count(in: entry.credentials.grant.map(counts.counter))
    }

    func present(token: [UInt8]?, on connection: UInt64) {
        update(connection) { $0.token = token.map(TokenDigest.init(of:)) }
    }

    /// Sets the connection's token, and throws if the ACL does not list it. A server without an ACL accepts every
    /// token.
    func authenticate(_ request: AuthenticateRequest, on connection: UInt64) throws(RPCError) {
        guard rules != nil else { return }
        present(token: Array(request.token.utf8), on: connection)
        if credentials(connection).grant != nil { return }
        throw audited(RPCError(.unauthenticated, credentials(connection).missingProof(at: node)), on: connection)
    }

    func forget(_ connection: UInt64) {
        entries.removeValue(forKey: connection)?.count(in: nil)
        recent[Self.recentIndex(of: connection)] = nil
    }

    /// Applies a changed access list to the open connections.
    /// - Returns: whether the access list has changed.
    func followRules() -> Bool {
        guard let rules, revision != rules.revision else { return false }
        revision = rules.revision
        list = rules.current
        lastForwarded = nil
        for connection in Array(entries.keys) { update(connection) { _ in } }
        return true
    }

    @inline(__always)
    private func entry(_ connection: UInt64) -> Entry {
        let index = Self.recentIndex(of: connection)
        if let known = recent[index], known.connection == connection { return known.entry }
        guard let entry = entries[connection] else { return nobody }
        recent[index] = (connection, entry)
        return entry
    }

    private static func recentIndex(of connection: UInt64) -> Int { Int(connection % UInt64(recentCount)) }

    // MARK: Decisions

    /// Sets a request's caller, and decides whether the request may run.
    @inline(__always)
    func identify(_ frame: RequestFrame) -> (request: NodeRequest, verdict: Verdict) {
        var request = NodeRequest(frame, from: unrestricted)
        var verdict = Verdict.allowed
        // Without an ACL, only the methods between nodes are restricted.
        if rules != nil || frame.method.isForMembers {
            (request.caller, verdict) = callerAndVerdict(on: frame.method, of: frame.call.connection)
        }
        return Envelope.begins(frame.content.received) ? opened(request, verdict) : (request, verdict)
    }

    /// Takes a request and its caller out of another node's envelope. Any other envelope stays closed, and so fails to
    /// decode. The request is denied if its credential is revoked, which the other node may not have learned yet.
    @inline(never)
    private func opened(_ request: NodeRequest, _ verdict: Verdict) -> (request: NodeRequest, verdict: Verdict) {
        guard isMember(request.connection), let envelope = Envelope(request.payload) else { return (request, verdict) }
        if !isLastForwarded(envelope.encodedGrant) {
            lastForwarded = callers.caller(encodedGrant: Array(envelope.encodedGrant))
            isLastForwardedRevoked = lastForwarded.map { list.hasRevoked($0.credential) } ?? false
        }
        guard let caller = lastForwarded else { return (request, verdict) }
        var inner = request.with(payload: envelope.request)
        inner.caller = caller
        inner.hasNodeCall = envelope.hasNodeCall
        return (inner, isLastForwardedRevoked ? .denied : verdict)
    }

    @inline(__always)
    private func isLastForwarded(_ encodedGrant: UnsafeRawBufferPointer) -> Bool {
        guard let last = lastForwarded?.encodedGrant, let bytes = encodedGrant.baseAddress else { return false }
        return last.count == encodedGrant.count && memcmp(last, bytes, last.count) == 0
    }

    private func callerAndVerdict(on method: Method, of connection: UInt64) -> (Caller, Verdict) {
        let entry = entry(connection)
        return (entry.caller ?? unrestricted, verdict(on: method, of: entry))
    }

    func mayAdminister(_ connection: UInt64) -> Bool { verdict(on: .changeSettings, of: connection) == .allowed }

    func verdict(on method: Method, of connection: UInt64) -> Verdict { verdict(on: method, of: entry(connection)) }

    @inline(__always)
    private func verdict(on method: Method, of entry: Entry) -> Verdict {
        if entry.credentials.isMember { return .allowed }
        guard rules != nil else { return method.isForMembers && !trustsNonMembers ? .denied : .allowed }
        switch method.need {
        case .nothing: return .allowed
        case .membership: return .denied
        case .anyPermission: return entry.credentials.grant == nil ? .denied : .allowed
        case .permission(let permission):
            guard entry.credentials.grant?.permissions.contains(permission) == true else {
                return verdictAsBackup(on: method, of: entry)
            }
            if prefixes(of: entry, for: permission) == nil { return .allowed }
            return method.namesItsKeys ? .limited : .denied
        }
    }

    /// Decides on a caller that lacks the method's own permission. `backup` allows a part of two others.
    @inline(never)
    private func verdictAsBackup(on method: Method, of entry: Entry) -> Verdict {
        guard entry.credentials.grant?.permissions.contains(.backup) == true else { return .denied }
        if method == .getShardContents { return .allowed }
        return method == .changeSettings ? .limited : .denied
    }

    /// Whether a caller with the verdict `limited` may use `key`. Permissions are granted by prefix, so true also
    /// covers every key that begins with `key`.
    func allows(_ key: UnsafeRawBufferPointer, to permission: Permissions, on connection: UInt64) -> Bool {
        guard let prefixes = prefixes(of: entry(connection), for: permission) else { return false }
        // A message's key says which databases hear it, so only PUBLISH may choose that key.
        if permission == .write, RecordGroup(ofRecord: key)?.kind == .message { return false }
        if prefixes.contains(where: { key.begins(with: $0.bytes) }) { return true }
        guard let redisKey = RecordSpace.aclKey(ofRecord: key) else { return false }
        return prefixes.contains { redisKey.starts(with: $0.bytes) }
    }

    /// Decodes a request that is not on the hot path, if its caller has all permissions for it. An administrative call
    /// goes to the audit log.
    func admit(_ frame: NodeRequest, decode: () throws(RPCError) -> ColdRequest) throws(RPCError) -> ColdRequest {
        let method = frame.method
        let connection = frame.connection
        if isForwardedAndRevoked(frame) { throw denial(of: frame) }
        switch verdict(on: method, of: connection) {
        case .denied: throw denial(of: method, on: connection)
        case .limited:
            let request = try decode()
            guard isWithinLimits(request, frame) else { throw denial(of: method, on: connection) }
            if method.isAudited { audit(.administrative, frame, method.name) }
            return request
        case .allowed, .admitted:
            if method.isAudited { audit(.administrative, frame, method.name) }
            return try decode()
        }
    }

    /// Whether a caller with the verdict `limited` may make a request: it may use all keys that the request names, or
    /// the request only records a backup.
    private func isWithinLimits(_ request: ColdRequest, _ frame: NodeRequest) -> Bool {
        if case .changeSettings(let change) = request {
            var recording = ChangeSettingsRequest(lastBackupMilliseconds: change.lastBackupMilliseconds)
            recording.backupPath = change.backupPath
            recording.continuousBackups = change.continuousBackups
            recording.continuousBackupsEnded = change.continuousBackupsEnded
            recording.firstBackupMilliseconds = change.firstBackupMilliseconds
            recording.recoveryWindowShort = change.recoveryWindowShort
            recording.backupVolumeTight = change.backupVolumeTight
            return change == recording
        }
        if case .watch(let watch) = request, let feed = Feed(key: watch.key, isPrefix: watch.isPrefix) {
            return feed.databases.contains { frame.caller.mayFollow(feed, in: $0) }
        }
        guard let keys = request.keys, case .permission(let permission) = frame.method.need else { return false }
        func isAllowed(_ key: [UInt8]) -> Bool {
            key.withUnsafeBytes { allows($0, to: permission, on: frame.connection) }
        }
        if keys.allSatisfy(isAllowed) { return true }
        // A scan or a watch of a sharded database asks for all of its slots. Its answers leave out what else is there.
        func allowsNames(_ names: [UInt8], under prefix: [UInt8]) -> Bool {
            DatabaseTag.database(ofSlotPrefix: prefix).map { isAllowed(RecordSpace.aclPrefix(of: $0) + names) } ?? false
        }
        switch request {
        case .scan(let scan): return allowsNames(scan.namePrefix, under: scan.prefix)
        case .watch(let watch): return watch.isPrefix && allowsNames(watch.namePrefix, under: watch.key)
        default: return false
        }
    }

    @inline(__always)
    private func prefixes(of entry: Entry, for permission: Permissions) -> [KeyPrefix]? {
        if permission == .read { return entry.credentials.grant?.readPrefixes }
        return permission == .write ? entry.credentials.grant?.writePrefixes : nil
    }

    // MARK: Records

    func count(calls: Int, on connection: UInt64) { entry(connection).counter?.calls.add(calls, ordering: .relaxed) }

    private func isForwardedAndRevoked(_ request: NodeRequest) -> Bool {
        isMember(request.connection) && list.hasRevoked(request.caller.credential)
    }

    /// Returns the error for a request that is not allowed, and writes it to the audit log.
    func denial(of request: NodeRequest) -> RPCError {
        guard isForwardedAndRevoked(request) else { return denial(of: request.method, on: request.connection) }
        let message = "the credential of \(request.caller.name) is revoked"
        audit(.unauthenticated, request, message)
        return RPCError(.unauthenticated, message)
    }

    func denial(of method: Method, on connection: UInt64) -> RPCError {
        guard rules != nil, method.need != .membership else { return denial(ofNonMember: connection, method.name) }
        return audited(credentials(connection).refusal(of: method, at: node), on: connection)
    }

    /// Returns and audits the error for a call that only members of the cluster may make.
    func denial(ofNonMember connection: UInt64, _ call: String) -> RPCError {
        let message = "only servers of the cluster may call \(call), after Introduce"
        return audited(RPCError(.unauthenticated, message), on: connection)
    }

    func refuse(_ method: Method, on connection: UInt64) -> RPCError { denial(of: method, on: connection) }

    /// Writes a line to the audit log under the name of the request's caller, also if another node has forwarded it.
    func audit(_ kind: AuditLog.Kind, _ request: NodeRequest, _ text: String) { auditor(kind, request)(text) }

    /// Returns a function that does so later, on any thread. Without an ACL, only changes are logged.
    func auditor(_ kind: AuditLog.Kind, _ request: NodeRequest) -> @Sendable (String) -> Void {
        guard rules != nil || kind == .change else { return { _ in } }
        let credentials = credentials(request.connection)
        let name = request.caller.id == .unrestricted ? credentials.name : request.caller.name
        return { [auditLog, host = credentials.host] in auditLog.note(.init(kind, name: name, host: host, $0)) }
    }

    func audited(_ error: RPCError, on connection: UInt64) -> RPCError {
        let credentials = credentials(connection)
        let kind: AuditLog.Kind =
            credentials.grant == nil && error.code != .permissionDenied ? .unauthenticated : .denied
        if rules != nil { auditLog.note(.init(kind, name: credentials.name, host: credentials.host, error.message)) }
        return error
    }
}
