import KVAdmin
import KVMetadata
import KVOperations
import KVRegistry
import KVRegistryBackends
import KVShardMap
package import KVStatus
import KVTLS
import KVWire
import NIOCore
import ShardKV

/// `shardkv setup install`: makes the running cluster match its folder. Each step can be retried after a failure.
package struct Rollout {
    /// How far a rollout has come, if no step has failed.
    package enum Ending {
        /// A new etcd runs. The operator must rebuild the registry in it.
        case etcdIsEmpty
        /// A node needs a restart, but may not stop. The last verdict says why.
        case restartIsUnsafe
        /// All hosts run with the folder. The status has obstacles if the cluster did not become ready in time.
        /// `nextStep` tells the operator how to continue after a stage of a rotation.
        case installed(ClusterStatus, nextStep: String?)
    }

    private let folder: ClusterFolder
    private let installer: RemoteInstaller?
    private let timeout: Duration
    private let note: (String) -> Void

    private var inventory: Inventory { folder.inventory }

    private typealias Outcomes = [(host: Inventory.Host, outcome: RemoteInstaller.Outcome)]

    /// Ends the whole rollout, unlike the failure of one host.
    private struct OutdatedFolder: Error, CustomStringConvertible {
        let host: Inventory.Host

        var description: String {
            "\(host.label) has changes that this folder lacks: make your change in the newest copy of the folder. "
                + "If that is lost, see docs/guides/install.md#outdated-copies-of-the-folder"
        }
    }

    /// - Parameters:
    ///   - ssh: the shell command that logs in to a host, or nil if the operator copies the folders by hand.
    ///   - timeout: how long each step may take.
    ///   - note: receives progress and warnings, one line at a time.
    package init(_ folder: ClusterFolder, ssh: String?, timeout: Duration, note: @escaping (String) -> Void) {
        self.folder = folder
        installer = ssh.map(RemoteInstaller.init)
        self.timeout = timeout
        self.note = note
    }

    /// - Parameter onVerdict: is told before each restart whether the node may stop.
    package func run(onVerdict: (StopVerdict) throws -> Void) async throws -> Ending {
        try folder.update()
        let hosts = inventory.hosts.filter { !inventory.joiners.contains($0) }
        // Ask all hosts before any is changed, because one that was down may not know of the newest folder.
        let checked = try run(.check, onEach: hosts)
        if !checked.isEmpty, checked.count < hosts.count, checked.allSatisfy({ $0.outcome == .hostIsNew }) {
            throw CommandFailure(
                "nothing was changed: only new hosts are reachable, and they cannot verify that this folder is up to "
                    + "date. Fix the login to the other hosts, then run shardkv setup install FOLDER again"
            )
        }
        var installed = try run(.install, onEach: checked.map(\.host))
        let missed = hosts.filter { !installed.map(\.host).contains($0) }
        // If no host has accepted the folder, it may be outdated, and must not change etcd's members.
        if !installed.isEmpty {
            if inventory.isBootstrapped { installed += try await replaceMembers() } else { try await bootstrap() }
        }
        guard missed.isEmpty else {
            throw CommandFailure(
                "the old files are still in effect on \(missed.map(\.label).listed), and no node was removed or "
                    + "restarted: fix the errors above or run shardkv setup replace FOLDER OLD NEW, then run shardkv "
                    + "setup install FOLDER again"
            )
        }
        if inventory.hasNewEtcd == true {
            try await finishNewEtcd()
            return .etcdIsEmpty
        }
        try await replaceNodes()
        try await restartMembers(on: installed.filter { $0.outcome == .etcdIsOutdated }.map(\.host))
        for (host, outcome) in installed where outcome != .done {
            let verdict = try await withAdmin { try await $0.verdict(onStopping: host.node, wait: timeout) }
            try onVerdict(verdict)
            guard verdict.mayStop else { return .restartIsUnsafe }
            try await restartNode(on: host)
        }
        try await waitForFiles()
        let status = try await waitUntilReady()
        guard status.obstacles.isEmpty, let rotation = inventory.rotation else {
            return .installed(status, nextStep: nil)
        }
        try folder.completeRotationStage()
        let condition =
            installer == nil
            ? "the members of etcd were not checked. First make the restarts that shardkv-install has asked for. Only "
                + "then: " : ""
        return .installed(status, nextStep: condition + rotation.advice)
    }

    private func connector() throws -> ClusterConnector {
        ClusterConnector(
            source: try ShardMapSource(url: inventory.url),
            tls: ClientVariables.ofProcess.tls(completing: ShardKVClient.TLS(authorities: folder.own["ca.pem"])),
            token: try ShardKVClient.Token(file: folder.own["admin.token"])
        )
    }

    private func withAdmin<Result>(_ body: (Admin) async throws -> Result) async throws -> Result {
        try await connector().withAdmin(note: note, body)
    }

    /// Returns the first status that is ready, or the last one after the timeout.
    private func waitUntilReady() async throws -> ClusterStatus {
        try await connector().withSession { session throws(CommandFailure) in
            let deadline = ContinuousClock.now + timeout
            var reader = try await StatusReader(session, waitingUntil: deadline, note: note)
            return await reader.ask(untilReadyOr: deadline)
        }
    }

    /// Runs a step on hosts. In a running cluster it continues after a failed host, so that changes such as a revoked
    /// token still reach the others.
    /// - Returns: the hosts on which the step has succeeded.
    private func run(_ step: RemoteInstaller.Step, onEach hosts: [Inventory.Host]) throws -> Outcomes {
        try hosts.compactMap { host in
            do {
                return (host, try run(step, on: host))
            } catch let failure as CommandFailure where inventory.isBootstrapped {
                note("warning: \(failure.message)")
                return nil
            }
        }
    }

    @discardableResult
    private func run(_ step: RemoteInstaller.Step, on host: Inventory.Host) throws -> RemoteInstaller.Outcome {
        let path = folder.path(of: host)
        guard let installer else {
            if step == .install {
                note("copy \(path) to \(host.address) now, and run shardkv-install there")
            }
            return .done
        }
        let outcome = try installer.run(step, on: host, folder: path)
        if outcome == .folderIsOutdated { throw OutdatedFolder(host: host) }
        return outcome
    }

    // MARK: etcd

    private func openEtcd() throws -> EtcdRegistry {
        let files = TLSFiles(
            certificate: folder.own["etcd-client.pem"],
            key: folder.own["etcd-client.key"],
            authorities: folder.own["etcd-ca.pem"]
        )
        let security: EtcdSecurity
        do { security = try EtcdSecurity(files) } catch {
            throw RegistryError(.unusable, "cannot set up TLS for etcd: \(error)")
        }
        return EtcdRegistry(try EtcdAddress(inventory.registry)) { security.makeHandler(host: $0) }
    }

    /// Initializes the cluster in etcd. This runs only once, so that lost metadata is never replaced by an empty
    /// cluster.
    private func bootstrap() async throws {
        try await waitForMembers(inventory.members, of: openEtcd())
        let service = AdminService(GenerationalRegistry(try openEtcd()))
        _ = try await Bootstrap(nodeCount: inventory.hosts.count, shardCount: inventory.shards).run(on: service)
        try folder.update { $0.startedMembers = $0.members.count }
    }

    /// Replaces etcd members. It removes the old member before it adds the new one, as etcd's manual advises. Otherwise
    /// a cluster of three could have four members with only two running, which is no quorum. etcd itself refuses a
    /// change that would lose its quorum.
    /// - Returns: the hosts that it has installed.
    private func replaceMembers() async throws -> Outcomes {
        guard !inventory.joiners.isEmpty else { return [] }
        for host in inventory.joiners { try run(.check, on: host) }
        let etcd = try openEtcd()
        let advice =
            "check that the other etcd members are running, and that this machine can reach their port "
            + "\(Inventory.Port.etcdClient)"
        try await wait(for: "etcd to remove the replaced member", advice) {
            guard let old = try await etcd.listMembers().first(where: isRetired) else { return true }
            try await etcd.remove(old)
            return false
        }
        var installed: Outcomes = []
        for host in inventory.joiners {
            try await wait(for: "etcd to admit \(host.address)", advice) {
                if try await etcd.listMembers().contains(where: { $0.peerURL == host.peerURL && !isRetired($0) }) {
                    return true
                }
                try await etcd.addMember(peerURL: host.peerURL)
                return false
            }
            installed.append((host, try run(.install, on: host)))
            try await waitForMembers([host], of: etcd)
            try folder.update { $0.startedMembers = host.member! }
        }
        return installed
    }

    /// Restarts members of etcd, which read their CA only at the start. Each waits until all members are healthy.
    private func restartMembers(on hosts: [Inventory.Host]) async throws {
        guard !hosts.isEmpty else { return }
        var monitor = EtcdMonitor(try openEtcd())
        func waitUntilHealthy() async throws {
            try await wait(for: "all members of etcd", Self.etcdAdvice) {
                let members = await monitor.probe()
                for member in members {
                    if let failure = member.failure { throw CommandFailure("\(member.name): \(failure)") }
                }
                return !members.isEmpty
            }
        }
        try await waitUntilHealthy()
        for host in hosts {
            try run(.restartEtcd, on: host)
            try await waitUntilHealthy()
        }
    }

    /// Waits for the empty etcd of `setup replace-etcd`. Only the operator can say which nodes are switched off, so the
    /// rebuild is left to them.
    private func finishNewEtcd() async throws {
        try await waitForMembers(inventory.members, of: openEtcd())
        try folder.update { $0.hasNewEtcd = nil }
    }

    private func isRetired(_ member: EtcdPeer) -> Bool {
        if let name = member.name { return inventory.retired.contains { $0.memberName == name } }
        return inventory.retired.contains { $0.peerURL == member.peerURL }
            && !inventory.members.contains { $0.peerURL == member.peerURL }
    }

    private static let etcdAdvice =
        "read journalctl -u shardkv-etcd on the etcd hosts, and check that port \(Inventory.Port.etcdClient) is "
        + "reachable from the hosts and this machine, and port \(Inventory.Port.etcdPeer) from the hosts; "
        + "\"rejected connection\" there means that a host connects from another address than the one in its "
        + "certificate, which is its address in the cluster folder"

    private func waitForMembers(_ hosts: [Inventory.Host], of etcd: EtcdRegistry) async throws {
        try await wait(for: "etcd on \(hosts.map(\.address.rawValue).listed)", Self.etcdAdvice) {
            let started = try await etcd.listMembers().filter(\.hasStarted).map(\.name)
            return hosts.allSatisfy { started.contains($0.memberName) }
        }
    }

    // MARK: Nodes

    /// Restarts a node if it is outdated, and waits until it serves its shards again. `shardkv-install` verifies that
    /// the process is a new one.
    private func restartNode(on host: Inventory.Host) async throws {
        guard try run(.restart, on: host) != .nodeIsOutdated else {
            throw CommandFailure(
                "\(host.label) was not restarted: install the current ShardKV package on that host, then run shardkv "
                    + "setup install FOLDER again"
            )
        }
        try await wait(for: "\(host.node) to serve again", "read journalctl -u 'shardkv@*' on \(host.label)") {
            if let obstacle = try await currentStatus().obstacle(of: host.node) { throw CommandFailure(obstacle) }
            return true
        }
    }

    private func currentStatus() async throws -> ClusterStatus {
        try await connector().withSession { session throws(CommandFailure) in
            var reader = try await StatusReader(session, waitingUntil: nil, note: note)
            return await reader.ask()
        }
    }

    /// Waits until every node reports the folder's tokens, and has started with its CAs.
    private func waitForFiles() async throws {
        let tokens = try TokenFile(existing: folder.own["tokens"]).accessList()
        let authority = AuthorityFingerprint.of(try folder.own.read("ca.pem"))
        let advice = "run shardkv-install on those hosts, with the restarts that it asks for"
        try await wait(for: "the nodes to have the tokens and the CA", advice) {
            let faults = try await currentStatus().nodes.compactMap { node -> String? in
                guard let status = node.status else { return "\(node.name) does not answer" }
                if status.tokens?.fingerprint != tokens.fingerprint { return "\(node.name) has other tokens" }
                if tokens.hasRevocations(missingFrom: status) { return "\(node.name) lacks a revocation" }
                // Release 0.5.0 does not report its CA.
                return ["", authority].contains(status.authorityFingerprint) ? nil : "\(node.name) has another CA"
            }
            guard faults.isEmpty else { throw CommandFailure(faults.joined(separator: ", ")) }
            return true
        }
    }

    /// Waits until the shard map has the new nodes, and then moves all shards off the retired ones.
    private func replaceNodes() async throws {
        let wanted = inventory.hosts.map(\.node)
        var mapped: [String] = []
        let advice = "read journalctl -u 'shardkv@*' on the hosts, and check the port \(Inventory.Port.native)"
        try await wait(for: "the nodes", advice) {
            mapped = try await withAdmin { try await $0.plan(without: []).nodes }
            let removed = try await withAdmin { try await $0.call(GetPolicyRequest()).removed }
            let missing = wanted.filter { !mapped.contains($0) && !removed.contains($0) }
            guard missing.isEmpty else { throw CommandFailure("the shard map lacks \(missing.listed)") }
            return true
        }
        let leaving = inventory.retired.filter { !wanted.contains($0.node) }
        let names = mapped.filter { name in leaving.contains { $0.node == name } }
        if !names.isEmpty {
            try await withAdmin { try await NodeRemoval(ChangePolicyRequest(remove: names), wait: timeout, $0).run() }
        }
        for host in leaving {
            // Mark the node as removed even if the planner has already replaced it, so that it gets no shards if it
            // returns. Ignore a refusal: the cluster rejects the name of a node that never started.
            do {
                _ = try await withAdmin { try await $0.call(ChangePolicyRequest(remove: [host.node])) }
            } catch let failure as CommandFailure where !failure.isTransient {}
            note(
                "\(host.label) has left the cluster: shut it down. Keep its disks until shardkv status is ready and "
                    + "reports no loss, because they may have the last copy of some data. The host's credentials "
                    + "stay valid until you complete a new rotation with shardkv setup rotate FOLDER"
            )
        }
        try folder.update { $0.retired = [] }
    }

    /// Retries `attempt` until it returns true or the timeout expires. An error counts as false.
    private func wait(for subject: String, _ advice: String, _ attempt: () async throws -> Bool) async throws {
        note("waiting for \(subject)")
        let start = ContinuousClock.now
        var hasAdvised = false
        while true {
            var reason = ""
            do { if try await attempt() { return } } catch { reason = " (\(error))" }
            let waited = ContinuousClock.now - start
            let message = "waiting for \(subject)\(reason): \(advice)"
            if waited >= timeout {
                throw CommandFailure("gave up \(message); then run shardkv setup install FOLDER again")
            }
            if waited >= .seconds(20), !exchange(&hasAdvised, with: true) { note("still \(message)") }
            try await Task.sleep(for: .milliseconds(500))
        }
    }
}
