package import KVRedis
import Synchronization

/// The configuration that a server gives its node for Redis commands: their limits, and a way to run Lua scripts.
package final class RedisSupport: Sendable {
    package typealias ScriptRunnerFactory = @Sendable () -> any ScriptRunner

    private struct Options {
        var maxCollectionBytes = 64 << 10
        var clocks = RunClocks.stopped
        var makeScriptRunner: ScriptRunnerFactory?
    }

    private let budget: MemoryBudget
    private let options = Mutex(Options())

    init(budget: MemoryBudget) { self.budget = budget }

    /// Call this before the node makes its request handlers. Without it, scripts get an error.
    /// - Parameter makeScriptRunner: is called once for each event loop.
    package func configure(maxCollectionBytes: Int, clocks: RunClocks, makeScriptRunner: @escaping ScriptRunnerFactory)
    {
        options.withLock {
            $0 = Options(maxCollectionBytes: maxCollectionBytes, clocks: clocks, makeScriptRunner: makeScriptRunner)
        }
    }

    /// Counts a change in the memory of the script workers, in bytes, in the node's budget.
    package func noteScriptMemory(change: Int) { budget.scripts.add(change, ordering: .relaxed) }

    var maxCollectionBytes: Int { options.withLock { $0.maxCollectionBytes } }
    var clocks: RunClocks { options.withLock { $0.clocks } }

    func makeScriptRunner() -> (any ScriptRunner)? { options.withLock { $0.makeScriptRunner }?() }
}
