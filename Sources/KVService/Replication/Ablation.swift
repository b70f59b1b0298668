/// Rules of docs/replication.md left out, to prove that the tests would notice.
package enum Ablation: String, Sendable, CaseIterable {
    /// R1: every connection may send what servers send.
    case membership
    /// R2: a replica stores whatever view a record is meant for.
    case oneView = "one-view"
    /// R4: any newer record counts as one that came after the call of a retried write began.
    case reign
    /// R5: a member answers with records that not all replicas have.
    case committed
    /// R6: a new primary decides before it has asked the others.
    case gather
    /// R7: members read without a lease.
    case lease
    /// R7: a grant counts from its arrival.
    case sentAt = "sent-at"
    /// R7: a grant of any process of a node counts for that node's replica.
    case twins
    /// R8: a silent member is dropped though it may still read.
    case wait
    /// R8: a process that has just started takes itself for one that has granted nothing.
    case newWait = "new-wait"
    /// R8: a replica that is being dropped goes on getting grants.
    case regrant
    /// R9: a joining replica copies from a member that does not know it.
    case copyView = "copy-view"
    /// R12: a process starts without asking the running ones.
    case admission
    /// R14: a replica joins before its disk has what it copied, and nothing else.
    case kept
    /// R10: whatever a node finds on its disk counts, also what an earlier process left there.
    case diskIncarnation = "disk-incarnation"
    /// R14: tombstones go though a disk may have what they hide.
    case tombstones
    /// The last write to arrive wins, whatever its version.
    case versions
}
