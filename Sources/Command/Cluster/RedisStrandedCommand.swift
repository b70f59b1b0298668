import ArgumentParser
import KVBackup
import KVOperations
import KVStatus
import KVWire
import ShardKV

struct RedisStrandedCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stranded",
        abstract: "Print or delete the stranded keys of a Redis database, which shardkv status reports.",
        discussion: """
            A stranded key is stored in the layout that its database does not have, or in a wrong hash slot, so no \
            client can see it. Prints one line per key: its Redis name and its stored value, quoted as in shardkv \
            shell. The stored value of a large collection does not include its items. To keep a string, write it with \
            shardkv set --database. Deleting requires the write and administer permissions.

            EXAMPLES
              shardkv redis stranded 0
              shardkv redis stranded 0 --delete
            """
    )

    @Argument(help: "The database, from 0 to 15.")
    var database: Int

    @Flag(help: "Delete the stranded keys. The keys that clients see are not affected.")
    var delete = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func validate() throws {
        if RedisPartition(database: database, number: 0) == nil {
            throw ValidationError("The database must be a number from 0 to 15")
        }
    }

    func run() async throws {
        try await options.withSession { session throws(CommandFailure) in
            let keys = try await StrandedKeys(of: database, in: session)
            guard delete else { return try await print(keys) }
            guard
                try await RedisDatabase(database, in: session).mayBeSharded(
                    Transfer(giveUpAfter: options.timeouts.read)
                )
            else { throw CommandFailure("nothing was changed: this needs the permissions write and administer") }
            try confirmation.require(toAccept: ["delete the stranded keys of database \(database)"], isJSON: json.isOn)
            let count = try await keys.delete()
            try json.print(["deleted": count], or: "stranded keys deleted: \(count)\n")
        }
    }

    private func print(_ keys: StrandedKeys) async throws(CommandFailure) {
        try await keys.scan(keysOnly: false) { items in
            for item in items {
                guard let name = RedisKey(record: item.key)?.name else { continue }
                let line = Quoting.line([Quoting.reply(name), Quoting.reply(item.value)])
                try StandardStream.output.write(json.isOn ? KeyDocument(key: name, value: item.value).jsonLine : line)
            }
            return true
        }
    }
}

extension ClusterStatus {
    /// Looks up the names of a few stranded keys, as far as the session's token may, and for at most two seconds.
    mutating func nameStrandedKeys(in session: ClusterSession) async {
        let end = ContinuousClock.now + .seconds(2)
        for stranded in strandedKeys {
            let wanted = min(stranded.count, 5)
            var names: [String] = []
            let keys = StrandedKeys(of: stranded.database, areInSlots: stranded.areInSlots, in: session)
            try? await keys.scan(keysOnly: true) { items in
                names += items.prefix(wanted).compactMap { RedisKey(record: $0.key).map { Quoting.excerpt($0.name) } }
                return names.count < wanted && .now < end
            }
            strandedKeyNames[stranded.database] = Array(names.sorted().prefix(wanted))
        }
    }
}
