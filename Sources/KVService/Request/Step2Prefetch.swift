import KVStorage
import KVWire

/// Starts to load the slots and records of a whole batch, so that their cache misses overlap.
extension NodeHandler {
    func prefetch(_ count: Int) {
        for index in 0..<count where staged.hasTarget(at: index) {
            let target = staged.targets + index
            target.pointee.stripe.lock()
            target.pointee.stripe.prefetchSlot(target.pointee.hash)
            target.pointee.stripe.unlock()
        }
        for index in 0..<count where staged.hasTarget(at: index) {
            let target = staged.targets + index
            target.pointee.stripe.lock()
            target.pointee.stripe.prefetchRecord(target.pointee.hash)
            target.pointee.stripe.unlock()
            if staged.kinds[index] == .mutation {
                let deadline = staged.mutations[index].expiresAt
                target.pointee.stripe.prefetchDigest(target.pointee.fingerprint, deadline: deadline)
            }
        }
    }
}
