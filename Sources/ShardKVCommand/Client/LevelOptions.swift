public import ArgumentParser
public import ShardKV

extension ShardKVClient.Balancing: ExpressibleByArgument {}

/// How many replicas a call waits for: an option of earlier releases, without effect.
enum Level: String, ExpressibleByArgument {
    case one, quorum, all
}

struct ReadLevelOption: ParsableArguments {
    @Option(help: .hidden) var readLevel: Level?
}

struct WriteLevelOption: ParsableArguments {
    @Option(help: .hidden) var writeLevel: Level?
}

extension WriteOptions.Durability: ExpressibleByArgument {}

struct DurabilityOption: ParsableArguments {
    @Option(
        name: .customLong("durability"),
        help: ArgumentHelp(
            """
            When a write must be on the disks of all replicas: "memory" = never; "logged" = within a second; \
            "durable" = before it returns. (default: the servers' level)
            """,
            valueName: "level"
        )
    )
    var level: WriteOptions.Durability?

    func apply(to configuration: inout ShardKVClient.Configuration) { configuration.durability = level }
}

extension ClientOptions {
    func validate(levels isGiven: Bool) {
        guard isGiven else { return }
        StandardStream.note(
            "warning: levels have no effect: a write reaches all replicas, a read sees all earlier writes"
        )
    }
}
