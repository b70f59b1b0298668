import CLinux
import KVEventLoop
import KVNode
import KVReplica
import Synchronization

/// Keeps the memory limits of records and connections up to date as the settings and the usage change.
///
/// Working memory is what the node uses for other things than records, such as the buffers of connections.
final class MemoryMonitor: Sendable {
    /// The minimum drop in used working memory after which the heap's free pages are returned to the system.
    private static let trimBytes = 8 << 20

    private let limits: MemoryLimits
    /// The most working memory in use since the heap was last trimmed.
    private let peakBytes = Atomic(0)

    init(_ limits: MemoryLimits) {
        self.limits = limits
        // Make the heap return large freed buffers to the system. If it kept them, they would take memory that the
        // budget does not count.
        if limits.totalBytes > 0 { linux_unmap_large_buffers() }
    }

    /// Recomputes the limits. Call it at each tick of the node; it does not block.
    func follow(_ node: Node, _ server: EpollServer) {
        let settings = node.settings.value
        let budget = node.budget
        budget.divide(
            recordBytes: limits.recordBytes(under: settings),
            reserveBytes: limits.reserveBytes(under: settings)
        )
        server.limitMemory(to: limits.connectionBytes(workingBytes: budget.workingBytes))
        node.setConnections(server.usage)
        let used = budget.usedWorkingBytes
        // Without a limit, the heap keeps large buffers by itself.
        if limits.totalBytes > 0 { server.offerUnusedMemory(bytes: budget.workingBytes - used) }
        // Trim the heap once the used working memory has fallen well below its peak. Records are allocated outside the
        // heap, so they cannot reuse its free pages.
        guard peakBytes.max(used, ordering: .relaxed).newValue - used > max(Self.trimBytes, budget.workingBytes / 8)
        else { return }
        Task { linux_trim_heap() }
        peakBytes.store(used, ordering: .relaxed)
    }
}
