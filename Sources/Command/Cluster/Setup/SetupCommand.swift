import ArgumentParser
import KVCore
import KVMetadata
import KVOperations
import KVSetup
import KVShardMap
import KVStatus

struct SetupCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "setup",
        abstract: "Install and maintain a cluster with TLS, tokens and etcd.",
        discussion: """
            A cluster folder on your machine holds the cluster's configuration and private keys. Only the install \
            subcommand changes the hosts. The other subcommands change the folder. No subcommand deletes data, and \
            only rotate replaces keys.

            EXAMPLES
              shardkv setup create cluster 10.0.0.1 10.0.0.2 10.0.0.3
              shardkv setup install cluster
              source cluster/operator/env
            """,
        subcommands: [
            Create.self, Install.self, Add.self, Replace.self, ReplaceEtcd.self, Remove.self, Renew.self, Rotate.self,
            Client.self, Backups.self, Certificates.self,
        ]
    )

    struct Target: ParsableArguments {
        @Argument(help: "The cluster folder.", completion: .directory) var folder: String

        func open() throws -> ClusterFolder { try ClusterFolder(folder, serverCheck: ServerVariables.fault) }

        /// Changes the folder, and prints its hosts.
        func update(days: Int = ClusterFolder.defaultDays, _ change: (inout Inventory) throws -> Void) throws {
            let cluster = try open()
            let before = cluster.inventory
            try cluster.update(days: days, change)
            if let move = BackupSchedule.describeMove(from: before, to: cluster.inventory) {
                StandardStream.note("warning: \(move)")
            }
            try show(cluster.inventory)
        }

        func show(_ inventory: Inventory, notes: [String] = []) throws {
            var table = TextTable(header: ["NODE", "HOST", "ZONE", "ETCD"])
            for host in inventory.hosts {
                table.append([host.node, host.address.rawValue, host.zone ?? "-", host.memberName ?? "-"])
            }
            try StandardStream.output.write(table.text + notes.map { $0 + "\n" }.joined() + nextStep)
        }

        var nextStep: String { "next: shardkv setup install \(folder.quotedForShell)\n" }
    }

    struct Lifetime: ParsableArguments {
        @Option(parsing: .unconditional, help: "The validity period of new certificates, in days.")
        var days = ClusterFolder.defaultDays

        func validate() throws {
            let most = CertificateAuthority.lifetimeDays
            if !(1...most).contains(days) { throw ValidationError("--days must be 1…\(most)") }
        }
    }

    struct SharedNames: ParsableArguments {
        @Option(
            name: .customLong("tls-name"),
            help: """
                Add a DNS name or IP address to all node certificates, for example for a load balancer. May be \
                repeated.
                """,
            transform: HostName.parse
        )
        var names: [HostName] = []
    }

    private static var placeHelp: ArgumentHelp {
        ArgumentHelp("A DNS name or an IP address, optionally with a zone such as a rack.", valueName: "host[=zone]")
    }

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Generate the certificates, tokens and settings for a new cluster.",
            discussion: """
                Writes the CA keys, admin.token, app.token and env to FOLDER/operator, and one folder per node to \
                FOLDER/hosts. Keep FOLDER private, and back it up.

                EXAMPLES
                  shardkv setup create cluster 10.0.0.1 10.0.0.2 10.0.0.3
                  shardkv setup create cluster kv1.example=a kv2.example=b kv3.example=c --tls-name kv.example
                """
        )

        @OptionGroup var target: Target
        @Argument(help: placeHelp, transform: Inventory.Place.init) var hosts: [Inventory.Place]

        @Option(parsing: .unconditional, help: "The number of shards. It cannot be changed later.")
        var shards = ClusterPolicy.defaultShardCount

        @Option(
            parsing: .unconditional,
            help: "The number of hosts that run etcd. Three members tolerate one failure, and five tolerate two."
        )
        var etcdMembers = 3

        @OptionGroup var shared: SharedNames
        @OptionGroup var lifetime: Lifetime

        func validate() throws {
            if etcdMembers != 3, etcdMembers != 5 { throw ValidationError("--etcd-members must be 3 or 5") }
            guard (1...ClusterPolicy.maxNewShards).contains(shards) else {
                throw ValidationError("--shards must be 1…\(ClusterPolicy.maxNewShards)")
            }
            try LocalPath.require(target.folder, for: "The cluster folder")
        }

        func run() throws {
            let new = try Inventory(hosts, memberCount: etcdMembers, shards: shards, sharedNames: shared.names)
            let cluster = try ClusterFolder(target.folder, creating: new, serverCheck: ServerVariables.fault)
            try cluster.update(days: lifetime.days)
            try target.show(cluster.inventory)
        }
    }

    struct Install: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Apply the cluster folder to all hosts over SSH, and wait until the cluster is ready.",
            discussion: """
                Each host needs the shardkv and etcd-server packages, and a login as root or with passwordless sudo. \
                The command starts the services, bootstraps a new cluster, and swaps the etcd members and nodes of \
                replaced hosts. It restarts the nodes whose program, options or keys have changed, one node at a time. It \
                succeeds only when all nodes report the folder's tokens and CA.

                Run the command after each change to the folder or the package. If it fails, run it again. It rejects \
                an outdated folder that is missing a change already installed on the hosts.

                EXAMPLES
                  shardkv setup install cluster
                  shardkv setup install cluster --ssh 'ssh -l admin -i admin.key'
                """
        )

        @OptionGroup var target: Target

        @Option(help: ArgumentHelp("The SSH command. The host name is appended to it.", valueName: "command"))
        var ssh = "ssh -o ConnectTimeout=10"

        @Flag(
            help: """
                Do not use SSH. Print the folders that you must install with shardkv-install, and perform the \
                remaining steps.
                """
        )
        var noSsh = false

        @Option(parsing: .unconditional, help: "The timeout of each step.")
        var wait: Duration = .seconds(600)

        func validate() throws {
            guard (Duration.seconds(1) ... .seconds(86_400)).contains(wait) else {
                throw ValidationError("--wait must be 1s…24h")
            }
        }

        func run() async throws {
            let rollout = Rollout(try target.open(), ssh: noSsh ? nil : ssh, timeout: wait, note: StandardStream.note)
            switch try await rollout.run(onVerdict: { try StandardStream.output.write($0.text) }) {
            case .etcdIsEmpty:
                StandardStream.note(
                    "etcd is empty. Next, run shardkv registry rebuild. If hosts have changed, run shardkv setup "
                        + "install FOLDER again afterward"
                )
            case .restartIsUnsafe:
                throw CommandFailure("", exitCode: 1)
            case .installed(let status, let nextStep):
                let report = StatusReport(status, showsAll: false)
                try StandardStream.output.write(report.text)
                if let failure = report.readinessFailure { throw failure }
                if let nextStep { StandardStream.note(nextStep) }
            }
        }
    }

    struct Add: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Add hosts. Each new host runs a node, but no etcd member."
        )

        @OptionGroup var target: Target
        @Argument(help: placeHelp, transform: Inventory.Place.init) var hosts: [Inventory.Place]
        @OptionGroup var lifetime: Lifetime

        func run() throws { try target.update(days: lifetime.days) { for host in hosts { try $0.add(host) } } }
    }

    struct Replace: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Replace a dead or running host, including its etcd member.",
            discussion: """
                The new host inherits the old host's zone. To reuse a host that has lost its disk, pass the same \
                address twice.

                EXAMPLES
                  shardkv setup replace cluster 10.0.0.2 10.0.0.5
                """
        )

        @OptionGroup var target: Target
        @Argument(help: "The host to remove, or the name of its node.") var old: String
        @Argument(help: placeHelp, transform: Inventory.Place.init) var new: Inventory.Place
        @OptionGroup var lifetime: Lifetime

        func run() throws { try target.update(days: lifetime.days) { try $0.replace(old, by: new) } }
    }

    struct ReplaceEtcd: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Create a new, empty etcd cluster after a permanent loss of quorum.",
            discussion: """
                Replace the lost hosts first. The data of the old etcd members stays on their hosts. After this \
                command, run shardkv setup install, and then run shardkv registry rebuild to populate the new etcd \
                cluster.

                EXAMPLES
                  shardkv setup replace-etcd cluster
                """
        )

        @OptionGroup var target: Target

        func run() throws { try target.update { try $0.replaceEtcd() } }
    }

    struct Remove: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Remove a host that does not run an etcd member.")

        @OptionGroup var target: Target
        @Argument(help: "The host to remove, or the name of its node.") var host: String

        func run() throws { try target.update { try $0.remove(host) } }
    }

    struct Renew: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Renew all node, etcd and client certificates without a restart.",
            discussion: """
                A client that was deleted from operator/tokens counts as revoked, and receives no new certificate. The \
                command lists the files to distribute to the remaining clients.

                EXAMPLES
                  shardkv setup renew cluster
                  shardkv setup install cluster
                """
        )

        @OptionGroup var target: Target
        @OptionGroup var shared: SharedNames
        @OptionGroup var lifetime: Lifetime

        func run() throws {
            let cluster = try target.open()
            try cluster.update(days: lifetime.days, renews: true) { inventory in
                for name in shared.names where !inventory.sharedNames.contains(name) {
                    inventory.sharedNames.append(name)
                }
            }
            let notes = try cluster.renewClients(days: lifetime.days).map { name, outcome in
                switch outcome {
                case .renewed(let files, let folder):
                    "hand out to \(name): \(files.map { "\(folder)/\($0)" }.joined(separator: " and "))"
                case .revoked: "not renewed: \(name), which is revoked"
                case .missing:
                    "not renewed: \(name), which has no certificate in clients/. To issue one, run "
                        + "shardkv setup client \(target.folder.quotedForShell) \(name.quotedForShell)"
                }
            }
            let nothing = "nothing to hand out: no client has a certificate"
            try target.show(cluster.inventory, notes: notes.isEmpty ? [nothing] : notes)
        }
    }

    struct Rotate: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Rotate both CAs, all private keys and the cluster secret without downtime.",
            discussion: """
                Use this command after a key has leaked, or a host has left the cluster with a disk that you cannot \
                erase. Run it three times, each time followed by shardkv setup install. The hosts accept the new keys \
                after the first stage, use them after the second, and reject the old keys after the third. Each \
                installation lists the files to distribute to clients.

                EXAMPLES
                  shardkv setup rotate cluster
                  shardkv setup install cluster
                """
        )

        @OptionGroup var target: Target
        @OptionGroup var lifetime: Lifetime

        func run() throws {
            let cluster = try target.open()
            try cluster.rotate(days: lifetime.days)
            let stage = cluster.inventory.rotation!.stage.rawValue
            try StandardStream.output.write("stage \(stage) of 3 is prepared\n\(target.nextStep)")
        }
    }

    struct Client: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Issue or renew a client certificate, and add it to the tokens file.",
            discussion: """
                EXAMPLES
                  shardkv setup client cluster billing --allow read,write
                """
        )

        @OptionGroup var target: Target
        @Argument(help: "The client's name.", transform: HostName.parse) var name: HostName

        @Option(help: "Comma-separated permissions: read, write, administer, backup. Not needed for a renewal.")
        var allow: Permissions?

        @OptionGroup var lifetime: Lifetime

        func run() throws {
            let path = try target.open().issueClient(name, allow: allow, days: lifetime.days)
            try StandardStream.output.write("\(path) has ca.pem, client.pem and client.key\n\(target.nextStep)")
        }
    }

    struct Certificates: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Generate certificates for a manually configured cluster.",
            discussion: """
                Writes NAME.pem and NAME.key for each name. Also writes ca.pem and ca.key if the folder does not \
                contain them. A node certificate needs the node's name and the addresses that clients connect to. A \
                client certificate needs only a name, which must differ from all node names. To renew certificates, \
                run the command again. Do not copy ca.key to the servers.

                EXAMPLES
                  shardkv setup certificates certs n1@10.0.0.1,kv.example n2@10.0.0.2,kv.example web
                """
        )

        struct Holder {
            let name: String
            let hosts: [HostName]

            init(_ text: String) throws {
                let parts = text.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false)
                name = try HostName.parse(String(parts[0])).rawValue
                let addresses = parts.dropFirst().flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
                hosts = try addresses.map { try HostName.parse(String($0)) }
                if name == "ca" {
                    throw ValidationError("the name ca is reserved for the CA's files: choose another name")
                }
            }
        }

        @Argument(help: "The output folder.", completion: .directory) var folder: String

        @Argument(
            help: ArgumentHelp("The nodes and clients to issue certificates for.", valueName: "name[@address,…]"),
            transform: Holder.init
        )
        var holders: [Holder]

        @Option(
            parsing: .unconditional,
            help: "The validity period in days. Use -1 to create expired certificates for tests."
        )
        var days = ClusterFolder.defaultDays

        func validate() throws {
            let most = CertificateAuthority.lifetimeDays
            try LocalPath.require(folder, for: "The output folder")
            if !(-1...most).contains(days) { throw ValidationError("--days must be -1…\(most)") }
            var names = Set<String>()
            if let name = holders.map(\.name).first(where: { !names.insert($0).inserted }) {
                throw ValidationError("\(name) is named twice: write \(name)@ADDRESS,ADDRESS")
            }
        }

        func run() throws {
            try CertificateAuthority.issue(to: holders.map { ($0.name, $0.hosts) }, in: folder, days: days)
        }
    }
}
