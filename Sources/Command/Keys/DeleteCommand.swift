import ArgumentParser
import KVBackup
import KVMetadata
import KVOperations
import KVRedisKeys
import KVStatus
import KVWire
import ShardKV

struct DeleteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Delete a key, or all keys with a prefix.",
        discussion: """
            The exit code is 0 whether or not the key existed. A missing key is noted on standard error. The exit code \
            is 1 if a condition fails, or if --get finds no value. If several commands with --if-present or --get run \
            concurrently, only one succeeds.

            With --prefix or --all, the command counts the keys and asks for confirmation. Bulk deletion is not \
            atomic, so keys that are written concurrently may remain. It does not change the layout of Redis \
            databases, and is rejected if it could affect a protected database.

            EXAMPLES
              shardkv delete greeting
              shardkv delete code:4711 --if-present && echo accepted
              shardkv delete --prefix session:
            """
    )

    /// How many keys are deleted together.
    private static let batchCount = 256

    @Argument(help: "The key.")
    var key: String?

    @Flag(help: "Print the previous value.")
    var get = false

    @OptionGroup var conditions: ConditionOptions

    @Option(help: "Delete all keys with this prefix.")
    var prefix: String?

    @Flag(help: "Delete all keys in the cluster, or in --database.")
    var all = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var replicate: ReplicateOption

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        guard [key != nil, prefix != nil, all].count(where: \.self) == 1 else {
            throw ValidationError("Give one of <key>, --prefix and --all")
        }
        try replicate.check(options)
        if prefix == "" { throw ValidationError("The prefix is empty; to remove all keys, give --all") }
        if key == nil, get || conditions.condition != .none {
            throw ValidationError("--get and conditions need a single key")
        }
    }

    func run() async throws {
        try await options.withAccess(in: database, replicate.apply) { access in
            guard let key else { return try await deleteAll(access) }
            let delete = KeyOperation.delete(RawArgument.bytes(of: key), if: conditions.condition, returnsValue: get)
            try await replicate.prepare(access, for: delete.key, options)
            let result = try await access.perform(delete)
            try json.print(KeyDocument(delete, result))
            if result.isRefused { throw CommandFailure.conditionFailed }
            if get, result.value == nil { throw CommandFailure.notFound }
            if json.isOn { return }
            if get { return try StandardStream.output.writeValue(result.value) }
            if !result.wasFound { StandardStream.note("the key had no value") }
        }
    }

    private func deleteAll(_ access: KeyValueAccess) async throws {
        let wanted = RawArgument.bytes(of: prefix ?? "")
        let recordPrefix = try await access.recordPrefix(of: wanted)
        try await requireUnprotected(recordPrefix, access.session)
        let isNative = database.number == nil
        let scan = try access.keys(withPrefix: wanted).map(\.key).filter { key in
            !isNative || key.withUnsafeBytes(DatabaseLayout.database(controlledBy:)) == nil
        }
        if !confirmation.isGiven { try confirm(count: try await scan.reduce(0) { count, _ in count + 1 }) }
        var announcement = ScanRequest(prefix: recordPrefix, keysOnly: true, maxPageBytes: 1)
        announcement.beginsDeletion = true
        if !isNative, DatabaseTag.database(ofSlotPrefix: recordPrefix) != nil { announcement.namePrefix = wanted }
        // The scan of the keys checks their layout.
        announcement.anyLayout = true
        _ = try await access.session.scan(announcement, shard: 1)
        var batch = [[UInt8]]()
        var count = 0
        var strandedCount = 0
        defer { StandardStream.note("keys deleted: \(count)") }
        func deleteBatch() async throws {
            let results = try await access.store.deleteMany(batch, timeout: options.timeouts.plain)
            count += results.count { (try? $0.get()) == true }
            for case (let key, .failure(let error)) in zip(batch, results) {
                let hasWrongSlot = isNative && key.withUnsafeBytes(NamedLayout.init(key:))?.hasWrongSlot == true
                guard error.isWrongLayout || hasWrongSlot else { throw error }
                strandedCount += 1
            }
            batch = []
        }
        for try await key in scan {
            batch.append(key)
            if batch.count == Self.batchCount { try await deleteBatch() }
        }
        try await deleteBatch()
        guard strandedCount == 0 else {
            throw CommandFailure(
                "\(strandedCount) keys remain, because they are stranded or their database is being sharded: see "
                    + "shardkv redis stranded N"
            )
        }
        try json.print(["deleted": count])
    }

    /// Refuses to delete protected keys before the user is asked. Nodes check this too.
    private func requireUnprotected(_ recordPrefix: [UInt8], _ session: ClusterSession) async throws(CommandFailure) {
        let status = await session.status(of: try await session.shardMap())
        guard let settings = status.settings else {
            throw CommandFailure("nothing was changed: \(status.faults.first ?? "no node answers")")
        }
        if let objection = DatabaseProtection(of: settings.protectedDatabases).objection(toDeleting: recordPrefix) {
            throw CommandFailure("nothing was changed: \(objection)")
        }
    }

    private func confirm(count: Int) throws(CommandFailure) {
        guard count > 0 else {
            StandardStream.note("there is no such key")
            try json.print(["deleted": 0])
            throw CommandFailure("", exitCode: 0)
        }
        var keys = (count == 1 ? "1 key" : "\(count) keys") + (prefix.map { " with the prefix '\($0)'" } ?? "")
        if let number = database.number { keys += " in database \(number)" }
        try confirmation.require(toAccept: ["delete \(keys)"], isJSON: json.isOn)
    }
}
