import ArgumentParser
import Glibc
import KVCore
import KVOperations
import KVRegistry
import KVRegistryBackends
import KVShardMap
import KVTLS
import NIOCore

extension RegistryCommand {
    struct PrepareEtcd: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Wait until an etcd member can start, and write its configuration. Used by the Helm chart.",
            discussion: """
                The member's settings come from etcd's environment variables, such as ETCD_DATA_DIR. A member that has \
                data starts immediately, unless its peer URL has changed and it must tell the other members first. A \
                member without data joins as a new member once the other members have a quorum. It bootstraps a new \
                etcd cluster only if every ShardKV node reports being new.

                If etcd has permanently lost its quorum, erase the data of all members. While the members are waiting, \
                run this command for two of them, with --found and the same new name. Then run shardkv registry \
                rebuild.

                EXAMPLES
                  shardkv registry prepare-etcd /data/etcd.yaml --registry etcd://a:2379,b:2379 --nodes-file nodes
                  shardkv registry prepare-etcd /data/etcd.yaml --found second
                """
        )

        private static let pause = Duration.seconds(2)
        private static let peerURLVariable = "ETCD_INITIAL_ADVERTISE_PEER_URLS"
        /// The settings that etcd's file has in a section for clients, and with the prefix `peer-` in one for peers.
        private static let tlsKeys = ["cert-file", "key-file", "trusted-ca-file", "client-cert-auth"]

        @Argument(help: "The file to write, for etcd --config-file.", completion: .file())
        var file: String

        @Option(help: "The addresses of all etcd members, as etcd://HOST:PORT,HOST:PORT.")
        var registry: String?

        @Option(
            help: .init("A file that lists the admin ports of all nodes, one HOST:PORT per line.", valueName: "file")
        )
        var nodesFile: String?

        @Option(
            help: .init(
                "Bootstrap an empty etcd cluster with this name, which must not have been used before.",
                valueName: "name"
            )
        )
        var found: String?

        func validate() throws {
            if found == nil, registry == nil || nodesFile == nil {
                throw ValidationError("Give --registry and --nodes-file, or --found")
            }
            if let found, found.isEmpty || !found.allSatisfy({ $0.isLetter || $0.isNumber || $0 == "-" }) {
                throw ValidationError("--found may contain only letters, digits and hyphens")
            }
        }

        func run() async throws {
            let hasData = Self.exists(try Self.variable("ETCD_DATA_DIR") + "/member/wal")
            if let found {
                if hasData {
                    throw CommandFailure("this etcd member already has data: erase the volumes of all members first")
                }
                // The token keeps the members of an earlier etcd out.
                return try write(
                    state: "new",
                    token: found,
                    "this member is bootstrapping the new etcd cluster \(found)"
                )
            }
            guard let registry, let nodesFile else { return }
            let etcd = try Self.openEtcd(at: EtcdAddress(registry))
            guard hasData else { return try await awaitAdmission(to: etcd, nodesFile: nodesFile) }
            try await announcePeerURL(to: etcd)
            try write(state: "existing", "this member is starting from its existing data")
        }

        /// The member's own certificate also admits it as a client of the others.
        private static func openEtcd(at address: EtcdAddress) throws -> EtcdRegistry {
            guard getenv("ETCD_CERT_FILE") != nil else { return EtcdRegistry(address) }
            let files = TLSFiles(
                certificate: try variable("ETCD_CERT_FILE"),
                key: try variable("ETCD_KEY_FILE"),
                authorities: try variable("ETCD_TRUSTED_CA_FILE")
            )
            let security = try EtcdSecurity(files)
            return EtcdRegistry(address) { security.makeHandler(host: $0) }
        }

        /// Tells the other members if the peer URL differs from that of the last start, as when TLS is turned on. etcd
        /// takes the URL from its settings only at a member's first start.
        private func announcePeerURL(to etcd: EtcdRegistry) async throws {
            let label = "initial-advertise-peer-urls: "
            let lines = Self.exists(file) ? try TokenFile.read(file).split(whereSeparator: \.isNewline) : []
            guard let line = lines.first(where: { $0.hasPrefix(label) }) else { return }
            let old = String(line.dropFirst(label.count))
            let new = try Self.variable(Self.peerURLVariable)
            var lastReason = ""
            while old != new {
                do throws(RegistryError) {
                    guard let member = try await etcd.listMembers().first(where: { [old, new].contains($0.peerURL) })
                    else { throw RegistryError(.unusable, "they do not list \(old)") }
                    return try await etcd.move(member, to: new)
                } catch {
                    let reason = "the other members have not accepted the peer URL \(new): \(error.message)"
                    if exchange(&lastReason, with: reason) != reason { StandardStream.note("waiting: \(reason)") }
                }
                try await Task.sleep(for: Self.pause)
            }
        }

        private func awaitAdmission(to etcd: EtcdRegistry, nodesFile: String) async throws {
            var admission = EtcdAdmission(etcd, peerURL: try Self.variable(Self.peerURLVariable))
            var lastReason = ""
            // An earlier verdict does not hold for this start. From now on only --found can write the file.
            unlink(file)
            while !Self.exists(file) {
                switch await admission.attempt(nodes: try Self.addresses(in: nodesFile)) {
                case .join:
                    return try write(state: "existing", "this member is joining the etcd cluster as a new member")
                case .found:
                    return try write(
                        state: "new",
                        "all nodes are new, so this member is bootstrapping a new etcd cluster"
                    )
                case .wait(let reason):
                    if reason != lastReason { StandardStream.note("waiting: \(reason)") }
                    lastReason = reason
                    try await Task.sleep(for: Self.pause)
                }
            }
            // Let the command with --found finish: a container's processes all end with this one.
            try await Task.sleep(for: Self.pause)
        }

        /// Writes the file, in which `ETCD_DATA_DIR=/data` becomes `data-dir: /data`, and prints the outcome.
        private func write(state: String, token: String? = nil, _ outcome: String) throws {
            var settings: [String: Substring] = [:]
            for entry in ServerVariables.environment where entry.hasPrefix("ETCD_") {
                let name = entry.prefix { $0 != "=" }
                let key = name.split(separator: "_").dropFirst().joined(separator: "-").lowercased()
                settings[key] = entry.dropFirst(name.count + 1)
            }
            var lines: [String] = []
            for (section, prefix) in [("client", ""), ("peer", "peer-")] {
                let tls = Self.tlsKeys.compactMap { key in
                    settings.removeValue(forKey: prefix + key).map { "  \(key): \($0)\n" }
                }
                if !tls.isEmpty { lines += ["\(section)-transport-security:\n"] + tls }
            }
            lines += settings.map { "\($0): \($1)\n" }.sorted()
            lines.append("initial-cluster-state: \(state)\n")
            if let token { lines.append("initial-cluster-token: \"\(token)\"\n") }
            try FollowedFile.replace(file, with: lines.joined(), mode: 0o600)
            try StandardStream.output.write(outcome + "\n")
        }

        /// The file is read for each attempt, because the number of nodes may be corrected during a first start.
        private static func addresses(in path: String) throws -> [NodeAddress] {
            let lines = try TokenFile.read(path).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            return try zip(1..., lines.map(\.trimmed)).filter { !$1.isEmpty }.map { number, line in
                guard let address = NodeAddress(parsing: line) else {
                    throw CommandFailure("\(path): line \(number): \(line) is not HOST:PORT")
                }
                return address
            }
        }

        private static func variable(_ name: String) throws(CommandFailure) -> String {
            guard let value = getenv(name) else { throw CommandFailure("the variable \(name) is missing") }
            return String(cString: value)
        }

        private static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }
    }
}
