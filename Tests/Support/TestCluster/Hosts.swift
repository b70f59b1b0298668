package import Foundation

/// The machines of one cluster. Each is a network namespace, and all are connected to a switch that can drop packets.
/// This process and the clients in it are one more machine. Needs root, `ip` and `nft`.
package final class Hosts: Sendable {
    package static let clients = "clients"

    let addresses: [String: String]
    /// For each machine and for the switch, a process that keeps its namespace alive.
    private let holders: [String: Child]
    private let log: URL

    /// - Parameter subnet: from 0 to 255; clusters that run at the same time need different ones.
    package init(_ names: [String], subnet: Int, directory: URL) async throws {
        let log = directory.appending(path: "network.log")
        self.log = log
        let machines = names + [Self.clients]
        addresses = Dictionary(uniqueKeysWithValues: machines.enumerated().map { ($1, "10.78.\(subnet).\($0 + 1)") })
        holders = try Dictionary(
            uniqueKeysWithValues: (names + ["switch"]).map {
                ($0, try Child(["unshare", "--net", "sleep", "infinity"], log: log))
            }
        )
        for holder in holders.values {
            while Self.namespace(of: holder.identifier) == Self.namespace(of: getpid()) {
                try await Task.sleep(for: .milliseconds(5))
            }
            guard holder.isRunning else { throw HarnessError("can't make a network namespace: \(holder.output)") }
        }
        var commands = ["ip link add switch type bridge", "ip link set switch up"]
        for name in machines {
            let process = holders[name]?.identifier ?? getpid()
            commands += [
                "ip link add to-\(name) type veth peer name net\(subnet) netns \(process)",
                "ip link set to-\(name) master switch up",
            ]
        }
        try await run(commands, on: "switch")
        for name in machines {
            let address = "ip address add \(addresses[name]!)/24 dev net\(subnet)"
            try await run([address, "ip link set net\(subnet) up", "ip link set lo up"], on: name)
        }
    }

    deinit { for holder in holders.values { holder.end() } }

    /// The words that run a command on a machine.
    func enter(_ name: String) -> [String] {
        holders[name].map { ["nsenter", "--net=/proc/\($0.identifier)/ns/net"] } ?? []
    }

    /// From now on the switch drops these packets, and no others. Their sender gets no error.
    package func drop(_ packets: [Packets]) async throws {
        let rules = packets.map { packets in
            let (from, to) = (set(packets.from), set(packets.to))
            return "add rule bridge faults cuts ip saddr \(from) ip daddr \(to) \(packets.condition) drop"
        }
        let script =
            ["flush ruleset", "add table bridge faults"]
            + ["add chain bridge faults cuts { type filter hook forward priority 0; }"] + rules
        try await run(["nft '\(script.joined(separator: "; "))'"], on: "switch")
    }

    /// Blocks these machines' connections to a port, even on themselves. A nil port removes the block.
    package func block(port: Int?, on names: [String]) async throws {
        let rules = port.map {
            [
                "add table inet faults", "add chain inet faults cuts { type filter hook input priority 0; }",
                "add rule inet faults cuts tcp sport \($0) drop",
                "add chain inet faults sent { type filter hook output priority 0; }",
                "add rule inet faults sent tcp dport \($0) drop",
            ]
        }
        let script = (["flush ruleset"] + (rules ?? [])).joined(separator: "; ")
        try await withThrowingDiscardingTaskGroup { group in
            for name in names { group.addTask { try await self.run(["nft '\(script)'"], on: name) } }
        }
    }

    private func set(_ names: [String]) -> String { "{ \(names.map { addresses[$0]! }.joined(separator: ", ")) }" }

    private func run(_ commands: [String], on name: String) async throws {
        let shell = try Child(enter(name) + ["sh", "-ec", commands.joined(separator: "\n")], log: log)
        await shell.wait()
        guard shell.hasSucceeded else { throw HarnessError("can't set up the network of \(name): \(shell.output)") }
    }

    private static func namespace(of process: pid_t) -> String? {
        try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(process)/ns/net")
    }
}

/// The packets from some machines to others.
package struct Packets {
    var from: [String]
    var to: [String]
    var condition: String

    /// - Parameter condition: in the language of `nft`; empty = all packets.
    package init(from: [String], to: [String], condition: String = "") {
        self.from = from
        self.to = to
        self.condition = condition
    }
}
