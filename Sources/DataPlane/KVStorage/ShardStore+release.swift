import Synchronization

extension ShardStore {
    /// Frees the records of a store that is no longer in use. Each call does about `budget` nanoseconds of work (see
    /// `MaintenanceCost`). Returns true once all records are freed.
    package func release(budget: Int) -> Bool {
        releasePosition.withLock { cursor in
            var cost = 0
            while cursor.stripe < stripeCount {
                if cost >= budget { return false }
                let stripe = stripe(at: Int(cursor.stripe))
                stripe.lock()
                let reference = stripe.reference(cursor.position)
                cost += MaintenanceCost.segment
                var isDone = true
                if let segment = Segment(reference) {
                    isDone = stripe.removeAll(segment, near: cursor.position, budget: budget, &cost)
                }
                let last = reference.lastHash(cursor.position)
                if isDone, last == .max { stripe.removeDirectoryIfEmpty() }
                stripe.unlock()
                if isDone { cursor.advance(past: last) }
            }
            // Reset the cursor, so that a later call frees any record that was stored in the meantime.
            cursor = .start
            return true
        }
    }
}

extension Stripe {
    /// Frees a segment and its entries, and adds the work to `cost`.
    /// - Returns: false if `cost` reached `budget` first. The segment is then partly freed, and must not be searched.
    func removeAll(_ segment: Segment, near hash: UInt64, budget: Int, _ cost: inout Int) -> Bool {
        cost += segment.capacity * MaintenanceCost.slot
        for index in 0..<segment.capacity where !segment.slots[index].isEmpty {
            segment.prefetchEntry(at: index + Segment.prefetchDistance)
            let entry = segment.slots[index].entry
            count(entry.header.pointee, key: entry.key, by: -1)
            segment.slots[index] = Slot()
            segment.header.pointee.count -= 1
            let allocatedBytes = allocator.allocatedBytes
            allocator.free(entry.address, bytes: entry.bytes)
            cost += MaintenanceCost.free
            cost += MaintenanceCost.memory(bytes: allocatedBytes - allocator.allocatedBytes)
            // Check the budget only after freeing an entry, so that every call makes progress.
            if cost >= budget { return false }
        }
        removeEmpty(segment, near: hash)
        return true
    }

    /// Drops the directory once no segment is left.
    func removeDirectoryIfEmpty() {
        guard state.pointee.liveCount + state.pointee.tombstoneCount == 0 else { return }
        let references = UnsafeBufferPointer(
            start: state.pointee.directory,
            count: 1 << Int(state.pointee.directoryDepth)
        )
        if references.allSatisfy({ $0.slots == nil }) { removeDirectory() }
    }
}
