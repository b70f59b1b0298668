import ArgumentParser
import KVCore
import KVSharding
import ShardKV

/// The cluster's settings, as `server`, `init` and `settings` take them.
struct SettingsOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            The level of writes that name none: "durable" = on the disks before they are answered; "logged" = on the \
            disks within a second; "memory" = they need no disk. A new cluster has durable if its first server has \
            --data-dir, otherwise memory.
            """,
            valueName: "level"
        )
    )
    var durability: WriteOptions.Durability?

    @Option(parsing: .unconditional, help: "The longest key of a new write. A new cluster has 64KiB.")
    var maxKeyBytes: ByteSize?

    @Option(
        parsing: .unconditional,
        help: "The largest value of a new write. A new cluster has 64MiB, or less if its first server lacks the memory."
    )
    var maxValueBytes: ByteSize?

    var change: SettingsChange {
        SettingsChange(
            durability: durability.flatMap { ClusterSettings.Durability(rawValue: $0.rawValue) },
            maxKeyBytes: maxKeyBytes?.bytes,
            maxValueBytes: maxValueBytes?.bytes
        )
    }

    /// Checks the options alone. A limit that they do not name is checked against the cluster's.
    func validate() throws {
        let least = ClusterSettings(durability: .memory, limits: Limits(maxKeyBytes: 1, maxValueBytes: 1))
        if let fault = least.applying(change).fault { throw ValidationError(fault) }
    }
}
