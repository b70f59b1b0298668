import KVCore
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// Builds a page of a `ShardSnapshot` in short steps, between which the shard takes writes (rule C4 of
/// docs/internals/change-capture.md).
///
/// The page token has the snapshot's id and the number of pages so far. Each token is valid only once, because the
/// snapshot frees the records that it has returned.
final class SnapshotPageBuilder: ShardPage {
    /// A page ends after this many steps or milliseconds, even if it is empty.
    private static let maxSteps = 512
    private static let maxMilliseconds: UInt64 = 100
    private static let stepBytes = 128 << 10

    let dependency: Dependency
    private let loop: LoopContext
    private let owner: CallerID
    private let next: PageToken
    private let hasPosition: Bool
    private let maxBytes: Int
    private let endAt: MonotonicTime
    private var bytes = 0
    private var stepCount = 0

    /// - Parameter token: nil for the first page, which begins the snapshot.
    init(
        _ loop: LoopContext,
        _ request: GetShardContentsRequest,
        token: PageToken?,
        owner: CallerID,
        after empty: Dependency,
        now: MonotonicTime
    ) throws(RPCError) {
        func nextToken(of snapshot: ShardSnapshot) -> PageToken {
            let cursor = ScanCursor(stripe: 0, position: snapshot.pageCount)
            return PageToken(incarnation: loop.node.process, store: snapshot.id, cursor: cursor)
        }
        var dependency = empty
        next = try loop.withReplica(request.shard) { replica -> Result<PageToken, RPCError> in
            guard replica.replicaID == empty.replicaID else { return .failure(.stalePage(of: request.shard)) }
            if token == nil, !replica.settings.hasRoomForSnapshots { return .failure(Overload.error) }
            let found =
                if let token { replica.snapshot(token.store, of: owner) } else {
                    replica.beginSnapshot(for: owner, since: request.since, now: now)
                }
            guard let snapshot = found, token == nil || request.pageToken == nextToken(of: snapshot).bytes else {
                return .failure(.stalePage(of: request.shard))
            }
            snapshot.beginPage(now: now)
            dependency.include(snapshot.version)
            return .success(nextToken(of: snapshot))
        }.get()
        self.dependency = dependency
        self.loop = loop
        self.owner = owner
        hasPosition = !request.staleAllowed
        let askedBytes = request.maxPageBytes == 0 ? Int.max : request.maxPageBytes
        maxBytes = min(askedBytes, ShardSnapshot.maxPageBytes, loop.settings.maxResponseBytes / 2)
        endAt = now + Self.maxMilliseconds
    }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<GetShardContentsResponse>) throws(RPCError) -> Bool {
        var part = GetShardContentsResponse()
        let isLast = try loop.withReplica(dependency.shard) { read(&$0, into: &part, now: now) }.get()
        if isLast || !part.values.isEmpty { parts.append(part) }
        return isLast
    }

    /// - Returns: whether the page is complete.
    private func read(_ replica: inout ShardReplica, into part: inout GetShardContentsResponse, now: MonotonicTime)
        -> Result<Bool, RPCError>
    {
        guard replica.replicaID == dependency.replicaID, let snapshot = replica.snapshot(next.store, of: owner),
            snapshot.pageCount == next.cursor.position
        else { return .failure(.stalePage(of: dependency.shard)) }
        if snapshot.hasOverflowed {
            replica.end(snapshot)
            return .failure(overflowed)
        }
        // Each step checks this, because the sweep may remove tombstones that the scan has not reached.
        part.isGap = replica.hasGap(snapshot)
        if !part.isGap {
            let room = min(maxBytes - bytes, Self.stepBytes)
            snapshot.scan(maxBytes: room, now: now)
            let taken = snapshot.take(maxBytes: room, isPageEmpty: bytes == 0, now: now)
            part.values = taken.values
            bytes += taken.bytes
            stepCount += 1
            let isFull = bytes >= maxBytes || taken.bytes == 0 && snapshot.hasSavedRecords
            guard isFull || snapshot.isComplete || stepCount == Self.maxSteps || now >= endAt else {
                return .success(false)
            }
        }
        if hasPosition { part.position = snapshot.version }
        if part.isGap || snapshot.isComplete { replica.end(snapshot) } else { part.nextPageToken = next.bytes }
        return .success(true)
    }

    private var overflowed: RPCError {
        RPCError(
            .failedPrecondition,
            "writes change shard \(dependency.shard) faster than its snapshot is read: "
                + "restart the copy over a faster link",
            reason: .stalePage
        )
    }
}
