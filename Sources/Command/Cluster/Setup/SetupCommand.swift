import ArgumentParser
import KVMetadata
import KVOperations
import KVSetup
import KVShardMap
import KVStatus

struct SetupCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "setup",
        abstract: "Prepare and install a cluster with TLS, tokens and etcd, and change its hosts.",
        discussion: """
            A folder on your machine describes the cluster, and holds its keys. Only install touches the hosts; the \
            other subcommands change the folder. None of them deletes data, and only rotate replaces keys.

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
        @Argument(help: "The cluster's folder.", completion: .directory) var folder: String

        func open() throws -> ClusterFolder { try ClusterFolder(folder, serverCheck: ServerVariables.fault) }

        /// Changes the folder, and prints its hosts.
        func update(days: Int = ClusterFolder.defaultDays, _ change: (inout Inventory) throws -> Void) throws {
            let cluster = try open()
            try cluster.update(days: days, change)
            try show(cluster.inventory)
        }

        func show(_ inventory: Inventory, notes: [String] = []) throws {
            var table = TextTable(header: ["NODE", "HOST", "ZONE", "ETCD"])
            for host in inventory.hosts {
                table.append([host.node, host.address.rawValue, host.zone ?? "-", host.memberName ?? "-"])
            }
            try StandardStream.output.write(table.text + notes.map { $0 + "\n" }.joined() + nextStep)
        }

        var nextStep: String { "next: shardkv setup install \(folder)\n" }
    }

    struct Lifetime: ParsableArguments {
        @Option(parsing: .unconditional, help: "For how many days the new certificates are valid.")
        var days = ClusterFolder.defaultDays

        func validate() throws {
            let most = CertificateAuthority.lifetimeDays
            if !(1...most).contains(days) { throw ValidationError("--days must be 1…\(most)") }
        }
    }

    struct SharedNames: ParsableArguments {
        @Option(
            name: .customLong("tls-name"),
            help: "Add a name or an IP address to all nodes' certificates, such as a load balancer's. May be repeated.",
            transform: HostName.parse
        )
        var names: [HostName] = []
    }

    private static var placeHelp: ArgumentHelp {
        ArgumentHelp("A DNS name or an IP address, and optionally its rack or data centre.", valueName: "host[=zone]")
    }

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Write the certificates, tokens and settings of a new cluster.",
            discussion: """
                FOLDER/operator gets the keys of the CAs, admin.token, app.token and env. FOLDER/hosts gets a folder \
                for each node. Keep FOLDER private, and back it up.

                EXAMPLES
                  shardkv setup create cluster 10.0.0.1 10.0.0.2 10.0.0.3
                  shardkv setup create cluster kv1.example=a kv2.example=b kv3.example=c --tls-name kv.example
                """
        )

        @OptionGroup var target: Target
        @Argument(help: placeHelp, transform: Inventory.Place.init) var hosts: [Inventory.Place]

        @Option(parsing: .unconditional, help: "How many shards; fixed for the life of the cluster.")
        var shards = ClusterPolicy.defaultShardCount

        @Option(parsing: .unconditional, help: "How many of the hosts run etcd: 3 survive one failure, and 5 two.")
        var etcdMembers = 3

        @OptionGroup var shared: SharedNames
        @OptionGroup var lifetime: Lifetime

        func validate() throws {
            if etcdMembers != 3, etcdMembers != 5 { throw ValidationError("--etcd-members must be 3 or 5") }
            guard (1...ShardMap.maxShards).contains(shards) else {
                throw ValidationError("--shards must be 1…\(ShardMap.maxShards)")
            }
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
            abstract: "Install the folder on all hosts over SSH, and wait until the cluster is ready.",
            discussion: """
                Each host needs the packages shardkv and etcd-server, and a login as root or with sudo without a \
                password. The command starts the services, bootstraps a new cluster, exchanges the etcd members and \
                nodes of replaced hosts, and restarts nodes whose program, options or keys have changed, one at a \
                time. Run it after each change of the folder or the package, and again after a failure. It refuses a \
                folder that lacks a change that is already installed.

                EXAMPLES
                  shardkv setup install cluster
                  shardkv setup install cluster --ssh 'ssh -l admin -i admin.key'
                """
        )

        @OptionGroup var target: Target

        @Option(help: ArgumentHelp("The command that logs in; the host is appended.", valueName: "command"))
        var ssh = "ssh -o ConnectTimeout=10"

        @Flag(help: "Do not use SSH: print which folders to install with shardkv-install, and do the rest.")
        var noSsh = false

        @Option(parsing: .unconditional, help: "How long each step may take.")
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
                    "etcd is empty. Next: shardkv registry rebuild; if hosts have changed, then install again"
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
        static let configuration = CommandConfiguration(abstract: "Add hosts. They run a node, and no member of etcd.")

        @OptionGroup var target: Target
        @Argument(help: placeHelp, transform: Inventory.Place.init) var hosts: [Inventory.Place]
        @OptionGroup var lifetime: Lifetime

        func run() throws { try target.update(days: lifetime.days) { for host in hosts { try $0.add(host) } } }
    }

    struct Replace: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Replace a dead or running host, with its member of etcd.",
            discussion: """
                The new host inherits the zone. For a host that has lost its disk, name the same address twice.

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
            abstract: "Replace an etcd that has lost its quorum for good with a new, empty one.",
            discussion: """
                Replace the lost hosts first. The old members' data stays on their hosts. After shardkv setup install, \
                fill the new etcd with shardkv registry rebuild.

                EXAMPLES
                  shardkv setup replace-etcd cluster
                """
        )

        @OptionGroup var target: Target

        func run() throws { try target.update { try $0.replaceEtcd() } }
    }

    struct Remove: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Remove a host that runs no member of etcd.")

        @OptionGroup var target: Target
        @Argument(help: "The host to remove, or the name of its node.") var host: String

        func run() throws { try target.update { try $0.remove(host) } }
    }

    struct Renew: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Renew the certificates of all nodes, of etcd and of the clients, without a restart.",
            discussion: """
                A client whose line was deleted from operator/tokens is revoked, and gets no new certificate. The \
                command says which files to hand out to the others.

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
                        + "shardkv setup client \(target.folder) \(name)"
                }
            }
            let nothing = "nothing to hand out: no client has a certificate"
            try target.show(cluster.inventory, notes: notes.isEmpty ? [nothing] : notes)
        }
    }

    struct Rotate: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Replace both CAs, all keys and the cluster's secret, without an outage.",
            discussion: """
                Use it after a host has left, or a key has leaked. Run it three times, and install after each: the hosts \
                first accept the new keys, then use them, and then refuse the old ones. After each stage, install says \
                which files the clients need.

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
            abstract: "Issue or renew a client's certificate, and list it in the tokens file.",
            discussion: """
                EXAMPLES
                  shardkv setup client cluster billing --allow read,write
                """
        )

        @OptionGroup var target: Target
        @Argument(help: "Whose certificate it is.", transform: HostName.parse) var name: HostName

        @Option(help: "read, write, administer, backup, or several with commas. A renewal needs none.")
        var allow: Permissions?

        @OptionGroup var lifetime: Lifetime

        func run() throws {
            let path = try target.open().issueClient(name, allow: allow, days: lifetime.days)
            try StandardStream.output.write("\(path) has ca.pem, client.pem and client.key\n\(target.nextStep)")
        }
    }

    struct Certificates: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Make only certificates, for a cluster that you configure yourself.",
            discussion: """
                Writes NAME.pem and NAME.key for each name, and ca.pem and ca.key unless the folder has them. A node's \
                certificate needs the node's name and the addresses that clients use. A client's needs only a name, \
                which must not be a node's. To renew, run the command again. Keep ca.key off the servers.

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
                if name == "ca" { throw ValidationError("ca is the name of the CA's files: choose another name") }
            }
        }

        @Argument(help: "Where the files go.", completion: .directory) var folder: String

        @Argument(help: ArgumentHelp("Who gets a certificate.", valueName: "name[@address,…]"), transform: Holder.init)
        var holders: [Holder]

        @Option(parsing: .unconditional, help: "For how many days they are valid; -1 makes expired ones, for tests.")
        var days = ClusterFolder.defaultDays

        func validate() throws {
            let most = CertificateAuthority.lifetimeDays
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
