import Glibc
package import KVCore

extension ShardStore {
    /// Visits a page of records, tombstones too, and returns where the next page begins, or nil after the last page. A
    /// record that exists from the first page to the last is visited at least once, whatever is written meanwhile.
    ///
    /// A page ends once its records reach `maxBytes`, or after an estimated `budget` nanoseconds of work, so it may be
    /// empty. `visit` runs under a table's lock: it must copy the bytes that it needs, and must not call this store. It
    /// returns whether it included the record; only included records count towards `maxBytes`.
    ///
    /// The scan skips each segment (a part of a table) that has no version above `since`, so its cost depends on the
    /// number of changes. In the other segments it visits all records, including older ones, unless `skipsOlder` is
    /// set. It then leaves out most of those, without hashing their keys. The same applies to keys without `prefix`.
    package func scan(
        from cursor: ScanCursor,
        prefix: [UInt8] = [],
        since: Version = .none,
        skipsOlder: Bool = false,
        maxBytes: Int,
        budget: Int,
        choosing visit: (RecordView) -> Bool
    ) -> ScanCursor? {
        scanStored(
            from: cursor,
            prefix: prefix,
            since: since,
            skipsOlder: skipsOlder,
            maxBytes: maxBytes,
            budget: budget
        ) { visit($0.view) }
    }

    @inline(__always)
    func scanStored(
        from cursor: ScanCursor,
        prefix: [UInt8] = [],
        since: Version = .none,
        skipsOlder: Bool = false,
        maxBytes: Int,
        budget: Int,
        choosing visit: (StoredRecord) -> Bool
    ) -> ScanCursor? {
        var page = ScanPage(maxBytes: maxBytes, budget: budget, prefix: prefix, skipsOlder: skipsOlder && !since.isNone)
        var cursor = cursor
        while cursor.stripe < stripeCount {
            if page.isFull { return cursor }
            let stripe = stripe(at: Int(cursor.stripe))
            stripe.lock()
            let last = page.step(stripe, from: cursor.position, since: since) { visit($0) ? $0.bytes : 0 }
            stripe.unlock()
            cursor.advance(past: last)
        }
        return nil
    }

    /// Whether a scan at `cursor` has already passed the key with this hash.
    package func isScanned(_ hash: UInt64, at cursor: ScanCursor) -> Bool {
        (UInt32(truncatingIfNeeded: hash) & UInt32(stripeCount - 1), hash) < (cursor.stripe, cursor.position)
    }
}

/// The page of a scan that is being filled. Records are visited in the order of their hashes.
struct ScanPage: ~Copyable {
    private struct Candidate {
        var hash: UInt64
        var entry: StoredRecord
    }

    private let maxBytes: Int
    private let budget: Int
    private let prefix: [UInt8]
    private let skipsOlder: Bool
    private var bytes = 0
    private var cost = 0
    /// The value of `bytes` at which the current step ends.
    private var stepEnd = 0
    /// The records of one cluster, which is a run of consecutive occupied slots.
    private var candidates: UnsafeMutablePointer<Candidate>
    private var candidateCount = 0
    private var candidateCapacity = 256

    /// A step releases the table's lock after this many bytes, so that writers never wait for a whole page to be
    /// copied.
    private static let stepBytes = 128 << 10

    init(maxBytes: Int, budget: Int, prefix: [UInt8], skipsOlder: Bool) {
        self.prefix = prefix
        self.skipsOlder = skipsOlder
        self.maxBytes = maxBytes
        self.budget = budget
        candidates = .allocate(capacity: candidateCapacity)
    }

    deinit { candidates.deallocate() }

    var isFull: Bool { bytes >= maxBytes || cost >= budget }

    /// Passes one segment's records to `show` in hash order, starting at the hash `position`, and returns the last hash
    /// that it has covered. It stops early at a limit on bytes or work, and skips a segment with no version above
    /// `since`. `show` returns the number of bytes that it copied. The caller holds the lock of `stripe`, the table.
    ///
    /// A record's home slot, where probing for it starts, grows with its hash, and the record lies between that slot
    /// and the next empty one. So the records of one cluster (a run of full slots) have hashes below those of the next
    /// cluster, and it suffices to sort each cluster.
    mutating func step(_ stripe: Stripe, from position: UInt64, since: Version, _ show: (StoredRecord) -> Int) -> UInt64
    {
        let reference = stripe.reference(position)
        cost += MaintenanceCost.segment
        guard let segment = Segment(reference), since.isNone || segment.header.pointee.newest > since else {
            return reference.lastHash(position)
        }
        let keyHash = stripe.keyHash
        stepEnd = min(maxBytes, bytes + Self.stepBytes)
        let start = reference.home(position)
        var index = start
        defer { cost += (index - start) * MaintenanceCost.slot }
        while index < segment.capacity {
            candidateCount = 0
            while index < segment.capacity, !segment.slots[index].isEmpty {
                segment.prefetchEntry(at: index + Segment.prefetchDistance)
                let entry = segment.slots[index].entry
                if skipsOlder && entry.header.pointee.version <= since || !entry.key.begins(with: prefix) {
                    cost += MaintenanceCost.version
                    index += 1
                    continue
                }
                let candidate = candidate(segment.slots[index], keyHash)
                // Records from the segment's end may have wrapped around to its first slots. They are visited last.
                if candidate.hash >= position, reference.home(candidate.hash) <= index { append(candidate) }
                index += 1
            }
            if index == segment.capacity { appendWrapped(segment, position, keyHash) }
            if let last = visitCandidates(show) { return last }
            index += 1
        }
        return reference.lastHash(position)
    }

    private mutating func appendWrapped(_ segment: Segment, _ position: UInt64, _ keyHash: KeyHash) {
        var index = 0
        while !segment.slots[index].isEmpty {
            let candidate = candidate(segment.slots[index], keyHash)
            if candidate.hash >= position, segment.reference.home(candidate.hash) > index { append(candidate) }
            index += 1
        }
    }

    /// Visits the cluster in hash order. Returns the hash after which the step must end, or nil. Records of one hash
    /// stay together, since a cursor cannot tell them apart.
    private mutating func visitCandidates(_ show: (StoredRecord) -> Int) -> UInt64? {
        if candidateCount > 1 {
            var cluster = UnsafeMutableBufferPointer(start: candidates, count: candidateCount)
            cluster.sort { $0.hash < $1.hash }
        }
        for index in 0..<candidateCount {
            let shown = show(candidates[index].entry)
            bytes += shown
            cost += MaintenanceCost.record + MaintenanceCost.memory(bytes: shown)
            let isLastOfHash =
                index + 1 == candidateCount || candidates[index + 1].hash != candidates[index].hash
            if isLastOfHash, bytes >= stepEnd || cost >= budget { return candidates[index].hash }
        }
        return nil
    }

    private func candidate(_ slot: Slot, _ keyHash: KeyHash) -> Candidate {
        Candidate(hash: keyHash(slot.entry.key), entry: slot.entry)
    }

    private mutating func append(_ candidate: Candidate) {
        if candidateCount == candidateCapacity {
            let larger = UnsafeMutablePointer<Candidate>.allocate(capacity: candidateCapacity * 2)
            larger.moveInitialize(from: candidates, count: candidateCount)
            candidates.deallocate()
            candidates = larger
            candidateCapacity *= 2
        }
        (candidates + candidateCount).initialize(to: candidate)
        candidateCount += 1
    }
}
