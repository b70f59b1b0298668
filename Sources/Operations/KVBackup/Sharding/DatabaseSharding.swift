import KVAdmin
import KVCore
import KVMetadata
package import KVOperations
import KVRedisKeys
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Shards a Redis database while its clients write (rules M1 to M4 of docs/internals/change-capture.md).
///
/// One write switches the layout. Until then the ordinary records are untouched, so the command may die at any step.
/// The database's marker record has the id of the newest attempt, and after the switch the version of its block.
/// It is removed when only one layout is left. Without a marker, keys in slots are no copy, and are never deleted (M9).
package struct DatabaseSharding: Sendable {
    /// The slots have keys, although no attempt at sharding is unfinished.
    private struct UnclaimedSlots: Error {}

    package static let defaultPause = Duration.seconds(3)
    private static let maxAttempts = 4
    private static let maxRounds = 30
    private static let sharded = Array(DatabaseLayout.sharded.rawValue.utf8)
    private static let busyAdvice = "try again when traffic is low, or allow a longer pause, such as --pause 10s"

    /// The longest time for which the database's commands wait.
    package var pause = defaultPause
    /// Is told of each step, and often during the copy.
    package var onProgress: @Sendable (String) -> Void = { _ in }

    private let database: Int
    private let session: any TransferSession
    private let transfer: Transfer
    private let reader: ShardReader
    /// The shard of the ordinary layout.
    private let home: Int

    private var keys: RedisDatabase { RedisDatabase(database, in: session) }
    private var layoutKey: [UInt8] { DatabaseLayout.key(of: database) }
    private var markerKey: [UInt8] { DatabaseLayout.markerKey(of: database) }

    package init(_ database: Int, in session: any TransferSession, _ transfer: Transfer) async throws(CommandFailure) {
        self.database = database
        self.session = session
        self.transfer = transfer
        reader = try await ShardReader(session)
        home = DatabaseLayout.key(of: database).withUnsafeBytes(reader.map.routing.shard(of:))
    }

    /// Changes nothing. Returns nil if the database is sharded already.
    /// - Throws: if it cannot be sharded.
    package func inspect() async throws(CommandFailure) -> ShardingOutlook? {
        let unassigned = reader.map.shards.filter { reader.map.members(of: $0).isEmpty }
        guard unassigned.isEmpty else {
            throw CommandFailure(
                "nothing was changed: a sharded database has keys in every shard, "
                    + "so first assign \(unassigned.listedShards) in the shard map"
            )
        }
        return try await transfer.retry {
            guard try await keys.isSharded() != true else { return nil }
            var outlook = try await ShardingOutlook(of: database, in: home, reader.map, session)
            outlook.adoptsSlots = try await keys.hasUnclaimedSlots()
            if outlook.adoptsSlots, try await keys.hasKeys(inSlots: false) { throw keys.hasBothLayouts }
            // The copy of an interrupted run takes memory that the next one gets back.
            if let shortage = outlook.shortage, try await value(of: markerKey) == nil {
                throw CommandFailure("nothing was changed: \(shortage)")
            }
            return outlook
        }
    }

    /// Shards the database, or finishes what an earlier run has begun.
    /// - Returns: for how long commands have waited, or nil if another run has made the switch.
    package func run() async throws(CommandFailure) -> Duration? {
        var pause: Duration?
        if let outlook = try await inspect() {
            do { pause = try await outlook.adoptsSlots ? adoptSlots() : copyAndSwitch() } catch {
                throw await giveUp(after: error)
            }
        }
        do {
            try await awaitNote()
            try await removeOldRecords()
        } catch {
            throw CommandFailure("\(error); database \(database) is sharded, but this is unfinished: run it again")
        }
        return pause
    }

    /// Stops any other run, and removes the copy.
    /// - Throws: if the database is sharded already.
    package func cancel() async throws(CommandFailure) {
        do {
            while try await transfer.retry({ try await value(of: layoutKey) }) != Self.sharded,
                let guards = try await claim()
            {
                guard try await guards.release() else { continue }
                _ = try await transact(if: [.init(markerKey, hasValue: guards.id)], then: [.delete(markerKey)])
                return
            }
        } catch is UnclaimedSlots {
            return
        } catch { throw error is ShardGuards.TakenOver ? takenOver : CommandFailure(wrapping: error) }
        throw CommandFailure("database \(database) is sharded, which cannot be undone: leave out --cancel to finish")
    }

    private var takenOver: CommandFailure {
        var failure = CommandFailure("another command has taken over the sharding of database \(database)")
        failure.isTransient = true
        return failure
    }

    /// Frees the copy's memory, unless the cluster does not answer.
    private func giveUp(after error: any Error) async -> CommandFailure {
        if error is ShardGuards.TakenOver { return takenOver }
        if error is UnclaimedSlots { return keys.hasBothLayouts }
        if transfer.progress.failure == nil, (try? await cancel()) != nil {
            return CommandFailure("\(error); database \(database) is unchanged")
        }
        return CommandFailure("\(error); database \(database) has all its keys: run this again, or add --cancel")
    }

    // MARK: The copy

    private func copyAndSwitch() async throws -> Duration? {
        var attemptCount = 0
        while let guards = try await claim() {
            attemptCount += 1
            let outlook = try await transfer.retry {
                try await ShardingOutlook(of: database, in: home, reader.map, session)
            }
            if let shortage = outlook.shortage { throw CommandFailure(shortage) }
            let copier = DatabaseCopier(of: database, in: home, reader, guards, transfer)
            do {
                try await copier.copySnapshot { onProgress("copying: \($0) of \(max($0, outlook.keyCount)) keys") }
                try await catchUp(copier)
                // On a slow cluster, an empty database should not need --pause.
                return try await switchLayout(copier, guards, within: copier.hasRecords ? pause : pause * attemptCount)
            } catch let spoiled as DatabaseCopier.Spoiled {
                // A run that was cancelled or replaced while it stood still must not come back.
                let marker = try await transfer.retry { try await value(of: markerKey) }
                guard marker == guards.id else { throw ShardGuards.TakenOver() }
                guard attemptCount < Self.maxAttempts else { throw CommandFailure(spoiled.reason) }
                onProgress("restarting the copy: \(spoiled.reason)")
            }
        }
        return nil
    }

    /// Locks all other runs out, and empties the sharded layout. Returns nil if that layout is in force.
    /// - Throws: `UnclaimedSlots` instead of emptying slots that no attempt has filled.
    private func claim() async throws -> ShardGuards? {
        if try await transfer.retry(keys.hasUnclaimedSlots) { throw UnclaimedSlots() }
        let guards = ShardGuards(of: database, routing: reader.map.routing, session, transfer)
        // The marker comes first, so that a run notices if it is cancelled while it writes its guards.
        let marking = TransactRequest.Operation.set(markerKey, to: guards.id)
        guard try await whenOrdinary(marking) != nil else { return nil }
        onProgress("preparing the shards")
        try await guards.claim()
        guard try await whenOrdinary(marking, markedBy: guards) != nil else {
            _ = try? await guards.release()
            let layout = try await transfer.retry { try await value(of: layoutKey) }
            guard layout == Self.sharded else { throw ShardGuards.TakenOver() }
            return nil
        }
        try await forEachPortion(inSlots: true) { try await guards.write($0.map { RecordChange(key: $0.key) }) }
        return guards
    }

    /// Copies rounds until one is quick enough for the pause.
    private func catchUp(_ copier: DatabaseCopier) async throws {
        onProgress("copying the latest changes")
        for _ in 0..<Self.maxRounds {
            let began = session.clock.now
            try await copier.copyRound()
            if began.duration(to: session.clock.now) < pause / 3 { return }
        }
        throw CommandFailure("the database changes too fast to be copied within the pause: \(Self.busyAdvice)")
    }

    // MARK: The switch

    /// Copies the rest while the database is blocked, and makes it sharded.
    private func switchLayout(_ copier: DatabaseCopier, _ guards: ShardGuards, within pause: Duration) async throws
        -> Duration
    {
        let waited = try await switchLayout(within: pause, markedBy: guards) { block in
            onProgress("switching")
            try await copier.copyRound()
            try await copier.copyRoots()
            return try await guards.release() ? [.set(markerKey, to: ShardGuards.digits(block.rawValue))] : nil
        }
        guard let waited else {
            throw DatabaseCopier.Spoiled(reason: "the cutover took longer than --pause allows: \(Self.busyAdvice)")
        }
        return waited
    }

    /// Makes a database without keys sharded, with the keys that its slots have.
    private func adoptSlots() async throws -> Duration {
        let others = reader.map.shards.filter { $0 != home }
        for attempt in 1...Self.maxAttempts {
            let waited = try await switchLayout(within: pause * attempt, markedBy: nil) { block in
                guard try await transfer.retry({ try await value(of: markerKey) }) == nil else {
                    throw ShardGuards.TakenOver()
                }
                if try await transfer.retry({ try await keys.hasKeys(inSlots: false) }) { throw UnclaimedSlots() }
                try await session.raiseVersions(of: others, above: block, transfer)
                return []
            }
            if let waited { return waited }
        }
        throw CommandFailure("the cutover took longer than --pause allows: \(Self.busyAdvice)")
    }

    /// Blocks the database, and makes it sharded if the block outlasts `prepare`.
    /// - Parameter prepare: gets the block's version, and returns the writes that accompany the switch, or nil to give
    ///   up.
    /// - Returns: how long that has taken, or nil if the layout is unchanged.
    private func switchLayout(
        within pause: Duration,
        markedBy guards: ShardGuards?,
        _ prepare: (Version) async throws -> [TransactRequest.Operation]?
    ) async throws -> Duration? {
        let began = session.clock.now
        let blocking = TransactRequest.Operation.set(
            layoutKey,
            to: Array(DatabaseLayout.changing.rawValue.utf8),
            ttlMilliseconds: Int64(pause / .milliseconds(1))
        )
        guard let version = try await whenOrdinary(blocking, markedBy: guards) else { throw ShardGuards.TakenOver() }
        let isBlocked = [TransactRequest.Check(layoutKey, hasVersion: version)]
        var failure: (any Error)?
        do {
            if let writes = try await prepare(version) {
                let response = try await transact(if: isBlocked, then: [.set(layoutKey, to: Self.sharded)] + writes)
                if !response.isConditionFailed || response.results.first?.value == Self.sharded {
                    return began.duration(to: session.clock.now)
                }
            }
        } catch { failure = error }
        let release = TransactRequest(checks: isBlocked, then: [.delete(layoutKey)])
        _ = try? await session.write(release, timeout: session.timeouts.plain)
        if let failure { throw failure }
        return nil
    }

    /// Waits until the nodes have noted the layout in the cluster's settings (M8).
    private func awaitNote() async throws {
        try await transfer.retry {
            let statuses = await session.status(of: reader.map).statuses
            if statuses.contains(where: { $0.settings?.shardedDatabases.contains(database) == true }) { return }
            // Such nodes note it after their upgrade.
            if statuses.contains(where: { !$0.enforcesLayouts }) { return }
            var failure = CommandFailure("the registry has not noted the layout yet")
            failure.isTransient = true
            throw failure
        }
    }

    /// Deletes the ordinary records that were copied, and then the marker. A newer record stays: it is the work of the
    /// collector, which goes on with its collection, or a stranded key.
    private func removeOldRecords() async throws {
        guard let marker = try await transfer.retry({ try await value(of: markerKey) }) else { return }
        onProgress("deleting the old records")
        let block = Version(rawValue: UInt64(String(decoding: marker, as: UTF8.self), radix: 16) ?? 0)
        let writer = await RecordWriter(session, transfer, rule: .ifOlder, routing: reader.map.routing)
        try await forEachPortion(inSlots: false) { items in
            let deletes = items.map {
                RecordArchive.Record(
                    key: $0.key,
                    value: [],
                    deadline: 0,
                    version: block,
                    isDeleted: true,
                    isStranded: true
                )
            }
            for (_, fate) in try await writer.write(deletes) { _ = try fate.get() }
        }
        _ = try await transact(if: [], then: [.delete(markerKey)])
    }

    // MARK: Requests

    /// Passes the keys, roots and pages of one layout to `body`. After a failover some come again.
    private func forEachPortion(inSlots: Bool, _ body: ([ScanResponse.Item]) async throws -> Void) async throws {
        var request = ScanRequest(
            prefix: Array("{db\(database)\(inSlots ? "." : "}")".utf8),
            keysOnly: true,
            anyLayout: true
        )
        var shard = inSlots ? 1 : home
        repeat {
            let page = try await transfer.retry { try await session.scan(request, shard: shard) }
            try await body(page.items.filter { ShardedRecords.isData($0.key, of: database, inSlots: inSlots) })
            request.pageToken = page.nextPageToken
            shard = page.nextShard
        } while !request.pageToken.isEmpty
    }

    /// Performs an operation once no block is left.
    /// - Returns: its version, or nil if the database is sharded, or the marker is not that of `guards`.
    private func whenOrdinary(_ operation: TransactRequest.Operation, markedBy guards: ShardGuards? = nil) async throws
        -> Version?
    {
        var checks = [TransactRequest.Check(layoutKey, hasVersion: .none)]
        if let guards { checks.append(.init(markerKey, hasValue: guards.id)) }
        return try await transfer.retry {
            let response = try await transact(if: checks, then: [operation])
            guard response.isConditionFailed else { return response.version }
            guard let layout = response.results.first, layout.wasFound, layout.value != Self.sharded else { return nil }
            var failure = CommandFailure("another command has blocked database \(database)")
            failure.isTransient = true
            throw failure
        }
    }

    /// If a check fails, the only result is the layout record.
    private func transact(if checks: [TransactRequest.Check], then operations: [TransactRequest.Operation]) async throws
        -> MutationResponse
    {
        let request = TransactRequest(checks: checks, then: operations, otherwise: [.get(layoutKey)], anyLayout: true)
        return try await transfer.retry { try await session.write(request, timeout: session.timeouts.read) }
    }

    private func value(of key: [UInt8]) async throws -> [UInt8]? {
        let response = try await session.get(GetRequest(key: key))
        return response.wasFound ? response.value : nil
    }
}
