import ArgumentParser

struct RedisCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redis",
        abstract: "Import, limit, protect and shard Redis databases.",
        discussion: """
            EXAMPLES
              shardkv redis import redis://old-host:6379
              shardkv redis limit 1 2GiB
              shardkv redis protect 0
              shardkv redis shard 1
            """,
        subcommands: [
            RedisImportCommand.self, RedisLimitCommand.self, RedisProtectCommand.self, RedisShardCommand.self,
            RedisSlackCommand.self, RedisStrandedCommand.self,
        ]
    )
}
