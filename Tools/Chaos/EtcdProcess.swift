internal import ChildProcess
internal import Foundation
internal import KVRegistry
internal import Synchronization

/// An etcd with one member, which keeps its ports and its data when it starts again.
final class EtcdProcess: Sendable {
    /// The value for `--registry`.
    let location: String
    private let port: Int
    private let arguments: [String]
    private let log: URL
    private let child = Mutex<Child?>(nil)

    init(binary: String, directory: URL) async throws {
        port = try await Loopback.freePort()
        location = "etcd://127.0.0.1:\(port)"
        log = directory.appending(path: "etcd.log")
        let client = "http://127.0.0.1:\(port)"
        let peer = "http://127.0.0.1:\(try await Loopback.freePort())"
        arguments = [
            binary, "--data-dir", directory.appending(path: "etcd").path,
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=\(peer)",
            // With these times it elects itself sooner.
            "--heartbeat-interval", "40", "--election-timeout", "200",
        ]
    }

    /// Returns when it answers.
    func start() async throws {
        let started = try Child(arguments, log: log)
        child.withLock { $0 = started }
        _ = try await revision()
    }

    func signal(_ number: Int32) { child.withLock { $0 }?.signal(number) }

    func kill() async {
        signal(SIGKILL)
        await child.withLock { $0 }?.wait()
    }

    /// Forgets all revisions but the newest: a watch that is behind can't go on.
    /// - Returns: false = it refused, as it does if nothing was written since the last time.
    func compact() async throws -> Bool {
        let body = #"{"revision": "\#(try await revision())"}"#
        return await Loopback.ask("POST /v3/kv/compaction", body: body, port: port) != nil
    }

    private func revision() async throws -> UInt64 {
        let registry = try openRegistry(location)
        let deadline = ContinuousClock.now + .seconds(120)
        while ContinuousClock.now < deadline, child.withLock({ $0 })?.isRunning == true {
            if let snapshot = try? await registry.read() { return snapshot.revision }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw ChaosError("etcd does not answer")
    }
}
