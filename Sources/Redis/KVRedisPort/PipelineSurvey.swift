internal import KVRedisCommands
internal import KVWire

/// Notices the pipelines that sharding their database would slow down: their writes share one flush, but would wait for
/// one at each change of the hash slot. `shardkv redis shard` warns of them.
enum PipelineSurvey {
    /// - Parameter steps: the commands and transactions of one Run. They must be at the front of the client's queue.
    static func note(_ steps: some Sequence<(bytes: Int, writes: Bool)>, of client: Client) {
        let writeCount = steps.count(where: \.writes)
        // The Cluster port sends the Runs of all slots together.
        guard writeCount > 1, !client.port.isForCluster, !client.port.layouts.isSharded(client.database) else { return }
        var offset = 0
        var previous: Bytes?
        for step in steps {
            defer { offset += step.bytes }
            guard step.writes, let key = firstKey(in: offset..<offset + step.bytes, of: client.queue) else { continue }
            if let previous, !key.equals(previous), HashSlot.of(key: key) != HashSlot.of(key: previous) {
                return client.port.host.noteCrossSlotPipeline(writeCount: writeCount, in: client.database)
            }
            previous = key
        }
    }

    private static func firstKey(in range: Range<Int>, of queue: CommandQueue) -> Bytes? {
        var offset = range.lowerBound
        while offset < range.upperBound, let (arguments, length) = queue.command(at: offset) {
            var indices = CommandTable.find(name: arguments[0])?.keyIndices(in: arguments).makeIterator()
            if let index = indices?.next() { return arguments[index] }
            offset += length
        }
        return nil
    }
}
