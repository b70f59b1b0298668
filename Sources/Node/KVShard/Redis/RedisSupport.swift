import KVCore
package import KVRedis
package import KVStatus
import Synchronization

/// The configuration that a server gives its node for Redis commands: their clocks, and a way to run Lua scripts. It
/// also counts how often each limit is exceeded.
package final class RedisSupport: Sendable {
    package typealias ScriptRunnerFactory = @Sendable () -> any ScriptRunner

    private struct Options {
        var shape = TreeShape.standard
        var clocks = RunClocks.stopped
        var makeScriptRunner: ScriptRunnerFactory?
    }

    /// How long an exceeded limit stays among the node's problems.
    private static var reportMilliseconds: UInt64 { 600_000 }

    private let node: String
    private let budget: MemoryBudget
    private let host: any HostClocks
    private let options = Mutex(Options())
    private let exceeded = Mutex<[ExceededLimit.Kind: (count: Int, reportsUntil: MonotonicTime)]>([:])

    package init(node: String, budget: MemoryBudget, clocks: any HostClocks) {
        self.node = node
        self.budget = budget
        host = clocks
    }

    /// Call this before the node makes its request handlers. Without it, scripts get an error.
    /// - Parameter makeScriptRunner: is called once for each event loop.
    package func configure(shape: TreeShape, clocks: RunClocks = .stopped, makeScriptRunner: ScriptRunnerFactory? = nil)
    {
        options.withLock { $0 = Options(shape: shape, clocks: clocks, makeScriptRunner: makeScriptRunner) }
    }

    /// Counts a change in the memory of the script workers, in bytes, in the node's budget.
    package func noteScriptMemory(change: Int) { budget.scripts.add(change, ordering: .relaxed) }

    /// Counts a command, transaction or script that a limit has failed.
    package func noteExceeded(_ kind: ExceededLimit.Kind) {
        let end = host.now + Self.reportMilliseconds
        exceeded.withLock { $0[kind] = (($0[kind]?.count ?? 0) + 1, end) }
    }

    /// How often each limit was exceeded since the node started.
    package var exceededCounts: [(limit: String, count: Int)] {
        let exceeded = exceeded.withLock { $0 }
        return ExceededLimit.Kind.allCases.map { ($0.rawValue, exceeded[$0]?.count ?? 0) }
    }

    package var problem: Problem? {
        let now = host.now
        let recent = exceeded.withLock { $0 }.filter { now < $0.value.reportsUntil }.map(\.key.rawValue)
        return recent.isEmpty ? nil : .redisLimit(at: node, limits: recent.sorted())
    }

    package var shape: TreeShape { options.withLock { $0.shape } }
    var clocks: RunClocks { options.withLock { $0.clocks } }

    func makeScriptRunner() -> (any ScriptRunner)? { options.withLock { $0.makeScriptRunner }?() }
}
