import ArgumentParser

struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token",
        abstract: "Create, list and revoke access tokens.",
        discussion: """
            Each server reads its own copy of the --tokens file. After you change the file, run shardkv setup install, \
            or copy the file to all hosts.

            EXAMPLES
              shardkv token web --allow read,write --file tokens > web.token
              shardkv token list --file tokens
              shardkv token revoke web --file tokens
            """,
        subcommands: [TokenCreateCommand.self, TokenListCommand.self, TokenRevokeCommand.self],
        defaultSubcommand: TokenCreateCommand.self
    )
}
