import ArgumentParser
import Glibc
import KVOperations
import KVRegistryBackends
import KVShardMap

extension RegistryCommand {
    struct PrepareEtcd: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Wait until an etcd member can start, and write its configuration. Used by the Helm chart.",
            discussion: """
                The member's settings come from etcd's environment variables, such as ETCD_DATA_DIR. A member that has \
                data starts immediately. A member without data joins as a new member once the other members have a \
                quorum. It bootstraps a new etcd cluster only if every ShardKV node reports being new.

                If etcd has permanently lost its quorum, erase the data of all members. While the members are waiting, \
                run this command for two of them, with --found and the same new name. Then run shardkv registry \
                rebuild.

                EXAMPLES
                  shardkv registry prepare-etcd /data/etcd.yaml --registry etcd://a:2379,b:2379 --nodes-file nodes
                  shardkv registry prepare-etcd /data/etcd.yaml --found second
                """
        )

        private static let pause = Duration.seconds(2)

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
            if hasData { return try write(state: "existing", "this member is starting from its existing data") }
            guard let registry, let nodesFile else { return }
            try await awaitAdmission(to: EtcdAddress(registry), nodesFile: nodesFile)
        }

        private func awaitAdmission(to address: EtcdAddress, nodesFile: String) async throws {
            var admission = EtcdAdmission(address, peerURL: try Self.variable("ETCD_INITIAL_ADVERTISE_PEER_URLS"))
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
            var lines = ServerVariables.environment.filter { $0.hasPrefix("ETCD_") }.map { entry in
                let name = entry.prefix { $0 != "=" }
                let key = name.split(separator: "_").dropFirst().joined(separator: "-").lowercased()
                return "\(key): \(entry.dropFirst(name.count + 1))\n"
            }
            lines.append("initial-cluster-state: \(state)\n")
            if let token { lines.append("initial-cluster-token: \"\(token)\"\n") }
            try FollowedFile.replace(file, with: lines.joined(), mode: 0o600)
            try StandardStream.output.write(outcome + "\n")
        }

        /// The file is read for each attempt, because the number of nodes may be corrected during a first start.
        private static func addresses(in path: String) throws -> [NodeAddress] {
            try TokenFile.read(path).split(whereSeparator: \.isNewline).map { line in
                guard let address = NodeAddress(parsing: line) else {
                    throw CommandFailure("\(path): \(line) is not HOST:PORT")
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
