package import Foundation
internal import Synchronization

/// A real etcd. Its members keep their ports and their data when they restart, and are killed with this object.
package final class Etcd: Sendable {
    private struct Member {
        var name: String
        var host: String
        var clientPort: Int
        var peerPort: Int
        /// A second port for clients, always without TLS, through which tests watch etcd.
        var observerPort: Int
    }

    /// The client port of a member that has a machine of its own.
    package static let standardPort = 2379

    private let roster: Mutex<[Member]>
    private let hosts: Hosts?
    private let certificates: TestCertificates?
    private let options: [String]
    private let launcher: Cluster.Launcher
    private let folder: Folder
    private let processes = Mutex<[String: RunningProcess]>([:])

    /// Chooses the ports, and starts nothing.
    /// - Parameters:
    ///   - hosts: each member runs on the machine of its name. With nil, all listen on free ports of 127.0.0.1.
    ///   - certificates: each member shows the certificate of its name, and requires one of clients. Nil disables TLS.
    ///   - options: more options of etcd.
    ///   - directory: for data and logs, or nil for a temporary one.
    package init(
        members names: [String] = ["etcd"],
        hosts: Hosts? = nil,
        certificates: TestCertificates? = nil,
        options: [String] = [],
        launcher: @escaping Cluster.Launcher = { _ in [] },
        directory: URL? = nil
    ) throws {
        let members = try names.map { name in
            let ports = hosts == nil ? try freePorts(3) : [Self.standardPort, 2380, 2381]
            let host = hosts?.addresses[name] ?? "127.0.0.1"
            return Member(name: name, host: host, clientPort: ports[0], peerPort: ports[1], observerPort: ports[2])
        }
        roster = Mutex(members)
        self.hosts = hosts
        self.certificates = certificates
        // A single member has no peer to wait for, and elects itself sooner with these times.
        self.options = (names.count == 1 ? ["--heartbeat-interval", "40", "--election-timeout", "200"] : []) + options
        self.launcher = launcher
        folder = try Folder(directory)
    }

    deinit { processes.withLock { $0 = [:] } }

    /// Starts an etcd with one member, and returns when it serves.
    package static func started(certificates: TestCertificates? = nil, options: [String] = []) async throws -> Etcd {
        let etcd = try Etcd(certificates: certificates, options: options)
        try await etcd.start()
        return etcd
    }

    private var members: [Member] { roster.withLock { $0 } }
    package var names: [String] { members.map(\.name) }
    /// The client port of the first member.
    package var port: Int { members[0].clientPort }
    /// The value for `--registry`.
    package var location: String { location(at: \.clientPort) }
    /// The same registry through ports without TLS.
    package var observerLocation: String { location(at: \.observerPort) }
    /// The ids of the members' processes.
    package var identifiers: [Int32] { processes.withLock { $0 }.values.map(\.identifier) }
    /// The members that exited though they were not stopped.
    package var died: [String] { processes.withLock { $0 }.filter { !$0.value.isRunning }.keys.sorted() }

    package func dataPath(_ member: String = "etcd") -> String { folder.url.appending(path: "etcd-\(member)").path }

    /// Starts all members, and returns when they have a leader.
    package func start() async throws {
        for name in names { try launch(name) }
        _ = try await leader()
    }

    /// Starts one member, and does not wait for it.
    /// - Parameter more: more options of etcd.
    package func launch(_ name: String, options more: [String] = []) throws {
        let member = members.first { $0.name == name }!
        func peer(_ member: Member) -> String { "http://\(member.host):\(member.peerPort)" }
        let client = "\(certificates == nil ? "http" : "https")://\(member.host):\(member.clientPort)"
        var words = ["--name", name, "--data-dir", dataPath(name), "--pre-vote", "--advertise-client-urls", client]
        words += ["--listen-client-urls", "\(client),http://\(member.host):\(member.observerPort)"]
        words += ["--listen-peer-urls", peer(member), "--initial-advertise-peer-urls", peer(member)]
        words += ["--initial-cluster", members.map { "\($0.name)=\(peer($0))" }.joined(separator: ",")]
        if let certificates {
            words += ["--cert-file", certificates.certificate(name), "--key-file", certificates.key(name)]
            words += ["--client-cert-auth", "--trusted-ca-file", certificates.authority]
        }
        let process = try RunningProcess(
            words + options + more,
            executable: Binary.provided("etcd"),
            by: launcher("etcd-\(name)") + (hosts?.enter(name) ?? []),
            log: folder.newLog("etcd-\(name)")
        )
        processes.withLock { $0[name] = process }
    }

    /// Removes a stopped member, and starts a new one with the same name at other ports.
    package func replace(_ name: String) async throws {
        let (index, other) = (names.firstIndex(of: name)!, members.first { $0.name != name }!)
        let list = await ask("cluster/member/list", for: MemberList.self, at: other)?.members ?? []
        guard let id = list.first(where: { $0.name == name })?.id else {
            throw HarnessError("etcd has no member \(name): \(list)")
        }
        let (host, ports) = (members[index].host, try freePorts(3))
        let changes: [(String, any Encodable & Sendable)] = [
            ("remove", ["ID": id]), ("add", ["peerURLs": ["http://\(host):\(ports[1])"]]),
        ]
        for (change, body) in changes {
            // etcd refuses changes until its members have been connected for 5 s.
            try await eventually("etcd takes the \(change)") {
                await call("cluster/member/\(change)", body, at: other) != nil
            }
        }
        roster.withLock {
            $0[index] = Member(name: name, host: host, clientPort: ports[0], peerPort: ports[1], observerPort: ports[2])
        }
        // The new member exits if the one that it asks has not applied the change. A read waits for that.
        for member in members where member.name != name { _ = await call("kv/range", ["key": Data([0])], at: member) }
        try FileManager.default.removeItem(atPath: dataPath(name))
        try launch(name, options: ["--initial-cluster-state", "existing"])
    }

    /// Sends a signal to all members.
    package func signal(_ number: Int32) { for process in processes.withLock({ $0 }).values { process.signal(number) } }

    /// Returns when the members have exited.
    /// - Parameter member: the member to stop, or nil for all members.
    package func stop(_ member: String? = nil, by signal: Int32 = SIGKILL) async {
        for name in member.map({ [$0] }) ?? names {
            let process = processes.withLock { $0.removeValue(forKey: name) }
            process?.signal(signal)
            await process?.wait()
        }
    }

    /// Waits until all members name the same leader, and returns its name.
    package func leader() async throws -> String {
        var leader: String?
        try await eventually("etcd has a leader") {
            if let process = processes.withLock({ $0 }).values.first(where: { !$0.isRunning }) {
                throw HarnessError("etcd exited: \(process.errors)")
            }
            var (votes, names) = (Set<String?>(), [String?: String]())
            for member in members {
                guard let status = await status(of: member) else { return false }
                votes.insert(status.leader)
                names[status.header.memberId] = member.name
            }
            leader = votes.count == 1 ? names[votes.first!] : nil
            return leader != nil
        }
        return leader!
    }

    /// Discards all revisions but the newest, so that a watch that is behind cannot continue.
    /// - Returns: false if etcd refused, as it does if nothing was written since the last compaction.
    package func compact() async -> Bool {
        guard let revision = await status(of: members[0])?.header.revision else { return false }
        return await call("kv/compaction", ["revision": revision], at: members[0]) != nil
    }

    private struct Status: Decodable {
        struct Header: Decodable {
            var memberId: String
            var revision: String?
        }

        var header: Header
        var leader: String?
    }

    private struct MemberList: Decodable {
        struct Entry: Decodable {
            enum CodingKeys: String, CodingKey {
                case id = "ID"
                case name
            }

            var id: String
            var name: String?
        }

        var members: [Entry]
    }

    private func status(of member: Member) async -> Status? {
        await ask("maintenance/status", for: Status.self, at: member)
    }

    private func ask<Answer: Decodable>(_ method: String, for _: Answer.Type, at member: Member) async -> Answer? {
        guard let body = await call(method, [String: String](), at: member)?.drop(while: { $0 != "{" }) else {
            return nil
        }
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try? decoder.decode(Answer.self, from: Data(body.utf8))
    }

    private func call(_ method: String, _ request: some Encodable, at member: Member) async -> String? {
        guard let body = try? String(decoding: JSONEncoder().encode(request), as: UTF8.self) else { return nil }
        return await http("POST /v3/\(method)", body: body, host: member.host, port: member.observerPort)
    }

    private func location(at port: (Member) -> Int) -> String {
        "etcd://" + members.map { "\($0.host):\(port($0))" }.joined(separator: ",")
    }
}
