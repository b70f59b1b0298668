internal import KVCore

/// What a connection has proved about its client, and whether it may stay. Only the methods of this type change that.
///
/// A connection begins anonymous, and becomes so again if its token is revoked or it is closed. Near the connection
/// limit it also begins on trial. A trial that has ended never begins again.
struct Admission {
    /// The stages of a provisional admission. Near the connection limit, the remaining capacity is reserved for other
    /// nodes and operators, so a new connection must show that it may stay (see `ConnectionSlots`).
    enum Trial {
        case none
        /// The client has sent no request yet.
        case begun
        /// The next request decides whether the connection stays.
        case greeted
        /// The client has authenticated. If that does not entitle it to stay, its next request decides.
        case proved
        /// The client's first request was handled, and the loop must now decide whether it stays.
        case served
        /// The client has sent GetStatus, as operators' tools do. It stays until a new connection displaces it.
        case guest
    }

    /// The progress of a provisional admission, or `.none` if the connection is fully admitted.
    private(set) var trial: Trial
    /// Whether the client has yet to finish its TLS handshake, or to present a required token.
    private(set) var isAnonymous = true
    /// Whether the peer has proved that it is another node of the cluster.
    private(set) var isOfNode = false
    /// Whether the connection's TLS hello has the mark of the cluster's nodes. It is nil until that has been checked.
    private(set) var hasNodeMark: Bool?
    /// The handler's `accountRevision` when the connection was last assigned to the queue of its account.
    private(set) var accountRevision: UInt64?
    /// When the connection was accepted, or its token revoked. The authentication timeout starts here.
    private(set) var acceptedAt: LoopTime

    init(acceptedAt: LoopTime = .zero, isOnTrial: Bool = false) {
        self.acceptedAt = acceptedAt
        trial = isOnTrial ? .begun : .none
    }

    var isOnTrial: Bool { trial != .none }

    /// Whether the loop must now decide if the connection stays.
    var awaitsDecision: Bool { trial == .served || trial == .proved }

    // MARK: Identity

    mutating func noteHello(hasNodeMark: Bool) {
        assert(self.hasNodeMark == nil, "a connection has one hello")
        self.hasNodeMark = hasNodeMark
    }

    /// Records that the TLS handshake is done, and that the client has presented any required token.
    mutating func authenticate() {
        assert(isAnonymous, "only an anonymous client authenticates")
        isAnonymous = false
        if trial == .greeted { trial = .proved }
    }

    /// Records that the connection has been assigned to the queue of its account.
    mutating func noteAccount(revision: UInt64?, isOfNode: Bool) {
        assert(!isAnonymous, "an anonymous client has no account")
        accountRevision = revision
        self.isOfNode = isOfNode
    }

    /// Makes the client anonymous again, and restarts its authentication timeout.
    mutating func revoke(at now: LoopTime) {
        assert(!isAnonymous, "an anonymous client has no token to revoke")
        isAnonymous = true
        acceptedAt = now
    }

    /// Withdraws all that the connection has gained, because it is being closed.
    mutating func withdraw() {
        trial = .none
        isAnonymous = true
        isOfNode = false
    }

    // MARK: The trial

    /// Advances the trial after a frame was handled.
    mutating func advanceTrial() {
        switch trial {
        case .none, .proved, .served, .guest: break
        case .begun: trial = .greeted
        case .greeted: trial = .served
        }
    }

    /// Keeps the connection on trial, with no decision due before another request.
    mutating func prolongTrial() { if isOnTrial { trial = .greeted } }

    /// Lets a connection on trial stay until a new one displaces it.
    mutating func admitAsGuest() { if isOnTrial { trial = .guest } }

    /// Admits the connection fully.
    mutating func endTrial() { trial = .none }
}
