internal import NIOPosix

/// Where a cluster keeps its views and its records.
struct Mode: CustomStringConvertible {
    var hasEtcd: Bool
    var hasDisks: Bool

    var description: String { "\(hasEtcd ? "etcd" : "directory"), \(hasDisks ? "disks" : "memory")" }
}

/// The programs and options that all histories of a run share.
struct Setup {
    let binary: String
    /// The path of the library that was compiled from Tests/Tools/ChaosPreload/machine.c.
    let library: String
    let serverOptions: [String]
    /// The library ignores flushes of the log.
    let skipsFlushes: Bool
    /// A busy machine shares its time by threads. With too few, the proxies would hold up all servers.
    let proxyLoops: MultiThreadedEventLoopGroup
}
