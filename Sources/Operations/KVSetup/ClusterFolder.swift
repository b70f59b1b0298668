import CLinux
import Glibc
import KVCore
package import KVMetadata
import KVOperations
import KVStatus
import KVWire

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The files of `shardkv setup`. `operator/` has the originals, from which each `hosts/NODE/` is derived.
///
/// `packaging/shardkv-install` copies a host's folder to /etc/shardkv.
package final class ClusterFolder {
    /// Returns why a server would not start with these environment variables, or nil if it would.
    package typealias ServerCheck = (_ variables: [String: String]) -> String?

    /// What a renewal has done about one client's certificate.
    package enum ClientRenewal {
        /// The client needs these files of its folder.
        case renewed(files: [String], folder: String)
        /// The tokens file no longer lists the client.
        case revoked
        /// The tokens file lists the client, but `clients/` has no certificate of it.
        case missing
    }

    package static let defaultDays = 365
    private static let inventoryFile = "inventory.json"
    private static let installed = "/etc/shardkv"

    /// The operator's files.
    let own: PrivateFolder
    package private(set) var inventory: Inventory
    private let root: PrivateFolder
    /// The descriptor whose `flock` keeps other `shardkv setup` commands out of the folder.
    private let lock: Int32
    private let serverCheck: ServerCheck

    /// Opens an existing folder.
    package convenience init(_ path: String, serverCheck: @escaping ServerCheck) throws {
        guard access("\(path)/operator/\(Self.inventoryFile)", F_OK) == 0 else {
            throw CommandFailure(
                "\(path) has no operator/\(Self.inventoryFile): specify the output folder of shardkv setup create"
            )
        }
        try self.init(path, new: nil, serverCheck)
    }

    /// Creates the folder of a new cluster, or opens it if it already describes the same cluster.
    package convenience init(_ path: String, creating new: Inventory, serverCheck: @escaping ServerCheck) throws {
        try self.init(path, new: new, serverCheck)
        guard inventory.hosts == new.hosts, inventory.shards == new.shards, inventory.sharedNames == new.sharedNames
        else {
            throw CommandFailure(
                "\(path) already has a cluster with other hosts or options: specify a new folder, or change that "
                    + "cluster with the add, replace or renew subcommand of shardkv setup"
            )
        }
    }

    /// - Parameter new: the inventory for a folder that has none. Only such a folder gets CAs, a secret and tokens.
    private init(_ path: String, new: Inventory?, _ serverCheck: @escaping ServerCheck) throws {
        self.serverCheck = serverCheck
        root = try PrivateFolder(path)
        own = try PrivateFolder(root["operator"])
        lock = open(root.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard flock(lock, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else {
            throw CommandFailure("another shardkv setup is using \(path): wait until it ends")
        }
        if let new, !own.has(Self.inventoryFile) {
            inventory = new
            try createSecrets()
            return
        }
        inventory = try Inventory(json: own.read(Self.inventoryFile), path: own[Self.inventoryFile])
    }

    deinit { close(lock) }

    func path(of host: Inventory.Host) -> String { root["hosts/\(host.node)"] }

    /// Changes the inventory, and brings all derived files up to date.
    /// - Parameters:
    ///   - days: the lifetime of the certificates that it issues.
    ///   - renews: whether to reissue all certificates of the hosts and the operator, and not only the missing ones.
    package func update(
        days: Int = defaultDays,
        renews: Bool = false,
        _ change: (inout Inventory) throws -> Void = { _ in }
    )
        throws
    {
        try checkEditedFiles()
        let before = inventory.hosts
        try change(&inventory)
        try inventory.rotation?.apply(to: own)
        for host in inventory.hosts { try write(host, days: days, renews: renews || !before.contains(host)) }
        try BackupSchedule.writeFiles(of: self, before: before)
        try issue("etcd-client", in: own, by: "etcd-ca", to: "operator", days: days, renews: renews)
        if inventory.rotation != nil { try rotateClients(days: days) }
        try FolderHistory.record(inventory.hosts.map { try PrivateFolder(path(of: $0)) }, in: own)
        try own.write("env", environment)
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        try own.write(Self.inventoryFile, String(decoding: encoder.encode(inventory), as: UTF8.self) + "\n")
        let hosts = try PrivateFolder(root["hosts"])
        for old in before where hosts.has(old.node) && !inventory.hosts.contains(where: { $0.node == old.node }) {
            try hosts.move(old.node, to: PrivateFolder(root["retired"]))
        }
    }

    /// Renews the certificates of all clients that are not revoked. Each keeps its key, if that is still in its folder.
    package func renewClients(days: Int) throws -> [(name: String, outcome: ClientRenewal)] {
        let listed = try TokenFile(path: own["tokens"]).certificateNames
        let issued = try clientNames()
        return try listed.union(issued).sorted().map { name in
            guard listed.contains(name) else { return (name, .revoked) }
            guard issued.contains(name) else { return (name, .missing) }
            let folder = try PrivateFolder(root["clients/\(name)"])
            let files = folder.has("client.key") ? ["client.pem"] : ["client.pem", "client.key"]
            try CertificateAuthority("ca", in: own).issue("client", in: folder, to: name, days: days)
            return (name, .renewed(files: files, folder: folder.path))
        }
    }

    /// Begins a rotation of the CAs and the secret, or its next stage.
    package func rotate(days: Int) throws {
        guard inventory.isBootstrapped else {
            throw CommandFailure("the cluster was never installed: run shardkv setup create NEW_FOLDER HOST... instead")
        }
        try update(days: days) { inventory in
            try inventory.rotation?.advance()
            if inventory.rotation == nil { inventory.rotation = try Rotation(in: own) }
        }
    }

    /// Notes that all hosts run with the rotation's current stage. The last stage ends the rotation.
    func completeRotationStage() throws {
        let isLast = inventory.rotation?.stage == .revoke
        try update { if isLast { $0.rotation = nil } else { $0.rotation?.isInstalled = true } }
        if isLast { try Rotation.deleteFiles(in: own) }
    }

    /// Issues or renews a client's certificate, and lists it in the tokens file.
    /// - Parameter permissions: the client's permissions, or nil to keep those in the tokens file.
    /// - Returns: the path of the folder with the client's certificate and key.
    package func issueClient(_ name: HostName, allow permissions: Permissions?, days: Int) throws -> String {
        let serverNames = (inventory.hosts.map(\.address) + inventory.sharedNames).map { $0.rawValue.lowercased() }
        if name.isAddress || Inventory.isNodeName(name.rawValue) || serverNames.contains(name.rawValue.lowercased()) {
            throw CommandFailure("\(name) is reserved for servers: give the client another name")
        }
        let path = root["clients/\(name)"]
        try FollowedFile.withLock(own["tokens"]) {
            var tokens = try TokenFile(path: own["tokens"])
            try tokens.listCertificate(name.rawValue, allow: permissions)
            let folder = try PrivateFolder(path)
            try CertificateAuthority("ca", in: own).issue("client", in: folder, to: name.rawValue, days: days)
            try folder.write("ca.pem", own.read("ca.pem"))
            try tokens.write()
        }
        return path
    }

    /// Validates the files that operators edit by hand, in which a mistake would keep all nodes from starting.
    private func checkEditedFiles() throws {
        let tokens = try own.read("tokens")
        do { _ = try AccessList(tokens) } catch { throw CommandFailure("\(own["tokens"]): \(error)") }
        let generated = try ServerOptionsFile(nodeSettings(of: inventory.hosts[0]), path: own[Self.inventoryFile])
        let edited = try serverOptions().entries
        func fault(with entries: [ServerOptionsFile.Entry]) -> String? {
            serverCheck(Dictionary((generated.entries + entries).map { ($0.name, $0.value) }) { _, later in later })
        }
        guard let found = fault(with: edited) else { return }
        let cause = edited.first { entry in fault(with: edited.filter { $0.line != entry.line }) != found }
        throw CommandFailure("\(own["server.env"]): \(cause.map { "line \($0.line): " } ?? "")\(found)")
    }

    private func serverOptions() throws(CommandFailure) -> ServerOptionsFile {
        try ServerOptionsFile(own.read("server.env"), path: own["server.env"])
    }

    private func createSecrets() throws {
        // Create two CAs. etcd accepts every certificate from its CA, so that CA must not issue the certificates of
        // ShardKV's clients.
        for name in ["ca", "etcd-ca"] { _ = try CertificateAuthority(name, in: own, creates: true) }
        if !own.has("secret") { try own.write("secret", ClusterSecret.random() + "\n") }
        let holders: [(String, Permissions)] = [("admin", [.read, .write, .administer]), ("app", [.read, .write])]
        for (name, permissions) in holders where !own.has("\(name).token") {
            let token = AccessToken.random()
            var tokens = try TokenFile(path: own["tokens"])
            _ = try tokens.add(token.digest, for: name, allow: permissions)
            try tokens.write()
            try own.write("\(name).token", token.text + "\n")
        }
        guard !own.has("server.env") else { return }
        try own.write(
            "server.env",
            """
            # operator/server.env: your own options for all nodes. They override the generated ones.
            # SHARDKV_SERVER_MAX_MEMORY=8GiB

            """
        )
    }

    /// Issues FILE.pem if it is missing or `renews` is set. During a rotation it also replaces a certificate of the
    /// previous CA, together with its key.
    private func issue(
        _ file: String,
        in folder: PrivateFolder,
        by authority: String,
        to name: String,
        hosts: [HostName] = [],
        days: Int,
        renews: Bool
    ) throws {
        let pem = "\(file).pem"
        let key = "\(file).key"
        if inventory.rotation != nil, folder.has(pem),
            try !CertificateAuthority(authority, in: own).hasIssued(file, in: folder)
        {
            try folder.delete(key)
        }
        guard renews || !folder.has(pem) || !folder.has(key) else { return }
        try CertificateAuthority(authority, in: own).issue(file, in: folder, to: name, hosts: hosts, days: days)
    }

    /// The clients that have a certificate in `clients/`.
    private func clientNames() throws -> [String] {
        guard root.has("clients") else { return [] }
        let clients = try PrivateFolder(root["clients"])
        return try clients.names().filter { clients.has("\($0)/client.pem") }
    }

    private func rotateClients(days: Int) throws {
        for name in try clientNames() {
            let folder = try PrivateFolder(root["clients/\(name)"])
            try folder.write("ca.pem", own.read("ca.pem"))
            try issue("client", in: folder, by: "ca", to: name, days: days, renews: false)
        }
    }

    private func write(_ host: Inventory.Host, days: Int, renews: Bool) throws {
        let folder = try PrivateFolder(path(of: host))
        func issue(_ file: String, by authority: String, to name: String, hosts: [HostName]) throws {
            try self.issue(file, in: folder, by: authority, to: name, hosts: hosts, days: days, renews: renews)
        }
        for name in ["ca.pem", "etcd-ca.pem", "secret"] { try folder.write(name, own.read(name)) }
        // Link the tokens file, because a stale copy could bring a revoked token back.
        try folder.link("tokens", to: "../../operator/tokens")
        try folder.link(FolderHistory.file, to: "../../operator/\(FolderHistory.file)")
        try issue("node", by: "ca", to: host.node, hosts: [host.address] + inventory.sharedNames)
        try issue("etcd-client", by: "etcd-ca", to: host.node, hosts: [])
        try folder.write("\(host.node).env", nodeSettings(of: host) + serverOptions().text)
        guard let number = host.member, let name = host.memberName else { return }
        try issue("etcd-member", by: "etcd-ca", to: name, hosts: [host.address])
        try folder.write("etcd-member.conf", etcdSettings(of: host, name, number))
    }

    /// The Cluster port stays closed if the operator has moved or narrowed the Redis port, or uses its number.
    private func redisClusterListener(of host: Inventory.Host) throws -> String {
        let signs = ["SHARDKV_SERVER_REDIS_LISTEN", "--redis-listen", ":\(Inventory.Port.redisCluster)"]
        let text = try serverOptions().text
        let isLeftToOperator = signs.contains { text.firstRange(of: $0) != nil }
        return isLeftToOperator ? "" : "\(host.address.listener(Inventory.Port.redisCluster))"
    }

    private func nodeSettings(of host: Inventory.Host) throws -> String {
        """
        # shardkv setup writes this file, and overwrites changes.
        SHARDKV_SERVER_ADDRESS=\(host.address.at(Inventory.Port.native))
        SHARDKV_SERVER_LISTEN=none
        SHARDKV_SERVER_TLS_LISTEN=\(host.address.listener(Inventory.Port.native))
        SHARDKV_SERVER_GRPC_LISTEN=\(host.address.listener(Inventory.Port.grpc))
        SHARDKV_SERVER_REDIS_LISTEN=\(host.address.listener(Inventory.Port.redis))
        SHARDKV_REDIS_CLUSTER_LISTEN=\(try redisClusterListener(of: host))
        SHARDKV_SERVER_ADMIN_LISTEN=\(host.address.listener(Inventory.Port.admin))
        SHARDKV_SERVER_ZONE=\(host.zone ?? "")
        SHARDKV_SERVER_DATA_DIR=/var/lib/shardkv/\(host.node)
        SHARDKV_SERVER_TLS_CA=\(Self.installed)/ca.pem
        SHARDKV_SERVER_TLS_CERTIFICATE=\(Self.installed)/node.pem
        SHARDKV_SERVER_TLS_KEY=\(Self.installed)/node.key
        SHARDKV_SERVER_TOKENS=\(Self.installed)/tokens
        SHARDKV_SERVER_CLUSTER_SECRET_FILE=\(Self.installed)/secret
        SHARDKV_SERVER_REGISTRY=\(inventory.registry)
        SHARDKV_SERVER_ETCD_CA=\(Self.installed)/etcd-ca.pem
        SHARDKV_SERVER_ETCD_CERTIFICATE=\(Self.installed)/etcd-client.pem
        SHARDKV_SERVER_ETCD_KEY=\(Self.installed)/etcd-client.key

        """
    }

    private func etcdSettings(of host: Inventory.Host, _ name: String, _ number: Int) -> String {
        // The founding members list each other. Later members join one at a time, and each must list exactly the
        // members that etcd has once it is added.
        let isFounder = number <= inventory.lastFounder ?? inventory.members.count
        // The token keeps the members of an earlier etcd out.
        let token = inventory.lastFounder.map { "\nETCD_INITIAL_CLUSTER_TOKEN=shardkv-\($0)" } ?? ""
        let peers = inventory.members.filter { isFounder || $0.member! <= number }
        return """
            # shardkv setup writes this file, and overwrites changes.
            ETCD_NAME=\(name)
            ETCD_DATA_DIR=/var/lib/shardkv-etcd/\(name)
            ETCD_INITIAL_CLUSTER=\(peers.map { "\($0.memberName!)=\($0.peerURL)" }.joined(separator: ","))
            ETCD_INITIAL_CLUSTER_STATE=\(isFounder ? "new" : "existing")\(token)
            ETCD_INITIAL_ADVERTISE_PEER_URLS=\(host.peerURL)
            ETCD_LISTEN_PEER_URLS=https://\(host.address.listener(Inventory.Port.etcdPeer))
            ETCD_ADVERTISE_CLIENT_URLS=https://\(host.address.at(Inventory.Port.etcdClient))
            ETCD_LISTEN_CLIENT_URLS=https://\(host.address.listener(Inventory.Port.etcdClient))
            ETCD_PRE_VOTE=true
            ETCD_HEARTBEAT_INTERVAL=50
            ETCD_ELECTION_TIMEOUT=500
            ETCD_AUTO_COMPACTION_RETENTION=1h
            ETCD_CLIENT_CERT_AUTH=true
            ETCD_TRUSTED_CA_FILE=\(Self.installed)/etcd-ca.pem
            ETCD_CERT_FILE=\(Self.installed)/etcd-member.pem
            ETCD_KEY_FILE=\(Self.installed)/etcd-member.key
            ETCD_PEER_CLIENT_CERT_AUTH=true
            ETCD_PEER_TRUSTED_CA_FILE=\(Self.installed)/etcd-ca.pem
            ETCD_PEER_CERT_FILE=\(Self.installed)/etcd-member.pem
            ETCD_PEER_KEY_FILE=\(Self.installed)/etcd-member.key

            """
    }

    private var environment: String {
        let endpoints = inventory.members.map { "https://\($0.address.at(Inventory.Port.etcdClient))" }
        return """
            # Source this file to administer the cluster. shardkv setup writes it, and overwrites changes.
            export SHARDKV_URL=\(inventory.url.quotedForShell)
            export SHARDKV_TLS_CA=\(own["ca.pem"].quotedForShell)
            export SHARDKV_TOKEN="$(cat \(own["admin.token"].quotedForShell))"
            export ETCDCTL_ENDPOINTS=\(endpoints.joined(separator: ",").quotedForShell)
            export ETCDCTL_CACERT=\(own["etcd-ca.pem"].quotedForShell)
            export ETCDCTL_CERT=\(own["etcd-client.pem"].quotedForShell)
            export ETCDCTL_KEY=\(own["etcd-client.key"].quotedForShell)

            """
    }
}
