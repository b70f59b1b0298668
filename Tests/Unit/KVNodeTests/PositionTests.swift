import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVShardMap
import KVStorage
import KVWire
import SimulatedDisk
import Testing

@testable import KVNode
@testable import KVReplica

/// What a start finds on the disk is what the node had in memory, with the same position.
@Suite struct PositionTests {
    private func load(_ disk: SimulatedDisk, shardCount: Int = 1) throws -> ReplayedShards {
        try ReplayedShards(
            LogReplay(disk: disk, identity: nil),
            pool: MemoryPool(hashSeed: 1),
            routing: KeyRouting(shardCount: shardCount)
        )
    }

    /// Flushes the write-ahead log of a node, and reads its disk.
    private func load(_ index: Int, of replicas: Replicas) throws -> ReplayedShards {
        replicas.all[index].node.flushLog()
        return try load(replicas.disks[index])
    }

    private func write(_ key: UInt8, _ value: UInt8?, to replicas: Replicas) {
        let (view, call) = (replicas.view, replicas.call())
        if let value {
            _ = replicas.n1.submit(SetRequest(key: [key], value: [value], view: view, call: call))
        } else {
            _ = replicas.n1.submit(DeleteRequest(key: [key], view: view, call: call))
        }
        replicas.settle()
    }

    private func checkpoint(_ server: Server) { while server.node.advanceCheckpoint(isWanted: true) {} }

    @Test(arguments: [nil, Ablation.positionRecord]) func anEntryWithoutRecordsMovesThePosition(without rule: Ablation?)
        throws
    {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        write(1, 1, to: replicas)
        #expect(try load(1, of: replicas).positions == [1: CopyPosition(version: Version(view: 2, count: 2))])
        replicas.publish(replicas.all)
        replicas.settle()
        let noOp = CopyPosition(version: Version(view: 3, count: 1))
        #expect(replicas.n2.position == noOp)
        #expect(try (load(1, of: replicas).positions == [1: noOp]) == (rule == nil))
    }

