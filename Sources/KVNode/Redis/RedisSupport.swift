package import KVRedis
import Synchronization

/// The configuration that a server gives its node for Redis commands: their limits, and a way to run Lua scripts.
package final class RedisSupport: Sendable {
    package typealias ScriptRunnerFactory = @Sendable () -> any ScriptRunner

    private let budget: MemoryBudget
    private let options = Mutex<(maxCollectionBytes: Int, makeScriptRunner: ScriptRunnerFactory?)>((64 << 10, nil))

    init(budget: MemoryBudget) { self.budget = budget }

    /// Call this before the node makes its request handlers. Without it, scripts get an error.
    /// - Parameter makeScriptRunner: is called once for each event loop.
    package func configure(maxCollectionBytes: Int, makeScriptRunner: @escaping ScriptRunnerFactory) {
        options.withLock { $0 = (maxCollectionBytes, makeScriptRunner) }
    }

    /// Counts a change in the memory of the script workers, in bytes, in the node's budget.
    package func noteScriptMemory(change: Int) { budget.scripts.add(change, ordering: .relaxed) }

    var maxCollectionBytes: Int { options.withLock { $0.maxCollectionBytes } }

    func makeScriptRunner() -> (any ScriptRunner)? { options.withLock { $0.makeScriptRunner }?() }
}
