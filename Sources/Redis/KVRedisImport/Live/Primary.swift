import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire

/// One primary of a running source, until the next interruption.
final class Primary {
    let address: SourceAddress
    let server: SourceServer
    /// Empty without Cluster mode.
    let slots: [ClosedRange<Int>]
    private var tracker: ChangeTracker?
    /// How many bytes the server buffers for a subscriber before it disconnects it, or 0 for no limit.
    private lazy var subscriberLimit = readSubscriberLimit()
    private let initial: ServerInfo
    /// The last `info` of the server as a primary.
    private var seen: ServerInfo
    /// A position in the replication stream after all writes that the import has read or heard of. The stream's end
    /// would not do: it also grows by pings and by Sentinel's greetings, which a replica may miss without harm.
    private var writtenOffset: Int

    init(_ address: SourceAddress, slots: [ClosedRange<Int>] = []) throws {
        self.address = address
        self.slots = slots
        server = try SourceServer(address)
        initial = server.info
        seen = server.info
        writtenOffset = seen.offset
        guard seen.isPrimary else { throw Interruption("\(server.name) is not a primary") }
    }

    /// From now on, `poll` reports each change of a key with one of the prefixes, or of any key if there are none.
    func track(prefixes: [[UInt8]]) throws {
        try requireMemoryForTracking()
        let listener = try SourceServer(address)
        guard listener.info.runID == seen.runID else {
            throw Interruption("connections to \(address) reach different servers")
        }
        tracker = try ChangeTracker(listener, prefixes: prefixes)
        writtenOffset = try server.refresh().offset
    }

    /// Adds all changes that the server has acknowledged before the call. Throws if its role or its slots have changed.
    func poll(into changes: inout Changes) throws {
        let reported = try tracker?.take() ?? Changes()
        let info = try server.refresh()
        guard info.runID == seen.runID, isContinued(by: info) else {
            throw Interruption("\(server.name) is no longer the primary")
        }
        // Tracking does not report SWAPDB. And only a scan finds the keys that an abandoned move has left here.
        let affectAll =
            reported.affectAll || ["swapdb", "restore-asking"].contains { info.calls(of: $0) != seen.calls(of: $0) }
        if affectAll { changes.affectAll = true }
        if affectAll || !reported.names.isEmpty || info.stream != seen.stream { writtenOffset = info.offset }
        seen = info
        let view = slots.isEmpty ? nil : try ClusterView(of: server, at: address)
        if let view, view.ownSlots != slots {
            // A node drops the keys of a slot that is taken from it, and reports that as if a writer had deleted them.
            let gone = Set(slots.joined()).subtracting(view.ownSlots.joined())
            let taken = try wasResharded(slotCount: gone.count) ? [] : gone
            changes.names.formUnion(
                reported.names.filter { !taken.contains($0.bytes.withUnsafeBytes(HashSlot.of(key:))) }
            )
            throw Interruption("the slots of \(server.name) have changed")
        }
        changes.names.formUnion(reported.names)
        if tracker != nil { try requireMemoryForTracking() }
        try view?.requireSettled()
    }

    /// The slots of this server that belong to neither it nor its promoted replica, now that there are these primaries.
    func movedSlots(among successors: [Primary]) -> Set<Int> {
        Set(slots.joined()).subtracting(successors.filter { isContinued(by: $0.seen) }.flatMap(\.slots).joined())
    }

    /// Says why the source may have lost keys of this server, now that it has these primaries.
    func loss(among successors: [Primary]) -> String? {
        if successors.contains(where: { isContinued(by: $0.seen) }) { return nil }
        if let promoted = successors.first(where: { $0.seen.formerStream?.id == seen.stream }) {
            return "the source's new primary \(promoted.address) lacks the last writes of \(address)"
        }
        // A node that is still running, and was not replaced by a replica, has handed over all its slots.
        let replicas = seen.replicas.map(\.endpoint)
        if !slots.isEmpty, !successors.contains(where: { replicas.contains($0.address.endpoint) }),
            !successors.contains(where: { $0.slots == slots && $0.seen.formerStream != nil }),
            (try? SourceServer(address))?.info.runID == seen.runID
        {
            return nil
        }
        return "the source has restarted or was replaced at \(address)"
    }

    /// Whether the statistics show that a tool has emptied so many slots before it gave them away. It lists a slot's
    /// keys before each MIGRATE, and once more to see that none is left. It sends SETSLOT before and after that.
    private func wasResharded(slotCount: Int) throws -> Bool {
        let info = try server.refresh()
        func calls(_ command: String) -> Int { info.calls(of: command) - initial.calls(of: command) }
        // For one slot, the commands of an operator could look the same.
        return slotCount > 1 && calls("migrate") > 0 && calls("cluster|getkeysinslot") >= calls("migrate") + slotCount
            && calls("cluster|setslot") >= 2 * slotCount - 1
    }

    /// Whether a server is a primary with all writes that the import knows of this one.
    private func isContinued(by info: ServerInfo) -> Bool {
        guard info.isPrimary else { return false }
        // A primary also begins a new stream when it gets its first replica, and long after it has lost its last.
        if info.runID == seen.runID, info.stream == seen.stream || info.formerStream == nil { return true }
        guard let former = info.formerStream else { return false }
        return former.id == seen.stream && former.offset >= writtenOffset
    }

    /// Stops tracking and throws, unless the server can fill the tracker's output buffer without evicting keys.
    ///
    /// If this process is suspended or cut off, only the server's own limit bounds that buffer.
    private func requireMemoryForTracking() throws {
        guard server.info.mayEvict else { return }
        let problem: String? =
            subscriberLimit == 0
            ? "could evict keys, because it does not limit a subscriber's buffer: run CONFIG SET "
                + "client-output-buffer-limit \"pubsub 32mb 8mb 60\" there"
            : server.info.evictionRisk(ofUsing: subscriberLimit + KeyReader.bufferBytes, to: "buffer changes")
                .map { "\($0): \(RedisImport.memoryAdvice)" }
        guard let problem else { return }
        tracker = nil
        throw Interruption("\(server.name) \(problem)", refusesSwitch: true)
    }

    /// Assumes the default of Redis if the server refuses CONFIG, as hosted services do.
    private func readSubscriberLimit() -> Int {
        let reply = try? server.ask(command("CONFIG", "GET", "client-output-buffer-limit"))
        let words = (reply?.elements.last?.text ?? "").split(separator: " ").drop { $0 != "pubsub" }
        return words.dropFirst().first.flatMap { Int($0) }.map { min($0, Int.max / 4) } ?? (32 << 20)
    }
}