    @Test(arguments: [false, true]) func aStartLoadsNoDeletedKeys(hasCheckpoint: Bool) throws {
        let replicas = Replicas(hasDisks: true)
        write(1, 1, to: replicas)
        write(1, nil, to: replicas)
        let last = replicas.n2.last
        replicas.n2.node.replicas.drop(1)
        if hasCheckpoint { checkpoint(replicas.n2) }
        let copy = try #require(load(1, of: replicas).copies[1])
        #expect(
            copy.position == CopyPosition(version: last)
                && copy.position == replicas.n2.node.replicas.keptCopy(of: 1)?.position
        )
        #expect(copy.records.statistics == ShardStatistics() && copy.records.purgeVersion == last)
    }

    @Test(arguments: [nil, Ablation.erasedRecord]) func anErasedCopyStaysErased(without rule: Ablation?) throws {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        write(1, 1, to: replicas)
        replicas.n2.node.replicas.drop(1)
        replicas.n2.node.replicas.eraseCopy(1)
        #expect(try load(1, of: replicas).copies.isEmpty == (rule == nil))
        #expect(!replicas.n2.node.advanceCheckpoint())
    }

    @Test(arguments: [nil, Ablation.inconsistentRecord])
    func aReplicaThatReturnsIsInconsistentUntilItIsCompleteAndFlushed(without rule: Ablation?) throws {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        let (n1, n2, n3) = (replicas.n1, replicas.n2, replicas.n3)
        for key: UInt8 in 1...3 { write(key, 1, to: replicas) }
        let inconsistent = CopyPosition(version: n3.last, isInconsistent: true)
        n3.node.replicas.drop(1)
        replicas.publish([n1, n2])
        write(1, nil, to: replicas)
        replicas.publish([n1, n2], joining: [n3])
        write(2, 2, to: replicas)
        #expect(
            try n3.position == inconsistent && (load(2, of: replicas).positions[1] == inconsistent) == (rule == nil)
        )

        n3.node.membership.copy(1, from: "n2", id: 1)
        for _ in 0..<4 { replicas.settle() }
        #expect(n3.position == inconsistent && n3.record([1])?.value == nil)
        let found = try load(2, of: replicas)
        let exact = CopyPosition(version: n1.last)
        #expect(n3.position == exact && found.positions[1] == exact && found.liveCounts[1] == 2)
        var recordCount = 0
        let logReplay = try LogReplay(disk: replicas.disks[2], identity: nil)
        while logReplay.loadNext({ if case .record = $0 { recordCount += 1 } }) {}
        #expect(recordCount == 5 && !n3.node.advanceCheckpoint(), "it writes only what has changed")
    }

    /// The node never has more than 200 values, but a plain replay of the log over the checkpoint reaches 380.
    @Test func aTurnoverDuringACheckpointIsLoadedWithinTheLimit() throws {
        let disk = SimulatedDisk(seed: 1)
        var configuration = WriteAheadLog.Configuration()
        configuration.segmentBytes = 1 << 20
        let identity = LogIdentity(cluster: "test", node: "n1")
        let empty = try LogReplay(disk: disk, identity: identity, configuration: configuration)
        while empty.loadNext({ _ in }) {}
        let log = try empty.start(now: 0)
        func append(_ keys: Range<Int>, _ kind: RecordKind, at version: Version, to appender: LogAppender) {
            [UInt8](repeating: 1, count: kind == .live ? 4000 : 0).withUnsafeBytes { value in
                for key in keys {
                    withUnsafeBytes(of: key) {
                        appender.append(LogRecord(key: $0, value: value, version: version, deadline: 0, kind: kind))
                    }
                }
            }
        }
        let files = try log.beginCheckpoint(bytes: 1 << 20)
        let (writes, scan) = (log.makeAppender(), files.makeAppender())
        append(0..<20, .live, at: Version(view: 1, count: 1), to: scan)
        append(20..<200, .live, at: Version(view: 1, count: 2), to: writes)
        append(20..<200, .deleted, at: Version(view: 1, count: 3), to: writes)
        for appender in [writes, scan] { append(200..<380, .live, at: Version(view: 1, count: 4), to: appender) }
        try files.finish()
        try log.close()

        func start(limitBytes: Int) throws -> ReplayedShards {
            try ReplayedShards(
                LogReplay(disk: disk, identity: nil),
                pool: MemoryPool(limitBytes: limitBytes, hashSeed: 1),
                routing: KeyRouting(shardCount: 1)
            )
        }
        let (limited, unlimited) = (try start(limitBytes: 1 << 20), try start(limitBytes: 0))
        #expect(limited.liveCounts == [1: 200] && limited.positions == unlimited.positions)
        #expect(Set(limited.observedValues(of: 1).map(\.key)) == Set(unlimited.observedValues(of: 1).map(\.key)))
        #expect(throws: LogError.overLimit(bytes: 1 << 19)) { try start(limitBytes: 1 << 19) }
    }

    @Test func onlyADamagedCopyLosesItsPosition() throws {
        let replicas = Replicas(hasDisks: true)
        write(1, 1, to: replicas)
        try replicas.n1.node.log?.records.close()
        let disk = replicas.disks[0]
        #expect(try load(disk).wasClosed)
        let file = try #require(disk.names().first { $0.hasPrefix("log") })
        let bytes = try #require(disk.contents(of: file))
        disk.flipBit(8 * (bytes.count - 8), of: file)
        let found = try load(disk, shardCount: 2)
        #expect(
            !found.wasClosed && found.positions[1] == CopyPosition(isInconsistent: true) && found.positions[2] == nil
        )
        try disk.remove(file)
        let positions = try load(disk, shardCount: 2).positions
        #expect(positions == [1: CopyPosition(isInconsistent: true), 2: CopyPosition(isInconsistent: true)])
    }

    @Test func aRenewalRevivesAValueWhoseDeadlineHasPassed() throws {
        let disk = SimulatedDisk(seed: 1)
        let log = try disk.startLog()
        let (old, new) = (Version(view: 1, count: 1), Version(view: 1, count: 2))
        try [UInt8]([1]).withUnsafeBytes { key in
            let checkpoint = try log.beginCheckpoint(bytes: 100)
            let (sweep, renewal) = (
                checkpoint.makeAppender(), LogExpiryUpdate(key: key, previous: old, version: new, deadline: 1 << 42)
            )
            sweep.append(LogRecord(key: key, value: key, version: old, deadline: 1, kind: .live))
            sweep.append(.isAt(old), of: 1)
            log.makeAppender().append(together: [LogEntry.renewal(renewal)])
            try checkpoint.finish()
        }
        let copy = try #require(load(disk).copies[1])
        var values: [ShardValue] = []
        _ = copy.records.scan(from: .start, maxBytes: .max, budget: .max) { record in
            values.append(ShardValue(record, now: MonotonicTime(milliseconds: 1 << 42 - 7)))
            return true
        }
        #expect(values == [ShardValue(key: [1], value: [1], ttlMillisecondsRemaining: 7, version: new)])
        #expect(copy.position == CopyPosition(version: new))
    }
}

extension Server {
    fileprivate var position: CopyPosition { node.replicas.withReplica(1) { $0.position } }
}
