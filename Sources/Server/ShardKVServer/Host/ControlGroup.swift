import Glibc

/// The limits that a container or a systemd unit sets for this process, by cgroups of version 1 or 2.
package enum ControlGroup {
    /// The memory that this process may use: the host's, or the lowest limit of its cgroup and that one's ancestors.
    package static var availableMemoryBytes: Int {
        min(
            memoryLimitBytes(reading: KernelFile.read) ?? .max,
            sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        )
    }

    /// Version 1 writes "no limit" as a number near 2^63.
    private static let unlimitedBytes = 1 << 60

    /// - Parameter read: returns a file's text, or nil.
    static func memoryLimitBytes(reading read: (_ path: String) -> String?) -> Int? {
        var limits: [Int] = []
        for line in (read("/proc/self/cgroup") ?? "").split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1] == "memory" else { continue }
            let (root, file) =
                fields[1].isEmpty
                ? ("/sys/fs/cgroup", "memory.max") : ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            // Check each level from the root down. In a container, the process's own cgroup may be mounted at the root,
            // regardless of its path.
            let steps = fields[2].split(separator: "/").map(String.init)
            for depth in 0...steps.count {
                let text = read(([root] + steps.prefix(depth) + [file]).joined(separator: "/")) ?? ""
                if let bytes = Int(text.prefix(while: \.isNumber)), bytes < unlimitedBytes { limits.append(bytes) }
            }
        }
        return limits.min()
    }
}
