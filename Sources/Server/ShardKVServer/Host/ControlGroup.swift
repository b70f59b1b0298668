import Glibc

/// The memory limit that a container or a systemd unit sets for this process, by cgroups of version 1 or 2.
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
        for folder in folders(of: "memory", groups: read("/proc/self/cgroup") ?? "") {
            limits += numbers(in: read("\(folder)/memory.max") ?? read("\(folder)/memory.limit_in_bytes"))
        }
        return limits.filter { $0 < unlimitedBytes }.min()
    }

    /// The folders of this process's cgroup and its ancestors. In a container, the process's own cgroup may be mounted
    /// at the root, regardless of its path.
    /// - Parameter groups: the text of /proc/self/cgroup.
    private static func folders(of controller: Substring, groups: String) -> [String] {
        var folders: [String] = []
        for line in groups.split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { continue }
            let controllers: [Substring] = fields[1].split(separator: ",")
            guard controllers.isEmpty || controllers.contains(controller) else { continue }
            var folder = controllers.isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            folders.append(folder)
            for step in fields[2].split(separator: "/") {
                folder += "/\(step)"
                folders.append(folder)
            }
        }
        return folders
    }

    private static func numbers(in text: String?) -> [Int] {
        (text ?? "").split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
    }
}
