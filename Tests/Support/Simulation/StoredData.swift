internal import KVCore
internal import KVDiskLog
internal import KVMetadata
internal import KVNode
internal import KVShardMap
internal import KVStorage
internal import SimulatedDisk

/// What a simulated process finds on its machine's disk, and the log that goes on there.
struct StoredData {
    let log: WriteAheadLog
    let found: ReplayedShards

    /// - Parameters:
    ///   - fileBytes: the room for records in each file of the log.
    ///   - bufferBytes: how many bytes may wait for the disk in memory, or nil for a server's default.
    ///   - now: the process's steady clock.
    init(
        _ disk: SimulatedDisk,
        cluster: ClusterIdentity,
        node: String,
        pool: MemoryPool,
        fileBytes: Int,
        frameBytes: Int,
        bufferBytes: Int?,
        now: MonotonicTime
    ) throws {
        var configuration = WriteAheadLog.Configuration()
        // A history fills several. Each begins with the node's copy of the registry.
        configuration.segmentBytes = fileBytes + (2 + cluster.shardCount) * 768
        configuration.frameBytes = frameBytes
        if let bufferBytes { configuration.maxBufferedBytes = bufferBytes }
        let logReplay = try LogReplay(
            disk: disk,
            identity: LogIdentity(cluster: cluster.name, node: node),
            configuration: configuration
        )
        found = try ReplayedShards(
            logReplay,
            pool: pool,
            routing: cluster.routing,
            bucketCount: SimulatedProcess.bucketCount
        )
        log = try logReplay.start(now: now.milliseconds)
    }
}
