import KVRedisKeys
import KVReplica
import KVStorage
import KVWire

/// The form of a `ScanToken` for Redis' SCAN: a number of 53 bits, which a double can hold. 0 is the start.
///
/// From the most significant bit down, it has 16 bits that identify the replica's hash table, 6 bits for the stripe (a
/// part of that table), and 31 bits shared by the shard and the upper bits of the position in the stripe. As a page
/// token it is a little-endian 64-bit integer, whose top bit is `isForwarded`.
///
/// A database may become sharded between two pages, and its scan must then begin again (M6). So the cursor of a single
/// shard leaves the bits of the shard zero, and names its table differently. To a scan of all slots it then is a
/// position in an unknown table of the first shard. Only the table's own node converts that form.
struct NumericCursor {
    private let firstShard: Int
    private let positionBits: Int
    /// How many of the `positionBits` stay zero.
    private let spareBits: Int
    private let isOfSlots: Bool

    /// Whether the request's token is a numeric cursor, which only the Redis port sends.
    static func isUsed(by request: ScanRequest) -> Bool { request.pageToken.count == 8 }

    /// Returns nil unless the request's token is a numeric cursor.
    /// - Parameter shards: the shards that the scan covers.
    init?(for request: ScanRequest, shards: ClosedRange<Int>, of shardCount: Int) {
        guard Self.isUsed(by: request) else { return nil }
        firstShard = shards.lowerBound
        positionBits = 31 - (Int.bitWidth - (shards.count - 1).leadingZeroBitCount)
        spareBits = (shards.count - 1).leadingZeroBitCount - (shardCount - 1).leadingZeroBitCount
        isOfSlots = DatabaseTag.database(ofSlotPrefix: request.prefix) != nil
    }

    /// Converts a position in one of this node's tables to the form that `encode` takes.
    func issue(_ token: ScanToken) -> ScanToken { convert(token, shift: spareBits) }

    /// The reverse of `issue`.
    func redeem(_ token: ScanToken) -> ScanToken { convert(token, shift: -spareBits) }

    private func convert(_ token: ScanToken, shift: Int) -> ScanToken {
        guard !isOfSlots, let page = token.page else { return token }
        let cursor = ScanCursor(stripe: page.cursor.stripe, position: page.cursor.position >> shift)
        var token = token
        token.page = PageToken(incarnation: 0x10000 - page.incarnation, store: 0, cursor: cursor)
        return token
    }

    /// Decodes a numeric cursor. It has no room for full ids, so the result's `page.incarnation` holds the table's
    /// 16-bit `identity`, and `page.store` is 0.
    func decode(_ bytes: [UInt8]) -> ScanToken {
        let number = UInt64(littleEndian: bytes.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
        let cursor = ScanCursor(stripe: UInt32(number >> 31 & 63), position: number << (64 - positionBits))
        return ScanToken(
            shard: firstShard + Int((number & 0x7FFF_FFFF) >> positionBits),
            page: PageToken(incarnation: number >> 37 & 0xFFFF, store: 0, cursor: cursor),
            isForwarded: number >> 63 == 1
        )
    }

    func encode(_ token: ScanToken) -> [UInt8] {
        var number = UInt64(token.shard - firstShard) << positionBits | (token.isForwarded ? 1 << 63 : 0)
        if let page = token.page {
            number |= page.incarnation << 37 | UInt64(page.cursor.stripe) << 31
            number |= page.cursor.position >> (64 - positionBits)
        }
        return withUnsafeBytes(of: number.littleEndian) { [UInt8]($0) }
    }

    /// Returns a nonzero 16-bit id for a replica's hash table. Successive tables of one process get different ids;
    /// those of two processes collide once in 65,535 times.
    static func identity(process: UInt64, replicaID: UInt64) -> UInt64 { (process &+ replicaID) % 0xFFFF + 1 }

    /// Rounds `cursor` up to a position whose low bits are zero, and visits the few records in between. Encoding drops
    /// those bits, which would otherwise move the cursor back and return keys twice.
    /// - Returns: the rounded position, or nil at the end of the store.
    func advance(_ cursor: ScanCursor, in store: ShardRecords, _ visit: (RecordView) -> Bool) -> ScanCursor? {
        let lowBits = UInt64.max >> (positionBits - spareBits)
        let (sum, overflow) = cursor.position.addingReportingOverflow(lowBits)
        let end = ScanCursor(stripe: cursor.stripe + (overflow ? 1 : 0), position: sum & ~lowBits)
        // Only a record beyond `end` returns true, which uses up `maxBytes` and stops the scan.
        _ = store.scan(from: cursor, maxBytes: 1, budget: .max) { record in
            guard store.isScanned(record.key, at: end) else { return true }
            _ = visit(record)
            return false
        }
        return end.stripe < store.stripeCount ? end : nil
    }
}
