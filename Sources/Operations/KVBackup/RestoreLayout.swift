import KVOperations
import KVRedisKeys
import KVWire

/// Decides under which key each record of an archive is restored. A Redis key gets the layout that its database has in
/// the cluster, so `{db1}:cart` may become `{db1.5421}:cart`, or the reverse.
struct RestoreLayout: Sendable {
    enum Place {
        case key([UInt8])
        /// The record describes the archive's cluster, and is no data.
        case nowhere
        case refused(reason: String)
    }

    /// The most bytes that another layout adds to a key, as from `{db1}` to `{db15.16383}`.
    static let maxKeyGrowth = 7

    /// The empty databases that take their layout from the archive. They must be sharded before the first record.
    private(set) var databasesToShard: [RedisDatabase] = []

    private let archived: ArchivedLayouts
    /// Where the keys of each of the archive's databases go.
    private var targets: [Int: (number: Int, isSharded: Bool)] = [:]

    /// - Parameters:
    ///   - databases: those of which the archive has a selected key.
    ///   - chosen: the database that gets all Redis keys, and keeps its layout even if it is empty.
    init(
        _ archived: ArchivedLayouts,
        _ databases: Set<Int>,
        _ selection: KeySelection,
        in session: any TransferSession,
        into chosen: Int? = nil,
        _ transfer: Transfer
    ) async throws(CommandFailure) {
        self.archived = archived
        let sharded = archived.declared.filter { selection.includes(record: DatabaseLayout.key(of: $0)) }
        for number in sharded.union(databases).union(selection.namedDatabases).sorted() {
            let database = RedisDatabase(chosen ?? number, in: session)
            guard var isSharded = try await database.isSharded() else { continue }
            if !isSharded, chosen == nil, sharded.contains(number) {
                if try await !database.hasKeys(inSlots: false) {
                    databasesToShard.append(database)
                    isSharded = true
                } else if try await database.mayBeSharded(transfer), try await database.hasUnclaimedSlots() {
                    // The archive's values would hide newer ones.
                    throw database.hasBothLayouts
                }
            }
            targets[number] = (database.number, isSharded)
        }
    }

    /// Throws unless the token may shard the `databasesToShard`.
    func requirePermission(_ transfer: Transfer) async throws(CommandFailure) {
        guard let database = databasesToShard.first, try await !database.mayBeSharded(transfer) else { return }
        let number = database.number
        throw CommandFailure(
            "nothing was changed: this restore would shard database \(number), which needs the permissions write "
                + "and administer; use such a token, or keep the layout with --database \(number) --into \(number)"
        )
    }

    func shardDatabases(in session: any TransferSession, _ transfer: Transfer) async throws {
        for database in databasesToShard {
            _ = try await DatabaseSharding(database.number, in: session, transfer).run()
        }
    }

    /// The key that one of the cluster's records has in the archive's layout. No key may change its database.
    func archivedKey(of record: [UInt8]) -> [UInt8] {
        guard let key = RedisKey(record: record), case let number = key.partition.database,
            let target = targets[number],
            target.isSharded != archived.isSharded(number)
        else { return record }
        return RedisKey(key.name, database: number, isSharded: !target.isSharded).record
    }

    /// The prefixes of the cluster's records that hold the selected keys.
    func recordPrefixes(of selection: KeySelection) -> [[UInt8]] {
        let sharded = selection.namedDatabases.filter { targets[$0]?.isSharded == true }
        return selection.recordPrefixes + sharded.map(DatabaseTag.slotPrefix)
    }

    /// Throws if a database has become sharded, so that its clients may not see what was restored.
    func confirm(in session: any TransferSession) async throws(CommandFailure) {
        for number in targets.values.filter({ !$0.isSharded }).map(\.number).sorted()
        where try await RedisDatabase(number, in: session).isSharded() == true {
            throw CommandFailure("database \(number) was sharded during the restore")
        }
    }

    /// Whether a record that `place` has returned holds a Redis key where the clients of its database do not look.
    func isStranded(_ record: [UInt8]) -> Bool {
        guard let named = record.withUnsafeBytes(NamedLayout.init(key:)),
            let target = targets.values.first(where: { $0.number == named.database })
        else { return false }
        return named.hasWrongSlot || named.isSharded != target.isSharded
    }

    func place(_ record: RecordArchive.Record) -> Place {
        switch RecordRole(ofRecord: record.key) {
        case .key(let key):
            guard let number = key.database, let target = targets[number] else { return .key(record.key) }
            let wasSharded = archived.isSharded(number)
            let isUnchanged = target == (number, wasSharded)
            if isUnchanged { return .key(record.key) }
            // Redis clients never saw a record that a native client wrote in the other layout, or in a wrong slot.
            guard RedisKey(key.name, database: number, isSharded: wasSharded).record == record.key else {
                return .refused(reason: "a native client wrote it, and it could replace a key of the Redis database")
            }
            return .key(RedisKey(key.name, database: target.number, isSharded: target.isSharded).record)
        case .script(let number):
            guard let target = targets[number], target.number != number else { return .key(record.key) }
            return .key(RedisPartition(whole: target.number).tag + record.key.drop { $0 != UInt8(ascii: "!") })
        case .tree: return .key(record.key)
        case .layout, .message, .procedureState: return .nowhere
        }
    }
}
