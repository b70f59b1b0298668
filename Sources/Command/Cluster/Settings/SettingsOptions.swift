import ArgumentParser
import KVCore
import KVMetadata
import KVShardMap

extension ClusterSettings.Durability: ExpressibleByArgument {
    package static var allValueStrings: [String] { [durable.rawValue, memory.rawValue] }
}

/// The options for the cluster's settings, which `shardkv server`, `init` and `settings` share.
struct SettingsOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Fail unless the cluster has this level: durable with --data-dir, and memory without. A new cluster with \
            etcd starts without --data-dir only if you choose memory.
            """,
            valueName: "level"
        )
    )
    var durability: ClusterSettings.Durability?

    @Option(parsing: .unconditional, help: "The maximum key size for new writes. A new cluster uses 64KiB.")
    var maxKeyBytes: ByteSize?

    @Option(
        parsing: .unconditional,
        help: """
            The maximum value size for new writes. A new cluster uses 4MiB, or less if its first server has too little \
            memory.
            """
    )
    var maxValueBytes: ByteSize?

    var change: SettingsChange {
        SettingsChange(
            durability: durability,
            maxKeyBytes: maxKeyBytes?.bytes,
            maxValueBytes: maxValueBytes?.bytes
        )
    }

    /// Validates the options by themselves. Their combination with the cluster's other limits is checked later.
    func validate() throws {
        if durability == .logged {
            throw ValidationError(
                "The durability level 'logged' was removed: omit --durability. A cluster with disks is durable"
            )
        }
        let least = ClusterSettings(durability: .memory, limits: Limits(maxKeyBytes: 1, maxValueBytes: 1))
        if let fault = least.applying(change).fault { throw ValidationError(fault) }
    }
}
