import ArgumentParser
import KVWire

/// The option `--database` of the key commands.
struct DatabaseOption: ParsableArguments {
    @Option(
        name: .customLong("database"),
        help: ArgumentHelp("Use the keys of this Redis database, from 0 to 15.", valueName: "number")
    )
    var number: Int?

    func validate() throws {
        if let number, RedisPartition(database: number, number: 0) == nil {
            throw ValidationError("--database must be a number from 0 to 15")
        }
    }
}
