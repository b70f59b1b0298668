import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire

/// A running Redis or Valkey: one server, a Sentinel group or a Cluster. Neither its data nor its settings are changed.
final class RunningSource: KeySource {
    private let discovery: Discovery
    private var primaries: [Primary] = []
    /// The index of each slot's primary.
    private var owners: [Int] = []
    /// Nil until the changes are followed.
    private var trackedPrefixes: [[UInt8]]?
    /// The changes since the last `takeChanges`.
    private(set) var changes = Changes()
    /// The result of the last `takeChanges`, whose copying an interruption may have cut short.
    private var taken = Changes()
    /// The slots that have got another owner since the last `checkMovedSlots`.
    private var movedSlots: Set<Int> = []

    private init(_ discovery: Discovery) throws {
        self.discovery = discovery
        try adopt(discovery.primaries())
    }

    /// Throws if the source cannot be reached, or is not fit for an import. It waits some seconds for a failover's end.
    static func open(_ address: SourceAddress, sentinelMaster: String?) async throws -> RunningSource {
        let discovery = try Discovery(address, sentinelMaster: sentinelMaster)
        let end = ContinuousClock.now + .seconds(10)
        while true {
            do { return try RunningSource(discovery) } catch let interruption as Interruption {
                if interruption.refusesSwitch || .now > end { throw interruption }
                try await Task.sleep(for: .milliseconds(250))
            }
        }
    }

    var servers: [SourceServer] { primaries.map(\.server) }

    /// With the streams, a later run recognizes the source also at the address of a promoted replica.
    var names: [String] {
        let streams = servers.flatMap { [$0.info.stream, $0.info.formerStream?.id ?? ""] }
        return discovery.names + streams.filter { $0.contains { $0 != "0" } }
    }

    func divide(_ names: [[UInt8]], in database: Int) -> [[[UInt8]]] {
        if primaries.count == 1 { return [names] }
        var parts = [[[UInt8]]](repeating: [], count: primaries.count)
        for name in names { parts[owners[name.withUnsafeBytes(HashSlot.of(key:))]].append(name) }
        return parts
    }

    func stray(among names: [[UInt8]], at server: Int) -> [UInt8]? {
        primaries.count == 1 ? nil : names.first { owners[$0.withUnsafeBytes(HashSlot.of(key:))] != server }
    }

    /// Also collects the changes.
    func verify() throws {
        for primary in primaries {
            try primary.poll(into: &changes)
            discovery.remember(replicasOf: primary)
        }
    }

    func followChanges(prefixes: [[UInt8]]) throws {
        for primary in primaries { try primary.track(prefixes: prefixes) }
        trackedPrefixes = prefixes
    }

    /// Returns all changes that the source has acknowledged since the last call.
    func takeChanges() throws -> Changes {
        try verify()
        taken = exchange(&changes, with: Changes())
        return taken
    }

    /// Throws if a slot has moved without a key that no writer is known to have deleted.
    /// - Parameter ledger: the keys that the source had before.
    func checkMovedSlots(against ledger: Ledger, _ keys: ChosenKeys) throws {
        if movedSlots.isEmpty { return }
        for database in ledger.databases {
            let moved = ledger.names(in: database).filter {
                movedSlots.contains($0.withUnsafeBytes(HashSlot.of(key:)))
            }
            let absent = try keys.absent(of: moved, in: database).map { SourceKey(database: database, name: $0) }
            let soon = Int(CalendarTime.now.milliseconds) + TargetDatabase.tolerance
            let lost = absent.filter { !changes.names.contains(Name(bytes: $0.name)) && ledger.lasts($0, until: soon) }
            guard let example = lost.first else { continue }
            throw Self.failure(
                after: "slots of the source have moved without \(lost.count) of their keys, such as \(example)"
            )
        }
        movedSlots = []
    }

    /// Throws unless the servers that are being read are still the source's primaries.
    func confirmPrimaries() throws {
        let present = try interrupting { try discovery.primaries() }
        guard present.map(\.server.info.runID) == servers.map(\.info.runID) else {
            throw Interruption("the source's primary has changed")
        }
    }

    /// Runs `body` again after each interruption, as soon as the source is back. Throws if it may have lost keys.
    func persist<Result>(_ monitor: ImportMonitor, _ body: () async throws -> Result) async throws -> Result {
        var cause = Interruption?.none
        while true {
            do {
                if let cause {
                    try reconnect()
                    let addresses = primaries.map { "\($0.address)" }.joined(separator: ", ")
                    monitor.report(.resumed, "\(cause); reading all keys again at \(addresses)")
                }
                cause = nil
                return try await body()
            } catch let interruption as Interruption {
                // The operator may have to act, and a terminal shows only the start of the progress line.
                if cause == nil, interruption.refusesSwitch { monitor.report(.warning, "waiting: \(interruption)") }
                cause = cause ?? interruption
                monitor.begin("waiting: \(interruption)")
                if interruption.refusesSwitch, monitor.isSwitchRequested { monitor.refuseSwitch("\(interruption)") }
                try await Task.sleep(for: .milliseconds(250))
            }
        }
    }

    private func reconnect() throws {
        // A deposed primary may have taken more writes, which its successor lacks.
        for primary in primaries { try? primary.poll(into: &changes) }
        changes.affectAll = true
        changes.names.formUnion(exchange(&taken, with: Changes()).names)
        let present = try interrupting { try discovery.primaries() }
        if let loss = primaries.compactMap({ $0.loss(among: present) }).first { throw Self.failure(after: loss) }
        let former = primaries
        try adopt(present)
        for primary in former { movedSlots.formUnion(primary.movedSlots(among: present)) }
        if movedSlots.isEmpty { return }
        // These are the deletions from before the new connections listened.
        for primary in former { try? primary.poll(into: &changes) }
    }

    private static func failure(after loss: String) -> CommandFailure {
        CommandFailure(
            "\(loss), so check that the source has not lost keys; the cluster keeps its copy, which may be the only one"
        )
    }

    /// A server that has just started may refuse anything, such as a login.
    private func interrupting<Result>(_ body: () throws -> Result) throws -> Result {
        do { return try body() } catch let failure as CommandFailure {
            throw Interruption(failure.message, refusesSwitch: true)
        }
    }

    private func adopt(_ present: [Primary]) throws {
        var owners = [Int](repeating: 0, count: RedisPartition.slotCount)
        for (index, primary) in present.enumerated() {
            try Self.checkClock(of: primary.server)
            // From Redis 7.2 on, the import's reads then have no effect on which keys the source evicts.
            _ = try primary.server.ask(command("CLIENT", "NO-TOUCH", "ON"))
            if let trackedPrefixes { try primary.track(prefixes: trackedPrefixes) }
            for slot in primary.slots.joined() { owners[slot] = index }
        }
        self.owners = owners
        primaries = present
    }

    /// Expiry times are absolute, and are taken to be in this host's time.
    private static func checkClock(of server: SourceServer) throws {
        let before = Int(CalendarTime.now.milliseconds)
        let time = try server.require(command("TIME")).elements.compactMap { Int($0.text) }
        guard time.count == 2 else { throw CommandFailure("\(server.name): its reply to TIME is malformed") }
        let milliseconds = time[0] * 1000 + time[1] / 1000
        let difference = max(before - milliseconds, milliseconds - Int(CalendarTime.now.milliseconds))
        guard difference > 500 else { return }
        throw CommandFailure(
            "\(server.name): its clock differs from this host's by \(difference) ms, which would change the TTLs: "
                + "correct the clocks"
        )
    }
}
