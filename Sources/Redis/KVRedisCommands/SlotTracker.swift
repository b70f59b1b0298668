import KVRedisKeys
internal import KVWire

/// Notices the commands, transactions and scripts of an ordinary database that a sharded one would refuse with
/// CROSSSLOT. `shardkv redis shard` warns of them. It belongs to one thread.
package final class SlotTracker {
    /// Stands for the partition of a script without keys, in which no key is allowed.
    private static var noSlot: Int { -1 }

    /// The command that is being observed, or nil if it cannot cross slots, or has done so already.
    private var observed: StaticString?
    /// The slot of the command's keys. It stays nil until a second key differs from the first, because most commands
    /// use only one key, and hashing is costly.
    private var slot: Int?
    private var hasFirstKey = false
    private let firstKey = OutputBuffer(capacity: 256)
    /// Is called with the name of each such command, or with "multi".
    package var onCrossing: (StaticString) -> Void = { _ in }

    /// Begins a command that stands alone, or the first one of a transaction.
    @inline(__always)
    func begin(_ info: CommandInfo?, _ arguments: Arguments, isTransaction: Bool) {
        slot = nil
        hasFirstKey = false
        observed = isTransaction ? "multi" : nil
        guard !isTransaction, let info else { return }
        switch info.keys {
        case .none, .through(last: 1, step: _): break
        case .counted:
            observed = info.row.pointee.name
            if arguments.count > 2, arguments[2].integer == 0 { slot = Self.noSlot }
        case .through, .countedPairs:
            if arguments.count > 2, !Self.isSplitByPort(arguments[0]) { observed = info.row.pointee.name }
        }
    }

    private static func isSplitByPort(_ name: Bytes) -> Bool {
        name.spells("mget") || name.spells("del") || name.spells("unlink") || name.spells("exists")
    }

    /// Notes a key or a channel that the current command uses.
    package func note(_ key: Bytes) {
        guard let command = observed else { return }
        if slot == nil {
            guard exchange(&hasFirstKey, with: true) else {
                firstKey.clear()
                return firstKey.append(key)
            }
            if key.equals(firstKey.bytes) { return }
            slot = HashSlot.of(key: firstKey.bytes)
        }
        if HashSlot.of(key: key) == slot { return }
        observed = nil
        onCrossing(command)
    }

    package func end() { observed = nil }
}
