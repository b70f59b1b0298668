import CKeyValueProto
import KVCore
import KVRedisCommands
package import KVWire

/// Keeps the replies of a Run out of its entry, as far as a retry can do without them (rule S5 of
/// docs/internals/replication.md).
///
/// It serves only Runs whose id a node has assigned. That node is the only one to retry the Run, and completes the
/// result before its client sees it. The replicas keep such a result like any other, so it needs no format of its own.
/// It is a `WriteResponse` in one of two forms:
/// - Without replies, only `was_found` is set. The primary has kept the response for its own client.
/// - With references, `value` lacks the long strings that are parts of unchanged values. `results` has each of those
///   values, by reference, and then one whose `value` is a `ReplySlice` for each missing string.
final class RunResultEncoder {
    /// Shorter strings stay in the replies, and so do the strings of one value that have fewer bytes in all.
    private static var minSliceBytes: Int { 128 }
    private static var minReferencedBytes: Int { 256 }
    /// How far a string may lie behind the last one in a value, or behind its start.
    private static var maxGapBytes: Int { 1024 }
    /// The most that the encoding of one of the `results` adds to its value.
    private static var resultOverheadBytes: Int { 16 }

    private let omission = OutputBuffer(capacity: 16)
    private let output = OutputBuffer(capacity: 4 << 10)
    private let result = UnsafeMutablePointer<CallResult>.allocate(capacity: 1)

    init() { MutationResponse.omittingReplies.append(to: omission) }

    deinit { result.deallocate() }

    func clear() { output.clear() }

    func withoutReplies() -> UnsafePointer<CallResult> {
        result.initialize(to: CallResult(response: omission.bytes))
        return UnsafePointer(result)
    }

    /// Returns nil if the replies have no value that is worth a reference.
    /// - Parameter maxBytes: the size limit of the response to a retry, which has the whole values.
    func referring(_ response: Draft.Response, toValuesOf draft: borrowing Draft, maxBytes: Int)
        -> UnsafePointer<CallResult>?
    {
        let replies = response.value
        guard replies.count >= Self.minReferencedBytes else { return nil }
        var short = MutationResponse(version: response.version, counter: response.counter)
        var table: [UInt8] = []
        var end = 0
        var valueBytes = 0
        for (item, slices) in slices(of: replies, in: draft) {
            // Each replica copies the whole value if a write replaces it while the call is open.
            let slicedBytes = slices.reduce(0) { $0 + Int($1.count) }
            guard slicedBytes >= max(Self.minReferencedBytes, item.value.count / 2) else { continue }
            for var slice in slices {
                short.value += replies[end..<Int(slice.replyOffset)]
                end = Int(slice.replyOffset + slice.count)
                slice.result = UInt32(short.results.count)
                table.append(bytesOf: slice)
            }
            short.results.append(MutationResponse())
            valueBytes += item.value.count + Self.resultOverheadBytes
            let place = short.results.count
            let reference = ReplicationEntry.Reference(key: item.key, version: item.storedVersion, place: place)
            reference.write(to: output.reserve(reference.bytes))
            output.commit(reference.bytes)
        }
        if table.isEmpty { return nil }
        short.value += replies[end...]
        short.results.append(MutationResponse(value: table))
        let referenceBytes = output.count
        short.append(to: output)
        guard output.count - referenceBytes + valueBytes <= maxBytes else { return nil }
        let references = Bytes(rebasing: output.bytes[..<referenceBytes])
        let encoded = Bytes(rebasing: output.bytes[referenceBytes...])
        result.initialize(to: CallResult(response: encoded, references: references))
        return UnsafePointer(result)
    }

    /// Finds the long strings of the replies in the draft's unchanged values. It searches only forwards, as commands
    /// usually reply in the order in which they read, and its work is linear in the size of the replies.
    private func slices(of replies: Bytes, in draft: borrowing Draft) -> [(item: Draft.Item, slices: [ReplySlice])] {
        var found: [(item: Draft.Item, slices: [ReplySlice])] = []
        var last = (index: -1, end: 0)
        var budget = 2 * replies.count + 4 * Self.maxGapBytes
        var reader = ReplyReader(replies)
        while budget > 0, let element = reader.next() {
            guard case .bulk(let text) = element, text.count >= Self.minSliceBytes else { continue }
            for index in max(0, last.index)..<draft.count {
                budget -= 1
                let item = draft.item(at: index)
                guard budget > 0 else { break }
                guard !item.storedVersion.isNone,
                    let offset = offset(of: text, in: item.value, from: index == last.index ? last.end : 0, &budget)
                else { continue }
                if index != last.index { found.append((item, [])) }
                let replyOffset = text.baseAddress.unsafelyUnwrapped - replies.baseAddress.unsafelyUnwrapped
                found[found.count - 1].slices.append(
                    ReplySlice(replyOffset: UInt32(replyOffset), valueOffset: UInt32(offset), count: UInt32(text.count))
                )
                last = (index, offset + text.count)
                break
            }
        }
        return found
    }

    private func offset(of text: Bytes, in value: Bytes, from start: Int, _ budget: inout Int) -> Int? {
        let firstWord = text.loadUnaligned(as: UInt64.self)
        for offset in stride(from: start, through: min(start + Self.maxGapBytes, value.count - text.count), by: 1) {
            budget -= 1
            guard value.loadUnaligned(fromByteOffset: offset, as: UInt64.self) == firstWord else { continue }
            budget -= text.count
            if Bytes(rebasing: value[offset..<offset + text.count]).hasSameBytes(as: text) { return offset }
            if budget <= 0 { break }
        }
        return nil
    }
}

/// A string of the replies that is a part of a stored value. Its numbers are little-endian.
private struct ReplySlice: BitwiseCopyable {
    /// The index of the value among the response's `results`.
    var result: UInt32 = 0
    /// Where the string begins in the complete replies.
    let replyOffset: UInt32
    let valueOffset: UInt32
    let count: UInt32
}

extension MutationResponse {
    /// The result of a Run whose replies only its first primary has. No other response to a Run sets the field.
    package static var omittingReplies: MutationResponse { MutationResponse(wasFound: true) }

    /// Returns the response to a Run as its first execution gave it, or nil if its references are malformed.
    package func restoringReplies() -> MutationResponse? {
        guard let table = results.last?.value else { return self }
        var whole = self
        whole.value = []
        whole.results = []
        var rest = value[...]
        let size = MemoryLayout<ReplySlice>.size
        for start in stride(from: 0, through: table.count - size, by: size) {
            let slice = table.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: start, as: ReplySlice.self) }
            let gap = Int(slice.replyOffset) - whole.value.count
            let range = Int(slice.valueOffset)..<Int(slice.valueOffset) + Int(slice.count)
            guard 0...rest.count ~= gap, Int(slice.result) < results.count - 1,
                case let stored = results[Int(slice.result)].value, range.upperBound <= stored.count
            else { return nil }
            whole.value += rest.prefix(gap)
            whole.value += stored[range]
            rest = rest.dropFirst(gap)
        }
        whole.value += rest
        return whole
    }
}
