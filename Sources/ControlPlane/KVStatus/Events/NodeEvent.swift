package import KVMetadata

/// Something that has happened to a node, and that an operator may ask about later. It never has a key or a value.
package struct NodeEvent: Sendable, Hashable {
    /// docs/guides/monitor.md lists the kinds.
    package enum Kind: String, Sendable, CaseIterable {
        case failover
        case shutdown
        case silence
        case restart
        case stall
        case cutOff = "cut_off"
        case copy
        case network
        case slowCall = "slow_call"
        case slowDisk = "slow_disk"
        case overload
        case connectionLimit = "connection_limit"
        case errors
        case problem
        case change
        /// A kind that only a newer server knows.
        case other

        /// Whether it says that a node was away.
        var isOutage: Bool { [.failover, .shutdown, .silence].contains(self) }
        /// Whether it may be the cause or the end of its node's outage.
        var isPartOfOutage: Bool { [.restart, .stall, .cutOff, .copy].contains(self) }
        /// Whether each node counts calls or connections of its own, so that the counts add up.
        var isTally: Bool { [.slowCall, .connectionLimit, .errors].contains(self) }
    }

    package let kind: Kind
    package let node: String
    /// Tells the events of one kind apart, such as the cause of a failover. The text may change while an event lasts.
    package let topic: String
    /// What anybody who reaches the admin port may read.
    package var text: String
    /// The text for administrators, if that says more: the names of tokens, and the addresses of clients.
    package var details: String
    /// How often it has happened.
    package var count: Int
    /// The name of the token that has caused it, if any. It only decides which event a full log drops.
    package var author = ""

    package init(
        _ kind: Kind,
        at node: String,
        topic: String = "",
        _ text: String,
        details: String = "",
        count: Int = 1
    ) {
        self.kind = kind
        self.node = node
        self.topic = topic
        self.text = text
        self.details = details
        self.count = count
    }

    /// A change in the audit log. Only the details say who has made it, or which token it concerns.
    package init(_ change: AuditLog.Entry, at node: String) {
        let text =
            switch change.name {
            case AuditLog.Entry.tokensFile: "the tokens file has changed"
            case AuditLog.Entry.mapFile: "the map file \(change.text)"
            default: "somebody \(change.text)"
            }
        let details = "\(Self.caller(name: change.name, host: change.host)) \(change.text)"
        self.init(.change, at: node, topic: text, text, details: details)
        author = change.name
    }

    /// - Parameter name: the name of the caller's token, or a placeholder such as `(none)`.
    package static func caller(name: String, host: String) -> String {
        (name.isEmpty || name == "(none)" ? "a client" : name) + (host.isEmpty ? "" : " at \(host)")
    }

    /// Whether the two differ at most in their nodes and figures.
    func resembles(_ other: NodeEvent) -> Bool {
        kind == other.kind && topic == other.topic && (kind != .change || details == other.details)
    }

    /// A length of time, such as `250 ms`, `1.2 s` or `7 min`.
    package static func text(milliseconds: UInt64) -> String {
        switch milliseconds {
        case ..<1000: "\(milliseconds) ms"
        case ..<10_000: "\(milliseconds / 1000).\(milliseconds % 1000 / 100) s"
        case ..<120_000: "\(milliseconds / 1000) s"
        case ..<7_200_000: "\(milliseconds / 60_000) min"
        case ..<172_800_000: "\(milliseconds / 3_600_000) h"
        default: "\(milliseconds / 86_400_000) days"
        }
    }
}
