internal import Foundation
internal import TestCluster

/// The programs and options that all runs share.
struct Setup {
    let binary: String
    /// The path of the library that was compiled from Tests/Tools/ChaosPreload/machine.c.
    let library: String
    let serverOptions: [String]
    /// The library ignores flushes of the log.
    let skipsFlushes: Bool
    /// Each node has a network namespace and a control group.
    let isRoot: Bool
    /// The longest that a caller waits before its next call.
    let pauseMilliseconds: Int

    /// Restarts this program in a network namespace of its own, if it may. It is the clients' machine, and must not
    /// change the network of the real one.
    /// - Returns: whether the faults that need root are possible.
    static func isolate() async throws -> Bool {
        let mark = "SHARDKV_CHAOS_IS_ISOLATED"
        if ProcessInfo.processInfo.environment[mark] != nil { return true }
        let script = "ip link add switch type bridge && nft add table inet faults"
        let probe = try? await RunningProcess(["--net", "sh", "-c", script], executable: "unshare").finish()
        guard probe?.exitCode == 0, (try? ControlGroup("clients").add(getpid())) != nil else { return false }
        try ControlGroup("clients").setPreferred(true)
        setenv(mark, "1", 1)
        let program = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().path
        let words = ["unshare", "--net", program] + CommandLine.arguments.dropFirst()
        execvp(words[0], words.map { strdup($0) } + [nil])
        throw ChaosError("can't run unshare: \(String(cString: strerror(errno)))")
    }
}
