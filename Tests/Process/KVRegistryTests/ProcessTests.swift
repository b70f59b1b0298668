import Foundation
import KVRegistry
import KVRegistryBackends
import TestCluster
import TestTiers
import Testing

/// Several processes beside each other, which are killed and stopped.
@Suite(.serialized) struct ProcessTests {
    private let folder = TemporaryFolder()

    private func start(_ registry: String, _ node: String, process: Int, steps: Int = .max) throws -> RunningProcess {
        try RunningProcess([registry, node, "\(process)", "\(steps)"], executable: Binary.built("RegistryWorker"))
    }

    @Test func theKernelTellsWhoHasEnded() async throws {
        let registry = try DirectoryRegistry(path: folder.path)
        let (one, two) = (try start(folder.path, "n1", process: 1), try start(folder.path, "n2", process: 2))
        try await eventually("both work") { !one.text.isEmpty && !two.text.isEmpty }
        #expect(await registry.ended([1, 2, 3]) == [])
        one.end()
        #expect(await registry.ended([1, 2, 3]) == [1])
        // The next process of that name takes its place, and it is known that the first one has ended.
        try await registry.begin(process: 3, node: "n1")
        #expect(await registry.ended([1, 2, 3]) == [1])
    }

    @Test func aSecondProcessOfANameIsRefused() async throws {
        let one = try start(folder.path, "n1", process: 1)
        try await eventually("it works") { !one.text.isEmpty }
        let registry = try DirectoryRegistry(path: folder.path)
        let error = await #expect(throws: RegistryError.self) { try await registry.begin(process: 2, node: "n1") }
        #expect(error?.reason == .nodeIsRunning)
        #expect(
            error?.message.hasPrefix("node n1 is already running, as process \(one.identifier);") == true
        )
    }

    @Test func aStoppedProcessStopsNobody() async throws {
        let workers = try (1...3).map { try start(folder.path, "n\($0)", process: $0) }
        try await eventually("all work") { workers.allSatisfy { !$0.text.isEmpty } }
        for _ in 0..<50 {
            workers[0].signal(SIGSTOP)
            let lines = workers[1].text.count
            try await eventually("the others go on") { workers[1].text.count > lines }
            workers[0].signal(SIGCONT)
            try await Task.sleep(for: .milliseconds(.random(in: 0...3)))
        }
    }

    @Test func killedProcessesLeaveOneSequence() async throws {
        var workers = try (1...4).map { try start(folder.path, "n\($0)", process: $0) }
        var output = ""
        for process in 5..<40 {
            try await Task.sleep(for: .milliseconds(.random(in: 0...60)))
            let index = process % 4
            workers[index].end()
            output += workers[index].text
            workers[index] = try start(folder.path, "n\(index + 1)", process: process)
        }
        for worker in workers {
            worker.end()
            output += worker.text
        }
        // A process that is killed may have written and not said so.
        try await check(output, DirectoryRegistry(path: folder.path), maxUntold: 3 * 39)
    }

    @Test(.requiresEtcd) func stepsInEtcdAreOneSequence() async throws {
        let server = try await Etcd.quick()
        let workers = try (1...4).map { try start("etcd://\(server.address)/test", "n\($0)", process: $0, steps: 100) }
        var output = ""
        for worker in workers {
            await worker.wait(seconds: 600)
            output += worker.text
        }
        // An answer that took too long is lost.
        try await check(output, server.registry(), maxUntold: 30)
    }

    /// Each step was taken from the one before it, so no value and no revision of a key appears twice, and both grow
    /// together.
    private func check(_ output: String, _ registry: some Registry, maxUntold: Int) async throws {
        var steps: [Substring: [(value: Int, revision: UInt64)]] = [:]
        // The last line may have been cut.
        for line in output.split(separator: "\n") {
            let fields = line.split(separator: " ")
            try #require(fields.count == 3, "\(line)")
            steps[fields[0], default: []].append((Int(fields[1])!, UInt64(fields[2])!))
        }
        var untold = 0
        for entry in try await registry.read().entries {
            let last = Int(String(decoding: entry.value, as: UTF8.self))!
            let own = steps[Substring(entry.key), default: []].sorted { $0.value < $1.value }
            untold += last - own.count
            #expect(zip(own, own.dropFirst()).allSatisfy { $0.value < $1.value && $0.revision < $1.revision })
            #expect((own.last?.value ?? 0, own.last?.revision ?? 0) <= (last, entry.revision))
        }
        #expect((0...maxUntold).contains(untold))
        #expect(steps.count == 5)
    }
}
