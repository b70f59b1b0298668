import KVOperations
import KVRedisCommands
import KVRedisKeys

/// The changes that a source has reported.
struct Changes {
    /// Client tracking does not say in which database a key has changed.
    var names: Set<Name> = []
    /// Whether any key may have changed: by a flush, by SWAPDB, or while nobody listened.
    var affectAll = false
}

/// One primary of a running source, until the next interruption.
final class Primary {
    let address: SourceAddress
    let server: SourceServer
    /// Empty without Cluster mode.
    let slots: [ClosedRange<Int>]
    private var tracking: SourceServer?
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
        let listener = try SourceServer(address)
        guard listener.info.runID == seen.runID else { throw Interruption("\(address) leads to several servers") }
        // The server refuses prefixes that overlap.
        let shortest = Set(prefixes).filter { prefix in !prefixes.contains { $0 != prefix && prefix.starts(with: $0) } }
        do {
            let id = try listener.require(command("CLIENT", "ID")).integer ?? 0
            try listener.require(
                command("CLIENT", "TRACKING", "ON", "REDIRECT", "\(id)", "BCAST")
                    + shortest.flatMap { command("PREFIX") + [$0] }
            )
            try listener.require(command("SUBSCRIBE", "__redis__:invalidate"))
        } catch let failure as CommandFailure {
            throw CommandFailure(
                "\(failure) (a live import needs the client tracking of Redis 6 or later: allow it, or stop the "
                    + "writers and import a dump file)"
            )
        }
        tracking = listener
        writtenOffset = try server.refresh().offset
    }

    /// Adds all changes that the server has acknowledged before the call. Throws if its role or its slots have changed.
    func poll(into changes: inout Changes) throws {
        let reported = try takeInvalidations()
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

    private func takeInvalidations() throws -> Changes {
        var changes = Changes()
        guard let tracking else { return changes }
        // The reply follows all earlier messages.
        var message = try tracking.require(command("PING"))
        while message.elements.count == 3 {
            if case .array(let names) = message.elements[2] {
                for name in names { changes.names.insert(Name(bytes: name.bytes)) }
            } else {
                changes.affectAll = true
            }
            message = try tracking.receive()
        }
        guard message.elements.first?.text == "pong" else {
            throw Interruption("\(server.name): PING: \(message.error ?? "the subscription has ended")")
        }
        return changes
    }
}
