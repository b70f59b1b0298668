package import KVCore
package import KVStorage
package import KVWire

/// One pass of GetShardContents over a member's table, and how far it has come.
package struct CopyPass: Sendable {
    package enum Records: Sendable, Equatable {
        case all
        case changes(since: Version)
        case buckets(BucketSet)
        case tombstones
    }

    package let records: Records
    /// Whether the replica may have many of these records. It then asks for each page's summaries first.
    package private(set) var comparesFirst: Bool
    /// The node that has sent the last page. Each node orders its table differently, so only it can continue.
    package private(set) var source: String?
    package private(set) var pageToken: [UInt8] = []

    init(_ records: Records, comparesFirst: Bool = false) {
        self.records = records
        self.comparesFirst = comparesFirst
    }

    package var hasPages: Bool { source != nil }
    package var isComplete: Bool { hasPages && pageToken.isEmpty }
    package var isOfWholeShard: Bool { records == .all || records == .changes(since: .none) }

    /// What its requests select.
    package var selection: ShardCopy {
        switch records {
        case .all: ShardCopy()
        case .changes(let since): ShardCopy(since: since)
        case .buckets(let buckets): ShardCopy(buckets: buckets.bits)
        case .tombstones: ShardCopy(buckets: BucketSet.tombstones.bits)
        }
    }

    package mutating func advance(past page: GetShardContentsResponse, from source: String) {
        self.source = source
        pageToken = page.nextPageToken
    }

    /// Goes back to the first page, for another table. The records so far are compared, and not sent again.
    package mutating func restart() { self = CopyPass(records, comparesFirst: true) }
}
