internal import Foundation

/// A Linux control group that can limit the CPU time of its processes, as the limit of a container does.
struct ControlGroup {
    private static let isUnified = FileManager.default.fileExists(atPath: "/sys/fs/cgroup/cgroup.controllers")
    private static let periodMicroseconds = 100_000
    /// The parent of all groups of this process.
    private static let top = "/sys/fs/cgroup/\(isUnified ? "" : "cpu/")shardkv-chaos-\(getpid())"

    private let path: String

    /// - Parameter names: the group's path. A limit also holds for the groups below it.
    init(_ names: String...) throws {
        path = ([Self.top] + names).joined(separator: "/")
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        // Other work on this machine must not be a second fault, so the groups get a great share of the CPU.
        guard Self.isUnified else {
            try Self.write("102400", to: "\(Self.top)/cpu.shares")
            return
        }
        let parents = names.indices.map { ([Self.top] + names[..<$0]).joined(separator: "/") }
        for parent in ["/sys/fs/cgroup"] + parents { try Self.write("+cpu", to: "\(parent)/cgroup.subtree_control") }
        try Self.write("10000", to: "\(Self.top)/cpu.weight")
    }

    /// The words that run a command in this group.
    var enter: [String] { ["sh", "-c", #"echo $$ >"$0" && exec "$@""#, "\(path)/cgroup.procs"] }

    func add(_ process: pid_t) throws { try Self.write("\(process)", to: "\(path)/cgroup.procs") }

    /// - Parameter cores: at least 0.01, or nil for no limit.
    func limit(cores: Double?) throws {
        let quota = cores.map { "\(Int($0 * Double(Self.periodMicroseconds)))" }
        if Self.isUnified {
            try Self.write("\(quota ?? "max") \(Self.periodMicroseconds)", to: "\(path)/cpu.max")
        } else {
            try Self.write(quota ?? "-1", to: "\(path)/cpu.cfs_quota_us")
        }
    }

    /// A preferred group gets a hundred times the CPU share of its ordinary siblings.
    func setPreferred(_ isPreferred: Bool) throws {
        let (file, ordinary) = Self.isUnified ? ("cpu.weight", 100) : ("cpu.shares", 1024)
        try Self.write("\(ordinary * (isPreferred ? 100 : 1))", to: "\(path)/\(file)")
    }

    /// Removes the groups of this process. Their other processes must have ended.
    static func removeAll() {
        guard FileManager.default.fileExists(atPath: top) else { return }
        try? write("\(getpid())", to: "\(top)/../cgroup.procs")
        let paths = (try? FileManager.default.subpathsOfDirectory(atPath: top)) ?? []
        for path in paths.sorted().reversed() { rmdir("\(top)/\(path)") }
        rmdir(top)
    }

    private static func write(_ text: String, to path: String) throws {
        let file = open(path, O_WRONLY | O_CLOEXEC)
        defer { close(file) }
        guard file >= 0, Foundation.write(file, text, text.utf8.count) > 0 else {
            throw ChaosError("can't write \(text) to \(path): \(String(cString: strerror(errno)))")
        }
    }
}
