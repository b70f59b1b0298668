internal import Foundation
internal import NIOCore
internal import TestCluster

/// Performs the events of a schedule: those of one lane in their order, and all lanes at the same time.
struct Faults {
    let cluster: ChaosCluster
    let recorder: Recorder
    /// When the schedule begins and ends.
    let start: ContinuousClock.Instant
    let end: ContinuousClock.Instant

    /// Returns when everything is undone.
    func run() async throws {
        try await withThrowingTaskGroup { group in
            for lane in Lane.allCases {
                let events = cluster.scenario.events.filter { $0.lane == lane }
                group.addTask { try await run(events) }
            }
            try await group.waitForAll()
        }
    }

    private func run(_ events: [Event]) async throws {
        for event in events {
            try await Task.sleep(until: start + .milliseconds(event.at), clock: .continuous)
            if event.fault.kind == Fault.powerCutOfAll {
                if cluster.skipsFlushes { _ = try await cluster.obstacle(after: 2) }
                // These happen even if the schedule is late. They prove most just after writes have returned.
                try await recorder.waitForWrites()
            } else {
                if event.lane == .processes, cluster.scenario.isCareful { try await waitUntilReady() }
                if ContinuousClock.now >= end { continue }
            }
            recorder.note(event.fault.description)
            if try await perform(event.fault) { recorder.count(event.fault.kind) }
        }
    }

    private func waitUntilReady() async throws {
        while ContinuousClock.now < end, try await cluster.obstacle(after: 1) != nil {
            try await pause(100)
        }
    }

    /// - Returns: whether it happened.
    private func perform(_ fault: Fault) async throws -> Bool {
        switch fault {
        case .kill(let nodes, let downMilliseconds):
            await cluster.end(nodes)
            try await pause(downMilliseconds)
            try await cluster.start(nodes)
        case .end(let node, let downMilliseconds):
            await cluster.end([node], with: SIGTERM)
            try await pause(downMilliseconds)
            try await cluster.start([node])
        case .powerCut(let node, let tearing, let downMilliseconds):
            let nodes = node.map { [$0] } ?? cluster.scenario.nodes
            await cluster.end(nodes)
            for node in nodes { try cluster.server(node).machine.dropUnflushed(tearing: tearing) }
            try await pause(downMilliseconds)
            try await cluster.start(nodes)
        case .stop(let node, let milliseconds): try await stop([node], for: milliseconds)
        case .suspend(let milliseconds): try await stop(cluster.scenario.nodes, for: milliseconds)
        case .secondProcess(let node): try await cluster.startSecondProcess(of: node)
        case .cut(let node, let sources, let directions, let milliseconds, let resets):
            cluster.proxy(node).begin(Proxy.Trouble(sources: Set(sources), cut: Set(directions)))
            try await pause(milliseconds)
            cluster.proxy(node).mend(resets: resets)
        case .delay(let node, let sources, let by, let milliseconds):
            cluster.proxy(node).begin(Proxy.Trouble(sources: Set(sources), delay: .milliseconds(Int64(by))))
            try await pause(milliseconds)
            cluster.proxy(node).mend(resets: false)
        case .refuse(let node, let milliseconds):
            cluster.proxy(node).close()
            try await pause(milliseconds)
            try await cluster.proxy(node).listen()
        case .map(let number): try cluster.publish(number)
        case .badMap(let isStale, let milliseconds):
            let number = try cluster.spoilMap(isStale: isStale)
            try await pause(milliseconds)
            try cluster.publish(number)
        case .clock(let node, let seconds, let milliseconds):
            let begin = recorder.now
            defer { recorder.addWrongClock(by: seconds, since: begin) }
            return try await set(.clockOffsetSeconds, to: seconds, on: [node], for: milliseconds)
        case .fullDisk(let nodes, let milliseconds): return try await set(.isFull, to: 1, on: nodes, for: milliseconds)
        case .stopEtcd(let milliseconds):
            cluster.etcd?.signal(SIGSTOP)
            try await pause(milliseconds)
            cluster.etcd?.signal(SIGCONT)
        case .killEtcd(let downMilliseconds):
            await cluster.etcd?.stop()
            try await pause(downMilliseconds)
            try await cluster.etcd?.start()
        case .compactEtcd: return await cluster.etcd?.compact() == true
        }
        return true
    }

    private func stop(_ nodes: [String], for milliseconds: Int) async throws {
        for node in nodes { cluster.server(node).signal(SIGSTOP) }
        try await pause(milliseconds)
        for node in nodes { cluster.server(node).signal(SIGCONT) }
    }

    private func set(_ setting: Machine.Setting, to value: Int, on nodes: [String], for milliseconds: Int) async throws
        -> Bool
    {
        let changed = try nodes.filter { try cluster.server($0).set(setting, to: value) }
        try await pause(milliseconds)
        for node in changed { try cluster.server(node).set(setting, to: 0) }
        return !changed.isEmpty
    }

    /// Sleeps, but not beyond the end of the schedule.
    private func pause(_ milliseconds: Int) async throws {
        try await Task.sleep(until: min(end, .now + .milliseconds(milliseconds)), clock: .continuous)
    }
}
