/// A rule of docs/replication.md that a mutation test may disable, to prove that the checkers detect the violation.
/// Sources/Node/KVNode/Ablation.swift describes each switch under the same name.
package enum MembershipRule: String, Sendable, CaseIterable {
    case lease
    case sentAt = "sent-at"
    case twins
    case wait
    case regrant
    case rows
    case betterGroup = "better-group"
    case registryWait = "registry-wait"
    case padding
    case gather
    case greatestPosition = "greatest-position"
    case formerReplicas = "former-replicas"
    case lastWritable = "last-writable"
    case missingDisks = "missing-disks"
    case absentMembers = "absent-members"
    case missingHolders = "missing-holders"
    case holders
    case spareCopy = "spare-copy"
    case registryLease = "registry-lease"
    case winnerPause = "winner-pause"
    case keepCopy = "keep-copy"
    case setAside = "set-aside"
    case failedDisk = "failed-disk"
    case raisedLevel = "raised-level"
}
