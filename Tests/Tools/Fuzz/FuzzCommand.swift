internal import ArgumentParser
internal import Foundation
internal import Fuzzing
internal import KVWire
internal import TestCluster

/// Sends generated requests to real servers for as long as one likes, and reports what became of the servers.
@main
struct FuzzCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "fuzz",
        abstract: "Requests that no client would send, to every method and port of real servers."
    )

    @Option(help: "How long.")
    var seconds = 60.0

    @Option(help: "Decides what is sent.")
    var seed: UInt64 = .random(in: 1...999_999_999)

    @Option(help: "The shardkv that is tested.")
    var binary: String

    @Option(help: "Where the report goes; it is printed too.")
    var result: String?

    @Flag(help: "That shardkv was built with AddressSanitizer.")
    var addressSanitizer = false

    func run() async throws {
        let methods = Method.all
        let binary = FuzzBinary(path: binary, isSanitized: addressSanitizer)
        let clients = try await FuzzCluster(binary, seed: seed)
        defer { clients.end() }
        let security = try FuzzSecurity()
        let secured = try await FuzzCluster(binary, seed: seed, security: security)
        defer { secured.end() }
        let end = Date(timeIntervalSinceNow: seconds)
        let ofVisitors = Crowd(at: secured, security).visit(until: end)
        // Clients alone can do no harm, however long they go on: these servers live for the whole run.
        let ofClients = clients.attack(
            methods.filter { $0.name.hasPrefix("kv.Kv.") }.map(\.method),
            asServer: false,
            until: end
        )
        // False messages from peers can take a server's shards away, so these servers restart each minute.
        var ofAll = FuzzTally()
        var round: UInt64 = 0
        while Date() < end {
            round += 1
            let cluster = try await FuzzCluster(binary, seed: seed &+ round)
            defer { cluster.end() }
            ofAll += cluster.attack(
                methods.map(\.method),
                asServer: true,
                until: min(end, Date(timeIntervalSinceNow: 60))
            ).wait()
            if !cluster.servers.allSatisfy(\.isRunning) { ofAll.faults.append("a server ended") }
        }
        // The memory measurement covers only the last minute.
        ofAll.memory = nil
        let summary = FuzzReport(
            seed: seed,
            seconds: seconds,
            isSanitized: addressSanitizer,
            ofClients: ofClients.wait() + clients.inspect(),
            ofAll: ofAll,
            ofVisitors: ofVisitors.wait() + secured.inspect()
        )
        print(summary.text)
        if let result { try Data(summary.text.utf8).write(to: URL(fileURLWithPath: result)) }
        if !summary.faults.isEmpty { throw ExitCode(1) }
    }
}
