package import Foundation

/// The machines of one cluster. Each is a network namespace, and all are connected to a switch.
/// This process and the clients in it are one more machine. Needs root, `ip` and `nft`.
package final class Hosts: Sendable {
    package static let clients = "clients"

    let addresses: [String: String]
    /// Each machine also has this address, to which its node can move.
    let secondAddresses: [String: String]
    /// For each machine and for the switch, a process that keeps its namespace alive.
    private let holders: [String: Child]
    private let device: String
    private let log: URL

    /// - Parameter subnet: from 0 to 255; clusters that run at the same time need different ones.
    package init(_ names: [String], subnet: Int, directory: URL) async throws {
        let log = directory.appending(path: "network.log")
        self.log = log
        device = "net\(subnet)"
        let machines = names + [Self.clients]
        func assignAddresses(from first: Int) -> [String: String] {
            Dictionary(uniqueKeysWithValues: machines.enumerated().map { ($1, "10.78.\(subnet).\(first + $0)") })
        }
        addresses = assignAddresses(from: 1)
        secondAddresses = assignAddresses(from: 101)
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
                "ip link add to-\(name) type veth peer name \(device) netns \(process)",
                "ip link set to-\(name) master switch up",
            ]
        }
        try await run(commands, on: "switch")
        for name in machines {
            let additions = allAddresses(of: name).map { "ip address add \($0)/24 dev \(device)" }
            try await run(additions + ["ip link set \(device) up", "ip link set lo up"], on: name)
        }
    }

    deinit { for holder in holders.values { holder.end() } }

    func allAddresses(of name: String) -> [String] { [addresses[name]!, secondAddresses[name]!] }

    /// The words that run a command on a machine.
    func enter(_ name: String) -> [String] {
        holders[name].map { ["nsenter", "--net=/proc/\($0.identifier)/ns/net"] } ?? []
    }

    /// The machines drop these packets on their arrival while `body` runs. Several such faults may overlap.
    package func dropping(_ packets: [Packets], during body: () async throws -> Void) async throws {
        let mark = UInt32.random(in: 1...UInt32.max)
        let table = "inet fault\(mark)"
        let rules = packets.flatMap { packets in
            let rule = "add rule \(table) cuts ip saddr \(set(packets.from)) ip daddr \(set(packets.to))"
            return packets.action.statements(mark: mark).map { "\(rule) \(packets.condition) \($0)" }
        }
        let script = ["add table \(table)", "add chain \(table) cuts { type filter hook input priority 0; }"] + rules
        func runEverywhere(_ command: String) async throws {
            try await withThrowingDiscardingTaskGroup { group in
                for name in Set(packets.flatMap(\.to)) { group.addTask { try await self.run([command], on: name) } }
            }
        }
        try await runEverywhere("nft '\(script.joined(separator: "; "))'")
        try await body()
        try await runEverywhere("nft delete table \(table)")
    }

    /// A machine sends no more than this while `body` runs. Its packets wait in a queue for up to 600 ms.
    package func limiting(_ name: String, toKilobitsPerSecond rate: Int, during body: () async throws -> Void)
        async throws
    {
        try await run(["tc qdisc add dev \(device) root tbf rate \(rate)kbit burst 4kb latency 600ms"], on: name)
        try await body()
        try await run(["tc qdisc delete dev \(device) root"], on: name)
    }

    private func set(_ names: [String]) -> String { "{ \(names.flatMap(allAddresses).joined(separator: ", ")) }" }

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
    package enum Action {
        /// Their sender gets no error.
        case drop
        /// Their sender gets a TCP reset.
        case reset
        /// Only the packets of connections that were open before are dropped, as by a firewall that has lost its state.
        case forget

        /// Returns the ends of rules of `nft`.
        /// - Parameter mark: tells the connections that have opened during this fault from all others.
        fileprivate func statements(mark: UInt32) -> [String] {
            switch self {
            case .drop: ["drop"]
            case .reset: ["reject with tcp reset"]
            case .forget: ["tcp flags & syn == syn ct mark set \(mark)", "ct mark != \(mark) drop"]
            }
        }
    }

    var from: [String]
    var to: [String]
    var condition: String
    var action: Action

    /// - Parameter condition: in the language of `nft`; empty = all packets.
    package init(from: [String], to: [String], condition: String = "", action: Action = .drop) {
        self.from = from
        self.to = to
        self.condition = condition
        self.action = action
    }
}
