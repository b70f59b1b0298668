import CLinux
import Glibc
import KVCore
import KVStorage

/// Deduplicates a shard's writes by keeping the results of calls that clients may still retry (rule S5 of
/// docs/internals/replication.md; RIFL, SOSP 2015).
///
/// A call is one write together with its retries, which share an id. A client *closes* a call by promising not to retry
/// it. The table forgets a call only if it is closed or began at or before the cutoff time, and
/// rejects such calls as too old, so no call takes effect twice. Any other call that is not in the table is new.
///
/// A client is identified by its number together with the caller that owns it, so callers never share a call.
///
/// The table may drop a large response earlier. A retry of that call is then rejected as too old as well.
///
/// A result refers to a large value by key and version. The value is copied only when a write replaces it, once for all
/// results. A large result is freed when a later call of the same *lane* of its client, to any shard, shows that the
/// caller has it.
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

    /// Limits the cost of keeping outcomes sorted: inserting a call out of order shifts its client's later outcomes.
    /// After this many shifts since the last housekeeping, a call that would shift over 1,024 more is refused.
    private static let maxMoves = 1 << 19
    /// A table with at least this many slots grows in steps.
    static let minSlotsForGrowthSteps = 1 << 16
    /// One step initializes 4 KiB. Each step adds at most one client, so at most 17/32 of the slots are ever in use.
    private static let slotsPerGrowthStep = 64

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
    /// While the table grows in steps: memory for twice as many slots, and how many of them are initialized.
    private var nextSlots: UnsafeMutablePointer<Client>?
    private var nextSlotCount = 0

    /// - Parameter seed: random, so that clients cannot choose numbers that collide. It must differ between nodes,
    ///   because a copy arrives in the order of its source's hashes.
    init(seed: UInt64) { self.seed = seed }

    deinit {
        for client in slots {
            for outcome in client.open { outcome.response.destroy() }
            free(client.outcomes)
        }
        slots.deallocate()
        nextSlots?.deallocate()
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
        if part == .slot { return linux_prefetch(base + home(of: id)) }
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
        note(call, of: claimSlot(for: call), digest: digest, version: version, result, in: store, mayAllocate)
    }

    @inline(__always)
    private mutating func note(
        _ call: CallID,
        of client: UnsafeMutablePointer<Client>,
        digest: RequestDigest,
        version: Version,
        _ result: CallResult?,
        in store: ShardStore?,
        _ mayAllocate: () -> Bool
    ) {
        close(call, of: client, below: min(call.firstOpen, call.number))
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

    /// Serializes the page that starts at `cursor`, or the first page. Its cost is independent of the table's size.
    ///
    /// The table may change between two pages. Every call that it has from the first page to the last is in one of
    /// them. The recipient learns of newer calls from the replication log.
    /// - Parameter maxBytes: the page's approximate size limit. A page with a single call may be much larger.
    func page(at cursor: DeduplicationPage.Cursor?, maxBytes: Int, in store: ShardStore? = nil) -> DeduplicationPage {
        var page = DeduplicationPage(cutoff: cutoff, maxBytes: maxBytes)
        forEachClient(from: cursor) { client in
            // The end is fixed when the copy reaches the client, so that new calls cannot prolong the copy forever.
            var start = DeduplicationPage.Cursor(
                client: client.id,
                owner: client.owner,
                lastNumber: client.open.last?.number ?? 0
            )
            if let cursor, cursor.client == client.id, cursor.owner == client.owner { start = cursor }
            page.next = append(client, from: start, to: &page, in: store)
            return page.next == nil
        }
        return page
    }

    /// Appends a client's outcomes and state to a page. Returns where to continue if they do not all fit.
    private func append(
        _ client: Client,
        from start: DeduplicationPage.Cursor,
        to page: inout DeduplicationPage,
        in store: ShardStore?
    ) -> DeduplicationPage.Cursor? {
        var state = CallID(client: client.id, number: 0, firstOpen: client.firstOpen, began: client.newestBegan)
        state.owner = client.owner
        if page.isFull { return start }
        var isStateImplied = false
        for outcome in client.open[(client.index(of: start.number) - client.first)...] {
            if outcome.number > start.lastNumber { break }
            var call = state
            call.number = outcome.number
            call.began = outcome.began
            call.lane = outcome.response.laneIfLarge ?? 0
            let result = outcome.response.portable(in: store)
            guard page.append(call, digest: outcome.digest, version: outcome.version, result: result) else {
                var next = start
                next.number = outcome.number
                return next
            }
            if outcome.began == client.newestBegan { isStateImplied = true }
        }
        if !isStateImplied { page.append(clientState: state) }
        return nil
    }

    /// Visits the clients from the cursor's client on, in the order of their ranks, until `visit` returns false.
    ///
    /// A client lies between its home slot and the next empty one. So all clients of a cluster (a run of occupied
    /// slots) rank below those of the next cluster, and it suffices to sort each cluster.
    private func forEachClient(from cursor: DeduplicationPage.Cursor?, while visit: (Client) -> Bool) {
        let firstRank = cursor.map { rank($0.client, $0.owner) } ?? (0, 0, 0)
        var index = cursor.map { home(of: $0.client) } ?? 0
        var cluster: [Client] = []
        while index < slots.count {
            cluster.removeAll(keepingCapacity: true)
            while case let position = index & (slots.count - 1), case let client = slots[position], client.id != 0 {
                // Clients that have wrapped around to the first slots belong to the last cluster.
                let hasWrapped = home(of: client.id) > position
                if hasWrapped == (index >= slots.count), rank(client.id, client.owner) >= firstRank {
                    cluster.append(client)
                }
                index += 1
            }
            if cluster.count > 1 { cluster.sort { rank($0.id, $0.owner) < rank($1.id, $1.owner) } }
            guard cluster.allSatisfy(visit) else { return }
            index += 1
        }
    }

    /// A client's position in a copy. It changes only when an unrestricted client gets an owner. The rank then grows,
    /// so a copy may repeat that client, but cannot miss it.
    private func rank(_ id: UInt64, _ owner: CallerID) -> (UInt64, UInt64, UInt64) { (hash(id), id, owner.rawValue) }

    /// Merges a page of another table. Returns false if the bytes are malformed.
    mutating func merge(_ page: UnsafeRawBufferPointer, in store: ShardStore? = nil, mayAllocate: () -> Bool = { true })
        -> Bool
    {
        guard let contents = DeduplicationPage.parse(page) else { return false }
        raiseCutoff(to: contents.cutoff)
        var remaining = contents.items[...]
        while let first = remaining.first {
            let client = claimSlot(for: first.call)
            if first.isClientState {
                close(first.call, of: client, below: first.call.firstOpen)
                remaining.removeFirst()
                continue
            }
            let outcomes = remaining.prefix {
                !$0.isClientState && $0.call.client == first.call.client && $0.call.owner == first.call.owner
            }
            merge(outcomes, into: client, in: store, mayAllocate)
            remaining.removeFirst(outcomes.count)
        }
        return true
    }

    /// Merges one or more outcomes of a client. Its later outcomes, which came from the replication log, are set aside
    /// meanwhile. Otherwise each insertion would shift all of them.
    private mutating func merge(
        _ items: ArraySlice<DeduplicationPage.Item>,
        into client: UnsafeMutablePointer<Client>,
        in store: ShardStore?,
        _ mayAllocate: () -> Bool
    ) {
        let start = client.pointee.index(of: items[items.startIndex].call.number)
        var later = ArraySlice(client.pointee.open.suffix(client.pointee.end - start))
        client.pointee.end = start
        for item in items {
            while let outcome = later.first, outcome.number <= item.call.number {
                append(later.removeFirst(), to: client)
            }
            // The replication log may have delivered the call already. `note` would make room for it a second time.
            if let known = client.pointee.open.last, known.number == item.call.number, !known.response.isForgotten {
                close(item.call, of: client, below: min(item.call.firstOpen, item.call.number))
                continue
            }
            note(item.call, of: client, digest: item.digest, version: item.version, item.result, in: store, mayAllocate)
        }
        for outcome in later { append(outcome, to: client) }
    }

    private mutating func append(_ outcome: Outcome, to client: UnsafeMutablePointer<Client>) {
        if client.pointee.end == client.pointee.capacity { makeRoom(client) }
        (client.pointee.outcomes.unsafelyUnwrapped + client.pointee.end).initialize(to: outcome)
        client.pointee.end += 1
    }

    // MARK: Memory

    /// Returns the slot of the call's client, and adds the client if it is new. Other slots may move.
    @inline(__always)
    private mutating func claimSlot(for call: CallID) -> UnsafeMutablePointer<Client> {
        if 2 * clientCount >= slots.count { grow() }
        let client = slot(of: call.client, call.owner).unsafelyUnwrapped
        if client.pointee.id == 0 {
            client.pointee.id = call.client
            client.pointee.owner = call.owner
            clientCount += 1
        }
        // A client that began before the cluster had tokens belongs to the first caller that continues it.
        if client.pointee.owner == .unrestricted { client.pointee.owner = call.owner }
        return client
    }

    /// Records when the call began, and forgets its client's calls with numbers below `firstOpen`.
    @inline(__always)
    private mutating func close(_ call: CallID, of client: UnsafeMutablePointer<Client>, below firstOpen: UInt64) {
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
    }

    /// The client's slot, or the empty one where it belongs. It is nil if the table has no slots.
    @inline(__always)
    private func slot(of id: UInt64, _ owner: CallerID) -> UnsafeMutablePointer<Client>? {
        guard let base = slots.baseAddress else { return nil }
        var index = home(of: id)
        while base[index].id != 0, base[index].id != id || !base[index].owner.matches(owner) {
            index = (index + 1) & (slots.count - 1)
        }
        return base + index
    }

    /// The slot at which the search for a client starts. It grows with the hash at every table size, which lets a copy
    /// continue after the table has been resized.
    @inline(__always)
    private func home(of id: UInt64) -> Int {
        Int(truncatingIfNeeded: hash(id).multipliedFullWidth(by: UInt64(truncatingIfNeeded: slots.count)).high)
    }

    @inline(__always)
    private func hash(_ id: UInt64) -> UInt64 {
        let (high, low) = (id ^ seed).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        return high ^ low
    }

    /// Doubles the slots, or takes one step towards that.
    ///
    /// Page faults in the new memory are most of the cost, so a large table spreads them over many calls. Otherwise a
    /// slow joining replica could stall and be dropped at the same table size in every attempt to copy the table.
    @inline(never)
    private mutating func grow() {
        guard slots.count >= Self.minSlotsForGrowthSteps else { return rehash(adding: 1) }
        let next = nextSlots ?? UnsafeMutablePointer<Client>.allocate(capacity: 2 * slots.count)
        nextSlots = next
        (next + nextSlotCount).initialize(repeating: Client(), count: Self.slotsPerGrowthStep)
        nextSlotCount += Self.slotsPerGrowthStep
        tableBytes += Self.slotsPerGrowthStep * MemoryLayout<Client>.stride
        guard nextSlotCount == 2 * slots.count else { return }
        let grown = takeNextSlots()
        moveClients(to: grown)
    }

    /// Ends any growth in steps. The caller owns the returned memory.
    private mutating func takeNextSlots() -> UnsafeMutableBufferPointer<Client> {
        let taken = UnsafeMutableBufferPointer<Client>(start: nextSlots, count: nextSlotCount)
        tableBytes -= nextSlotCount * MemoryLayout<Client>.stride
        nextSlots = nil
        nextSlotCount = 0
        return taken
    }

    private mutating func rehash(adding added: Int = 0) {
        takeNextSlots().deallocate()
        var count = clientCount + added == 0 ? 0 : 4
        while count < 3 * (clientCount + added) { count *= 2 }
        let empty = count == 0 ? UnsafeMutableBufferPointer<Client>(start: nil, count: 0) : .allocate(capacity: count)
        empty.initialize(repeating: Client())
        moveClients(to: empty)
    }

    private mutating func moveClients(to empty: UnsafeMutableBufferPointer<Client>) {
        let old = slots
        slots = empty
        for client in old where client.id != 0 { slot(of: client.id, client.owner)?.pointee = client }
        tableBytes += (slots.count - old.count) * MemoryLayout<Client>.stride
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
