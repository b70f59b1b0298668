package import KVCore
import KVMembership
package import KVReplica
import KVStorage

extension Node {
    /// The live records of the node's replica or kept copy of a shard, or nil if it has neither. It is too slow for a
    /// server.
    package func observedValues(of shard: Int) -> [ObservedRecord]? {
        guard let store = membership.copy(of: shard)?.records else { return nil }
        return replicas.withStores { store.observedValues(now: environment.now) }
    }

    package func observedReplica(of shard: Int) -> ObservedReplica {
        replicas.withReplica(shard) { replica in
            ObservedReplica(
                view: replica.view,
                last: replica.last,
                replicated: replica.replicated,
                commit: replica.commit,
                flushed: replica.flushed,
                mayCommit: replica.role.isPrimary && replica.isDurable && !replica.isBlocked,
                callCutoff: replica.callCutoff
            )
        }
    }

    /// Returns the calls that the node's replica of the shard would execute, instead of treating them as retries.
    package func newCalls(among calls: [CallID], of shard: Int) -> [CallID] {
        replicas.withReplica(shard) { replica in calls.filter { replica.isNew($0) } }
    }

    /// Whether the node would now answer a read of the shard without asking another node.
    package func hasLease(_ shard: Int) -> Bool { table.hasLease(shard, now: environment.now) }
}

/// How far one node's replica of a shard has come.
package struct ObservedReplica {
    /// The number of its view, or 0 if the node has no replica.
    package let view: UInt64
    package let last: Version
    package let replicated: Version
    package let commit: Version
    /// The newest entry on the node's disk, if it is a member of a durable view.
    package let flushed: Version
    /// Whether it is the primary of a durable view that has the members and the working disks for a commit.
    package let mayCommit: Bool
    package let callCutoff: UInt64
}
