import ArgumentParser
import KVOperations
import ShardKV

/// The options that make a write depend on the key's value.
struct ConditionOptions: ParsableArguments {
    @Flag(help: "Apply only if the key exists.")
    var ifPresent = false

    @Option(help: "Apply only if the key has this version. See shardkv get --show-version.")
    var ifVersion: Entry.Version?

    @Option(parsing: .unconditional, help: "Apply only if the key has this value.")
    var ifValue: String?

    func validate() throws {
        if [ifPresent, ifVersion != nil, ifValue != nil].count(where: \.self) > 1 {
            throw ValidationError("Give only one of --if-present, --if-version and --if-value")
        }
    }

    var condition: WriteOptions.Condition {
        if let ifVersion { return .version(ifVersion) }
        if let ifValue { return .value(RawArgument.bytes(of: ifValue)) }
        return ifPresent ? .present : .none
    }
}

extension CommandFailure {
    /// The key's current state does not allow the write.
    static let conditionFailed = CommandFailure("nothing has changed: the condition does not hold", exitCode: 1)
}
