import Glibc
import KVCore

/// The result of a write.
struct CallResult: BitwiseCopyable, Equatable {
    /// The version of the write's entry.
    var version: Version
    /// The encoded WriteResponse. One that a table returns holds until the table changes.
    var response = UnsafeRawBufferPointer(start: nil, count: 0)

    static func == (one: CallResult, other: CallResult) -> Bool {
        one.version == other.version && one.response.elementsEqual(other.response)
    }
}

/// The results of the calls that clients may still repeat (S5; RIFL, SOSP 2015).
///
/// A call that the table lacks is new, unless its client has closed it or it began at or below the floor. The table
/// forgets only calls for which one of the two holds, so no call takes effect twice.
struct CallTable: ~Copyable {
    enum Finding: Equatable {
        case new
        case known(CallResult)
        case tooOld
    }

    private struct Outcome {
        var number: UInt64
        var began: UInt64
        var version: Version
        /// The outcome owns this memory.
        var response: UnsafeMutableRawPointer?
        var responseBytes: Int

        var result: CallResult {
            CallResult(version: version, response: UnsafeRawBufferPointer(start: response, count: responseBytes))
        }

        /// Frees the response, and returns its size.
        @inline(__always)
        func release() -> Int {
            if response != nil { free(response) }
            return responseBytes
        }
    }

