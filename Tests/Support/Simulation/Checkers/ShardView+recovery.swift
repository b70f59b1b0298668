internal import KVMetadata
internal import KVShardMap

/// What a view says of the writes that a recovery may have lost, from the least to the most.
enum ReportedLoss: Comparable {
    case nothing, recentWrites, olderCopy, inconsistentCopy, everything
}

extension ShardView {
    var formerNodes: [String] { former.map(\.replica.node) }

    /// The loss that this view reports for its own recovery.
    var reportedLoss: ReportedLoss {
        guard let loss, loss.view == number else { return .nothing }
        return switch loss.kind {
        case .recentWrites: .recentWrites
        case .olderCopy, .savedWrites: .olderCopy
        case .inconsistentCopy: .inconsistentCopy
        case .everything: .everything
        }
    }
}
