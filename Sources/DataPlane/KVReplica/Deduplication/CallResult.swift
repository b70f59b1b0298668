import KVCore
import KVStorage
import KVWire
import Synchronization

/// The result of a write, in the form that is replicated. Stored values in it are replaced by references to their keys.
struct CallResult {
    /// The encoded WriteResponse, without the values of `references`; or, if `isRefusal`, an encoded `RefusedStep`.
    var response = UnsafeRawBufferPointer(start: nil, count: 0)
    /// A sequence of encoded `ReplicationEntry.Reference` values.
    var references = UnsafeRawBufferPointer(start: nil, count: 0)

    /// The `references` of a transaction that a step has stopped: one reference without a version, which no stored
    /// value matches. The mark is part of the format of the log and of replication.
    static let refusalMark: [UInt8] = [UInt8(0)].withUnsafeBytes {
        ReplicationEntry.Reference(key: $0, version: .none, place: 0).encoded
    }

    var bytes: Int { response.count + references.count }
    var isRefusal: Bool { references.elementsEqual(Self.refusalMark) }
}

/// A write's response, which a `DeduplicationTable` keeps to answer retries. Short responses are stored inline. The
/// table must call `release` to free the others.
struct KeptResponse: BitwiseCopyable {
    private struct Loan {
        let place: Int
        let value: ResultValueReferences.Pointer
    }

    /// The header of a large response's heap block. The loans (references to stored values) and the response follow it.
    private struct Block {
        let lane: UInt64
        let loanCount: Int
        let responseBytes: Int

        var bytes: Int { MemoryLayout<Block>.stride + loanCount * MemoryLayout<Loan>.stride + responseBytes }
    }

    private static var maxShortBytes: Int { 32 }
    private static var large: Int32 { -1 }

    /// The size of an inline response. It is `large` for a response on the heap, and less than that for a forgotten
    /// one.
    private var size = Self.large - 1
    /// Whether the response is a `RefusedStep`, which is always inline.
    private var isRefusal = false
    /// The response, or the address of its block.
    private var words: (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)

    /// A placeholder for the response of a call that has taken effect, when that response is no longer known.
    static var forgotten: KeptResponse { KeptResponse() }

    private init() {}

    /// Stores a result. It is forgotten at once if the store lacks a value that it refers to, which can happen on a
    /// replica that is still copying the shard.
    /// - Parameter mayAllocate: returns whether there is memory for a large response.
    @inline(__always)
    init(
        _ result: CallResult,
        lane: UInt64,
        in store: ShardStore?,
        _ shared: inout ResultValueReferences,
        counting bytes: inout Int,
        mayAllocate: () -> Bool
    ) {
        guard result.references.isEmpty || result.isRefusal, result.response.count <= Self.maxShortBytes else {
            if mayAllocate() { makeBlock(result, lane: lane, in: store, &shared, counting: &bytes) }
            return
        }
        isRefusal = !result.references.isEmpty
        size = Int32(truncatingIfNeeded: result.response.count)
        if size > 0 { withUnsafeMutableBytes(of: &words) { $0.copyMemory(from: result.response) } }
    }

    private mutating func makeBlock(
        _ result: CallResult,
        lane: UInt64,
        in store: ShardStore?,
        _ shared: inout ResultValueReferences,
        counting bytes: inout Int
    ) {
        var loanCount = 0
        ReplicationEntry.Reference.forEach(in: result.references) { _ in loanCount += 1 }
        let head = Block(lane: lane, loanCount: loanCount, responseBytes: result.response.count)
        let block = allocate(head.bytes, counting: &bytes).initializeMemory(as: Block.self, to: head)
        size = Self.large
        words.0 = UInt64(UInt(bitPattern: block))
        var next = UnsafeMutableRawPointer(block + 1)
        var isWhole = true
        ReplicationEntry.Reference.forEach(in: result.references) { reference in
            let hash = store?.pool.hash(reference.key) ?? 0
            if store?.liveRecord(reference.key, hash: hash)?.version != reference.version { isWhole = false }
            let loan = Loan(place: reference.place, value: shared.share(reference.key, hash: hash))
            next = UnsafeMutableRawPointer(next.initializeMemory(as: Loan.self, to: loan) + 1)
        }
        UnsafeMutableRawBufferPointer(start: next, count: head.responseBytes).copyMemory(from: result.response)
        if !isWhole { release(&shared, counting: &bytes) }
    }

    var isForgotten: Bool { size < Self.large }

