import ChildProcess
import Foundation
import Testing

@testable import KVRegistry

/// An etcd of the test's own, with one member.
final class EtcdServer: @unchecked Sendable {
    /// Where scripts/test.sh puts it.
    private static let path = URL(fileURLWithPath: #filePath).appendingPathComponent(
        "../../../../.build/tools/usr/bin/etcd"
    )
    .standardized.path

    private let folder = TemporaryFolder()
    private let ports: [Int]
    private let options: [String]
    private var program: RunningProgram?

    var port: Int { ports[0] }
    var address: String { "127.0.0.1:\(ports[0])" }
    var data: String { folder.path + "/data" }

    /// - Parameter options: more options of etcd.
    init(options: [String] = []) async throws {
        self.options = options
        let exists = FileManager.default.isExecutableFile(atPath: Self.path)
        try #require(exists, "there is no etcd at \(Self.path); scripts/test.sh puts it there")
        ports = try freePorts(2)
        try FileManager.default.createDirectory(atPath: folder.path, withIntermediateDirectories: true)
        try await start()
    }

    /// - Parameter timeout: longer than any healthy answer takes beside other tests.
    func registry(_ prefix: String = "test", timeout: Duration = .seconds(60)) throws -> EtcdRegistry {
        EtcdRegistry(try EtcdAddress("etcd://\(address)/\(prefix)"), timeout: timeout)
    }

    /// Returns when it answers.
    func start() async throws {
        let (client, peer) = ("http://127.0.0.1:\(ports[0])", "http://127.0.0.1:\(ports[1])")
        let program = try RunningProgram(
            Self.path,
            [
                "--data-dir", data, "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=\(peer)", "--log-level", "error",
                "--unsafe-no-fsync", "--heartbeat-interval", "20", "--election-timeout", "100",
            ] + options
        )
        self.program = program
        let registry = try registry()
        try await eventually("etcd answers") {
            try #require(program.process.isRunning, "etcd ended: \(program.text)")
            return (try? await registry.read()) != nil
        }
    }

    func stop() {
        program?.process.end(by: SIGTERM)
        program = nil
    }

    /// Forgets all revisions before this one.
    func compact(_ revision: UInt64) async throws {
        let body = "{\"revision\":\"\(revision)\",\"physical\":true}"
        _ = try await registry().call("/v3/kv/compaction", body)
    }
}

/// Ports that were free a moment ago.
func freePorts(_ count: Int) throws -> [Int] {
    var sockets: [Int32] = []
    defer { for socket in sockets { close(socket) } }
    return try (0..<count).map { _ in
        let (socket, port) = try listen()
        sockets.append(socket)
        return port
    }
}

/// A socket that takes connections and never answers.
func listen() throws -> (socket: Int32, port: Int) {
    let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isBound = withUnsafeMutablePointer(to: &address) { pointer in
        pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            bind(socket, $0, length) == 0 && listen(socket, 8) == 0 && getsockname(socket, $0, &length) == 0
        }
    }
    try #require(isBound)
    return (socket, Int(UInt16(bigEndian: address.sin_port)))
}
