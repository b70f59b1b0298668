public import ArgumentParser
public import ShardKV

extension ShardKVClient.Balancing: ExpressibleByArgument {}

extension WriteOptions.Durability: ExpressibleByArgument {}

struct DurabilityOption: ParsableArguments {
    @Option(
        name: .customLong("durability"),
        help: ArgumentHelp(
            """
            When a write must be on the disks of all replicas: never ("memory"), within a second ("logged"), or before \
            it returns ("durable"). (default: the cluster's level)
            """,
            valueName: "level"
        )
    )
    var level: WriteOptions.Durability?

    func apply(to configuration: inout ShardKVClient.Configuration) { configuration.durability = level }
}
