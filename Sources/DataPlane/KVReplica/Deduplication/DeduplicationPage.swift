import KVCore

/// A page of a `DeduplicationTable`, in the form in which it is copied to a joining replica: the table's cutoff,
/// followed by any number of items.
///
/// The table is copied in the order of its clients' hashes, and then of their call numbers. A page token therefore
/// stays valid when the table is resized, and no page rescans the table. A failed attempt resumes at its last page. A
/// dropped replica copies the table again, because it has missed entries.
package struct DeduplicationPage {
    /// The position at which a page starts. It names a call and not a slot, so it stays valid when the table changes.
    /// Only the node that has issued a cursor interprets it.
    package struct Cursor: BitwiseCopyable {
        let client: UInt64
        let owner: CallerID
        /// The first and the last number of the client's calls that remain to be copied.
        var number: UInt64 = 0
        let lastNumber: UInt64

        package var bytes: [UInt8] { withUnsafeBytes(of: self) { Array($0) } }

        /// Returns nil if the length is wrong.
        package static func parse(_ bytes: ArraySlice<UInt8>) -> Cursor? {
            guard bytes.count == MemoryLayout<Cursor>.size else { return nil }
            return bytes.withUnsafeBytes { $0.loadUnaligned(as: Cursor.self) }
        }
    }

    /// The outcome of a call, or the state of a client: its first open call, and when its newest call began.
    struct Item {
        let call: CallID
        let digest: RequestDigest
        let version: Version
        /// Points into the page's bytes. It is nil if the source has forgotten the result.
        let result: CallResult?

        var isClientState: Bool { version.isNone }
    }

    /// The start of a serialized item. The references and the response follow it.
    private struct ItemHeader: BitwiseCopyable {
        var call: CallID
        var digest = RequestDigest.unknown
        var version = Version.none
        var referenceBytes: UInt32 = 0
        /// The size of the response, or `UInt32.max` if it is forgotten.
        var responseBytes: UInt32 = 0
    }

    /// The size of a page without items.
    package static let emptyBytes = MemoryLayout<UInt64>.size

    package private(set) var bytes: [UInt8] = []
    /// The start of the next page, or nil if this is the last one.
    package internal(set) var next: Cursor?
    private let maxBytes: Int

    init(cutoff: UInt64, maxBytes: Int) {
        self.maxBytes = maxBytes
        bytes.append(bytesOf: cutoff)
    }

    var isFull: Bool { !hasRoom(forResultBytes: 0) }

    /// An empty page has room for any item, so that a copy always advances.
    private func hasRoom(forResultBytes count: Int) -> Bool {
        bytes.count == Self.emptyBytes || bytes.count + MemoryLayout<ItemHeader>.size + count <= maxBytes
    }

    /// Appends a client's state, even if the page is full.
    mutating func append(clientState: CallID) { bytes.append(bytesOf: ItemHeader(call: clientState)) }

    /// Appends a call's outcome. Returns false if the page has no room for it.
    mutating func append(
        _ call: CallID,
        digest: RequestDigest,
        version: Version,
        result: (response: [UInt8], references: [UInt8])?
    ) -> Bool {
        let (response, references) = result ?? ([], [])
        guard hasRoom(forResultBytes: references.count + response.count) else { return false }
        var header = ItemHeader(call: call, digest: digest, version: version)
        header.referenceBytes = UInt32(references.count)
        header.responseBytes = result == nil ? .max : UInt32(response.count)
        bytes.append(bytesOf: header)
        bytes += references
        bytes += response
        return true
    }

    /// Returns nil if the page is malformed. The items are valid only as long as `bytes` is.
    static func parse(_ bytes: UnsafeRawBufferPointer) -> (cutoff: UInt64, items: [Item])? {
        guard bytes.count >= emptyBytes else { return nil }
        var items: [Item] = []
        var offset = emptyBytes
        while offset < bytes.count {
            guard bytes.count - offset >= MemoryLayout<ItemHeader>.size else { return nil }
            let header = bytes.loadUnaligned(fromByteOffset: offset, as: ItemHeader.self)
            let isForgotten = header.responseBytes == .max
            let referencesStart = offset + MemoryLayout<ItemHeader>.size
            let responseStart = referencesStart + Int(header.referenceBytes)
            offset = responseStart + (isForgotten ? 0 : Int(header.responseBytes))
            guard !header.call.isNone, offset <= bytes.count else { return nil }
            let references = UnsafeRawBufferPointer(rebasing: bytes[referencesStart..<responseStart])
            guard ReplicationEntry.Reference.forEach(in: references) else { return nil }
            let response = UnsafeRawBufferPointer(rebasing: bytes[responseStart..<offset])
            let result = isForgotten ? nil : CallResult(response: response, references: references)
            items.append(Item(call: header.call, digest: header.digest, version: header.version, result: result))
        }
        return (bytes.loadUnaligned(as: UInt64.self), items)
    }
}
