import CLinux
import Glibc
import KVCore
import KVStorage

/// Deduplicates a shard's writes by keeping the results of calls that clients may still retry (rule S5 of
/// docs/replication.md; RIFL, SOSP 2015).
///
/// A call is one write together with its retries, which share an id. A client *closes* a call by promising not to retry
/// it. The table forgets a call only if it is closed or began at or before the cutoff time, and
/// rejects such calls as too old, so no call takes effect twice. Any other call that is not in the table is new.
///
/// A client is identified by its number together with the caller that owns it, so callers never share a call.
///
/// The table may drop a large response earlier. A retry of that call is then rejected as too old as well.
package struct DeduplicationTable: ~Copyable {
    enum Finding {
        case new
        /// The call has already run, with this version and response. The response is valid until the table changes.
        case known(Version, KeptResponse)
        case tooOld
        /// A different request has already used this id.
        case reused

        var isNew: Bool { if case .new = self { true } else { false } }
    }

    private struct Outcome {
        var number: UInt64
        var began: UInt64
        var digest: RequestDigest
        var version: Version
        var response: KeptResponse
    }

    /// A slot of the hash table, for one client. It owns the memory of that client's outcomes, which are sorted by call
    /// number.
    private struct Client {
        /// The client's id, or 0 if the slot is empty.
        var id: UInt64 = 0
        var owner = CallerID.unrestricted
        var firstOpen: UInt64 = 0
        var newestBegan: UInt64 = 0
        var outcomes: UnsafeMutablePointer<Outcome>?
        var first = 0
        var end = 0
        var capacity = 0

        var open: UnsafeMutableBufferPointer<Outcome> { .init(start: outcomes.map { $0 + first }, count: end - first) }

        /// The index of the first outcome whose number is at least `number`.
        @inline(__always)
        func index(of number: UInt64) -> Int {
            var low = first
            var high = end
            if low == high || outcomes.unsafelyUnwrapped[high - 1].number < number { return high }
            while low < high {
                let middle = (low + high) / 2
                if outcomes.unsafelyUnwrapped[middle].number < number { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    /// One item of a serialised table. If `version` is `.none`, it holds a client's state. Otherwise it is an outcome,
    /// and its references and its response follow it.
    private struct Line: BitwiseCopyable {
        var call: CallID
        var digest = RequestDigest.unknown
        var version = Version.none
        var referenceBytes: UInt32 = 0
        /// The size of the response, or `UInt32.max` if it is forgotten.
        var responseBytes: UInt32 = 0
    }

    /// Limits the cost of keeping outcomes sorted: inserting a call out of order shifts its client's later outcomes.
    /// After this many shifts since the last housekeeping, a call that would shift over 1,024 more is refused.
    private static let maxMoves = 1 << 19

    /// The number of outcomes that out-of-order calls have moved since the last round of housekeeping.
    var moveCount = 0
    private(set) var cutoff: UInt64 = 0
    /// The latest start time of any call in the table, or 0 if the table is empty.
    private(set) var newestBegan: UInt64 = 0
    /// The values to which responses refer.
    var shared = ResultValueReferences()
    /// The memory of the slots and the outcomes, and that of the large responses.
    private var tableBytes = 0
    private var responseBytes = 0
    private var slots = UnsafeMutableBufferPointer<Client>(start: nil, count: 0)
    private var clientCount = 0
    private let seed: UInt64

    /// - Parameter seed: random, so that clients cannot choose numbers that collide.
    init(seed: UInt64) { self.seed = seed }

    deinit {
        for client in slots {
            for outcome in client.open { outcome.response.destroy() }
            free(client.outcomes)
        }
        slots.deallocate()
    }

    /// The table's total memory, in bytes.
    var bytes: Int { tableBytes + responseBytes + shared.bytes }

    @inline(__always)
    func find(_ call: CallID, digest: RequestDigest = .unknown) -> Finding {
        if let client = slot(of: call.client, call.owner), client.pointee.id != 0 {
            if call.number < client.pointee.firstOpen { return .tooOld }
            let index = client.pointee.index(of: call.number)
            if index < client.pointee.end, case let outcome = client.pointee.outcomes.unsafelyUnwrapped + index,
                outcome.pointee.number == call.number
            {
                guard outcome.pointee.digest.matches(digest) else { return .reused }
                return outcome.pointee.response.isForgotten
                    ? .tooOld : .known(outcome.pointee.version, outcome.pointee.response)
            }
        }
        return call.began <= cutoff ? .tooOld : .new
    }

    /// The memory that `prefetch` loads. Prefetch the slot first, because it holds the address of the outcomes.
    package enum Prefetch { case slot, outcomes }

    /// Prefetches into the CPU cache the memory that the client's next call will need.
    @inline(__always)
    func prefetch(_ part: Prefetch, of id: UInt64) {
        guard let base = slots.baseAddress else { return }
        if part == .slot { return linux_prefetch(base + hash(id) & (slots.count - 1)) }
        guard let client = slot(of: id, .unrestricted), let outcomes = client.pointee.outcomes else { return }
        linux_prefetch(outcomes + client.pointee.first)
        linux_prefetch(outcomes + client.pointee.end)
    }

    /// Returns the memory that the client's open calls would need including this one, or 0 if it fits without growing.
    /// Returns nil if the call is too far out of order.
    func bytes(with call: CallID) -> Int? {
        guard let client = slot(of: call.client, call.owner), client.pointee.id != 0 else {
            return MemoryLayout<Outcome>.stride
        }
        let open = client.pointee.end - client.pointee.index(of: call.firstOpen)
        if moveCount > Self.maxMoves, client.pointee.end - client.pointee.index(of: call.number) > 1024 {
            return nil
        }
        return open < max(1, client.pointee.capacity / 2) ? 0 : (open + 1) * MemoryLayout<Outcome>.stride
    }

    /// Records a call's result, and forgets the calls that its client has closed.
    /// - Parameters:
    ///   - result: the call's result, or nil if only its version is known.
    ///   - store: the store with the values to which the result refers.
    ///   - mayAllocate: returns whether there is memory for a large response.
    mutating func note(
        _ call: CallID,
        digest: RequestDigest = .unknown,
        version: Version,
        _ result: CallResult?,
        in store: ShardStore? = nil,
        mayAllocate: () -> Bool = { true }
    ) {
        let client = close(call, below: min(call.firstOpen, call.number))
        guard call.number >= client.pointee.firstOpen else { return }
        if client.pointee.end == client.pointee.capacity { makeRoom(client) }
        let outcomes = client.pointee.outcomes.unsafelyUnwrapped
        let end = client.pointee.end
        let index = client.pointee.index(of: call.number)
        if index == end || outcomes[index].number != call.number {
            if index < end {
                (outcomes + index + 1).moveInitialize(from: outcomes + index, count: end - index)
                moveCount += end - index
            }
            (outcomes + index).initialize(
                to: Outcome(
                    number: call.number,
                    began: call.began,
                    digest: digest,
                    version: version,
                    response: .forgotten
                )
            )
            client.pointee.end += 1
        }
        // Fill in a missing response. A joining replica may have seen the call before it had the values that the
        // response refers to.
        guard let result, outcomes[index].response.isForgotten else { return }
        outcomes[index].response = KeptResponse(
            result,
            lane: call.lane,
            in: store,
            &shared,
            counting: &responseBytes,
            mayAllocate: mayAllocate
        )
    }

    /// Undoes the last `note`, after the call's records could not be stored for lack of memory.
    mutating func remove(_ call: CallID) {
        guard case .some(let client) = slot(of: call.client, call.owner), let outcomes = client.pointee.outcomes else {
            return
        }
        let index = client.pointee.index(of: call.number)
        let end = client.pointee.end
        guard index < end, outcomes[index].number == call.number else { return }
        outcomes[index].response.release(&shared, counting: &responseBytes)
        (outcomes + index).moveInitialize(from: outcomes + index + 1, count: end - index - 1)
        client.pointee.end -= 1
    }

    /// Frees the large responses of the calls for which `isOver` returns true. The calls stay in the table, so a retry
    /// is rejected as too old instead of running again.
    mutating func forgetLargeResponses(where isOver: (_ lane: UInt64, _ began: UInt64, Version) -> Bool) {
        for client in slots where responseBytes > 0 {
            for index in client.open.indices {
                let outcome = client.open[index]
                guard let lane = outcome.response.laneIfLarge, isOver(lane, outcome.began, outcome.version) else {
                    continue
                }
                client.open[index].response.release(&shared, counting: &responseBytes)
            }
        }
        shared.trim()
    }

    /// Forgets the calls that began at or below `time`, and refuses them from now on.
    mutating func raiseCutoff(to time: UInt64) {
        guard time > cutoff else { return }
        cutoff = time
        if newestBegan <= time { newestBegan = 0 }
        for index in slots.indices where slots[index].id != 0 {
            let open = slots[index].open
            slots[index].end = slots[index].first
            for var outcome in open {
                guard outcome.began > time else {
                    outcome.response.release(&shared, counting: &responseBytes)
                    continue
                }
                open[slots[index].end - slots[index].first] = outcome
                slots[index].end += 1
            }
            guard slots[index].newestBegan <= time else {
                // The client is still active. Shrink its buffer if a past burst has left it mostly empty.
                if slots[index].capacity > 8 * (slots[index].open.count + 1) { resize(slots.baseAddress! + index) }
                continue
            }
            if let outcomes = slots[index].outcomes {
                deallocate(outcomes, slots[index].capacity * MemoryLayout<Outcome>.stride, counting: &tableBytes)
            }
            slots[index] = Client()
            clientCount -= 1
        }
        rehash()
        shared.trim()
    }

    /// Lowers a cutoff that only a wrong clock explains to where it would be after a loss of the table. The forgotten
    /// calls stay refused: those with a right time by the new cutoff, and the others as too far ahead.
    mutating func correctCutoff(at agreed: WallTime) {
        if cutoff > (agreed + 3 * DeduplicationTimeouts.afterLoss).milliseconds {
            cutoff = (agreed + DeduplicationTimeouts.afterLoss).milliseconds
        }
    }

    /// Resets the cutoff, which breaks deduplication. Only the mutation test `Ablation.cutoff` calls it.
    mutating func forgetCutoff() { cutoff = 0 }

    /// Traps if a search could miss a call (S5).
    func checkInvariants() {
        precondition(slots.count { $0.id != 0 } == clientCount, "all clients are counted")
        for client in slots where client.id != 0 {
            precondition(slot(of: client.id, client.owner)?.pointee.id == client.id, "a search finds each client")
            precondition(client.end <= client.capacity, "the outcomes fit their memory")
            var previous: UInt64?
            for outcome in client.open {
                precondition(previous.map { $0 < outcome.number } ?? true, "outcomes are sorted by their numbers")
                precondition(outcome.number >= client.firstOpen, "a closed call has no outcome")
                precondition(outcome.began <= client.newestBegan, "a client is forgotten only after its calls")
                previous = outcome.number
            }
        }
    }

    // MARK: Copies

    /// Returns the number of parts into which the serialised table must be split to keep each near or below
    /// `partBytes`.
    func partCount(partBytes: Int, in store: ShardStore? = nil) -> Int {
        let line = MemoryLayout<Line>.size
        let total = slots.reduce(clientCount * line) { total, client in
            client.open.reduce(total) { $0 + line + $1.response.portableBytes(in: store) }
        }
        return 1 + total / partBytes
    }

    /// Serialises one of `count` parts of the table. The parts may be taken at different times, as long as the
    /// recipient also receives the shard's new writes.
    func part(_ part: Int, of count: Int, in store: ShardStore? = nil) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(bytesOf: cutoff)
        func isInPart(_ call: CallID) -> Bool { hash(call.client &+ call.number) % count == part }
        for client in slots where client.id != 0 {
            var call = CallID(client: client.id, number: 0, firstOpen: client.firstOpen, began: client.newestBegan)
            call.owner = client.owner
            if isInPart(call) { bytes.append(bytesOf: Line(call: call)) }
            for outcome in client.open {
                call.number = outcome.number
                call.began = outcome.began
                call.lane = outcome.response.laneIfLarge ?? 0
                guard isInPart(call) else { continue }
                var line = Line(call: call, digest: outcome.digest, version: outcome.version, responseBytes: .max)
                let result = outcome.response.portable(in: store)
                if let result {
                    line.referenceBytes = UInt32(result.references.count)
                    line.responseBytes = UInt32(result.response.count)
                }
                bytes.append(bytesOf: line)
                if let result { bytes += result.references + result.response }
            }
        }
        return bytes
    }

    /// Merges a part of another table. Returns false if the bytes are malformed.
    mutating func merge(_ part: UnsafeRawBufferPointer, in store: ShardStore? = nil, mayAllocate: () -> Bool = { true })
        -> Bool
    {
        guard part.count >= 8 else { return false }
        raiseCutoff(to: part.loadUnaligned(as: UInt64.self))
        var offset = 8
        while offset < part.count {
            guard part.count - offset >= MemoryLayout<Line>.size else { return false }
            let line = part.loadUnaligned(fromByteOffset: offset, as: Line.self)
            let start = offset + MemoryLayout<Line>.size
            let isForgotten = line.responseBytes == .max
            let middle = start + Int(line.referenceBytes)
            offset = middle + (isForgotten ? 0 : Int(line.responseBytes))
            guard !line.call.isNone, offset <= part.count else { return false }
            let result = CallResult(
                response: UnsafeRawBufferPointer(rebasing: part[middle..<offset]),
                references: UnsafeRawBufferPointer(rebasing: part[start..<middle])
            )
            guard ReplicationEntry.Reference.forEach(in: result.references) else { return false }
            if line.version.isNone {
                _ = close(line.call, below: line.call.firstOpen)
            } else {
                note(
                    line.call,
                    digest: line.digest,
                    version: line.version,
                    isForgotten ? nil : result,
                    in: store,
                    mayAllocate: mayAllocate
                )
            }
        }
        return true
    }

    // MARK: Memory

    @inline(__always)
    private mutating func close(_ call: CallID, below firstOpen: UInt64) -> UnsafeMutablePointer<Client> {
        if 2 * clientCount >= slots.count { rehash(adding: 1) }
        let client = slot(of: call.client, call.owner).unsafelyUnwrapped
        if client.pointee.id == 0 {
            client.pointee.id = call.client
            client.pointee.owner = call.owner
            clientCount += 1
        }
        // A client that began before the cluster had tokens belongs to the first caller that continues it.
        if client.pointee.owner == .unrestricted { client.pointee.owner = call.owner }
        newestBegan = max(newestBegan, call.began)
        client.pointee.newestBegan = max(client.pointee.newestBegan, call.began)
        client.pointee.firstOpen = max(client.pointee.firstOpen, firstOpen)
        while client.pointee.first < client.pointee.end,
            client.pointee.outcomes.unsafelyUnwrapped[client.pointee.first].number < firstOpen
        {
            client.pointee.outcomes.unsafelyUnwrapped[client.pointee.first].response.release(
                &shared,
                counting: &responseBytes
            )
            client.pointee.first += 1
        }
        return client
    }

    /// The client's slot, or the empty one where it belongs. It is nil if the table has no slots.
    @inline(__always)
    private func slot(of id: UInt64, _ owner: CallerID) -> UnsafeMutablePointer<Client>? {
        guard let base = slots.baseAddress else { return nil }
        var index = hash(id) & (slots.count - 1)
        while base[index].id != 0, base[index].id != id || !base[index].owner.matches(owner) {
            index = (index + 1) & (slots.count - 1)
        }
        return base + index
    }

    private func hash(_ number: UInt64) -> Int {
        let (high, low) = (number ^ seed).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        return Int((high ^ low) >> 1)
    }

    private mutating func rehash(adding added: Int = 0) {
        let old = slots
        var count = clientCount + added == 0 ? 0 : 4
        while count < 3 * (clientCount + added) { count *= 2 }
        slots = count == 0 ? UnsafeMutableBufferPointer(start: nil, count: 0) : .allocate(capacity: count)
        slots.initialize(repeating: Client())
        for client in old where client.id != 0 { slot(of: client.id, client.owner)?.pointee = client }
        tableBytes += (count - old.count) * MemoryLayout<Client>.stride
        old.deallocate()
    }

    private mutating func makeRoom(_ client: UnsafeMutablePointer<Client>) {
        let open = client.pointee.open
        let stride = MemoryLayout<Outcome>.stride
        if let outcomes = client.pointee.outcomes { memmove(outcomes, open.baseAddress!, open.count * stride) }
        client.pointee.first = 0
        client.pointee.end = open.count
        if 2 * open.count >= client.pointee.capacity { resize(client) }
    }

    /// Gives the client room for four times its open calls.
    private mutating func resize(_ client: UnsafeMutablePointer<Client>) {
        let open = client.pointee.open
        let stride = MemoryLayout<Outcome>.stride
        let capacity = max(1, 4 * open.count)
        let memory = allocate(capacity * stride, counting: &tableBytes)
        if let old = client.pointee.outcomes {
            memory.copyMemory(from: old + client.pointee.first, byteCount: open.count * stride)
            deallocate(old, client.pointee.capacity * stride, counting: &tableBytes)
        }
        client.pointee.outcomes = memory.bindMemory(to: Outcome.self, capacity: capacity)
        client.pointee.first = 0
        client.pointee.end = open.count
        client.pointee.capacity = capacity
    }
}
