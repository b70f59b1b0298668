import Glibc
import KVStatus

/// Reports the server's state to systemd: see sd_notify(3).
struct ServiceManager: Sendable {
    private let path: [UInt8]

    /// Returns nil if the process was not started by a service manager that expects notifications.
    init?() {
        guard let variable = getenv("NOTIFY_SOCKET") else { return nil }
        var path = Array(String(cString: variable).utf8)
        guard (1...MemoryLayout.size(ofValue: sockaddr_un().sun_path)).contains(path.count) else { return nil }
        // An abstract address begins with a zero byte.
        if path[0] == UInt8(ascii: "@") { path[0] = 0 }
        self.path = path
    }

    /// Reports the node's first obstacle as its status until the node is ready, and then reports READY. `systemctl
    /// restart` therefore returns only when the node serves its shards.
    /// - Parameter obstacles: returns an empty list once the node is ready.
    func announceReadiness(_ obstacles: () -> [String]) async {
        var told = ""
        while !Task.isCancelled {
            if let obstacle = obstacles().first {
                if obstacle != told, send("STATUS=\(obstacle.onOneLine)") { told = obstacle }
            } else if send("READY=1\nSTATUS=started; run shardkv status for details") {
                return
            }
            try? await Task.sleep(for: .milliseconds(200))
        }
    }

    func announceEnd() { _ = send("STOPPING=1\nSTATUS=handing the shards over") }

    /// Sends a notification without blocking. Returns false if that failed.
    private func send(_ message: String) -> Bool {
        let file = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        guard file >= 0 else { return false }
        defer { close(file) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        return withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(file, message, message.utf8.count, 0, $0, length) >= 0
            }
        }
    }
}