    /// The call's lane (see `Lanes` below) if the response is on the heap, and nil otherwise.
    var laneIfLarge: UInt64? { block?.pointee.lane }

    private var block: UnsafeMutablePointer<Block>? {
        size == Self.large ? UnsafeMutablePointer(bitPattern: UInt(words.0)) : nil
    }

    private var loans: UnsafeBufferPointer<Loan> {
        let start = block.map { UnsafeRawPointer($0 + 1).assumingMemoryBound(to: Loan.self) }
        return UnsafeBufferPointer(start: start, count: block?.pointee.loanCount ?? 0)
    }

    /// Frees and forgets a response on the heap. An inline response stays.
    @inline(__always)
    mutating func release(_ shared: inout ResultValueReferences, counting bytes: inout Int) {
        guard let block else { return }
        for loan in loans { shared.release(loan.value) }
        deallocate(block, block.pointee.bytes, counting: &bytes)
        self = .forgotten
    }

    /// Frees the response without updating the shared values' index. Use it only when the whole deduplication table is
    /// destroyed.
    func destroy() {
        guard let block else { return }
        var bytes = 0
        for loan in loans { loan.value.release(counting: &bytes) }
        deallocate(block, 0, counting: &bytes)
    }

    /// The encoded response without the stored values that it refers to.
    private var stripped: [UInt8] {
        guard let block else { return withUnsafeBytes(of: words) { Array($0.prefix(max(0, Int(size)))) } }
        return Array(
            UnsafeRawBufferPointer(start: loans.baseAddress! + loans.count, count: block.pointee.responseBytes)
        )
    }

    /// The step that has stopped the call, if it is such a transaction.
    var refusedStep: RefusedStep? { isRefusal ? try? RefusedStep(decoding: stripped) : nil }

    /// The encoded response as its caller got it, or nil if it is forgotten, or the call has a `refusedStep` instead.
    func whole(in store: ShardStore?) -> [UInt8]? {
        if isForgotten || isRefusal { return nil }
        if loans.isEmpty { return stripped }
        guard var response = try? MutationResponse(decoding: stripped) else { return nil }
        for loan in loans {
            guard let value = loan.value.bytes(in: store), loan.place <= response.results.count else { return nil }
            if loan.place == 0 {
                response.value = Array(value)
            } else {
                response.results[loan.place - 1].value = Array(value)
            }
        }
        return response.encoded()
    }

    /// Returns the response in the form of a `CallResult`, to be copied to a replica that has the same records. Returns
    /// nil if the response is forgotten.
    func portable(in store: ShardStore?) -> (response: [UInt8], references: [UInt8])? {
        if isForgotten { return nil }
        var references = isRefusal ? CallResult.refusalMark : []
        for loan in loans {
            guard let record = loan.value.record(in: store) else { return whole(in: store).map { ($0, []) } }
            references +=
                ReplicationEntry.Reference(key: record.key, version: record.version, place: loan.place).encoded
        }
        return (stripped, references)
    }
}

/// Tracks when the newest call of each lane began. A lane is a client's sequence of calls that never overlap, so a
/// newer call proves that earlier results can be freed (rule S5 of docs/internals/replication.md). A hash collision
/// evicts a lane, which only delays freeing its results.
final class Lanes: @unchecked Sendable {
    private static let count = 8192
    /// The bits of a `words` element that hold the newest call's start time. The bits above them hold the high bits of
    /// the lane's number, to detect collisions.
    private static let timeMask: UInt64 = 1 << 42 - 1

    private let words = UnsafeMutablePointer<Atomic<UInt64>>.allocate(capacity: count)

    init() {
        UnsafeMutableRawPointer(words).initializeMemory(as: UInt8.self, repeating: 0, count: 8 * Self.count)
    }

    deinit { words.deallocate() }

    /// The call that is noted last counts, even if its time is lower: a client corrects its clock for each shard.
    @inline(__always)
    func note(_ call: CallID) {
        guard call.lane != 0 else { return }
        let word = call.lane & ~Self.timeMask | call.began & Self.timeMask
        words[Int(call.lane % UInt64(Self.count))].store(word, ordering: .relaxed)
    }

    /// Whether a later call has begun in the lane, which proves that the call that started at `began` has ended.
    @inline(__always)
    func isOver(lane: UInt64, began: UInt64) -> Bool {
        let word = words[Int(lane % UInt64(Self.count))].load(ordering: .relaxed)
        return lane != 0 && (word ^ lane) & ~Self.timeMask == 0 && word & Self.timeMask > began & Self.timeMask
    }
}
