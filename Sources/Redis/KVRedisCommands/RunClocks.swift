/// The clocks that Redis commands need beyond their keyspace's time in milliseconds.
package struct RunClocks: Sendable {
    /// Clocks that stand at 0, for the simulation and tests. TIME then has the keyspace's time, and only estimates
    /// limit the work of commands.
    package static let stopped = RunClocks(wallMicroseconds: { 0 }, cpuNanoseconds: { 0 })

    /// The time since 1970.
    package let wallMicroseconds: @Sendable () -> Int
    /// The CPU time of the calling thread. Reading it takes a system call.
    package let cpuNanoseconds: @Sendable () -> Int

    package init(wallMicroseconds: @escaping @Sendable () -> Int, cpuNanoseconds: @escaping @Sendable () -> Int) {
        self.wallMicroseconds = wallMicroseconds
        self.cpuNanoseconds = cpuNanoseconds
    }
}
