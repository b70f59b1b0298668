internal import ShardKV

/// Writes a key, and reads it at every node as soon as the write has returned. Other callers avoid a faulty node, so
/// they would miss the stale answers of one that was dropped too early.
struct Probe {
    /// A node that hangs must not keep the probe from its next write for long.
    private static let readTimeout = Duration.milliseconds(300)

    let writer: RecordingStore
    let replicas: [ReplicaClient]

    /// - Parameter pause: between two writes, in milliseconds.
    func run(pause: Int) async {
        let key = writer.caller
        var count = 0
        while writer.recorder.isLoaded {
            count += 1
            _ = try? await writer.set(key, "\(key).\(count)")
            await withDiscardingTaskGroup { group in
                for replica in replicas {
                    let name = "\(key).\(replica.node)"
                    let reader = RecordingStore(store: replica, caller: name, recorder: writer.recorder)
                    group.addTask { _ = try? await reader.get(key, timeout: Self.readTimeout) }
                }
            }
            try? await Task.sleep(for: .milliseconds(pause))
        }
    }
}