    /// A slot of the hash table. It owns the memory of its outcomes, which are in the order of their numbers.
    private struct Client {
        /// 0 = the slot is empty.
        var id: UInt64 = 0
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
            var (low, high) = (first, end)
            if low == high || outcomes.unsafelyUnwrapped[high - 1].number < number { return high }
            while low < high {
                let middle = (low + high) / 2
                if outcomes.unsafelyUnwrapped[middle].number < number { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    /// A line of a copy: an outcome with its response behind it, or what the table knows of a client if `version` is
    /// none.
    private struct Line: BitwiseCopyable {
        var call: CallID
        var version = Version.none
        var responseBytes: UInt64 = 0
    }

    private(set) var floor: UInt64 = 0
    /// The latest time at which one of its calls began; 0 = it is empty.
    private(set) var newestBegan: UInt64 = 0
    /// The memory that it takes.
    private(set) var bytes = 0
    private var slots = UnsafeMutableBufferPointer<Client>(start: nil, count: 0)
    private var clientCount = 0
    private let seed: UInt64

    /// - Parameter seed: random, so that clients cannot choose numbers that collide.
    init(seed: UInt64) { self.seed = seed }

    deinit {
        for client in slots {
            for outcome in client.open { _ = outcome.release() }
            free(client.outcomes)
        }
        slots.deallocate()
    }

    func find(_ call: CallID) -> Finding {
        if let client = slot(of: call.client), client.pointee.id != 0 {
            if call.number < client.pointee.firstOpen { return .tooOld }
            let index = client.pointee.index(of: call.number)
            if index < client.pointee.end, client.pointee.outcomes.unsafelyUnwrapped[index].number == call.number {
                return .known(client.pointee.outcomes.unsafelyUnwrapped[index].result)
            }
        }
        return call.began <= floor ? .tooOld : .new
    }

    /// Whether the table can note this call without more memory.
    func hasRoom(for call: CallID) -> Bool {
        guard let client = slot(of: call.client), client.pointee.id != 0 else { return false }
        return client.pointee.end - client.pointee.index(of: call.firstOpen) < max(1, client.pointee.capacity / 2)
    }

    /// Notes a call's result, and forgets the calls that its client has closed.
    mutating func note(_ call: CallID, _ result: CallResult) {
        let client = close(call.client, below: min(call.firstOpen, call.number), began: call.began)
        guard call.number >= client.pointee.firstOpen else { return }
        if client.pointee.end == client.pointee.capacity { makeRoom(client) }
        let (outcomes, end) = (client.pointee.outcomes.unsafelyUnwrapped, client.pointee.end)
        let index = client.pointee.index(of: call.number)
        if index < end {
            if outcomes[index].number == call.number { return }
            (outcomes + index + 1).moveInitialize(from: outcomes + index, count: end - index)
        }
        let count = result.response.count
        var outcome = Outcome(number: call.number, began: call.began, version: result.version, responseBytes: count)
        if count > 0 {
            guard let copy = malloc(count) else { fatalError("out of memory for a result of \(count) bytes") }
            outcome.response = memcpy(copy, result.response.baseAddress!, count)
            bytes += count
        }
        (outcomes + index).initialize(to: outcome)
        client.pointee.end += 1
    }

    /// Forgets the calls that began at or below `time`, and refuses them from now on.
    mutating func raiseFloor(to time: UInt64) {
        guard time > floor else { return }
        floor = time
        if newestBegan <= time { newestBegan = 0 }
        for index in slots.indices where slots[index].id != 0 {
            let open = slots[index].open
            slots[index].end = slots[index].first
            for outcome in open {
                guard outcome.began > time else {
                    bytes -= outcome.release()
                    continue
                }
                open[slots[index].end - slots[index].first] = outcome
                slots[index].end += 1
            }
            guard slots[index].newestBegan <= time else { continue }
            bytes -= slots[index].capacity * MemoryLayout<Outcome>.stride
            free(slots[index].outcomes)
            slots[index] = Client()
            clientCount -= 1
        }
        rehash()
    }

    /// `Ablation.floor`.
    mutating func forgetFloor() { floor = 0 }

    // MARK: Copies

    /// How many parts a copy needs if each is to have at most about `partBytes`.
    func partCount(partBytes: Int) -> Int {
        let line = MemoryLayout<Line>.size
        return 1 + slots.reduce(clientCount * line) { $1.open.reduce($0) { $0 + line + $1.responseBytes } } / partBytes
    }

    /// One of `count` parts. The parts may be of different moments, if the recipient gets the stream meanwhile.
    func part(_ part: Int, of count: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(bytesOf: floor)
        func append(_ line: Line, _ response: UnsafeRawBufferPointer? = nil) {
            guard hash(line.call.client &+ line.call.number) % count == part else { return }
            bytes.append(bytesOf: line)
            if let response { bytes += response }
        }
        for client in slots where client.id != 0 {
            var call = CallID(client: client.id, number: 0, firstOpen: client.firstOpen, began: client.newestBegan)
            append(Line(call: call))
            for outcome in client.open {
                (call.number, call.began) = (outcome.number, outcome.began)
                let line = Line(call: call, version: outcome.version, responseBytes: UInt64(outcome.responseBytes))
                append(line, outcome.result.response)
            }
        }
        return bytes
    }

    /// Merges a part of another table. False = the bytes are malformed.
    mutating func merge(_ part: UnsafeRawBufferPointer) -> Bool {
        guard part.count >= 8 else { return false }
        raiseFloor(to: part.loadUnaligned(as: UInt64.self))
        var offset = 8
        while offset < part.count {
            guard part.count - offset >= MemoryLayout<Line>.size else { return false }
            let line = part.loadUnaligned(fromByteOffset: offset, as: Line.self)
            let start = offset + MemoryLayout<Line>.size
            guard !line.call.isNone, line.responseBytes <= part.count - start else { return false }
            offset = start + Int(line.responseBytes)
            if line.version.isNone {
                _ = close(line.call.client, below: line.call.firstOpen, began: line.call.began)
            } else {
                let response = UnsafeRawBufferPointer(rebasing: part[start..<offset])
                note(line.call, CallResult(version: line.version, response: response))
            }
        }
        return true
    }

    // MARK: Memory

    @inline(__always)
    private mutating func close(_ id: UInt64, below firstOpen: UInt64, began: UInt64) -> UnsafeMutablePointer<Client> {
        if 2 * clientCount >= slots.count { rehash(adding: 1) }
        let client = slot(of: id).unsafelyUnwrapped
        if client.pointee.id == 0 {
            client.pointee.id = id
            clientCount += 1
        }
        newestBegan = max(newestBegan, began)
        client.pointee.newestBegan = max(client.pointee.newestBegan, began)
        client.pointee.firstOpen = max(client.pointee.firstOpen, firstOpen)
        while client.pointee.first < client.pointee.end,
            client.pointee.outcomes.unsafelyUnwrapped[client.pointee.first].number < firstOpen
        {
            bytes -= client.pointee.outcomes.unsafelyUnwrapped[client.pointee.first].release()
            client.pointee.first += 1
        }
        return client
    }

    /// The client's slot, or the empty one where it belongs; nil = the table has no slots.
    @inline(__always)
    private func slot(of id: UInt64) -> UnsafeMutablePointer<Client>? {
        guard let base = slots.baseAddress else { return nil }
        var index = hash(id) & (slots.count - 1)
        while base[index].id != id && base[index].id != 0 { index = (index + 1) & (slots.count - 1) }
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
        for client in old where client.id != 0 { slot(of: client.id)?.pointee = client }
        bytes += (count - old.count) * MemoryLayout<Client>.stride
        old.deallocate()
    }

    private mutating func makeRoom(_ client: UnsafeMutablePointer<Client>) {
        let (open, stride) = (client.pointee.open, MemoryLayout<Outcome>.stride)
        if let outcomes = client.pointee.outcomes { memmove(outcomes, open.baseAddress!, open.count * stride) }
        (client.pointee.first, client.pointee.end) = (0, open.count)
        guard 2 * open.count >= client.pointee.capacity else { return }
        let capacity = max(1, 4 * open.count)
        guard let memory = realloc(client.pointee.outcomes, capacity * stride) else {
            fatalError("out of memory for \(capacity) calls")
        }
        bytes += (capacity - client.pointee.capacity) * stride
        client.pointee.outcomes = memory.bindMemory(to: Outcome.self, capacity: capacity)
        client.pointee.capacity = capacity
    }
}
